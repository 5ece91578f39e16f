"""The figure routed through is the chapter's; gaps and overlaps between zones are seen."""

import json
from pathlib import Path

from anel.lab.experiments.overlay.zones import FIGURE, is_whole


def test_the_figure_is_the_chapters() -> None:
    golden = json.loads((Path("tests/golden") / "chapter_extra.json").read_text())
    drawn = {
        tuple(round(100 * float(part)) for part in node.split(",")): tuple(
            round(100 * edge) for edge in edges
        )
        for node, edges in golden["zones_02_08"]["a"].items()
    }
    assert {position: tuple(zone) for position, zone in FIGURE.items()} == drawn


def test_a_gap_and_an_overlap_are_seen_even_if_the_area_is_right() -> None:
    assert is_whole([""])
    assert is_whole(["11", "0", "10"])
    assert not is_whole(["0", "10"])
    assert not is_whole(["0", "10", "10"])
    assert not is_whole(["0", "00", "10"])
