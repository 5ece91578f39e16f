"""The page of guarantees is current, and each of its rows leads to a test or a difference."""

import subprocess
import sys
from dataclasses import replace

import pytest

from tests.docs.test_links import broken
from tests.guarantees.page import PAGE, SECTIONS, render
from tests.guarantees.rows import Difference, Guarantee
from tools.source import ROOT

ROWS = [row for section in SECTIONS for row in section.guarantees]


@pytest.fixture(scope="module")
def collected() -> set[str]:
    """Give the ids of the functions and cases that pytest finds in the rows' files."""
    files = {row.test.partition("::")[0] for row in ROWS if row.test}
    present = sorted(file for file in files if (ROOT / file).exists())
    collect = [sys.executable, "-m", "pytest", "-q", "--collect-only", *present]
    listing = subprocess.run(collect, cwd=ROOT, capture_output=True, text=True, check=False)
    assert listing.returncode == 0, listing.stdout + listing.stderr
    cases = {line for line in listing.stdout.splitlines() if "::" in line}
    return cases | {case.partition("[")[0] for case in cases}


def flaw_of(row: Guarantee, collected: set[str]) -> str | None:
    if row.test is None and row.difference is None:
        return "it has neither a test nor a difference"
    if row.test is not None and row.test not in collected:
        return f"there is no test {row.test}"
    if row.difference is not None and broken(PAGE, f"[]({row.difference.link})"):
        return f"there is no section {row.difference.link}"
    return None


def test_each_guarantee_has_a_test_or_a_difference_that_exists(collected):
    flaws = {row.sentence: flaw for row in ROWS if (flaw := flaw_of(row, collected))}
    assert flaws == {}
    assert all(section.guarantees for section in SECTIONS)


def test_each_difference_gives_its_reason():
    assert [row.sentence for row in ROWS if row.difference and not row.difference.reason] == []


def test_a_row_whose_evidence_is_gone_is_found(collected):
    good = next(row for row in ROWS if row.test and row.difference)
    assert flaw_of(good, collected) is None
    for change, flaw in (
        ({"test": None, "difference": None}, "neither"),
        ({"test": f"{good.test}_renamed"}, "no test"),
        ({"test": f"{good.test}[no such case]"}, "no test"),
        ({"test": "tests/test_removed.py::test_it"}, "no test"),
        ({"difference": Difference("It differs.", "resp.md#removed")}, "no section"),
        ({"difference": Difference("It differs.", "removed.md")}, "no section"),
    ):
        assert flaw in flaw_of(replace(good, **change), collected)


def test_the_page_is_what_the_table_generates():
    assert PAGE.read_text("utf-8") == render(SECTIONS), "run `python -m tests.guarantees`"


def test_the_repository_has_every_difference_and_the_site_every_row():
    short, whole = render(SECTIONS), render(SECTIONS, with_tested=True)
    assert [row.sentence for row in ROWS if row.difference and row.sentence not in short] == []
    assert [row.sentence for row in ROWS if row.sentence not in whole] == []
    assert broken(PAGE, whole) == []
