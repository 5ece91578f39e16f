"""Under test: each release's changelog says whether it can be installed node by node."""

from pathlib import Path

import pytest

from anel import __version__
from anel.internode.releases import FLOOR, release_of

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.parametrize(
    "page", sorted(ROOT.glob("docs/changelogs/*.md")), ids=lambda it: it.stem
)
def test_a_published_release_says_so_in_its_first_paragraph(page: Path) -> None:
    assert "node by node" in page.read_text("utf-8").split("\n\n")[1]


def test_this_release_says_what_its_floor_allows() -> None:
    notes = (ROOT / "CHANGELOG.md").read_text("utf-8").partition(f"\n## {__version__} ")[2]
    verb = "cannot" if release_of(__version__) == FLOOR else "can"
    assert f"{verb} be installed node by node" in notes.split("\n\n")[0]
