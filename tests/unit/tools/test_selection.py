"""Under test: which tests the short run leaves to the full one."""

import pytest

from tests.selection import listed

TESTS = ["a.py::one[1]", "a.py::one[2]", "a.py::one_more", "b.py::one[1]"]


@pytest.mark.parametrize(
    ("entry", "expected"),
    [
        ("a.py", TESTS[:3]),
        ("a.py::one", TESTS[:2]),
        ("a.py::one[1]", TESTS[:1]),
        ("a.py::one[...]", TESTS[1:2]),
        ("b.py::one[...]", []),
    ],
)
def test_an_entry_names_a_file_a_function_or_some_cases(entry, expected):
    assert list(listed(TESTS, {entry})) == expected
