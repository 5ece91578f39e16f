"""QUERY, PREPARE, EXECUTE and BATCH: what plans are given, and what clients are told."""

from collections.abc import Callable, Sequence

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import UNSET, VOID, Call, Plan, Rows, Value
from anel.doors.cql.door import CqlDoor
from anel.doors.cql.protocol import responses, wire
from anel.doors.cql.protocol.wire import I32, I64, U16, U32
from anel.errors import NotPrepared
from anel.limits import (
    CQL_BATCH_PARTS_PER_SLICE,
    CQL_BATCH_PARTS_PER_TEXT,
    CQL_BATCHED_WRITE_BYTES,
    CQL_BYTES_UNDER_WAY_MAX,
)
from tests.unit.doors.cql.fake_node import FakeConnection, FakePlan, column, value_of

Planned = Callable[[FakePlan], FakePlan]
INSERT = "INSERT INTO t (a, b) VALUES (?, ?)"
SELECT = "SELECT a FROM t WHERE a = ?"
TWO = (column("a"), column("b", "int"))
VERSIONS = pytest.mark.parametrize("version", [3, 4, 5])


@VERSIONS
def test_a_plan_gets_everything_that_was_sent(
    planned: Planned, client: FakeConnection, version: int
) -> None:
    plan = planned(FakePlan(markers=TWO))
    client.start(version)
    tail = I32.pack(100) + wire.long_bytes(b"state") + U16.pack(9) + I64.pack(-5)
    flags = 0x04 | 0x08 | 0x10 | 0x20
    if version >= 5:
        flags |= 0x80 | 0x100
        tail += wire.string("other") + I32.pack(1_700_000_000)
    client.ask(wire.QUERY, client.query(INSERT, b"x", None, flags=flags, tail=tail))
    (call,) = plan.calls
    assert list(call.values) == [b"x", None]
    assert call.consistency is ConsistencyLevel.ONE
    assert call.serial_consistency == 9
    assert (call.page_size, call.paging_state, call.timestamp) == (100, b"state", -5)
    assert call.keyspace == ("other" if version >= 5 else None)
    assert call.now_s == (1_700_000_000 if version >= 5 else None)
    assert call.version == version


@VERSIONS
def test_prepare_then_execute(planned: Planned, client: FakeConnection, version: int) -> None:
    plan = planned(FakePlan(markers=TWO, partition_key=(0,)))
    client.start(version)
    id_, _ = client.prepare(INSERT)
    answer = client.ask(wire.EXECUTE, client.execute(id_, b"x", bytes(4)))
    assert answer.body == responses.VOID_BODY
    assert list(plan.calls[0].values) == [b"x", bytes(4)]
    assert client.prepare(INSERT)[0] == id_
    assert len(client.door.prepared) == 1


def test_markers_and_partition_key_are_told(planned: Planned, client: FakeConnection) -> None:
    planned(FakePlan(markers=TWO, partition_key=(1, 0)))
    client.start(4)
    raw = INSERT.encode()
    body = client.ask(wire.PREPARE, U32.pack(len(raw)) + raw).body
    reader = wire.Reader(body)
    assert reader.int() == wire.KIND_PREPARED
    assert len(reader.take(reader.short())) == 16
    assert (reader.int(), reader.int(), reader.int()) == (1, 2, 2)
    assert (reader.short(), reader.short()) == (1, 0)
    assert [reader.string() for _ in range(2)] == ["ks", "t"]
    assert (reader.string(), reader.short()) == ("a", 0x0D)
    assert (reader.string(), reader.short()) == ("b", 0x09)
    assert (reader.int(), reader.int()) == (4, 0)
    assert reader.at == len(body)


def test_an_unset_value_is_told_apart_from_null(
    planned: Planned, client: FakeConnection
) -> None:
    plan = planned(FakePlan(markers=TWO))
    client.start(4)
    id_, _ = client.prepare(INSERT)
    body = wire.short_bytes(id_) + U16.pack(1) + b"\1" + U16.pack(2) + I32.pack(-2)
    client.ask(wire.EXECUTE, body + I32.pack(-1))
    assert list(plan.calls[0].values) == [UNSET, None]


def test_values_with_names_come_in_the_order_of_the_markers(
    planned: Planned, client: FakeConnection
) -> None:
    plan = planned(FakePlan(markers=TWO))
    client.start(4)
    raw = INSERT.encode()
    named = wire.string("b") + value_of(b"2") + wire.string("a") + value_of(b"1")
    body = U32.pack(len(raw)) + raw + U16.pack(1) + b"\x41" + U16.pack(2) + named
    client.ask(wire.QUERY, body)
    assert list(plan.calls[0].values) == [b"1", b"2"]
    wrong = body.replace(wire.string("b") + value_of(b"2"), wire.string("c") + value_of(b"2"))
    assert client.ask(wire.QUERY, wrong).error[0] == 0x2200


@pytest.mark.parametrize("values", [(), (b"1",), (b"1", b"2", b"3")])
def test_too_few_or_many_values_are_refused(
    planned: Planned, client: FakeConnection, values: tuple[bytes, ...]
) -> None:
    planned(FakePlan(markers=TWO))
    client.start(5)
    code, text = client.ask(wire.QUERY, client.query(INSERT, *values)).error
    expected = f"there were 2 markers(?) in CQL but {len(values)} bound variables"
    assert (code, text) == (0x2200, expected)


@VERSIONS
def test_an_unknown_id_is_answered_with_it(client: FakeConnection, version: int) -> None:
    client.start(version)
    answer = client.ask(wire.EXECUTE, client.execute(b"0123456789abcdef"))
    assert answer.error[0] == 0x2500
    assert answer.body.endswith(wire.short_bytes(b"0123456789abcdef"))


def test_two_keyspaces_prepare_one_text_apart(planned: Planned, client: FakeConnection) -> None:
    planned(FakePlan(markers=TWO))
    client.start(5)
    raw = INSERT.encode()
    head = U32.pack(len(raw)) + raw
    in_a = client.ask(wire.PREPARE, head + U32.pack(1) + wire.string("a"))
    in_b = client.ask(wire.PREPARE, head + U32.pack(1) + wire.string("b"))
    assert in_a.body[:22] != in_b.body[:22]


# Metadata of results.


def _rows(*columns: str, state: bytes | None = None) -> FakePlan:
    specs = tuple(column(name) for name in columns)
    content = wire.long_bytes(b"v") * len(specs)
    return FakePlan(Rows(specs, 1, content, state), columns=specs)


@VERSIONS
def test_a_client_that_knows_the_columns_is_not_told_them(
    planned: Planned, client: FakeConnection, version: int
) -> None:
    planned(_rows("a"))
    client.start(version)
    id_, result = client.prepare(SELECT.replace("?", "1"))
    body = client.ask(wire.EXECUTE, client.execute(id_, result=result, flags=0x02)).body
    assert body == I32.pack(2) + I32.pack(4) + I32.pack(1) + I32.pack(1) + value_of(b"v")
    told = client.ask(wire.EXECUTE, client.execute(id_, result=result)).body
    assert told[4:8] == I32.pack(1)
    assert wire.string("a") in told


def test_the_next_page_is_told_also_without_columns(
    planned: Planned, client: FakeConnection
) -> None:
    planned(_rows("a", state=b"page"))
    client.start(5)
    id_, result = client.prepare(SELECT.replace("?", "1"))
    body = client.ask(wire.EXECUTE, client.execute(id_, result=result, flags=0x02)).body
    assert body[4:8] == I32.pack(4 | 2)
    assert body[12:20] == wire.long_bytes(b"page")


@pytest.mark.parametrize("flags", [0, 0x02])
def test_a_client_of_version_5_that_prepared_elsewhere_is_told_of_changed_columns(
    planned: Planned, client: FakeConnection, flags: int
) -> None:
    planned(_rows("a"))
    client.start(5)
    id_, result = client.prepare("SELECT * FROM t")
    other = FakeConnection(client.node, client.door)
    other.start(5)
    planned(_rows("a", "b"))
    client.node.schema.create_keyspace("ks", 1, done=lambda _: None)
    body = other.ask(wire.EXECUTE, other.execute(id_, result=result, flags=flags)).body
    reader = wire.Reader(body)
    assert (reader.int(), reader.int(), reader.int()) == (2, 8 | 1, 2)
    changed = reader.take(reader.short())
    assert changed != result
    for one in (client, other):  # It may tell its other connections.
        body = one.ask(wire.EXECUTE, one.execute(id_, result=changed, flags=0x02)).body
        assert body[4:8] == I32.pack(4)


@VERSIONS
@pytest.mark.parametrize("flags", [0, 0x02])
def test_changed_columns_have_clients_prepare_again(
    planned: Planned, client: FakeConnection, version: int, flags: int
) -> None:
    planned(_rows("a"))
    client.start(version)
    id_, result = client.prepare("SELECT * FROM t")
    planned(_rows("a", "b"))
    client.node.schema.create_keyspace("ks", 1, done=lambda _: None)
    for _ in range(2):
        answer = client.ask(wire.EXECUTE, client.execute(id_, result=result, flags=flags))
        assert answer.error[0] == 0x2500
    again, result = client.prepare("SELECT * FROM t")
    assert again == id_
    body = client.ask(wire.EXECUTE, client.execute(id_, result=result, flags=0x02)).body
    assert body[4:12] == I32.pack(4) + I32.pack(2)


def test_a_connection_that_did_not_prepare_is_not_taken_to_know_the_columns(
    planned: Planned, client: FakeConnection
) -> None:
    planned(_rows("a"))
    client.start(4)
    id_, _ = client.prepare("SELECT * FROM t")
    other = FakeConnection(client.node, client.door)
    other.start(4)
    assert other.ask(wire.EXECUTE, other.execute(id_)).body[4:8] == I32.pack(1)
    assert other.ask(wire.EXECUTE, other.execute(id_, flags=0x02)).error[0] == 0x2500
    other.prepare("SELECT * FROM t")
    assert other.ask(wire.EXECUTE, other.execute(id_, flags=0x02)).body[4:8] == I32.pack(4)


@VERSIONS
def test_changed_types_of_markers_have_clients_prepare_again(
    planned: Planned, client: FakeConnection, version: int
) -> None:
    planned(FakePlan(markers=(column("a", "int"),)))
    client.start(version)
    id_, result = client.prepare(INSERT)
    changed = planned(FakePlan(markers=(column("a", "text"),)))
    client.node.schema.create_keyspace("ks", 1, done=lambda _: None)
    execute = client.execute(id_, b"1234", result=result)
    assert client.ask(wire.EXECUTE, execute).error[0] == 0x2500
    client.prepare(INSERT)
    assert client.ask(wire.EXECUTE, execute).opcode == wire.RESULT
    assert len(changed.calls) == 1


# BATCH.

Part = tuple[Plan, Sequence[Value]]


@pytest.fixture
def batches(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, list[Part], Call]]:
    """Give the batches that were asked for; each is answered at once."""
    found: list[tuple[str, list[Part], Call]] = []

    def execute_batch(kind: str, parts: list[Part], call: Call, door: CqlDoor) -> None:
        found.append((kind, parts, call))
        call.done(VOID)

    monkeypatch.setattr("anel.doors.cql.batch_message.execute_batch", execute_batch)
    return found


@VERSIONS
def test_a_batch_of_texts_and_prepared_statements(
    planned: Planned,
    client: FakeConnection,
    batches: list[tuple[str, list[Part], Call]],
    version: int,
) -> None:
    plan = planned(FakePlan(markers=TWO))
    client.start(version)
    id_, _ = client.prepare(INSERT)
    values = U16.pack(2) + value_of(b"x") + value_of(None)
    text = INSERT.encode()
    body = b"\1" + U16.pack(2) + b"\0" + U32.pack(len(text)) + text + values
    body += b"\1" + wire.short_bytes(id_) + values + U16.pack(4)
    body += U32.pack(0x20) if version >= 5 else b"\x20"
    answer = client.ask(wire.BATCH, body + I64.pack(77))
    assert answer.body == responses.VOID_BODY
    ((kind, parts, call),) = batches
    assert kind == "UNLOGGED"
    assert parts == [(plan, [b"x", None])] * 2
    assert (call.consistency, call.timestamp) == (ConsistencyLevel.QUORUM, 77)


def test_batches_wait_unread_once_many_of_their_statements_are_under_way(
    planned: Planned, client: FakeConnection, monkeypatch: pytest.MonkeyPatch
) -> None:
    begun: list[Call] = []
    monkeypatch.setattr(
        "anel.doors.cql.batch_message.execute_batch",
        lambda _, __, call, ___: begun.append(call),
    )
    planned(FakePlan())
    client.start(4)
    id_, _ = client.prepare("INSERT INTO t (a) VALUES (1)")
    one = b"\1" + wire.short_bytes(id_) + U16.pack(0)
    body = b"\1" + U16.pack(20) + one * 20 + U16.pack(1) + b"\0"
    client.send(*(client.envelope(wire.BATCH, body) for _ in range(100)))
    most = CQL_BYTES_UNDER_WAY_MAX // CQL_BATCHED_WRITE_BYTES
    assert most // 20 <= len(begun) <= most // 20 + 1
    assert client.session.paused
    for at in range(100):
        begun[at].done(VOID)
        client.node.run_posted()
    assert len(client.answers()) == 100
    assert not client.session.under_way


def test_a_batch_of_an_unknown_id_or_kind_is_refused(
    client: FakeConnection, batches: list[tuple[str, list[Part], Call]]
) -> None:
    client.start(4)
    part = b"\1" + wire.short_bytes(b"x" * 16) + U16.pack(0)
    body = b"\0" + U16.pack(1) + part + U16.pack(1) + b"\0"
    assert client.ask(wire.BATCH, body).error[0] == 0x2500
    assert client.ask(wire.BATCH, b"\7" + body[1:]).error[0] == 0x0A
    for size in range(len(body)):
        assert client.ask(wire.BATCH, body[:size]).error[0] in {0x0A, 0x2500}
    assert batches == []
    assert issubclass(NotPrepared, Exception)


def test_a_batch_of_many_texts_lets_others_run_in_between(
    planned: Planned, client: FakeConnection, batches: list[tuple[str, list[Part], Call]]
) -> None:
    planned(FakePlan())
    client.start(4)
    text = b"INSERT INTO t (a) VALUES (1)"
    part = b"\0" + U32.pack(len(text)) + text + U16.pack(0)
    count = CQL_BATCH_PARTS_PER_SLICE // CQL_BATCH_PARTS_PER_TEXT * 2 + 1
    body = b"\0" + U16.pack(count) + part * count + U16.pack(1) + b"\0"
    client.send(client.envelope(wire.BATCH, body))
    client.node.run_posted()
    assert batches == []
    client.node.run_posted()
    assert len(batches[0][1]) == count
    assert client.answers()[0].body == responses.VOID_BODY


def test_a_batch_of_thousands_is_read_and_looked_up_in_slices(
    planned: Planned, client: FakeConnection, batches: list[tuple[str, list[Part], Call]]
) -> None:
    planned(FakePlan())
    client.start(4)
    id_, _ = client.prepare("INSERT INTO t (a) VALUES (1)")
    part = b"\1" + wire.short_bytes(id_) + U16.pack(0)
    count = CQL_BATCH_PARTS_PER_SLICE * 3 + 1
    whole = b"\0" + U16.pack(count) + part * count + U16.pack(1) + b"\0"
    posted = []
    for body in (whole, whole[:-5], whole.replace(id_, b"x" * 16)):
        flags = wire.TRACING if body is whole else 0
        client.send(client.envelope(wire.BATCH, body, flags=flags))
        slices = 0
        while client.node.posted:
            assert client.answers() == []
            client.node.run_posted()
            slices += 1
        posted.append(slices)
        (answer,) = client.answers()
        if body is whole:
            assert answer.opcode == wire.RESULT
        else:
            assert answer.error[0] == (0x0A if len(body) < len(whole) else 0x2500)
    assert posted == [6, 3, 3]
    assert [len(parts) for _, parts, _ in batches] == [count]
    assert [trace.command for trace in client.door.traces] == ["BATCH"]
    assert client.session.is_idle


def test_a_batch_of_a_client_that_went_away_is_let_go(
    planned: Planned, client: FakeConnection, batches: list[tuple[str, list[Part], Call]]
) -> None:
    planned(FakePlan())
    client.start(4)
    text = b"INSERT INTO t (a) VALUES (1)"
    part = b"\0" + U32.pack(len(text)) + text + U16.pack(0)
    body = b"\0" + U16.pack(200) + part * 200 + U16.pack(1) + b"\0"
    client.send(client.envelope(wire.BATCH, body))
    client.session.closed()
    while client.node.posted:
        client.node.run_posted()
    assert batches == []
