"""The commands print every JSON field that a release has recorded in `tests/formats`."""

from tests.formats.make_json_fields import json_fields, missing
from tests.process.kit.up_process import ROOT


def test_every_recorded_field_is_still_printed():
    present = json_fields()
    records = sorted(ROOT.glob("tests/formats/json-fields-*.txt"))
    assert records
    for record in records:
        assert missing(record.read_text().splitlines(), present) == [], record.name
