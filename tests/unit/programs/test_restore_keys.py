"""The evaluator that restores Redis keys. Whole backups are restored in tests/acceptance."""

import msgspec
import pytest

from anel.data import row
from anel.data.mutation import ROW
from anel.data.redis_rows import TYPE, VALUE
from anel.doors.resp import layout
from anel.doors.resp.element_rows import Element, State, element_row, elements_start
from anel.errors import CorruptData
from anel.programs.program import Moment
from anel.programs.restore_keys import Keys, RestoredKeys, evaluate
from anel.programs.rows import Rows

HEAD = ROW + b"key\0\0"
LIST_HEAD = layout.suffix_of(b"key")
NEW_LIFE = 4_000
NOW = Moment(timestamp=9_000, now_ms=9, skew_ms=0)


def string(value: bytes, timestamp: int) -> bytes:
    return row.encode([row.cell(TYPE, b"\0", timestamp), row.cell(VALUE, value, timestamp)])


def restore(present: bytes, moment: Moment = NOW) -> tuple[RestoredKeys, dict[bytes, bytes]]:
    payload = msgspec.msgpack.encode(Keys([(HEAD, string(b"old", 1))], key_version=1))
    outcome = evaluate(payload, {HEAD: present}, moment)
    return msgspec.msgpack.decode(outcome.answer, type=RestoredKeys), dict(outcome.records)


def test_a_missing_key_is_written_with_a_new_timestamp() -> None:
    counts, written = restore(b"")
    assert counts == RestoredKeys(written=1)
    assert row.stamp_of(written[HEAD]) == NOW.timestamp


def test_restoring_twice_writes_once() -> None:
    assert restore(restore(b"")[1][HEAD]) == (RestoredKeys(same=1), {})


def test_a_key_that_exists_is_kept() -> None:
    assert restore(string(b"new", 5)) == (RestoredKeys(kept=1, kept_keys=1), {})


@pytest.mark.parametrize(("now_ms", "kept"), [(504, 1), (505, 0)])
def test_a_key_is_kept_until_it_has_expired_by_every_clock(now_ms, kept) -> None:
    present = layout.head_row(layout.Head(layout.KeyType.STRING, b"new", 1, expire_at_ms=5))
    counts, _ = restore(present, Moment(timestamp=now_ms * 1000, now_ms=now_ms, skew_ms=500))
    assert counts == RestoredKeys(written=1 - kept, kept=kept, kept_keys=kept)


def test_a_malformed_payload_is_refused() -> None:
    with pytest.raises(CorruptData):
        evaluate(b"\xc1", {}, NOW)


class Partition(Rows):
    def _read(self, suffix):
        return b""


def list_rows(life, *values, timestamp=1, expire_at_ms=None):
    head = layout.Head(
        layout.KeyType.LIST, State(life, len(values)).pack(), timestamp, expire_at_ms
    )
    return [(LIST_HEAD, layout.head_row(head))] + [
        (elements_start(b"key", life) + b"p%d\0\0" % at, element_row(Element(value), timestamp))
        for at, value in enumerate(values)
    ]


def restore_list(present):
    payload = msgspec.msgpack.encode(Keys(list_rows(7, b"a", b"b"), NEW_LIFE))
    outcome = evaluate(payload, Partition({LIST_HEAD: b"", **dict(present)}), NOW)
    return msgspec.msgpack.decode(outcome.answer, type=RestoredKeys), list(outcome.records)


@pytest.mark.parametrize(
    "present",
    [
        [],
        [(LIST_HEAD, row.encode([row.row_deletion(9, 9)])), *list_rows(7, b"left over")[1:]],
        list_rows(8, b"expired", expire_at_ms=5),
    ],
    ids=["absent", "deleted", "expired"],
)
def test_a_list_that_the_ring_lacks_is_written_under_a_new_life(present):
    written = list_rows(NEW_LIFE, b"a", b"b", timestamp=NOW.timestamp)
    assert restore_list(present) == (RestoredKeys(written=3), written)


def test_an_equal_list_is_recognised_in_any_life():
    assert restore_list(list_rows(8, b"a", b"b", timestamp=70)) == (RestoredKeys(same=3), [])


@pytest.mark.parametrize(
    "present",
    [
        list_rows(7, b"a"),
        list_rows(7, b"a", b"other"),
        [(LIST_HEAD, layout.string_row(b"v", 70))],
    ],
    ids=["shorter", "equal head", "another type"],
)
def test_a_different_list_is_kept_and_gets_no_elements(present):
    assert restore_list(present) == (RestoredKeys(kept=3, kept_keys=1), [])
