"""Rows of a backup come into a ring of nodes as ordinary requests."""

import pytest

from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import ROW, TABLE_SIZE, prefix_of
from anel.data.replication import simple
from anel.data.schema.schema import Schema, Stamp, encode
from anel.data.schema.schema_state import Column, KeyspaceDefinition, TableDefinition
from anel.data.token import murmur3_token
from anel.doors.http.restore import Begun, Outcome, Put, TableFacts
from anel.errors import AnelError, InvalidRequest, UnknownTable
from anel.runtime.admin.restoring import Restoring
from tests.kit.ring import WholeRing

STAMP = Stamp(5, bytes(16))
COLUMNS = (Column("k", "blob", "partition"), Column("v", "blob"))


def backup() -> Schema:
    schema = Schema().create_keyspace("shop", KeyspaceDefinition(simple(3)), STAMP)
    schema = schema.create_table("shop", "plain", TableDefinition(COLUMNS), STAMP)
    return schema.create_table("shop", "serial", TableDefinition(COLUMNS, serial=True), STAMP)


def record(key: bytes, value: bytes, timestamp: int) -> tuple[bytes, bytes]:
    prefix = prefix_of(bytes(16), murmur3_token(key), key)[TABLE_SIZE:]
    return prefix + ROW, row.encode([row.liveness(timestamp), row.cell(b"v", value, timestamp)])


class Ring:
    """A simulated ring, and one of its nodes that takes rows in."""

    def __init__(self) -> None:
        town = WholeRing(rows=0, settle_ms=5_000)
        self.world, self.node = town.world, town.node(0)
        self.restoring = Restoring(self.node)

    def begin(self, *may_hold: str) -> Begun | AnelError:
        found: list[Begun | AnelError] = []
        self.restoring.begin(encode(backup()), may_hold, found.append)
        assert self.world.run(30_000, lambda: bool(found))
        return found[0]

    def put(self, table: str, *records: tuple[bytes, bytes]) -> Outcome | AnelError:
        found: list[Outcome | AnelError] = []
        self.restoring.put(Put(table, list(records)), found.append)
        assert self.world.run(30_000, lambda: bool(found))
        return found[0]

    def value(self, table: str, key: bytes) -> row.Entry:
        known = self.node.schema.table("shop", table)
        assert known is not None
        found: list[bytes | AnelError] = []
        name = prefix_of(known.id, murmur3_token(key), key) + ROW
        self.node.coordinator.read_row(known, name, ConsistencyLevel.QUORUM, found.append)
        assert self.world.run(5_000, lambda: bool(found))
        assert isinstance(found[0], bytes)
        return row.live(row.decode(found[0]), 0).cells[b"v", b""]


@pytest.fixture(scope="module")
def ring() -> Ring:
    ring = Ring()
    begun = ring.begin()
    assert isinstance(begun, Begun), begun
    assert list(begun.tables) == ["shop.plain", "shop.serial"]
    assert isinstance(begun.tables["shop.serial"], TableFacts)
    assert [facts.is_serial for facts in begun.tables.values()] == [False, True]
    return ring


def test_plain_rows_keep_their_timestamps_and_later_ones_win(ring: Ring) -> None:
    assert ring.put("shop.plain", record(b"a", b"old", 70)) == Outcome(1)
    assert ring.value("plain", b"a")[3:5] == (70, b"old")
    assert ring.put("shop.plain", record(b"a", b"older", 60)) == Outcome(1)
    assert ring.value("plain", b"a").value == b"old"


def test_serial_rows_are_put_once_and_never_over_others(ring: Ring) -> None:
    rows = [record(b"a", b"1", 70), record(b"b", b"2", 80)]
    assert ring.put("shop.serial", *rows) == Outcome(written=2)
    assert ring.put("shop.serial", *rows) == Outcome(same=2)
    assert ring.put("shop.serial", record(b"a", b"other", 90)) == Outcome(kept=1)
    cell = ring.value("serial", b"a")
    assert cell.value == b"1"
    assert cell.timestamp > 80


def test_tables_that_hold_rows_are_refused_unless_named(ring: Ring) -> None:
    ring.put("shop.plain", record(b"a", b"old", 70))
    refused = ring.begin()
    assert isinstance(refused, InvalidRequest)
    assert "shop.plain is not empty" in str(refused)
    ring.put("shop.serial", record(b"a", b"1", 70))
    assert isinstance(ring.begin("shop.plain"), InvalidRequest)
    assert isinstance(ring.begin("shop.plain", "shop.serial"), Begun)
    assert isinstance(ring.begin("*"), Begun)


def test_what_is_no_record_of_the_table_is_refused(ring: Ring) -> None:
    key, value = record(b"a", b"v", 1)
    for wrong in ((b"x" + key[1:], value), (key[:-1], value), (key, b"nonsense"), (b"", b"")):
        with pytest.raises(InvalidRequest):
            ring.put("shop.plain", wrong)
    with pytest.raises(UnknownTable):
        ring.put("shop.nothing", (key, value))
    assert ring.put("shop.plain") == Outcome()
