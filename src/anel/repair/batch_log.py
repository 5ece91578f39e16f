"""The batch log: logged batches of other coordinators, kept until they are written everywhere.

A coordinator stores a logged batch on two nodes before it sends any of its mutations, and
removes it once each is durable on its replicas or hinted. If the coordinator dies in between,
this node finishes the batch (`anel.coordinator.batches.batch_replay`)::

    name  = "batch/" node(16) drawn(8)          the batch's id: its coordinator and a number
    value = format(1) mutation*                 each prefixed with its size(4)

Batches are metadata entries of the store, so they are as durable as rows.

Source: Cassandra's atomic batches; CORRECTNESS 5.
"""

from collections.abc import Callable, Sequence
from struct import Struct
from typing import NamedTuple

from anel.env import Env, NodeId
from anel.errors import CorruptData, StorageError, UnknownFormat
from anel.internode.messages import BATCH_REMOVE, BATCH_STORE, Status, pack_batch_store_reply
from anel.limits import BATCH_LOG_BYTES_MAX, SLICE_NS_MAX
from anel.storage.store import Store

FORMAT = 1  # On disk and between nodes since format 1: never renumber.
PREFIX = b"batch/"
_SIZE = Struct(">I")
_LOAD_COUNT = 16  # Batches to load between checks of the clock; each has about 10 kB.


def pack_batch(mutations: Sequence[bytes]) -> bytes:
    """Encode a batch's mutations for storage."""
    parts = [bytes((FORMAT,))]
    for mutation in mutations:
        parts += (_SIZE.pack(len(mutation)), mutation)
    return b"".join(parts)


def unpack_batch(value: bytes) -> list[bytes]:
    """Decode a stored batch.

    Raises:
        UnknownFormat: A newer release wrote the batch.
        CorruptData: The bytes are not a batch.
    """
    if value[:1] != bytes((FORMAT,)):
        raise UnknownFormat(
            f"batch format {value[0] if value else 'none'} is unknown; this release reads "
            f"format {FORMAT}: start the release that wrote it"
        )
    mutations = []
    at = 1
    while at < len(value):
        size = int.from_bytes(value[at : at + 4], "big")
        mutation = value[at + 4 : at + 4 + size]
        if len(mutation) != size or not size:
            raise CorruptData("a stored batch is truncated")
        mutations.append(mutation)
        at += 4 + size
    return mutations


class _Entry(NamedTuple):
    arrived_ns: int
    size_bytes: int


class BatchLog:
    """The logged batches that this node stores for coordinators.

    Args:
        bytes_max: The limit on their total size.

    Attributes:
        is_loaded: Whether the batches from before the restart have been loaded.
        size_bytes: Their total size.
        refused: How many batches were refused because of the limit or a disk error.
    """

    def __init__(self, env: Env, store: Store, *, bytes_max: int = BATCH_LOG_BYTES_MAX) -> None:
        self._env = env
        self._store = store
        self.bytes_max = bytes_max
        self._entries: dict[bytes, _Entry] = {}  # In order of arrival.
        self.is_loaded = False
        self.size_bytes = 0
        self.refused = 0

    def __len__(self) -> int:
        return len(self._entries)

    def load(self) -> None:
        """Load the batches from before the restart, in slices. Call once, before any replay."""
        self._load_from(PREFIX)

    def keep(self, batch: bytes, value: bytes, done: Callable[[Status], None]) -> None:
        """Store a batch. `done` gets OK after an fsync, whatever the durability setting.

        Args:
            batch: The batch's id.
            value: The result of `pack_batch`.
            done: Gets OVERLOADED if the log is full, or DISK_FAILED on a disk error.
        """
        if batch not in self._entries:
            if self.size_bytes + len(value) > self.bytes_max or not self._store.has_room(
                len(value)
            ):
                self.refused += 1
                done(Status.OVERLOADED)
                return
            try:
                self._store.put_meta(PREFIX + batch, value)
            except StorageError:
                self.refused += 1
                done(Status.DISK_FAILED)
                return
            self._enter(batch, len(value))
        self._store.when_durable(lambda: done(Status.OK), forced=True)

    def remove(self, batch: bytes) -> None:
        """Remove a batch whose mutations have all been written or hinted."""
        entry = self._entries.pop(batch, None)
        if entry is not None:
            self.size_bytes -= entry.size_bytes
        elif self.is_loaded:
            return
        try:
            self._store.put_meta(PREFIX + batch, None)
        except StorageError:
            # The batch is replayed again after the next start, which is harmless.
            return

    def batches(self) -> list[bytes]:
        """List the ids of the kept batches, the oldest first."""
        return list(self._entries)

    def holds(self, batch: bytes) -> bool:
        """Return whether a batch is still kept."""
        return batch in self._entries

    def due(self, age_ms: int) -> bytes | None:
        """Return the oldest batch if it is `age_ms` old, which means its coordinator failed."""
        for batch, entry in self._entries.items():
            if entry.arrived_ns + age_ms * 1_000_000 <= self._env.now_ns():
                return batch
            break
        return None

    def read(self, batch: bytes) -> list[bytes]:
        """Return a stored batch's mutations, or an empty list if it is gone.

        Raises:
            UnknownFormat, CorruptData: The batch cannot be read.
        """
        value = self._store.get_meta(PREFIX + batch)
        return [] if value is None else unpack_batch(value)

    def put_off(self, batch: bytes) -> None:
        """Reset the age of a batch that could not be fully written, to retry it later."""
        entry = self._entries.pop(batch, None)
        if entry is not None:
            self._entries[batch] = _Entry(self._env.now_ns(), entry.size_bytes)

    # ------------------------------------------------------------------ from other nodes

    def on_batch_store(self, peer: NodeId, message: bytes) -> None:
        """Serve BATCH_STORE."""
        _, request, batch = BATCH_STORE.unpack_from(message)
        value = message[BATCH_STORE.size :]
        unpack_batch(value)  # Never acknowledge a batch that cannot be decoded.
        send = self._env.send

        def reply(status: Status) -> None:
            send(peer, pack_batch_store_reply(request, status))

        self.keep(batch, value, reply)

    def on_batch_remove(self, peer: NodeId, message: bytes) -> None:
        """Serve BATCH_REMOVE."""
        del peer
        self.remove(BATCH_REMOVE.unpack(message)[2])

    # ------------------------------------------------------------------ internals

    def _enter(self, batch: bytes, size_bytes: int) -> None:
        self._entries[batch] = _Entry(self._env.now_ns(), size_bytes)
        self.size_bytes += size_bytes

    def _load_from(self, start: bytes) -> None:
        until_ns = self._env.now_ns() + SLICE_NS_MAX
        while self._env.now_ns() < until_ns:
            states = self._store.metas(PREFIX, start, _LOAD_COUNT)
            for name, value in states:
                batch = name[len(PREFIX) :]
                if batch not in self._entries:  # It may have been stored since the start.
                    self._enter(batch, len(value))
            if len(states) < _LOAD_COUNT:
                self.is_loaded = True
                return
            start = states[-1][0] + b"\0"
        self._env.post(lambda: self._load_from(start))
