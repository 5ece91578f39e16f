"""Runs the shop behind one address until Ctrl-C; edit shop.toml meanwhile.

make shop-up                    all programs
make shop-up ARGS=--monolith    one program and a ring of one node
"""

import os
import signal
import sys
from contextlib import suppress
from pathlib import Path

from anel.errors import ConfigurationError
from anel.services import register
from anel.testing.programs.plan import read_plan
from anel.testing.programs.running import Services

HERE = Path(__file__).parent

if __name__ == "__main__":
    os.environ.setdefault("PLAN", str(HERE / "shop.toml"))
    is_alone = "--monolith" in sys.argv
    try:
        plan = read_plan(HERE / ("monolith.toml" if is_alone else "services.toml"))
    except ConfigurationError as error:
        sys.exit(f"{error.text}\n`make shop-up` installs what the shop needs")
    with suppress(KeyboardInterrupt), Services(plan) as services:
        if is_alone:
            print(f"the shop is open: {services.url('shop')}/", flush=True)
            signal.pause()
        ring = services.judge_variables()["RING_REDIS"].split(",")
        with register("shop", services.url("shop"), *ring, rule="PathPrefix(`/`)"):
            print(f"the shop is open: {services.url('gateway')}/", flush=True)
            signal.pause()
