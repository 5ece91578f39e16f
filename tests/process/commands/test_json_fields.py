"""The commands print every JSON field that `tests/formats/json-fields.txt` records."""

from tests.formats.make_json_fields import json_fields, missing
from tests.formats.removed_names import still_promised
from tests.process.kit.up_process import ROOT


def test_every_recorded_field_is_still_printed():
    recorded = (ROOT / "tests/formats/json-fields.txt").read_text().splitlines()
    assert missing(still_promised(recorded), json_fields()) == []
