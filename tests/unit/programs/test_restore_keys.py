"""The evaluator that restores Redis keys. Whole backups are restored in tests/promises."""

import msgspec
import pytest

from anel.data import row
from anel.data.mutation import ROW
from anel.data.redis_rows import TYPE, VALUE
from anel.errors import CorruptData
from anel.programs.program import Moment
from anel.programs.restore_keys import Keys, RestoredKeys, evaluate

HEAD = ROW + b"key\0\0"
NOW = Moment(timestamp=9_000, now_ms=9, skew_ms=0)


def string(value: bytes, timestamp: int) -> bytes:
    return row.encode([row.cell(TYPE, b"\0", timestamp), row.cell(VALUE, value, timestamp)])


def restore(present: bytes) -> tuple[RestoredKeys, dict[bytes, bytes]]:
    payload = msgspec.msgpack.encode(Keys([(HEAD, string(b"old", 1))], life=1))
    outcome = evaluate(payload, {HEAD: present}, NOW)
    return msgspec.msgpack.decode(outcome.answer, type=RestoredKeys), dict(outcome.records)


def test_a_missing_key_is_written_with_a_new_timestamp() -> None:
    counts, written = restore(b"")
    assert counts == RestoredKeys(written=1)
    assert row.stamp_of(written[HEAD]) == NOW.timestamp


def test_restoring_twice_writes_once() -> None:
    assert restore(restore(b"")[1][HEAD]) == (RestoredKeys(same=1), {})


def test_a_key_that_exists_is_kept() -> None:
    assert restore(string(b"new", 5)) == (RestoredKeys(kept=1), {})


def test_a_malformed_payload_is_refused() -> None:
    with pytest.raises(CorruptData):
        evaluate(b"\xc1", {}, NOW)
