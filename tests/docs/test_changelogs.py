"""Under test: the changelog says whether this release can be installed node by node."""

from pathlib import Path

from anel import __version__
from anel.internode.releases import OLDEST_PEER_RELEASE, release_of

ROOT = Path(__file__).resolve().parents[2]


def test_this_release_says_which_peer_releases_it_allows() -> None:
    notes = (ROOT / "CHANGELOG.md").read_text("utf-8").partition(f"\n## {__version__} ")[2]
    verb = "cannot" if release_of(__version__) == OLDEST_PEER_RELEASE else "can"
    assert f"{verb} be installed node by node" in notes.split("\n\n")[0]
