"""Under test: bench.growth, and by its short form the ring, whose small events must stay cheap."""

import subprocess
import sys

from bench.growth.events import EVENTS, Result
from bench.growth.verdict import faults
from bench.meter import Cost
from bench.servers import ROOT

SHORT = (
    "--shapes partition --scale 0.1 --events "
    "deletion emptying scrape info status restart absence refill"
)


def test_no_cost_grows_too_fast_in_the_short_form() -> None:
    command = [sys.executable, "-m", "bench.growth", *SHORT.split()]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_only_a_listed_event_may_be_linear_and_only_if_it_is_cheap() -> None:
    def judged(event, *cost, stall_ms=0):
        return faults(
            event, Result(Cost(1, 10, 10, 1), 0), Result(Cost(*cost), stall_ms), 10**6
        )

    small, linear = EVENTS["deletion"], EVENTS["join"]
    listed = small._replace(may_grow=("cpu", "read"))
    assert judged(small, 2, 21, 20, 3) == ["read", "sent"]
    assert judged(linear, 13, 120, 10, 1) == ["cpu"]
    assert judged(listed, 3, 100, 10, 3) == ["sent"]
    assert judged(listed, 5, 100, 10, 1) == ["cpu", "read"]
    assert judged(listed, 1, 100, 10, 1, stall_ms=500) == ["read"]
