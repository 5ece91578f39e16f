"""Under test: `redis.data` through CQL: what is shown of its rows, what may be written."""

from collections.abc import Callable, Sequence

import pytest
from msgspec import structs

from anel.coordinator.merged_page import MergedPage, PageQuery
from anel.data import row
from anel.data.clustering import encode_bytes
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import ROW, prefix_of
from anel.data.row import Entry, Kind
from anel.data.schema.built_in import redis_schema
from anel.data.schema.schema import REDIS, REDIS_TABLE_ID
from anel.data.token import murmur3_token
from anel.doors.cql.foreign.redis_data import check_write, is_redis_data, shown
from anel.doors.cql.foreign.row_view import RowView
from anel.doors.kit.backend import Page, Table
from anel.doors.resp.layout import (
    deletion_row,
    expiring_row,
    head_of,
    later_expiry_row,
    place,
    string_row,
)
from anel.errors import AnelError, CorruptData, InvalidRequest, ReadTimeout

NOW_MS = 1_000_000
HEAD_US = 77
TABLE = redis_schema(1).keyspace("redis").table("data")


def seen(raw: bytes, now_ms: int = NOW_MS) -> dict[bytes, Entry] | None:
    """Give the cells that CQL shows; None for no row."""
    live = row.live(row.decode(shown(raw, NOW_MS)), now_ms)
    return {name: entry for (name, _), entry in live.cells.items()} if live.exists else None


def test_a_string_that_never_ends_is_shown_as_it_is() -> None:
    raw = string_row(b"x", HEAD_US)
    assert shown(raw, NOW_MS) is raw
    assert shown(b"", NOW_MS) == b""


def test_a_value_that_looks_like_an_expiry_is_no_expiry() -> None:
    raw = string_row(b"\0expiry", HEAD_US)
    assert shown(raw, NOW_MS) == raw


def test_a_key_that_redis_ends_is_shown_until_then() -> None:
    raw = expiring_row(b"x", HEAD_US, NOW_MS + 1500)
    cells = seen(raw)
    assert cells is not None
    assert sorted(cells) == [b"type", b"value"]
    assert cells[b"value"].value == b"x"
    assert (cells[b"value"].expiry_ms, cells[b"value"].ttl_s) == (NOW_MS + 1500, 2)
    assert seen(raw, NOW_MS + 1500) is None


def test_a_later_expire_is_seen_and_one_of_another_head_is_not() -> None:
    later = later_expiry_row(HEAD_US, HEAD_US + 5, NOW_MS + 9)
    assert seen(row.merge(string_row(b"x", HEAD_US), later), NOW_MS + 9) is None
    assert seen(row.merge(string_row(b"x", HEAD_US + 1), later), NOW_MS + 9) is not None


def test_what_expire_leaves_beside_a_deleted_key_is_no_row() -> None:
    later = later_expiry_row(HEAD_US, HEAD_US + 5, NOW_MS + 9)
    deleted = row.merge(string_row(b"x", HEAD_US), deletion_row(HEAD_US + 1))
    assert seen(row.merge(deleted, later)) is None


def test_expire_ends_a_row_that_insert_made_and_never_lengthens_it() -> None:
    def inserted(kind: Kind, marker: Kind, ends_ms: int) -> bytes:
        rest = (ends_ms, 1, HEAD_US) if ends_ms else ()
        return row.encode(
            [
                Entry(marker, b"", b"", HEAD_US, b"", *rest),
                Entry(kind, b"type", b"", HEAD_US, b"\0", *rest),
                Entry(kind, b"value", b"", HEAD_US, b"x", *rest),
            ]
        )

    later = later_expiry_row(HEAD_US, HEAD_US + 5, NOW_MS + 9)
    lasting = row.merge(inserted(Kind.CELL, Kind.LIVENESS, 0), later)
    assert seen(lasting, NOW_MS + 8) is not None
    assert seen(lasting, NOW_MS + 9) is None
    ends = row.merge(inserted(Kind.EXPIRING, Kind.EXPIRING_LIVENESS, NOW_MS + 5), later)
    for moment, is_there in ((NOW_MS + 4, True), (NOW_MS + 5, False)):
        assert (seen(ends, moment) is not None) is is_there
        assert (head_of(ends, moment) is not None) is is_there


def test_a_tombstone_stays_one() -> None:
    raw = row.merge(
        expiring_row(b"x", HEAD_US, NOW_MS + 9),
        row.encode([row.tombstone(b"value", HEAD_US + 1, HEAD_US + 1)]),
    )
    cells = seen(raw)
    assert cells is not None
    assert list(cells) == [b"type"]


# ------------------------------------------------------------------------------------ writing


def write(key: bytes, tag: bytes, *entries: Entry, element: bytes = b"") -> None:
    prefix = prefix_of(REDIS_TABLE_ID, murmur3_token(tag), tag)
    check_write(prefix, ROW + encode_bytes(key) + encode_bytes(element), entries)


STRING = (row.liveness(1), row.cell(b"type", b"\0", 1), row.cell(b"value", b"x", 1))


def test_a_string_under_its_own_tag_is_accepted() -> None:
    write(b"k", b"k", *STRING)
    write(b"a{t}b", b"t", *STRING)
    write(b"k", b"k", row.cell(b"value", b"y", 1))
    write(b"k", b"k", row.tombstone(b"type", 1, 1))


def test_what_the_redis_door_would_not_find_is_refused() -> None:
    with pytest.raises(InvalidRequest, match="the tag of this key is 0x74,"):
        write(b"a{t}b", b"a{t}b", *STRING)
    with pytest.raises(InvalidRequest, match="element must be empty"):
        write(b"k", b"k", *STRING, element=b"e")
    with pytest.raises(InvalidRequest, match="needs a type"):
        write(b"k", b"k", STRING[0], STRING[2])
    with pytest.raises(InvalidRequest, match="type must be 0"):
        write(b"k", b"k", row.cell(b"type", b"\1", 1))


def test_keys_of_a_single_partition_are_not_written_here() -> None:
    prefix, suffix = place(REDIS_TABLE_ID, b"k")
    with pytest.raises(InvalidRequest, match="database 0 in one partition"):
        check_write(prefix, suffix, STRING, is_single=True)
    check_write(prefix, suffix, STRING[:0], is_single=True)


def test_deletions_need_no_rule() -> None:
    write(b"k", b"another", element=b"e")
    prefix, suffix = place(REDIS_TABLE_ID, b"k")
    check_write(prefix, b"\1" + suffix, STRING)


def test_only_the_redis_door_s_table_has_these_rules() -> None:
    assert TABLE is not None
    assert is_redis_data(TABLE)
    assert not is_redis_data(structs.replace(TABLE, id=bytes(16)))
    assert TABLE.keyspace == REDIS


# ------------------------------------------------------------------------------------ reading


class Ring:
    """Answers every read with the same."""

    def __init__(self, answer: bytes | AnelError) -> None:
        self.answer = answer

    def read_row(
        self,
        table: Table,
        key: bytes,
        level: ConsistencyLevel,
        done: Callable[[bytes | AnelError], None],
    ) -> None:
        done(self.answer)

    def read_page(self, query: PageQuery, done: Callable[[Page | AnelError], None]) -> None:
        answer = self.answer
        if isinstance(answer, bytes):
            done(MergedPage([(query.start, answer)], b"next"))
        else:
            done(answer)


def answers(answer: bytes | AnelError) -> tuple[bytes | AnelError, Page | AnelError]:
    """Read a row and a page."""
    rows = RowView(Ring(answer), lambda raw: shown(raw, NOW_MS))
    row_answers: list[bytes | AnelError] = []
    pages: list[Page | AnelError] = []
    assert TABLE is not None
    rows.read_row(TABLE, b"k", ConsistencyLevel.ONE, row_answers.append)
    rows.read_page(
        PageQuery(TABLE, b"k", b"l", ConsistencyLevel.ONE, records_max=5), pages.append
    )
    return row_answers[0], pages[0]


def test_rows_and_pages_are_shown() -> None:
    raw = expiring_row(b"x", HEAD_US, NOW_MS + 9)
    one, page = answers(raw)
    assert one == shown(raw, NOW_MS) != raw
    assert not isinstance(page, AnelError)
    rows: Sequence[tuple[bytes, bytes]] = page.rows
    assert (list(rows), page.resume) == ([(b"k", one)], b"next")


def test_failures_and_damage_reach_the_client() -> None:
    failure = ReadTimeout(ConsistencyLevel.ONE, 1, 0)
    assert answers(failure) == (failure, failure)
    for answer in answers(b"\0expiry"):
        assert isinstance(answer, CorruptData)
