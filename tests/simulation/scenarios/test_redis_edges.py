"""Redis's commands beside many keys, at the largest value, and through a rolling restart."""

import pytest

from anel.doors.resp.execution import across_tags
from anel.doors.resp.programs import whole_database
from anel.internode.messages import MessageType
from anel.limits import ROW_BYTES_MAX
from tests.kit.links import of_kind
from tests.kit.redis_doors import Doors

RECOVER = "RPUSH jobs a", "DEL held:1", "SET held:3 1", "KEYS held:*", "KEYS none:*"


@pytest.mark.parametrize("database", [0, 1])
@pytest.mark.parametrize("bundles", [False, True])
def test_keys_in_a_program_is_bounded_by_what_it_matches(monkeypatch, database, bundles):
    for module in (whole_database, across_tags):
        monkeypatch.setattr(module, "RESP_SCRIPT_KEYS_MAX", 5)
    ring = Doors(ring={"group_layout": "per-set", "bundles": bundles})
    client = ring.connect(1, database)
    ring.ask(client, *(f"SET cache:{number} 1" for number in range(30)))
    ring.ask(client, "SADD members a b", "SET held:1 1", "SADD held:2 a", "SET held:0 1 PX 1")
    ring.world.run(2_000)
    *_, held, none = ring.ask(client, "MULTI", *RECOVER, "EXEC")
    assert (sorted(held), none) == (["held:2", "held:3"], [])
    assert ring.ask(client, "LLEN jobs") == "1"
    both = ring.ask(client, "MULTI", "KEYS cache:[0-4]", "KEYS cache:[4-8]", "EXEC")
    assert list(map(len, both)) == [5, 5]  # The bound is for each command.
    ring.ask(client, "MULTI", "KEYS cache:*")
    assert b"narrower pattern" in ring.call(client, b"EXEC")


@pytest.mark.parametrize("command", [b"DEL k", b"FLUSHDB"])
def test_the_largest_value_can_be_deleted(command):
    ring = Doors(copies=1)
    ring.ask(ring.connect(0, 1), "SET other 1")  # Otherwise FLUSHDB truncates the table.
    client = ring.connect(0)
    assert ring.call(client, [b"SET", b"k", bytes(ROW_BYTES_MAX - 38)]) == b"+OK\r\n"
    assert ring.call(client, command) in {b":1\r\n", b"+OK\r\n"}
    assert ring.ask(client, "EXISTS k") == "0"


def test_the_classes_of_keyspace_events_survive_a_rolling_restart():
    ring = Doors()
    ring.ask(0, "CONFIG SET notify-keyspace-events KEA")
    for index in range(3):
        ring.stop(index)
        ring.start(index)
        ring.world.run(2_000)
    for index in range(3):
        assert ring.ask(index, "CONFIG GET notify-keyspace-events")[1] == "AKE"


def test_each_replica_serves_a_read_of_some_thousand_elements_without_the_leaders_queue():
    ring = Doors()
    ring.ask(ring.connect(0, 1), ["RPUSH", "list", *range(3_000)])
    ring.world.run(500)
    ring.loses = of_kind(MessageType.GROUP_REQUEST)
    for index in range(3):
        assert len(ring.ask(ring.connect(index, 1), "LRANGE list 0 -1")) == 3_000
