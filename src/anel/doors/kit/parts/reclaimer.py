"""Deletes the parts of a replaced or deleted object at once, unless they may still be needed.

::

    a program has given up a reference
      -> ask the live nodes         one of them reads the version: ask again, for a while
      -> read its list at QUORUM    anything but the upload's own writes: leave it to the sweeper
      -> delete parts, then list    each row as of the timestamp with which it was uploaded

An upload commits one reference to its version. Every other reference follows a write to the list. A
copy renews the lease and then reads its source again, so either the reclaimer sees that renewal or
the copy sees that its source is gone. A restore writes the list and the parts again, under
timestamps that these deletions do not cover.

The version of a refused upload never had a reference. Nobody can read or share it, so only the last
step applies.

All this is kept in memory only. Whatever a restart or an error leaves undone, the sweeper finds.
The versions that are left to it count towards its next sweep (`anel.doors.kit.parts.pace`).

Source: CORRECTNESS 29; docs/design/s3.md#garbage-collection.
"""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import batched, islice

import msgspec

from anel.doors.kit.parts.downloads import Downloads, Reading
from anel.doors.kit.parts.pace import pace_of
from anel.doors.kit.parts.store import PartStore
from anel.doors.kit.ring import spawn
from anel.env import NodeId
from anel.errors import AnelError
from anel.files.rows import (
    LISTS,
    MARK_NUMBER,
    cells_of,
    is_as_uploaded,
    list_range,
    prefix_of,
    read_list,
    uploaded_at,
)
from anel.flow import Signal
from anel.jobs import JobRecord
from anel.storage.space.waiting import Waiting

_CALLS = "downloads"  # Between nodes: never change.
_PAUSE_MS = 100  # Before each round, so that one question serves many requests.
_TIMEOUT_MS = 30_000  # For downloads to end. A longer one soon renews its lease anyway.
_USUAL_WAIT_NS = 2_000_000_000  # The status mentions only a longer one.
_WAITING_MAX = 50_000  # Versions: all those of the largest object, in 8 MB.
_ASKED_MAX = 1_000  # Versions in one round: a question of 18 KB.
_DELETED_AT_ONCE = 32  # Versions whose lists are in memory; each has up to 5,120 parts.

_decode_question = msgspec.msgpack.Decoder(list[bytes]).decode
_decode_answer = msgspec.msgpack.Decoder(Reading).decode


class Reclaimer(JobRecord):
    """Deletes the versions that were given up through one node; `reclaimer_of` returns it.

    Attributes:
        deleted: How many versions it has deleted.
    """

    def __init__(self, store: PartStore) -> None:
        super().__init__("free deleted objects", store.backend.now_ns)
        self._store = store
        self._backend = store.backend
        self._waiting: dict[bytes, int] = {}  # Since when each version is given up, in ns.
        self._discarded: list[bytes] = []
        self._is_awake = False
        self._pace = pace_of(store)
        self.downloads = Downloads(store.backend)
        self.deleted = 0

    def __call__(self, peer: NodeId, question: bytes) -> bytes:
        """Tell another node's reclaimer what this node is reading."""
        del peer
        return msgspec.msgpack.encode(self.downloads.reading(_decode_question(question)))

    def take(self, versions: list[bytes]) -> None:
        """Take versions that have each lost a reference by a committed program."""
        room = _WAITING_MAX - len(self._waiting)
        # The program may also have removed a tiny object, whose version it does not report.
        self._pace.note_parts(len(versions[room:]))
        self._waiting |= dict.fromkeys(versions[:room], self._backend.now_ns())
        self._wake()

    def discard(self, version: bytes) -> None:
        """Take a version that has never had a reference, and can get none."""
        if len(self._discarded) < _WAITING_MAX:
            self._discarded.append(version)
        else:
            self._pace.note_parts(1)
        self._wake()

    def waiting(self) -> Iterator[Waiting]:
        since_ns = min(self._waiting.values(), default=None)
        if since_ns is not None and self._backend.now_ns() - since_ns > _USUAL_WAIT_NS:
            reason = (
                "a download still reads them, or a node has not yet confirmed that none does"
            )
            yield Waiting("downloads", None, "some deleted objects", reason)

    def _wake(self) -> None:
        if (self._waiting or self._discarded) and not self._is_awake:
            self._is_awake = True
            self._backend.set_timer(_PAUSE_MS, self._on_timer)

    def _on_timer(self) -> None:
        spawn(self._run_round, partial(self._on_round, self.begin_run()))

    def _on_round(self, end_run: Callable[[], int], error: AnelError | None) -> None:
        if error is not None:
            self.fail(f"a sweep will free them later: {error}")
            self._pace.request_sweep()  # Their size is unknown.
        end_run()
        self._is_awake = False
        self._wake()

    async def _run_round(self) -> None:
        for _ in range(0, len(self._discarded), _DELETED_AT_ONCE):  # An error costs one batch.
            batch = self._discarded[:_DELETED_AT_ONCE]
            del self._discarded[:_DELETED_AT_ONCE]
            await self._delete(batch, may_be_shared=False)
        if not self._waiting:
            return
        now_ns = self._backend.now_ns()
        asked = dict(islice(self._waiting.items(), _ASKED_MAX))
        # Without fsync, a power loss could bring an object back after its parts were deleted.
        may_delete = self._backend.waits_for_fsync
        ages_ns = {version: now_ns - at_ns for version, at_ns in asked.items()}
        unread = await self._unread(ages_ns) if may_delete else {}
        kept = []
        for version, at_ns in asked.items():
            del self._waiting[version]
            if version in unread:
                continue
            if may_delete and ages_ns[version] < _TIMEOUT_MS * 1_000_000:
                self._waiting[version] = at_ns
            else:
                kept.append(version)
        await self._delete(list(unread), may_be_shared=True)
        await self._store.for_each(kept, self._leave)

    async def _unread(self, ages_ns: dict[bytes, int]) -> dict[bytes, int]:
        """Return the versions that no live node reads or is about to read."""
        calls = self._backend.door_calls
        answered: Signal[dict[NodeId, bytes]] = Signal()
        readings, peers = [self.downloads.reading(ages_ns)], calls.live_peers()
        calls.ask(_CALLS, msgspec.msgpack.encode(list(ages_ns)), answered.fire)
        answers = await answered
        if any(peer not in answers for peer in peers):
            return {}
        # The answer is empty if the node has not served objects since its start.
        readings += (_decode_answer(answer) for answer in answers.values() if answer)
        read = {version for each in readings for version in each.versions}
        lookup_ns = max(each.lookup_ns for each in readings)
        return {
            v: age_ns for v, age_ns in ages_ns.items() if v not in read and age_ns > lookup_ns
        }

    async def _delete(self, versions: list[bytes], *, may_be_shared: bool) -> None:
        store = self._store
        lists: dict[bytes, dict[int, bytes]] = {}

        async def read(version: bytes) -> None:
            parts, is_unshared = await self._read_list(version)
            if is_unshared or not may_be_shared:
                lists[version] = parts
            else:
                self._pace.note_parts(len(parts))

        async def delete_list(version: bytes) -> None:
            stamps = {number: uploaded_at(key) for number, key in lists[version].items()}
            await store.delete_list(version, stamps)
            self.deleted += bool(stamps)

        for some in batched(versions, _DELETED_AT_ONCE, strict=False):
            lists.clear()
            await store.for_each(some, read)
            keys = [key for parts in lists.values() for key in parts.values()]
            await store.for_each(keys, lambda key: store.delete_part(key, uploaded_at(key)))
            await store.for_each(lists, delete_list)

    async def _leave(self, version: bytes) -> None:
        parts, _ = await self._read_list(version)
        self._pace.note_parts(len(parts))

    async def _read_list(self, version: bytes) -> tuple[dict[int, bytes], bool]:
        """Return the keys of a version's parts by number, and whether only its upload wrote it."""
        table = self._store.table(LISTS)
        if table is None:
            return {}, True
        prefix = prefix_of(table, version)
        parts: dict[int, bytes] = {}
        is_unshared = True
        async for page in self._store.ring.scan(table, *list_range(prefix, MARK_NUMBER)):
            is_unshared &= all(is_as_uploaded(raw) for _, raw in page.rows if cells_of(raw, 0))
            parts |= {n: part.digest for n, part in read_list(prefix, page.rows, 0).items()}
        return parts, is_unshared


def reclaimer_of(store: PartStore) -> Reclaimer:
    """Return the node's reclaimer, which all its doors share, and create it at its first use."""
    answerers = store.backend.door_calls.answerers
    found = answerers.get(_CALLS)
    if not isinstance(found, Reclaimer):
        found = answerers[_CALLS] = Reclaimer(store)
        store.backend.jobs.add(found)
    return found
