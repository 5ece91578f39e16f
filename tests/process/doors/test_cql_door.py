"""Under test: the CQL doors of a whole ring: events, traces, statements that outlive a node."""

import socket
from collections.abc import Iterator
from functools import partial

import pytest

from anel import testing
from anel.doors.cql.protocol import wire
from anel.testing.local_ring import LocalRing
from tests.process.kit.cql_connection import SECONDS_MAX, CqlConnection
from tests.process.kit.waiting import wait_until

EVERYTHING = wire.string_list(["TOPOLOGY_CHANGE", "STATUS_CHANGE", "SCHEMA_CHANGE"])
REPLICATION = "{'class': 'SimpleStrategy', 'replication_factor': 3}"
TABLE = "CREATE TABLE k.t (a int PRIMARY KEY, b text)"


@pytest.fixture(scope="module")
def ring() -> Iterator[LocalRing]:
    with testing.cluster(3, store="memory") as started:
        with CqlConnection(started.nodes[0].address("cql")) as connection:
            assert is_well(connection, f"CREATE KEYSPACE k WITH replication = {REPLICATION}")
            assert is_well(connection, TABLE)
        yield started


def is_well(connection: CqlConnection, text: str) -> bool:
    answer = connection.query(text)
    assert answer.opcode == wire.RESULT, answer.error
    return True


def is_told(connection: CqlConnection, text: str, wanted: bytes) -> bool:
    return wanted in connection.query(text).body


def test_a_change_of_the_schema_is_told_on_every_node(ring: LocalRing) -> None:
    with (
        CqlConnection(ring.nodes[0].address("cql")) as here,
        CqlConnection(ring.nodes[2].address("cql")) as there,
    ):
        there.ask(wire.REGISTER, wire.string_list(["SCHEMA_CHANGE"]))
        for text, *words in (
            ("CREATE TYPE k.address (street text)", "CREATED", "TYPE", "k", "address"),
            ("ALTER TYPE k.address ADD number int", "UPDATED", "TYPE", "k", "address"),
            ("ALTER TABLE k.t ADD c int", "UPDATED", "TABLE", "k", "t"),
            ("DROP TYPE k.address", "DROPPED", "TYPE", "k", "address"),
        ):
            assert is_well(here, text)
            told = b"".join(map(wire.string, ("SCHEMA_CHANGE", *words)))
            assert there.event() == told


def test_a_node_that_dies_and_returns_is_told_with_its_port(ring: LocalRing) -> None:
    address = ring.nodes[1].address("cql")
    with CqlConnection(ring.nodes[0].address("cql")) as connection:
        connection.ask(wire.REGISTER, EVERYTHING)
        ring.nodes[1].kill()
        status = wire.string("STATUS_CHANGE")
        assert connection.event() == status + wire.string("DOWN") + wire.inet(address)
        ring.nodes[1].start()
        assert connection.event() == status + wire.string("UP") + wire.inet(address)


def test_a_client_gets_only_the_events_that_it_has_registered_for(ring: LocalRing) -> None:
    address, kinds = ring.nodes[0].address("cql"), ("SCHEMA_CHANGE", "STATUS_CHANGE")
    with (
        CqlConnection(address) as for_schema,
        CqlConnection(address) as for_status,
        CqlConnection(address) as unregistered,
        CqlConnection(ring.nodes[2].address("cql")) as elsewhere,
    ):
        listeners = dict(zip(kinds, (for_schema, for_status), strict=True))
        for kind, listener in listeners.items():
            listener.ask(wire.REGISTER, wire.string_list([kind]))
        assert is_well(elsewhere, "CREATE TYPE k.heard (a int)")
        ring.nodes[1].kill()
        try:
            first = {kind: listener.event() for kind, listener in listeners.items()}
        finally:
            ring.restore()

        # Both events have been sent by now, so any copies of them precede these answers.
        for connection in for_schema, for_status, unregistered:
            connection.ask(wire.OPTIONS, b"")
        for kind, listener in listeners.items():
            events = first[kind], *listener.events
            assert {wire.Reader(event).string() for event in events} == {kind}
        assert not unregistered.events


def test_a_statement_prepared_before_a_restart_is_asked_for_again(ring: LocalRing) -> None:
    node = ring.nodes[2]
    text = "SELECT b FROM k.t WHERE a = ?"
    with CqlConnection(node.address("cql")) as connection:
        id_ = connection.prepare(text)
    node.kill()
    node.start()
    with CqlConnection(node.address("cql")) as connection:
        head = wire.short_bytes(id_) + wire.short_bytes(bytes(16))
        body = head + wire.U16.pack(1) + wire.U32.pack(1) + wire.U16.pack(1)
        body += wire.long_bytes(bytes(4))
        answer = connection.ask(wire.EXECUTE, body)
        assert answer.error[0] == 0x2500
        assert answer.body.endswith(wire.short_bytes(id_))
        assert connection.prepare(text) == id_
        assert connection.ask(wire.EXECUTE, body).opcode == wire.RESULT


def test_a_trace_is_found_on_every_node(ring: LocalRing) -> None:
    with CqlConnection(ring.nodes[0].address("cql")) as connection:
        answer = connection.query("INSERT INTO k.t (a, b) VALUES (1, 'x')", flags=wire.TRACING)
        assert answer.flags == wire.TRACING
        id_ = answer.body[:16]
    for node in ring.nodes:
        with CqlConnection(node.address("cql")) as connection:
            text = "SELECT activity FROM system_traces.events WHERE session_id = "
            hexed = id_.hex()
            parts = (hexed[:8], hexed[8:12], hexed[12:16], hexed[16:20], hexed[20:])
            wait_until(  # It is under way to the other nodes.
                partial(is_told, connection, text + "-".join(parts), b"Request complete")
            )


def test_a_level_that_needs_a_dead_node_is_unavailable_and_says_so(ring: LocalRing) -> None:
    ring.nodes[1].kill()
    try:
        with CqlConnection(ring.nodes[0].address("cql")) as connection:
            insert = "INSERT INTO k.t (a, b) VALUES (1, 'x')"
            answer = connection.query(insert, level=5)
            while answer.error[0] == 0x1100:  # It is not known to be dead yet.
                answer = connection.query(insert, level=5)
            reader = wire.Reader(answer.body)
            assert (reader.int(), reader.string()[:6]) == (0x1000, "ALL ne")
            assert (reader.short(), reader.int(), reader.int()) == (5, 3, 2)
            assert is_well(connection, insert)
    finally:
        ring.nodes[1].start()


def test_an_old_client_is_told_which_versions_there_are(ring: LocalRing) -> None:
    with socket.create_connection(ring.nodes[0].address("cql"), SECONDS_MAX) as link:
        link.sendall(b"\x02\0\0\x05\0\0\0\0")
        received = b""
        while chunk := link.recv(4096):
            received += chunk
    assert received[0] == 0x83
    assert b"unsupported protocol version (2)" in received
