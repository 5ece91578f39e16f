"""Rings that agreed by Paxos rounds and were killed open with Raft groups, and lose nothing.

`tests.formats.make_killed_rings` says how they were recorded.
"""

import json
import re
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from cassandra import ConsistencyLevel
from cassandra.query import SimpleStatement

from tests.acceptance.clients import HttpError
from tests.acceptance.life.life import MACHINES
from tests.acceptance.ring import Ring
from tests.acceptance.sample import samples
from tests.formats.make_killed_rings import (
    KEYSPACE,
    RECORDINGS,
    Stored,
    count_up,
    kind_of,
    unpack,
)
from tests.process.kit.up_process import environment
from tests.process.kit.waiting import wait_until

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


@pytest.mark.parametrize("name", RECORDINGS)
def test_it_loses_nothing_although_a_node_has_lost_its_disk(name, tmp_path):
    counts = unpack(name, tmp_path)
    shutil.rmtree(tmp_path / "data/node2/store")
    with ring_of(name, tmp_path) as ring:
        check_counts(ring, counts)
        check_groups(ring)


def readiness(ring, node):
    try:
        return ring.clients(node).http("GET", "/readyz").body.decode()
    except HttpError as refusal:
        return refusal.args[1].decode()


@pytest.mark.parametrize("name", ["passwords", "writes"])
def test_the_ring_names_a_member_that_never_returns_and_serves_once_it_is_removed(
    name, tmp_path
):
    counts = unpack(name, tmp_path)
    (tmp_path / "data.machines").write_text(json.dumps({"node2": {"IS_OFF": "1"}}))
    paths = f"{MACHINES}:{environment()['PYTHONPATH']}"
    with ring_of(name, tmp_path, settles=False, PYTHONPATH=paths) as ring:
        absent = ring.up.ring()["nodes"][ring.members.pop()]["node_id"][:8]
        for node in ring.members:
            wait_until(
                lambda node=node: f"`anel remove {absent}`" in readiness(ring, node),
                showing=lambda node=node: readiness(ring, node),
            )
            assert f"waits for node {absent}" in readiness(ring, node)
            with ring.clients(node) as clients, pytest.raises(redis.ConnectionError):
                clients.redis().ping()

        status = ring._run("status")
        print(status.stdout)
        assert status.returncode == 1
        assert "waits for node 2" in status.stdout
        advice = re.search(r"`anel (remove [^`]*)`", status.stdout)
        with ThreadPoolExecutor(1) as pool:
            removal = pool.submit(ring.anel, *advice[1].split())
            if RECORDINGS[name].sites > 1:  # Only it may have had what was written in its site.
                wait_until(lambda: "anel ring --accept-loss" in ring._run("status").stdout)
                ring.anel("ring", "--accept-loss")
            removal.result()

        ring.settle()
        check_counts(ring, counts)
        check_groups(ring)
