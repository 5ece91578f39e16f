"""Under test: the tables of settings and metrics are those of the code."""

import tomllib

import pytest

from anel.config import default_text
from tools.node_reference import REFERENCE, pages, settings


@pytest.mark.parametrize("name", ["settings.md", "metrics.md"])
def test_a_page_is_up_to_date(name: str) -> None:
    written = (REFERENCE / name).read_text("utf-8")
    assert written == pages()[name], "run `python -m tools.node_reference`"


def test_every_setting_is_listed_with_its_default() -> None:
    listed = "\n".join(f"{name} = {default}" for name, default, _ in settings(default_text()))
    assert tomllib.loads(listed) == tomllib.loads(default_text())
