"""What Redis's commands may write while disks are full (CORRECTNESS 31)."""

from collections.abc import Mapping, Sequence

from anel.data.clustering import decode_bytes
from anel.data.mutation import ROW
from anel.programs.growth import refuse_growth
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


def judge(
    commands: Sequence[Sequence[bytes]], records: Sequence[Record], rows: Mapping[bytes, bytes]
) -> None:
    """Raise NoSpace if what a program's commands would commit adds data."""
    if not all(words[0] in _DRAINING for words in commands):
        refuse_growth([each for each in records if not _is_celerys(each[0])], rows)


def _is_celerys(suffix: bytes) -> bool:
    key = decode_bytes(suffix, 1)[0] if suffix.startswith(ROW) else b""
    return key.endswith(_KOMBU_ENDINGS) or _KOMBU_BINDING in key
