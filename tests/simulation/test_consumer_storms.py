"""Groups that mix Kafka's two protocols give no partition to two members (CORRECTNESS 26, 27).

`python -m tools.soak consumers --seeds 500` plays more storms. Each scenario is a hard schedule, which
must end well as the code is, and badly with each of its bugs.
"""

from collections import Counter
from contextlib import suppress
from functools import partial

import pytest

from anel.doors.kafka.errors import Code
from anel.doors.kafka.groups import migration
from anel.doors.kafka.groups.consumers import Consumers
from anel.doors.kafka.groups.rebalance import Rebalancer
from anel.doors.kafka.groups.reconciler import Reconciler
from anel.doors.kafka.groups.rows import Share
from anel.simulation.checkers.kafka import COPIERS
from anel.simulation.storms.conditional_storm import any_scripted
from anel.simulation.storms.consumer_storm import ConsumerStorm
from anel.simulation.storms.kafka_storm import READERS
from anel.simulation.workloads.client_flows import Try
from anel.simulation.workloads.kafka_clients import RefusedError
from anel.simulation.workloads.kafka_consumers import ClassicConsumer, Consumer
from tests.simulation.kafka_scenario import SECOND, Scenario
from tests.simulation.test_kafka_bugs import name_of, wrap
from tools.soak_courses import COURSES


def test_storms_keep_every_promise_while_members_of_both_protocols_come_and_go():
    counts = Counter()
    for options in map(COURSES["consumers"].options, (1, 3, 8)):
        verdict = any_scripted(options.script()).run()
        assert verdict.complaints == [], options.command(None)
        counts.update(verdict.counts)
    assert counts["grants"] > counts["grants to classic members"] > 0
    assert counts["confirmations"] > counts["offsets"] > 0


class Mixed(Scenario, ConsumerStorm):
    def owner(self, kind=Consumer, group=READERS, rebalance_ms=500):
        options = {"partitions": 2, "rebalance_ms": rebalance_ms}
        member = kind(self.recorder, lambda: self.tries, group, self.owners, **options)
        member.is_cooperative = True
        return member


async def newcomer_asks_before_the_owner_gives_up(run):
    old, new = run.owner(), run.owner()
    await old.poll()
    await new.poll()
    await old.heartbeat()
    await new.poll()
    await old.heartbeat()


async def expelled_member_commits(run):
    old, new = run.owner(), run.owner()
    await old.poll()
    await new.poll()
    await old.heartbeat()
    await run.wire.sleep(600)
    await new.poll()
    await old.commit(1, 1)


async def late_heartbeat_disowns_a_partition(run):
    first, new, old = (run.owner(rebalance_ms=5_000) for _ in range(3))
    first.subscription = first.subscription | {"assignor": "range"}
    await first.poll()
    run.tries = [Try(1, timeout_ms=10, delay_ms=1_000), Try(0)]
    await old.poll()  # Its first try, which says that it owns nothing, arrives after a second.
    run.tries = [Try(0)]
    for member in (first, first, old, new, old):
        await member.poll()
    await run.wire.sleep(1_200)
    await new.poll()
    with suppress(RefusedError):
        await old.commit(1, 1)
    await old.heartbeat()


async def member_loses_a_partition_before_it_has_taken_it(run):
    slow, gone, new = run.owner(), run.owner(), run.owner()
    for member in (slow, gone, slow, slow, gone):
        await member.poll()
    await gone.leave()
    run.tries = [Try(1, timeout_ms=10, delay_ms=2_000), Try(0)]
    await slow.heartbeat()  # After a retry, its next heartbeat reports what it owns.
    run.tries = [Try(0)]
    await new.poll()
    await slow.poll()
    await new.poll()
    await slow.heartbeat()


async def consumer_joins_a_classic_group(run):
    old, new = run.owner(ClassicConsumer), run.owner()
    await old.poll()
    await new.poll()
    await old.commit(1, 1)


async def consumer_joins_between_two_cooperative_rebalances(run):
    old, other, new = run.owner(ClassicConsumer), run.owner(ClassicConsumer), run.owner()
    await old.poll()
    run.wire.start(other.poll)
    await run.wire.sleep(100)
    kept = dict(old.owned)
    await old.poll()
    old.owned = kept  # Its application is still busy with the partition that it must give up.
    await run.wire.sleep(100)
    await other.leave()
    await new.poll()
    await old.commit(1, 1)


async def copier_is_expelled_in_its_transaction(run):
    source = run.producer()
    await source.init()
    await source.produce(SECOND, ["a"])
    old, new = run.owner(group=COPIERS), run.owner(group=COPIERS)

    async def take_over():
        if not new.owned:
            await new.poll()
            await old.heartbeat()
            await run.wire.sleep(600)
            await new.poll()
            await run.copy(new, run.producer("new"), 1, partial(run.wire.sleep, 0))

    await old.poll()
    await run.copy(old, run.producer("old", 10_000), 1, take_over)


def nothing_is_blocked(patch):
    patch.setattr(Reconciler, "blocked", lambda *_: set())


def revoked_partitions_are_free_at_once(patch):
    patch.setattr(Share, "held", property(lambda share: share.assigned))


def any_epoch_commits(patch):
    patch.setattr(Consumers, "check_reader", lambda *_: Code.NONE)


def any_epoch_goes_on(patch):
    patch.setattr(Consumers, "_check_sender", lambda *_: None)


def a_reported_assignment_is_not_told(patch):
    def tell(original, self, member_id, command):
        assigned = original(self, member_id, command)
        return None if assigned == command.owned else assigned

    wrap(patch, Consumers, "_assignment_to_tell", tell)


def nobody_expires(patch):
    patch.setattr(Rebalancer, "catch_up", lambda _: None)


def an_upgrade_forgets_the_assignments(patch):
    patch.setattr(migration.MixedMembership, "_classic_holdings", lambda _: {})


def an_upgrade_forgets_the_claims(patch):
    wrap(patch, migration, "_decoded", lambda decode, each: decode(each) | {"partitions": []})


TWO_OWNERS = "two members own partition"
BUGS = [
    (newcomer_asks_before_the_owner_gives_up, nothing_is_blocked, TWO_OWNERS),
    (newcomer_asks_before_the_owner_gives_up, revoked_partitions_are_free_at_once, TWO_OWNERS),
    (expelled_member_commits, any_epoch_commits, TWO_OWNERS),
    (expelled_member_commits, nobody_expires, "gets no more than"),
    (late_heartbeat_disowns_a_partition, any_epoch_commits, TWO_OWNERS),
    (late_heartbeat_disowns_a_partition, any_epoch_goes_on, TWO_OWNERS),
    (
        member_loses_a_partition_before_it_has_taken_it,
        a_reported_assignment_is_not_told,
        TWO_OWNERS,
    ),
    (consumer_joins_a_classic_group, an_upgrade_forgets_the_assignments, TWO_OWNERS),
    (
        consumer_joins_between_two_cooperative_rebalances,
        an_upgrade_forgets_the_claims,
        TWO_OWNERS,
    ),
    (copier_is_expelled_in_its_transaction, any_epoch_commits, "not exactly once"),
]


@pytest.mark.parametrize(
    "scenario", dict.fromkeys(scenario for scenario, _, _ in BUGS), ids=name_of
)
def test_a_scenario_ends_well(scenario, monkeypatch):
    assert Mixed(scenario, monkeypatch).run().complaints == []


@pytest.mark.parametrize(("scenario", "plant", "complaint"), BUGS, ids=name_of)
def test_a_planted_bug_is_caught(scenario, plant, complaint, monkeypatch):
    plant(monkeypatch)
    assert complaint in "\n".join(Mixed(scenario, monkeypatch).run().complaints)
