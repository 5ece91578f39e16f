"""Rings whose founders are listed in `initial_ring`, in one site and in three.

A founder with an empty folder derives the ring's id from its settings again, so no release may
derive it differently. tests/formats/test_ring_ids.py pins the ids without the repository's history.
"""

import shutil

import pytest

from tests.acceptance.old_release import RELEASE_0_13, is_in_history, sources
from tests.acceptance.sample import SECRET, samples
from tests.deployment.hosts.machines import SOURCES
from tests.process.kit.listed_ring import (
    clients_of,
    is_at_rest,
    list_members,
    start,
    status,
    stop,
    three_machines,
)
from tests.process.kit.waiting import wait_until

ONE_OF_EACH = ("redis-functions", "cql-viewed", "cql-conditional", "dynamodb-items")
ONE_OF_EACH += ("sqs-queues", "sns-topics", "s3-objects", "kafka-topic", "files")
# A ring of 0.13 in three sites has no Raft groups, and holds only such data.
WITHOUT_GROUPS = ("redis-counter-db0", "cql-conditional", "cql-counters")
needs_0_13 = pytest.mark.only_if(is_in_history(RELEASE_0_13), reason="it needs 0.13's sources")


@pytest.fixture
def machines(tmp_path):
    with three_machines(tmp_path) as ring:
        yield ring


def named(names):
    chosen = [each for each in samples() if each.name in names]
    assert len(chosen) == len(names)
    return chosen


def write(machine, chosen):
    with clients_of(machine) as clients:
        for sample in chosen:
            sample.write(clients)


def read(machine, chosen):
    with clients_of(machine) as clients:
        found = {sample.name: repr(sample.read(clients)) for sample in chosen}
    assert [name for name, text in found.items() if SECRET not in text] == []
    return found


def wait_until_at_rest(machines):
    wait_until(
        lambda: all(map(is_at_rest, machines)), showing=lambda: list(map(status, machines))
    )


def lose_disk(machine):
    machine.lose()
    shutil.rmtree(machine.folder / "anel-node")


def check_founder(machines, ring_id, chosen, written):
    """The last machine is in the same ring, has the data, and counts towards a majority."""
    first, *_, founder = machines
    wait_until_at_rest(machines)
    assert {status(machine)["ring_id"] for machine in machines} == {ring_id}
    assert read(founder, chosen) == written
    first.stop()
    with clients_of(founder) as clients:
        assert clients.redis().lpush("list", "element") == 1
        for sample in chosen:
            sample.change(clients, 1)


def test_a_new_ring_in_three_sites_serves_all_protocols_and_refills_a_founder(machines):
    list_members(machines, sites=3)
    start(machines, SOURCES)
    write(machines[0], chosen := named(ONE_OF_EACH))
    report, written = status(machines[0]), read(machines[-1], chosen)
    assert len({node["datacenter"] for node in report["nodes"]}) == 3
    assert report["redis"]["keeps_one_group"]
    lose_disk(machines[-1])
    start(machines[-1:], SOURCES)
    check_founder(machines, report["ring_id"], chosen, written)


@needs_0_13
@pytest.mark.parametrize("sites", [3, 1], ids=["three sites", "one site"])
@pytest.mark.parametrize("when", ["after the upgrade", "during the stop"])
def test_a_founder_of_a_ring_of_0_13_loses_its_disk_and_rejoins_with_unchanged_settings(
    machines, tmp_path, when, sites
):
    list_members(machines, sites)
    start(machines, sources(tmp_path, RELEASE_0_13))
    write(machines[0], chosen := named(WITHOUT_GROUPS))
    ring_id, written = status(machines[0])["ring_id"], read(machines[0], chosen)
    wait_until_at_rest(machines)
    stop(machines)
    if when == "after the upgrade":
        start(machines, SOURCES)
        wait_until_at_rest(machines)
        lose_disk(machines[-1])
        start(machines[-1:], SOURCES)
    else:
        lose_disk(machines[-1])
        start(machines, SOURCES)
    check_founder(machines, ring_id, chosen, written)
    assert not status(machines[-1])["redis"]["keeps_one_group"]
