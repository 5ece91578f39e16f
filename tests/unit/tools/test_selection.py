"""Under test: which tests the short run leaves to the full one."""

import re

import pytest

from tests.acceptance import old_release
from tests.formats.make_samples import RELEASES
from tests.selection import FULL, listed
from tools.source import ROOT

TESTS = ["a.py::one[1]", "a.py::one[2]", "a.py::one_more", "b.py::one[1]"]


@pytest.mark.parametrize(
    ("entry", "expected"),
    [
        ("a.py", TESTS[:3]),
        ("a.py::one", TESTS[:2]),
        ("a.py::one[1]", TESTS[:1]),
        ("a.py::one[...]", TESTS[1:2]),
        ("b.py::one[...]", []),
        ("*::one", [*TESTS[:2], TESTS[3]]),
        ("a.py::*_more", TESTS[2:3]),
        ("*[...]", TESTS[1:2]),
    ],
)
def test_an_entry_names_a_file_a_function_or_some_cases(entry, expected):
    assert list(listed(TESTS, {entry})) == expected


def cases_in(file, pattern, cases=("first", "second")):
    functions = re.findall(rf"def (test_\w*{pattern}\w*)", (ROOT / file).read_text("utf-8"))
    assert functions
    return [f"{file}::{function}[{case}]" for function in functions for case in cases]


def test_the_short_run_keeps_the_scenarios_every_data_format_and_the_upgrade():
    # One release for each of the formats 1 to 9.
    commits = [getattr(old_release, f"RELEASE_0_{n}") for n in (1, 2, 3, 5, 6, 7, 9, 13, 14)]
    released = [name for name, release in RELEASES.items() if release.commit in commits]
    folders = [name for name in released if not name.endswith("-target")]
    kept = [
        *cases_in("tests/simulation/test_bug_scenarios.py", "scenario"),
        *cases_in("tests/acceptance/test_formats.py", "restores_whole", released),
        *cases_in("tests/acceptance/test_formats.py", "opens_whole", folders),
        *cases_in("tests/acceptance/test_upgrade.py", "survives_the_upgrade_from"),
    ]
    assert list(listed(kept, FULL)) == []
    assert not any(
        entry.startswith(("tests/formats", "tests/simulation/test_bug_scenarios"))
        for entry in FULL
    )
