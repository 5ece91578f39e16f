"""Under test: the tables of settings, notices and metrics are those of the code."""

import re
import tomllib

import pytest

from anel.config import default_text
from anel.doors.http.metrics import METRICS
from tools.node_reference import REFERENCE, metrics_page, pages, settings


@pytest.mark.parametrize("name", ["settings.md", "notices.md"])
def test_a_page_is_up_to_date(name: str) -> None:
    written = (REFERENCE / name).read_text("utf-8")
    assert written == pages()[name], "run `python -m tools.node_reference`"


def test_every_setting_is_listed_with_its_default() -> None:
    listed = "\n".join(f"{name} = {default}" for name, default, _ in settings(default_text()))
    assert tomllib.loads(listed) == tomllib.loads(default_text())


def test_the_site_lists_every_metric() -> None:
    assert re.findall(r"^\| `(\w+)", metrics_page(), re.MULTILINE) == list(METRICS)
