"""What Redis's commands may write while disks are full (CORRECTNESS 31)."""

from collections import defaultdict
from collections.abc import Mapping, Sequence

from anel.data.clustering import decode_bytes
from anel.data.mutation import ROW
from anel.doors.resp.element_rows import State
from anel.doors.resp.layout import KeyType, head_of, ordered_key, suffix_of
from anel.limits import CELERY_KEY_BYTES_MAX
from anel.programs.growth import refuse_growth
from anel.programs.program import Moment
from anel.storage.store import Record

# These write a little, but only so that data can be consumed or can expire.
_DRAINING = frozenset(
    b"xreadgroup xclaim xautoclaim expire pexpire expireat pexpireat "
    b"anel.blpop anel.brpop anel.sweep anel.requeue".split()
)
# A Celery worker pops a message and then stores it under such a key until it is acknowledged, so a
# refusal would lose the message. It binds its queues when it starts. A prefix may precede each.
_KOMBU_ENDINGS = (b"unacked", b"unacked_index", b"unacked_mutex")
_KOMBU_BINDING = b"_kombu.binding"
_KOMBU_EXCHANGES = (b"celery", b"celeryev", b"celery.pidbox", b"reply.celery.pidbox")
# Exhausted disks take only these keys, and only while they are small, so that no flood can use the
# room that deletions need. Refusing them too would lose messages whenever a compaction runs.
_KOMBU_KEYS = frozenset(
    stored
    for key in (
        *_KOMBU_ENDINGS,
        *(b"%b.%b" % (_KOMBU_BINDING, exchange) for exchange in _KOMBU_EXCHANGES),
    )
    for stored in (key, ordered_key(key))
)


def judge(
    commands: Sequence[Sequence[bytes]],
    records: Sequence[Record],
    rows: Mapping[bytes, bytes],
    moment: Moment,
) -> None:
    """Raise NoSpace if what a program's commands would commit adds data."""
    if all(words[0] in _DRAINING for words in commands):
        return
    by_key: dict[bytes, list[Record]] = defaultdict(list)
    for suffix, value in records:
        key = decode_bytes(suffix, 1)[0] if suffix.startswith(ROW) else b""
        by_key[key].append((suffix, value))
    judged = (key for key in by_key if not _is_exempt(key, by_key[key], rows, moment))
    refuse_growth([record for key in judged for record in by_key[key]], rows)


def _is_exempt(
    key: bytes, written: list[Record], rows: Mapping[bytes, bytes], moment: Moment
) -> bool:
    if not moment.is_exhausted:
        return key.endswith(_KOMBU_ENDINGS) or _KOMBU_BINDING in key
    if key not in _KOMBU_KEYS:
        return False
    # No key records its size, so each of its elements counts as much as this write.
    head = head_of(rows.get(suffix_of(key), b""), moment.now_ms)
    length = (
        0 if head is None or head.type == KeyType.STRING else State.unpack(head.value).length
    )
    size_bytes = sum(len(suffix) + len(value) for suffix, value in written)
    return (length + 1) * size_bytes <= CELERY_KEY_BYTES_MAX
