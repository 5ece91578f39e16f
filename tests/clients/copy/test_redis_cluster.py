"""Under test: `anel copy` with a Redis Cluster of three shards."""

import pytest
from redis.crc import key_slot

from anel.cli.copy import redis_keys
from anel.cli.copy.redis_copy import RedisCopy
from anel.errors import CommandFailed
from tests.clients.copy.kit.command import copy, findings
from tests.clients.copy.kit.redis_cluster import SLOTS, shard_of, spread, three_shards
from tests.clients.copy.kit.redis_data import LIBRARY, PLANTED, connect, fill, send, snapshot
from tests.clients.kit.redis_server import RedisServer
from tests.process.kit.waiting import wait_until

pytestmark = pytest.mark.redis_server
EMPTY = "FLUSHALL; FUNCTION FLUSH"


@pytest.fixture(scope="module")
def servers():
    with RedisServer() as first, RedisServer() as second, three_shards() as shards:
        original, target = ("redis://{}:{}".format(*each.address) for each in (first, second))
        fill(original)
        send(original, "SELECT 15; FLUSHDB")
        yield original, target, shards


@pytest.fixture
def original(servers):
    """A single server with the cluster's data."""
    return servers[0]


@pytest.fixture
def target(servers):
    send(servers[1], EMPTY)
    return servers[1]


@pytest.fixture
def shards(servers, original):
    refill(original, servers[2])
    return servers[2]


def refill(original, shards):
    for url in shards:
        send(url, EMPTY)
    spread(original, shards)
    assert all(send(url, "DBSIZE") for url in shards)


def node_id(url):
    return send(url, "CLUSTER MYID").decode()


def test_any_node_gives_the_keys_of_all_shards(original, shards, target, ring, monkeypatch):
    anel = "redis://{}:{}".format(*ring.nodes[0].address("resp"))
    for node, url in zip(shards, (anel, target, target), strict=True):
        send(url, EMPTY)
        assert "Copied 17 keys and compared 17. The source and the target agree" in copy(
            node, url
        )
        assert snapshot(url) == snapshot(original)
        monkeypatch.setattr(redis_keys, "PAGE_BYTES", 2000)
        monkeypatch.setattr(redis_keys, "PAGE_ELEMENTS", 7)


def test_each_planted_difference_is_found_with_the_cluster_at_either_side(original, shards):
    sides = (original, shards[0]), (shards[0], original)
    for name, script in PLANTED:
        if "SELECT" not in script:
            send(shard_of(shards, name.split("'")[1].encode()), script)
            # As a source, the cluster has a library if any shard has it. And an expiry that is
            # too early in one direction only deviates in the other.
            is_one_way = "library" in name or script.startswith("PEXPIREAT session")
            for pair in sides[:1] if is_one_way else sides:
                (found,) = findings(copy(*pair, "--compare-only", exits=1))
                assert name in found
            refill(original, shards)
    for pair in sides:
        copy(*pair, "--compare-only")


def test_a_cluster_is_not_written_to_nor_compared_with_itself(original, shards):
    send(shard_of(shards, b"text"), "DEL text")
    with pytest.raises(CommandFailed, match="3 shards, which can only be compared"):
        copy(original, shards[0])
    assert not send(shard_of(shards, b"text"), "EXISTS text")
    with pytest.raises(CommandFailed, match="the same server"):
        copy(shards[0], shards[1], "--compare-only")


def test_the_shards_libraries_are_united_unless_they_disagree(shards, target):
    for url in shards[:2]:
        send(url, "FUNCTION FLUSH")
    copy(shards[0], target)
    assert send(target, "FCALL one 0") == 1
    with connect(shards[1]) as client:
        client.function_load(LIBRARY.replace("return 1", "return 2"))
    assert "different code for the library 'shop'" in copy(shards[0], target, exits=1)


def test_an_address_that_leads_to_another_cluster_stops_the_copy(shards, target):
    with three_shards() as ours:
        send(ours[1], f"CONFIG SET cluster-announce-port {shards[1].rpartition(':')[2]}")
        listed = shards[1].removeprefix("redis://").encode() + b"@"
        wait_until(lambda: listed in send(ours[0], "CLUSTER NODES"))
        with pytest.raises(CommandFailed, match="not the node that the cluster lists"):
            copy(ours[0], target)
    assert not send(target, "DBSIZE")


def test_a_slot_that_is_being_moved_stops_the_copy(shards, target):
    send(shards[2], f"CLUSTER SETSLOT {SLOTS[2][0]} MIGRATING {node_id(shards[1])}")
    try:
        with pytest.raises(CommandFailed, match=r"the shard .* is moving a slot"):
            copy(shards[0], target)
    finally:
        send(shards[2], f"CLUSTER SETSLOT {SLOTS[2][0]} STABLE")
    assert not send(target, "DBSIZE")


@pytest.mark.parametrize(
    ("is_at_target", "said"), [(True, "given a slot to another"), (False, "changed meanwhile")]
)
def test_a_slot_that_moves_during_a_comparison_gives_no_verdict(
    target, monkeypatch, is_at_target, said
):
    def move_and_compare(self):
        for url in reversed(shards):
            send(url, f"CLUSTER SETSLOT {key_slot(b'b')} NODE {node_id(shards[2])}")
        compare(self)

    compare = RedisCopy.compare
    monkeypatch.setattr(RedisCopy, "compare", move_and_compare)
    if is_at_target:
        send(target, "SET b 1")
    with three_shards() as shards, pytest.raises(CommandFailed, match=said):
        copy(shards[0], target, "--compare-only")
