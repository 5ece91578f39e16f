"""examples/pipeline: its handlers inside the test, and the whole example on real processes."""

import re
import subprocess
import sys
import tomllib
from pathlib import Path

import boto3
import pytest

from examples.pipeline import handlers
from examples.pipeline.shop import Shop
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, own_offset
from tests.process.kit.up_process import environment
from tests.process.kit.waiting import HANG_SECONDS

FOLDER = Path(handlers.__file__).parent


# As in Lambda, nobody closes the handlers' clients.
@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_a_wrong_order_is_compensated_once_although_it_is_announced_twice(anel_aws):
    handlers.aws.cache_clear()
    settings = tomllib.loads((FOLDER / "functions.toml").read_text())["functions"]
    functions = {
        name: anel_aws.function(getattr(handlers, name), settings[name].get("source", ""))
        for name in settings
    }
    shop = Shop(boto3.Session())
    shop.place("2", ["book", "lamp"])
    anel_aws.settle()
    anel_aws.fail("Publish", "AuthorizationError", after=True)
    shop.complain("2", "lamp")
    anel_aws.settle()
    shop.place("2", ["book", "lamp"])
    anel_aws.settle()
    assert len(functions["accept"].records) == 2
    assert len(functions["bill"].records) == len(functions["ship"].records) == 3
    wanted = {"charge": "75", "parcel": "book, lamp", "refund": "45", "gift": "pen"}
    assert shop.actions("2") == wanted


def test_the_example_prints_what_its_page_shows():
    options = ["--nodes", "1", "--port-offset", own_offset(1)]
    done = subprocess.run(
        [sys.executable, "-m", "examples.pipeline", *options],
        env=environment() | LONG_NODE_TIMEOUTS,
        capture_output=True,
        text=True,
        check=False,
        timeout=HANG_SECONDS,
    )
    shown = re.findall(r"```text\n(.*?)```", (FOLDER / "README.md").read_text(), re.DOTALL)[1]
    assert done.stdout.startswith(shown), done.stderr
    assert "announce@0  order 2 is wrong" in done.stdout
