"""Under test: which Pythons tools.pythons chooses."""

import pytest

from tools.pythons import to_try


@pytest.mark.parametrize(
    ("installed", "own", "chosen"),
    [
        (["3.13", "3.12", "3.11"], "3.13", ["3.11"]),
        (["3.14", "3.13", "3.12", "3.11"], "3.12", ["3.11", "3.14"]),
        (["3.11"], "3.11", []),
    ],
)
def test_the_oldest_and_the_newest_are_tried_unless_venv_has_them(installed, own, chosen):
    assert to_try(installed, own) == chosen
