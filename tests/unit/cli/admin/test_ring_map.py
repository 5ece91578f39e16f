"""Under test: anel.cli.admin.ring_map shows a ring by tokens, and a text book's as the book does."""

import json
from pathlib import Path

import pytest

from anel.cli.admin.ring_map import ring_map
from anel.ring.partitioner import arc_end
from anel.supervisors.data_folder import FORMAT, DataFolder
from tests.kit.contact import FixedContact

FIGURE = json.loads(
    (Path(__file__).resolve().parents[3] / "golden/chord_m5.json").read_text(encoding="utf-8")
)
BITS, NODES = FIGURE["m"], FIGURE["nodes"]
IDS = [f"{place:032x}" for place in NODES]


RANGES = [
    {"token": str(arc_end(place, BITS)), "node": node}
    for place, node in zip(NODES, IDS, strict=True)
]
ANSWERS = {
    "/status": {"nodes": [{"id": node, "name": node[:8]} for node in IDS]},
    "/ring": {
        "epoch": 1,
        "partitioner": "Murmur3Partitioner",
        "ranges": RANGES,
        "token_layout": "vnodes",
        "redis_groups": "many",
    },
}


def shown(folder: DataFolder, ids: list[str], capsys: pytest.CaptureFixture[str]) -> str:
    nodes = [{"node": number, "node_id": node} for number, node in enumerate(ids)]
    folder.write({"format": FORMAT, "bits": BITS, "nodes": nodes})
    ring_map(FixedContact(ANSWERS), folder, as_json=False)
    return capsys.readouterr().out


def test_the_figures_ring_is_shown_with_the_figures_finger_tables(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    text = shown(DataFolder(str(tmp_path)), IDS, capsys)
    rows = [line.split() for line in text.splitlines()[3:]]
    for before, row, number in zip([NODES[-1], *NODES], rows, range(len(NODES)), strict=False):
        place = NODES[number]
        fingers = [str(finger) for finger in FIGURE["finger_tables"][str(place)]]
        assert row[:-1] == [str(before), str(place), *fingers, "node", str(number)]


def test_a_ring_that_is_not_the_folders_is_shown_by_tokens(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    text = shown(DataFolder(str(tmp_path)), IDS[1:], capsys)
    assert str(arc_end(NODES[0], BITS)) in text
    assert "fingers" not in text
