"""Rings that agreed by Paxos rounds and were killed open with Raft groups, and lose nothing.

`tests.formats.make_killed_rings` says how they were recorded.
"""

import shutil

import pytest
from cassandra import ConsistencyLevel
from cassandra.query import SimpleStatement

from tests.formats.make_killed_rings import (
    KEYSPACE,
    RECORDINGS,
    Stored,
    count_up,
    kind_of,
    unpack,
)
from tests.promises.ring import Ring
from tests.promises.sample import samples

NEED_GROUPS = ("redis-list-db0", "dynamodb-items", "sqs-queues", "s3-objects", "kafka-topic")


def ring_of(name, folder, **options):
    recording = RECORDINGS[name]
    ring = Ring(folder / "data", recording.nodes, **recording.variables, **options)
    if "leave" in recording.order:
        ring.members.pop()
    return ring


def read(clients, key):
    if kind_of(key) == "redis":
        return int(clients.redis().get(key))
    level = ConsistencyLevel.QUORUM if kind_of(key) == "counter" else ConsistencyLevel.SERIAL
    select = f"SELECT v FROM {KEYSPACE}.{kind_of(key)} WHERE k = '{key}'"
    return clients.cql.execute(SimpleStatement(select, consistency_level=level)).one().v


def check_counts(ring, counts):
    """Every node reads the same counts, which were sent and undo nothing that was decided."""
    readings = []
    for node in ring.members:
        with ring.clients(node) as clients:
            readings.append({key: read(clients, key) for key in counts})
    found = readings[0]
    assert readings == [found] * len(ring.members)
    wrong = {
        key: (found[key], count)
        for key, count in counts.items()
        if not (count.sent if count.is_chosen else count.acknowledged)
        <= found[key]
        <= count.sent
    }
    assert wrong == {}
    with ring.clients(ring.members[-1]) as clients:
        for key, count in found.items():
            count_up(clients, key, count + 1)
            assert read(clients, key) == count + 1


def check_groups(ring):
    """The ring serves what needs Raft groups."""
    chosen = [each for each in samples() if each.name in NEED_GROUPS]
    assert len(chosen) == len(NEED_GROUPS)
    ring.write(chosen)
    written = ring.read(chosen)
    assert ring.read_everywhere(chosen) == {name: {text} for name, text in written.items()}


@pytest.mark.parametrize("name", RECORDINGS)
def test_a_recording_is_in_the_state_that_it_is_named_for(name, tmp_path):
    counts = unpack(name, tmp_path)
    assert Stored.of(tmp_path / "data", list(counts)).flaw(RECORDINGS[name]) == ""


@pytest.mark.parametrize("name", RECORDINGS)
def test_a_killed_ring_switches_by_itself_and_loses_nothing(name, tmp_path):
    counts = unpack(name, tmp_path)
    with ring_of(name, tmp_path) as ring:
        check_counts(ring, counts)
        check_groups(ring)


@pytest.mark.parametrize("name", ["passwords", "writes", "join", "leave", "switch"])
def test_it_loses_nothing_although_a_node_has_lost_its_disk(name, tmp_path):
    counts = unpack(name, tmp_path)
    shutil.rmtree(tmp_path / "data/node2/store")
    with ring_of(name, tmp_path) as ring:
        check_counts(ring, counts)
        check_groups(ring)
