"""What is left of a row on its way into a serial table."""

from anel.data import row
from anel.data.mutation import (
    PARTITION_DELETION,
    ROW,
    TABLE_SIZE,
    Deletion,
    encode_deletion,
    prefix_of,
)
from anel.data.redis_rows import KEY_EXPIRY, TYPE, VALUE
from anel.data.row_expiry import EXPIRY
from anel.data.schema.keyspace import Table
from anel.data.schema.schema_state import DroppedColumn
from anel.doors.kit.backups.rows import living
from anel.doors.resp.layout import (
    expiring_row,
    lasting_head_of,
    later_expiry_row,
    place,
    string_row,
)
from anel.programs.transactions.locks import Attempt, Lock, locked
from anel.storage.store import Record

ID = bytes(16)
REDIS = Table(ID, "redis", "data", serial=True, row_expiry=KEY_EXPIRY)
STOCK = Table(
    ID, "shop", "stock", serial=True, dropped={"gone": DroppedColumn("int", dropped_at=50)}
)


def key(name: bytes) -> bytes:
    return b"".join(place(ID, name))[TABLE_SIZE:]


def one(table: Table, *records: Record, now_ms: int = 1_000) -> bytes | None:
    found = [value for _, value in living(table, records, now_ms)]
    assert len(found) <= 1
    return found[0] if found else None


def test_an_expiry_set_later_joins_the_value() -> None:
    merged = row.merge(string_row(b"v", 10), later_expiry_row(10, 20, 9_000))
    found = one(REDIS, (key(b"k"), merged))
    assert found is not None
    assert {entry.name for entry in row.decode(found)} == {EXPIRY, TYPE, VALUE}
    assert {entry.timestamp for entry in row.decode(found)} == {1}
    head = lasting_head_of(found)
    assert head is not None
    assert (head.value, head.expire_at_ms) == (b"v", 9_000)


def test_an_expiry_of_a_value_that_was_replaced_is_void() -> None:
    merged = row.merge(string_row(b"new", 30), later_expiry_row(10, 20, 500))
    found = one(REDIS, (key(b"k"), merged))
    assert found is not None
    head = lasting_head_of(found)
    assert head is not None
    assert (head.value, head.expire_at_ms) == (b"new", None)


def test_what_ended_or_was_deleted_stays_behind() -> None:
    assert one(REDIS, (key(b"k"), expiring_row(b"v", 10, 900))) is None
    prefix = prefix_of(ID, 0, b"p")[TABLE_SIZE:]
    cells = row.encode([row.liveness(10), row.cell(b"v", b"1", 10)])
    tombstone = (prefix + PARTITION_DELETION, encode_deletion(Deletion(20, 20)))
    assert one(STOCK, tombstone, (prefix + ROW, cells)) is None
    later = row.merge(cells, row.encode([row.cell(b"v", b"2", 30)]))
    found = one(STOCK, tombstone, (prefix + ROW, later))
    assert found == row.encode([row.cell(b"v", b"2", 1)])  # The row's marker was deleted.


def test_cells_of_dropped_columns_stay_behind() -> None:
    prefix = prefix_of(ID, 0, b"p")[TABLE_SIZE:]
    cells = [row.cell(b"gone", b"1", 40), row.cell(b"v", b"1", 40), row.liveness(40)]
    found = one(STOCK, (prefix + ROW, row.encode(cells)))
    assert found == row.encode([row.cell(b"v", b"1", 1), row.liveness(1)])


def test_a_row_of_an_unknown_shape_is_passed_on() -> None:
    unknown = row.encode([row.cell(b"later release", b"1", 1)])
    assert one(REDIS, (key(b"k"), unknown)) == unknown


def test_locks_and_tokens_of_transactions_are_not_restored() -> None:
    prefix = prefix_of(ID, 1, b"k")[TABLE_SIZE:]
    lock = Lock(Attempt(1, b"node", 2, 3, b"home"), 10, [(ROW, b"intent")])
    suffix, value = locked(lock, due_ms=5)
    assert one(STOCK, (prefix + suffix, value)) is None
    token = (prefix + ROW, row.encode([row.cell(b"\0token", b"used", 10)]))
    assert one(STOCK, token) is not None
    assert one(Table(ID, "anel_aws", "transactions", serial=True), token) is None
