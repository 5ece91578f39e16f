"""Ranks in a large sorted set, or among a hash's deadlines: a counted B-tree over ranges of rows.

::

    root      [ 9,120 |s1| 8,704 ]              how many members lie under each child
    nodes     [ 64 |s2| 71 |s3| 98 | ... ]      how many lie between two separators: a bucket
    buckets   the set's own rows, in the order of their scores

The counts are always exact, whatever the size of a bucket. So an index starts as one bucket with
all members, and writes split it a little at a time. Empty buckets and nodes are dropped, and
nothing is merged.

A stored set may have changed without its index. So the index is valid only if its root
was written together with the key's head, and in the same key version.

Source: docs/design/redis.md#ranks-in-sorted-sets.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator
from itertools import islice
from typing import NamedTuple, Self

import msgspec

from anel.doors.resp.element_rows import RANK, position
from anel.doors.resp.programs.elements import Elements

BUCKET = 64  # Members in a newly split bucket; a bucket is split at twice this size.
_CHILDREN_MAX = 64
_NODE_BYTES_MAX = 4_096  # Limits separators, which are long if members share a long prefix.
_SPLITS_MIN = 8  # Splits per write while a set is not fully indexed: about 3 ms.
_ROOT = 0

type Names = Callable[[bytes], Iterator[bytes]]
"""Yields a sorted set's row names (score, then member) in order, from a given name on."""


class _Node(msgspec.Struct, array_like=True):
    """A node of the B-tree, as it is stored.

    Child i covers the row names from `separators[i - 1]` up to `separators[i]`.
    """

    separators: list[bytes]
    counts: list[int]
    children: list[int]  # Empty if the children are buckets.

    @property
    def is_too_large(self) -> bool:
        size = len(self.counts)
        return size > _CHILDREN_MAX or (
            size >= 4 and sum(map(len, self.separators)) > _NODE_BYTES_MAX
        )


class _Root(msgspec.Struct, array_like=True):
    """The root of the B-tree, as it is stored.

    If a bucket still has to be split, `unsplit` is a row name within that bucket.
    """

    key_version: int
    node: _Node
    last_id: int = _ROOT
    unsplit: bytes | None = None


class _Step(NamedTuple):
    id: int
    node: _Node
    at: int


class RankIndex:
    """The rank index of one sorted set while a command uses it. `save` writes the changes."""

    def __init__(self, elements: Elements, root: _Root) -> None:
        self._elements = elements
        self._root = root
        self._nodes = {_ROOT: root.node}
        self._changed: dict[int, _Node | None] = {}
        self._overfull = [] if root.unsplit is None else [root.unsplit]

    @classmethod
    def find(cls, elements: Elements, head_timestamp: int) -> Self | None:
        """Return a set's index, or None if it has none that is up to date."""
        row = elements.get(RANK, position(_ROOT))
        if row is None or not elements.is_written_at(RANK, position(_ROOT), head_timestamp):
            return None
        root = msgspec.msgpack.decode(row.value, type=_Root)
        return cls(elements, root) if root.key_version == elements.key_version else None

    @classmethod
    def open(cls, elements: Elements, length: int) -> Self:
        """Return an index that every write has kept up to date, or else a new one of `length` rows."""
        row = elements.get(RANK, position(_ROOT))
        if row is None:
            return cls.create(elements, length)
        return cls(elements, msgspec.msgpack.decode(row.value, type=_Root))

    @classmethod
    def create(cls, elements: Elements, length: int) -> Self:
        """Create an index with all `length` members in one bucket."""
        return cls(elements, _Root(elements.key_version, _Node([], [length], []), unsplit=b""))

    @property
    def is_complete(self) -> bool:
        """Whether no bucket remains to be split."""
        return self._root.unsplit is None

    def bucket_of(self, name: bytes) -> tuple[bytes, int]:
        """Return the lower bound and the first rank of the bucket that holds `name`."""
        path = self._path(name)
        return _start_of(path), sum(sum(node.counts[:at]) for _, node, at in path)

    def bucket_at(self, rank: int) -> tuple[bytes, int]:
        """Return the lower bound and the first rank of the bucket that holds `rank`."""
        node, start, before = self._root.node, b"", 0
        while True:
            at = 0
            while before + node.counts[at] <= rank:
                before += node.counts[at]
                at += 1
            start = node.separators[at - 1] if at else start
            if not node.children:
                return start, before
            node = self._node(node.children[at])

    def add(self, name: bytes) -> None:
        """Count a new row."""
        for id_, node, at in self._path(name):
            node.counts[at] += 1
            self._changed[id_] = node
        if node.counts[at] == 2 * BUCKET:
            self._overfull.append(name)

    def remove(self, name: bytes) -> None:
        """Count the removal of a row."""
        for id_, node, at in self._path(name):
            node.counts[at] -= 1
            if not node.counts[at] and len(node.counts) > 1:
                del node.counts[at], node.separators[max(at - 1, 0)]
                self._changed[id_] = node
                if node.children:
                    self._drop(node.children.pop(at))
                return
            self._changed[id_] = node

    def save(self, names: Names, added: int) -> None:
        """Split overfull buckets, with a budget that grows with `added`, and write the nodes."""
        splits_max = _SPLITS_MIN + added // BUCKET
        left = [self._split_bucket(name, names, splits_max) for name in self._overfull]
        self._overfull = [name for name in left if name is not None][:1]
        self._root.unsplit = self._overfull[0] if self._overfull else None
        for id_, node in self._changed.items():
            if node is None:
                self._elements.delete(RANK, position(id_))
            elif id_ != _ROOT:
                self._elements.put(RANK, position(id_), msgspec.msgpack.encode(node))
        self._elements.put(RANK, position(_ROOT), msgspec.msgpack.encode(self._root))
        self._changed = {}

    def discard(self) -> None:
        """Delete the index's root. Its other rows stay until overwritten or the key is deleted."""
        self._elements.delete(RANK, position(_ROOT))

    def _node(self, id_: int) -> _Node:
        if id_ not in self._nodes:
            row = self._elements.get(RANK, position(id_))
            assert row is not None
            self._nodes[id_] = msgspec.msgpack.decode(row.value, type=_Node)
        return self._nodes[id_]

    def _path(self, name: bytes) -> list[_Step]:
        id_, path = _ROOT, []
        while True:
            node = self._node(id_)
            at = bisect_right(node.separators, name)
            path.append(_Step(id_, node, at))
            if not node.children:
                return path
            id_ = node.children[at]

    def _drop(self, id_: int) -> None:
        for child in self._node(id_).children:
            self._drop(child)
        self._changed[id_] = None

    def _split_bucket(self, name: bytes, names: Names, splits_max: int) -> bytes | None:
        """Split up to `splits_max` buckets off the front of the bucket that holds `name`.

        If the remainder is still too large, return a row name within it; otherwise None.
        """
        path = self._path(name)
        rows = names(_start_of(path))
        skipped = BUCKET - 1
        for _ in range(splits_max):
            id_, node, at = path[-1]
            if node.counts[at] < 2 * BUCKET:
                return None
            name = _separator(*islice(rows, skipped, skipped + 2))
            skipped = BUCKET - 2  # The next bucket's first row has been read.
            node.counts[at : at + 1] = BUCKET, node.counts[at] - BUCKET
            node.separators.insert(at, name)
            self._changed[id_] = node
            self._split_nodes(path)
            path = self._path(name)
        return name if path[-1].node.counts[path[-1].at] >= 2 * BUCKET else None

    def _split_nodes(self, path: list[_Step]) -> None:
        id_, node, _ = path.pop()
        if not node.is_too_large:
            return
        if id_ == _ROOT:
            parent = _Node([], [sum(node.counts)], [self._new_id(node)])
            self._root.node = self._nodes[_ROOT] = parent
            path.append(_Step(_ROOT, parent, 0))
        parent_id, parent, at = path[-1]
        half = len(node.counts) // 2
        right = _Node(node.separators[half:], node.counts[half:], node.children[half:])
        parent.separators.insert(at, node.separators[half - 1])
        del node.separators[half - 1 :], node.counts[half:], node.children[half:]
        parent.counts[at : at + 1] = sum(node.counts), sum(right.counts)
        parent.children.insert(at + 1, self._new_id(right))
        self._changed[parent_id] = parent
        self._split_nodes(path)

    def _new_id(self, node: _Node) -> int:
        self._root.last_id += 1
        self._nodes[self._root.last_id] = self._changed[self._root.last_id] = node
        return self._root.last_id


def _start_of(path: list[_Step]) -> bytes:
    return next((node.separators[at - 1] for _, node, at in reversed(path) if at), b"")


def _separator(low: bytes, high: bytes) -> bytes:
    """Return the shortest prefix of `high` that is greater than `low`."""
    pairs = enumerate(zip(low, high, strict=False))
    return high[: next((at for at, (a, b) in pairs if a != b), len(low)) + 1]
