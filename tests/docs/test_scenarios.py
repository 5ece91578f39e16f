"""Under test: the page on conflicts names every scenario that is played."""

from pathlib import Path

from anel.lab.scenarios.scenario import built_in

ROOT = Path(__file__).resolve().parents[2]


def test_the_page_names_every_transcript() -> None:
    text = (ROOT / "docs/course/conflicts.md").read_text(encoding="utf-8")
    for path in built_in().values():
        assert f"[{path.name}](" in text, path.name
