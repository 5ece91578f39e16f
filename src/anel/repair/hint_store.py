"""Hints: mutations kept on this node for replicas that could not accept them.

A hint is a metadata entry of the store, so it is as durable as a row. It stays until its
replica holds the mutation durably. Hints beyond the limit per node are dropped, and counted::

    name  = "hint/" node(16) class(1) issued(8) sequence(8)     issued plus 2**63
    value = format(1) mutation
    class   0  the only copy of a write at ANY: synced before the ack, and replayed first
            1  all other hints

Names sort in replay order: class 0 first, and then by age. Hints only speed up convergence;
anti-entropy repairs the writes whose hints were lost to the limit or with a disk.

No deletion frees the bytes in a hint, so the parts of objects, files and logs get only a share of a
dead node's limit.

Source: Dynamo (SOSP 2007), section 4.6; CORRECTNESS 5.
"""

from collections.abc import Callable
from struct import Struct
from typing import NamedTuple

from anel.data.mutation import issued_of
from anel.data.row import BIAS
from anel.env import Env, NodeId
from anel.errors import StorageError, UnknownFormat
from anel.limits import HINTS_BYTES_MAX_PER_NODE, SLICE_NS_MAX
from anel.storage.store import Store

FORMAT = 1  # On disk since format 1: never renumber.
PREFIX = b"hint/"
_FOR_ANY = 0
_OTHER = 1
_NAME = Struct(">5s16sBQQ")
# Parts are large and often short-lived, and no deletion frees the bytes in a hint. So those for a
# dead node get only this share of the limit: 32 MiB by default.
PARTS_SHARE = 1 / 16
_LOAD_COUNT = 64  # Hints to load between checks of the clock.


class Hint(NamedTuple):
    """One stored mutation; `name` is its key in the store's metadata."""

    name: bytes
    mutation: bytes

    @property
    def is_for_any(self) -> bool:
        """Whether this hint is the only copy of a write acknowledged at ANY."""
        return bool(_NAME.unpack(self.name)[2] == _FOR_ANY)


class Kept:
    """Statistics of the hints for one target node.

    Attributes:
        size_bytes: The total size of their mutations.
        dropped: Hints refused since the start, because of the limit or a disk error.
    """

    __slots__ = ("count", "dropped", "size_bytes")

    def __init__(self) -> None:
        self.count = 0
        self.size_bytes = 0
        self.dropped = 0


class HintStore:
    """All hints that this node stores.

    Args:
        generation: The node's generation, which grows with each start.
        bytes_max: The limit per target node.
        is_spared: Returns whether full disks leave a node's mutation to anti-entropy.
        is_rationed: Returns whether a node's mutation must fit into `PARTS_SHARE` of the limit.

    Attributes:
        is_loaded: Whether the hints from before the restart have been counted. Replay waits for
            this.
        kept: How many hints were stored since the start.
        dropped: How many hints could not be stored.
    """

    def __init__(
        self,
        env: Env,
        store: Store,
        *,
        generation: int,
        bytes_max: int = HINTS_BYTES_MAX_PER_NODE,
        is_spared: Callable[[NodeId, bytes], bool] = lambda _node, _mutation: False,
        is_rationed: Callable[[NodeId, bytes], bool] = lambda _node, _mutation: False,
    ) -> None:
        self._env = env
        self._store = store
        self._bytes_max = bytes_max
        self.is_spared = is_spared
        self._is_rationed = is_rationed
        self._targets: dict[NodeId, Kept] = {}
        # Above every sequence number of an earlier process, so that names never collide. The
        # wall clock would not do: it may jump back across a restart (seeds 364 and 512).
        self._first_sequence = self._sequence = generation << 32
        self.is_loaded = False
        self._is_closed = False
        self.kept = 0
        self.dropped = 0

    def load(self) -> None:
        """Count the hints from before the restart, in slices.

        Call once, before replay starts.
        """
        self._load_from(PREFIX)

    def keep(
        self,
        node: NodeId,
        mutation: bytes,
        *,
        for_any: bool,
        done: Callable[[bool], None] | None,
        is_passed_on: bool = False,
    ) -> None:
        """Store a mutation until `node` can accept it.

        Args:
            for_any: Whether the hint alone satisfies the client's consistency level (ANY).
            done: Gets True once the hint is stored (with `for_any`, once it is durable), or
                False if it was dropped because of the limit or a disk error.
            is_passed_on: It replaces a stored hint, so it is kept even if disks are full.
        """
        target = self._target(node)
        is_kept = self.has_room(node, mutation) and (
            for_any or is_passed_on or not self.is_spared(node, mutation)
        )
        if is_kept:
            try:
                self._store.put_meta(
                    self._name(node, mutation, for_any=for_any), bytes((FORMAT,)) + mutation
                )
            except StorageError:
                is_kept = False
        if not is_kept:
            target.dropped += 1
            self.dropped += 1
            if done is not None:
                done(False)
            return
        self.kept += 1
        target.count += 1
        target.size_bytes += len(mutation)
        if done is None:
            return
        if for_any:
            self._store.when_durable(lambda: done(True), forced=True)
        else:
            done(True)

    def has_room(self, node: NodeId, mutation: bytes) -> bool:
        """Return whether one more mutation for a node stays within the bound and the disk."""
        target = self._targets.get(node)
        size_bytes = len(mutation) + (0 if target is None else target.size_bytes)
        is_within = size_bytes <= self._bytes_max * PARTS_SHARE or (
            size_bytes <= self._bytes_max and not self._is_rationed(node, mutation)
        )
        return is_within and not self._is_closed and self._store.has_room(len(mutation))

    def close(self) -> None:
        """Refuse new hints, because this node is about to leave the ring."""
        self._is_closed = True

    def first(self, node: NodeId, after: bytes, count_max: int) -> list[Hint]:
        """List up to `count_max` of a node's hints in replay order.

        Args:
            after: The name of the last hint already seen, or b"" to start.

        Raises:
            UnknownFormat: A newer release wrote a hint. Start that release, or wait until it
                has replayed its hints.
        """
        prefix = PREFIX + node
        start = after + b"\0" if after else prefix
        hints = []
        for name, value in self._store.metas(prefix, start, count_max):
            if value[:1] != bytes((FORMAT,)):
                raise UnknownFormat(
                    f"hint format {value[0] if value else 'none'} is unknown; this release "
                    f"reads format {FORMAT}: start the release that wrote it"
                )
            hints.append(Hint(name, value[1:]))
        return hints

    def remove(self, node: NodeId, hint: Hint) -> None:
        """Delete a hint that was delivered or is no longer needed."""
        self._store.put_meta(hint.name, None)
        target = self._target(node)
        target.count -= 1
        target.size_bytes -= len(hint.mutation)

    def kept_for(self, node: NodeId) -> int:
        """Count the hints kept for one node."""
        target = self._targets.get(node)
        return target.count if target is not None else 0

    def oldest(self) -> int | None:
        """Return when the oldest hint was issued, or None. Costs two reads per target."""
        issued = [
            _NAME.unpack(found[0][0])[3] - BIAS
            for node, target in self._targets.items()
            if target.count
            for kind in (_FOR_ANY, _OTHER)
            if (found := self._first_of(node, kind))
        ]
        return min(issued, default=None)

    def _first_of(self, node: NodeId, kind: int) -> list[tuple[bytes, bytes]]:
        prefix = PREFIX + node + bytes((kind,))
        return list(self._store.metas(prefix, prefix, 1))

    @property
    def count(self) -> int:
        """How many hints are kept for all nodes together."""
        return sum(target.count for target in self._targets.values())

    @property
    def size_bytes(self) -> int:
        """The total size of all hints' mutations."""
        return sum(target.size_bytes for target in self._targets.values())

    def targets(self) -> dict[NodeId, Kept]:
        """Return how much is kept, and was dropped, for each node; in order of node ids."""
        return dict(sorted(self._targets.items()))

    def _target(self, node: NodeId) -> Kept:
        target = self._targets.get(node)
        if target is None:
            target = self._targets[node] = Kept()
        return target

    def _name(self, node: NodeId, mutation: bytes, *, for_any: bool) -> bytes:
        self._sequence += 1
        return _NAME.pack(
            PREFIX,
            node,
            _FOR_ANY if for_any else _OTHER,
            issued_of(mutation) + BIAS,
            self._sequence,
        )

    def _load_from(self, start: bytes) -> None:
        until_ns = self._env.now_ns() + SLICE_NS_MAX
        while self._env.now_ns() < until_ns:
            states = self._store.metas(PREFIX, start, _LOAD_COUNT)
            for name, value in states:
                self._count_loaded(name, value)
            if len(states) < _LOAD_COUNT:
                self.is_loaded = True
                return
            start = states[-1][0] + b"\0"
        self._env.post(lambda: self._load_from(start))

    def _count_loaded(self, name: bytes, value: bytes) -> None:
        _, node, _, _, sequence = _NAME.unpack(name)
        if sequence <= self._first_sequence:  # Later ones were counted by `keep`.
            target = self._target(NodeId(node))
            target.count += 1
            target.size_bytes += len(value) - 1


def generation_of(name: bytes) -> int:
    """Return the generation in which a node stored the hint with this name."""
    return int(_NAME.unpack(name)[4]) >> 32
