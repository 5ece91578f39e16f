"""Under test: bench.growth, and by its short form the ring, whose small events must stay cheap."""

import subprocess
import sys

from anel.limits import MIB
from bench.growth.events import EVENTS, Life, Result
from bench.growth.shapes import Keys
from bench.growth.verdict import grown
from bench.meter import Cost
from bench.servers import ROOT, ring

SHORT = (
    "--shapes partition --scale 0.1 --counters read written sent --events "
    "deletion emptying scrape status absence"
)


def test_no_cost_grows_too_fast_in_the_short_form() -> None:
    command = [sys.executable, "-m", "bench.growth", *SHORT.split()]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_a_leave_counts_the_rows_that_the_leaving_node_has_sent(tmp_path) -> None:
    keys = 2_000
    for order in "compact", "purge":
        (tmp_path / order).touch()
    variables = {"GROWTH_ORDERS": str(tmp_path), "PYTHONPATH": str(ROOT / "bench/growth/hooks")}
    with ring(tmp_path, 3, replication=3, variables=variables) as server:
        Keys(server).put(range(keys))
        life = Life(server, tmp_path, Keys(server), keys)
        life.play("join")
        assert life.play("leave").cost.sent * MIB > keys * Keys.VALUE_BYTES


def test_a_small_event_may_double_and_another_may_be_linear() -> None:
    def judged(name, *cost):
        return grown(EVENTS[name], Result(Cost(1, 10, 0, 1), 0), Result(Cost(*cost), 0), 10**6)

    assert judged("deletion", 2, 21, 1, 3) == ["read", "sent"]
    assert judged("join", 13, 120, 100, 1) == ["cpu", "written"]
    assert judged("first-info", 2.9, 100, 0, 1) == []
    assert judged("first-info", 3.1, 100, 0, 1) == ["cpu", "read"]


def test_a_first_backup_may_relay_its_data_once_whatever_it_relayed_at_n() -> None:
    def judged(*cost):
        small = Result(Cost(6, 1_000, 400, 0), 0)
        return grown(EVENTS["first-backup"], small, Result(Cost(*cost), 0), 10**3)

    assert judged(60, 10_000, 6_000, 2_000) == []
    assert judged(60, 10_000, 8_000, 4_000) == ["written", "sent"]
