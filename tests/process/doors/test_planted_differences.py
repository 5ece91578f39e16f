"""Each comparison notices a planted bug; for the models, it is in a second path of their door."""

import dataclasses
import random
import shutil
from importlib import import_module

import pytest

from tests.comparison import rings
from tests.comparison.play import SOURCES
from tests.comparison.run import Difference, Run

# By door: the threshold that opens the path, a file, its text, and what replaces that.
BUGS = {
    "cql": (
        {"storage.large_rows:SHAPE_BYTES_MIN": 100, "storage.large_rows:SMALL": 1},
        "storage/large_rows.py",
        "for _, change in changes)",
        "for _, change in changes[1:])",
    ),
    "dynamodb": (
        {"limits:DYNAMODB_SKIPPED_ROWS_MAX": 1},
        "doors/aws/dynamodb/operations/queries.py",
        ' | {"LastEvaluatedKey": source.table.key_at(key)}',
        "",
    ),
    "events": (
        {},
        "doors/resp/programs/key_view.py",
        'Touch(key, False, False, None, (b"expired",))',
        'Touch(key, False, False, None, (b"del",))',
    ),
    "kafka": (
        {
            "limits:KAFKA_ROWS_BYTES_MAX": 3_000,
            "doors.kafka.logs.evaluator:_UPKEEP_DELAY_MS": 20,
        },
        "doors/kafka/logs/moving.py",
        "[batch.data for batch in run]",
        "[batch.data for batch in run[-1:]]",
    ),
    "maps": (
        {"limits:RANGE_RECORDS_MAX": 8},
        "doors/http/buckets/buckets.py",
        "in page.rows:",
        "in page.rows if not versions else ():",
    ),
    "s3": (
        {
            "limits:FILE_PIECE_BYTES": 700,
            "limits:FILE_WHOLE_DOWNLOADS_MAX": 0,
            "limits:OBJECT_INLINE_BYTES_MAX": 0,
        },
        "doors/kit/parts/reader.py",
        "Extent(version, at + len(piece),",
        "Extent(version, at,",
    ),
    "sqs": (
        {"limits:SQS_RECEIVED_BYTES_MAX": 100},
        "doors/aws/sqs/delivery.py",
        "size_bytes += queue.message(state).size_bytes",
        "size_bytes += queue.message(state).size_bytes; state.receives += size_bytes >= SQS_RECEIVED_BYTES_MAX",
    ),
}
_SEED = 1  # It gives CQL plain tables, whose writes do not read their rows first.


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """One node with all the bugs; none of them is on the path of another door."""
    folder, shrunk = tmp_path_factory.mktemp("planted"), {}
    sources = shutil.copytree(SOURCES, folder / "src")
    for thresholds, name, right, wrong in BUGS.values():
        file = sources / "anel" / name
        assert file.read_text().count(right) == 1, (name, right)
        file.write_text(file.read_text().replace(right, wrong))
        shrunk |= thresholds
    kind = dataclasses.replace(rings.draw(0), thresholds=shrunk)
    with rings.ring_of(kind, folder / "ring", sources) as ring:
        yield kind, ring


@pytest.mark.parametrize("door", BUGS)
def test_a_bug_in_a_second_path_is_a_difference(site, door):
    compare = import_module(f"tests.comparison.doors.{door}").compare
    with pytest.raises(Difference):
        compare(Run(_SEED, *site, random.Random(f"{door} {_SEED}")))
