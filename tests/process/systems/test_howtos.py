"""The pytest examples of the how-tos that `tests/process/testing` does not run."""

import re
import sys
from pathlib import Path

import pytest

from tests.process.kit.waiting import HANG_SECONDS
from tools.source import ROOT

pytest_plugins = ["pytester"]

SERVICE = ROOT / "tests/process/kit/small_service.py"
WEB = f"'{Path(sys.executable).as_posix()}' '{SERVICE.as_posix()}'"


def block(page, language, holding):
    text = (ROOT / f"docs/{page}.md").read_text("utf-8")
    (found,) = (
        it for it in re.findall(f"```{language}\n(.*?)```", text, re.S) if holding in it
    )
    return found


@pytest.mark.parametrize("page", ["howto/run-functions", "testing/break-your-services"])
def test_the_example_passes(page, pytester):
    # The page's services are placeholders, and requests has the same call as httpx.
    services = block("testing/break-your-services", "toml", "[service.catalog]")
    plan = services.partition("[judge]")[0]
    pytester.makefile(".toml", services=re.sub(r"uvicorn \w+:app --port", WEB, plan))
    pytester.makepyfile(block(page, "python", "def test_").replace("httpx", "requests"))
    pytester.runpytest_subprocess(timeout=HANG_SECONDS).assert_outcomes(passed=1)
