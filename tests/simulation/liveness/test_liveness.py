"""A healthy ring answers every request, and does what is due on time, whatever its past."""

import re
from pathlib import Path

import pytest

from anel.doors.kafka import upkeep
from anel.doors.kafka.tables import partition_key
from anel.doors.kit.ring import Ring
from anel.registry import load
from tests.process.kit.evidence import by_length
from tests.simulation.liveness.ledger import ANSWER, EXPIRY_WAIT, PROMPT, SCHEMA_WAIT, SWEPT
from tests.simulation.liveness.run import APPS, draw, play
from tests.simulation.liveness.stage import PASTS

SEEDS = range(by_length(13, 300))


def _skip(*_):
    pass


async def _compact_in_a_slot(backend, table, key, value):
    await upkeep.clean(Ring(backend), partition_key(key))


# By the attribute that is replaced: its replacement, the applications, and their complaint.
BUGS = {
    "doors.kit.polls.watches.Watches.notify": (_skip, "workers", "blocked client wakes: late"),
    "doors.kit.polls.watches.Watches.announce": (_skip, "fan_out", "SNS delivery: late"),
    "doors.aws.sqs.delivery._hide": (_skip, "jobs", "SQS visibility timeout: early"),
    "doors.resp.pubsub.expiries.Expiries.scan": (_skip, "events", "event expired: missing"),
    "programs.sweeper.RETRY_MS": (4_000, "items", "DynamoDB REMOVE: late"),
    "programs.sweeper.Sweeper.wake": (_skip, "records", "Kafka transaction timeout: missing"),
    "programs.sweeper.Sweeper._handle": (_skip, "retention", "SQS retention: missing"),
    "programs.newly_due.NewlyDue.collect": (_skip, "jobs,message_backlog", "SQS delay: late"),
    "doors.kafka.upkeep.clean_overdue": (
        _compact_in_a_slot,
        "cleaning,compaction_backlog",
        "Kafka (retention|compaction): late",
    ),
}


@pytest.mark.sim
@pytest.mark.parametrize("seed", SEEDS)
def test_a_healthy_ring_is_on_time(seed):
    ledger = play(draw(seed))
    assert not ledger.complaints, f"python -m tests.simulation.liveness {seed}"
    assert ledger.checks.total() > 20


@pytest.mark.sim
@pytest.mark.parametrize("attribute", BUGS)
def test_a_planted_bug_is_caught(attribute, monkeypatch, request):
    replacement, apps, complaint = BUGS[attribute]
    plan = draw(0)._replace(nodes=1, past="restarted", skew=0, purge_s=3_600, apps=apps)
    assert not play(plan).complaints
    monkeypatch.setattr(f"anel.{attribute}", replacement)
    load.cache_clear()  # It remembers the handlers of due rows.
    request.addfinalizer(load.cache_clear)
    assert re.search(complaint, "\n".join(play(plan).complaints))


def test_the_seeds_have_every_application_and_every_past():
    plans = [draw(seed) for seed in SEEDS]
    assert {name for plan in plans for name in plan.apps.split(",")} == set(APPS)
    assert {plan.past for plan in plans} == set(PASTS)


def test_the_bounds_are_those_of_the_manual():
    page = (Path(__file__).parents[3] / "docs/reference/timers.md").read_text()
    stated = {1_000 * float(seconds) for seconds in re.findall(r"\| ([\d.]+) s", page)}
    assert stated == {0, PROMPT, ANSWER, SWEPT, ANSWER + SCHEMA_WAIT, ANSWER + EXPIRY_WAIT}
