"""Under test: a row holds an item exactly while its item cell is live, whatever else it has."""

from anel.data import row
from anel.data.dynamodb_rows import StoredItem, read_item, write_item

ITEM = StoredItem(b'{"p":{"S":"k"}}', 2)
BOOKKEEPING = row.encode([row.cell(b"\0outbox", b"changes", 10)])


def test_an_item_is_read_back_with_and_without_bookkeeping():
    written = write_item(ITEM, 10)
    assert read_item(written) == read_item(row.merge(written, BOOKKEEPING)) == ITEM


def test_a_deletion_removes_the_item_and_keeps_the_bookkeeping():
    deleted = row.merged([write_item(ITEM, 10), BOOKKEEPING, write_item(None, 20)])
    assert read_item(deleted) is read_item(b"") is None
    assert list(row.live(row.decode(deleted), now_ms=0).cells) == [(b"\0outbox", b"")]
    assert read_item(row.merge(deleted, write_item(ITEM, 30))) == ITEM
