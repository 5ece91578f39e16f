"""Finds what refers to a part that no replica has, although no node has that loss on record.

A record leaves with its node, and a restore may write a reference without its part. So each node
looks for its own share of all references: daily, and after a ring change, a refill or such a restore.
The result only informs the status. Nothing is deleted because of it.

Source: CORRECTNESS 35; docs/design/backups.md#pruning.
"""

import logging
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from functools import partial
from itertools import chain

import msgspec

from anel.data.schema.schema import Table
from anel.doors.kit.backend import Backend
from anel.doors.kit.ring import Ring
from anel.env import NodeId
from anel.errors import AnelError, DiskFailed, Overloaded
from anel.files.rows import cells_of
from anel.jobs import Job
from anel.node.lost_parts import NAMED_MAX
from anel.node.node import Node
from anel.printable import printable
from anel.registry import DOORS, load
from anel.repair.services import Slices
from anel.storage.parts.stubs import is_stub
from anel.storage.rocks import RocksStore

CALL = "census"  # Sent between nodes, to ask for one: never change it.
META = b"census"  # On disk: the last `_Clean`.
_POLL_MS = 1_000
_DAY_MS = 86_400_000
_AGAIN_MS = 5_000  # While something is lost, so that the status soon shows its mending.
_REST_FACTOR = 50  # A pause is so many times as long as the run before it.

_log = logging.getLogger("anel.storage")


class _Clean(msgspec.Struct, frozen=True):
    """A census that has found nothing, so that a restart needs none."""

    ring_id: bytes = b""
    epoch: int = 0
    at_ms: int = 0


class Census(Job):
    """Keeps `LostParts.unrecorded` current."""

    survives_bugs = True

    def __init__(self, node: Node, store: RocksStore, backend: Backend) -> None:
        super().__init__("look for missing parts", node.env)
        self._node, self._store = node, store
        self._backend, self._ring = backend, Ring(backend)
        self._clean = _Clean()
        self._due_ns = 0
        self._epoch = 0  # That of the last run.
        self._requests = 0

    def start(self) -> None:
        if stored := self._store.get_meta(META):
            self._clean = msgspec.msgpack.decode(stored, type=_Clean)
        self._node.door_calls.answerers[CALL] = self._on_request
        self._node.ring.listeners.append(lambda _: self._node.env.post(self._begin_if_due))
        self.poll(_POLL_MS, self._begin_if_due)

    def _on_request(self, *_: NodeId | bytes) -> bytes:
        self._requests, self._due_ns = self._requests + 1, 0
        self._note(_Clean())
        return b""

    def _begin_if_due(self) -> None:
        node, clean = self._node, self._clean
        if not (self.is_scheduled and node.ring.is_formed):
            return
        view, age_ms = node.ring.view, abs(self._backend.now_ms() - clean.at_ms)
        if (clean.ring_id, clean.epoch) == (view.ring_id, view.epoch) and age_ms < _DAY_MS:
            return
        is_resting = view.epoch == self._epoch and node.env.now_ns() < self._due_ns
        is_settled = view.change is None and not (self._store.recovering or node.ring.has_left)
        if not is_settled or self.is_running or is_resting or not any(self._tables()):
            return
        if set(node.membership.dead) <= set(view.out):  # Or reads would fail, or prove nothing.
            self.spawn(self._take)

    def _tables(self) -> Iterator[tuple[Table, str, str]]:
        """Yield each table of parts, with the functions that list its references and their users."""
        for door in DOORS.values():
            for name, lister in door.part_references.items():
                keyspace, _, own_name = name.partition(".")
                if table := self._node.schema.table(keyspace, own_name):
                    yield table, lister, door.part_users[keyspace]

    async def _take(self) -> None:
        node, began_ns, requests = self._node, self._node.env.now_ns(), self._requests
        clean = _Clean(node.ring.view.ring_id, node.ring.epoch, self._backend.now_ms())
        self._epoch, names, is_complete = clean.epoch, set[str](), True
        try:
            for table, lister, namer in list(self._tables()):
                absent = await self._absent_here(table, lister)
                is_complete &= len(absent) < NAMED_MAX
                names.update(
                    await self._users(table, absent, partial(load(namer), self._backend))
                )
        finally:
            if requests == self._requests:
                rest_ns = _REST_FACTOR * (node.env.now_ns() - began_ns)
                self._due_ns = node.env.now_ns() + max(_AGAIN_MS * 1_000_000, rest_ns)
        shown = sorted(map(printable, names))[:NAMED_MAX]
        for name in sorted(set(shown) - set(node.lost_parts.unrecorded)):
            _log.error("no replica has a lost part of %s", name)
        node.lost_parts.unrecorded = shown
        if is_complete and not names and requests == self._requests:
            self._note(clean)

    async def _absent_here(self, table: Table, lister: str) -> list[bytes]:
        """Return the first parts that are referred to, and that this replica lacks unawares."""
        absent, slices = dict[bytes, None](), Slices(self._node.env)

        async def take(key: bytes) -> None:
            await slices.breathe()
            if len(absent) < NAMED_MAX and self._lacks(key):
                absent[key] = None

        await load(lister)(self._backend, table, take)
        return list(absent)

    def _lacks(self, key: bytes) -> bool:
        if not self._node.lost_parts.is_own(key):
            return False
        value = self._store.as_written(key)
        has_part = value and (is_stub(value) or cells_of(value, 0))
        return not has_part and key not in self._store.parts.lost

    async def _users(
        self,
        table: Table,
        absent: list[bytes],
        users_of: Callable[[list[bytes]], Awaitable[dict[bytes, list[str]]]],
    ) -> Iterator[str]:
        """Name what uses a part both before and after a quorum has lacked it.

        So neither an upload nor a deletion passes for a loss.
        """
        missing = []
        for key, names in (await users_of(absent)).items() if absent else ():
            with suppress(
                AnelError
            ):  # A replica that has this loss on record refuses the read.
                if names and not cells_of(await self._ring.read_row(table, key), 0):
                    missing.append(key)
        return chain(*(await users_of(missing)).values()) if missing else iter(())

    def _note(self, clean: _Clean) -> None:
        self._clean = clean
        with suppress(DiskFailed, Overloaded):  # A restart then takes a census of its own.
            self._store.put_meta(META, msgspec.msgpack.encode(clean))
