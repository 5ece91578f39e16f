"""Under test: the lab's page in docs/course, and the pages that the site generates beside it."""

import re

from anel.cli.lab.lab_page import prose
from anel.lab import catalogue
from tests.docs.test_links import broken
from tools.lab_pages import LAB, lab_pages

INDEX = LAB / "README.md"


def test_every_experiment_has_a_page_with_its_prose_and_its_command() -> None:
    pages = lab_pages()
    for name in catalogue.NAMES:
        text = pages[LAB / f"{name}.md"]
        assert all(part in text for part in prose(catalogue.load(name)))
        assert f"anel lab {name} --docs" in text


def test_the_index_links_the_pages_in_the_chapters_order() -> None:
    linked = re.findall(r"^- \[.+\]\((.+)\.md\): ", lab_pages()[INDEX], re.MULTILINE)
    assert linked == list(catalogue.NAMES)


def test_every_link_of_a_generated_page_leads_somewhere() -> None:
    pages = lab_pages()
    for page, text in pages.items():
        assert [link for link in broken(page, text) if LAB / link not in pages] == [], page


def test_the_commands_and_the_table_name_experiments() -> None:
    text = INDEX.read_text("utf-8")
    assert set(re.findall(r"anel lab ([a-z][a-z-]+)", text)) <= {
        *catalogue.NAMES,
        "list",
        "all",
    }
    tabulated = re.findall(r"^\| `(.+?)` \|", text, re.MULTILINE)
    assert tabulated
    assert set(tabulated) <= set(catalogue.NAMES)
