"""Under test: docs/course/lab: pages of experiments that are there, with the prose they have now."""

import re
from pathlib import Path

import pytest

from anel.cli.lab.lab_page import INDEX_BEGIN, INDEX_END, prose
from anel.lab import catalogue

LAB = Path(__file__).resolve().parents[2] / "docs/course/lab"
PAGES = sorted(page.stem for page in LAB.glob("*.md") if page.stem != "README")


@pytest.mark.parametrize("name", PAGES)
def test_a_page_is_of_an_experiment_and_says_what_it_says(name: str) -> None:
    text = (LAB / f"{name}.md").read_text()
    again = f"make it again: anel lab {name} --docs docs/course/lab"
    for part in prose(catalogue.load(name)):
        assert part in text, again


@pytest.mark.parametrize("name", PAGES)
def test_no_page_shows_a_promise_that_does_not_hold(name: str) -> None:
    text = (LAB / f"{name}.md").read_text()
    assert "DOES NOT HOLD" not in text
    assert "--quick\n" not in text, "a page is made by a full run"


@pytest.mark.parametrize("name", PAGES)
def test_a_page_has_its_pictures(name: str) -> None:
    pictures = re.findall(r"!\[.*\]\((.+)\)", (LAB / f"{name}.md").read_text())
    assert pictures
    for picture in pictures:
        assert picture.startswith(name)
        assert (LAB / picture).exists()


def test_the_index_links_pages_in_the_chapters_order() -> None:
    text = (LAB / "README.md").read_text()
    written = text.partition(INDEX_BEGIN)[2].partition(INDEX_END)[0]
    linked = re.findall(r"\]\((.+)\.md\)", written)
    assert len(linked) > 10
    assert linked == [name for name in catalogue.NAMES if name in linked]


def test_the_commands_of_the_readme_name_experiments() -> None:
    named = re.findall(r"anel lab ([a-z][a-z-]+)", (LAB / "README.md").read_text())
    assert set(named) <= {*catalogue.NAMES, "list", "all"}
