"""Shuts down a node that has left its ring: logs the reason, drains its clients, and stops.

A node that left on request has handed over its data. If it was removed, or its join was aborted
while it was away, the other nodes hold all the data. Either way its store is obsolete, and
could bring back rows whose tombstones have since been purged. The folder is therefore marked,
and no node starts from it again. If a node with an empty disk has taken its place, nobody chose to
give up the writes that only this store has, so the mark also says that it must be kept.
"""

import asyncio
import logging
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple, Protocol

from anel.config import NodeConfig
from anel.env import NodeId, short
from anel.errors import DiskFailed, StorageError
from anel.node.node import Node
from anel.runtime.identity import (
    last_parts_text,
    note_left,
    replaced_text,
    shared_folder_remedy,
)

DRAIN_S = 3.0

_log = logging.getLogger("anel.server")


class Departure(NamedTuple):
    """How a node left its ring.

    Attributes:
        text: A message for the operator, with the next step.
        is_wanted: Whether the node was asked to leave and has handed over its data.
        is_replaced: Whether another node has taken its place, so that its data must be kept.
        has_last_parts: Whether it may have the last sound copies of some part files.
    """

    text: str
    is_wanted: bool
    is_replaced: bool = False
    has_last_parts: bool = False


class Leaver(Protocol):
    """The part of `NodeServer` that `leave` needs."""

    config: NodeConfig
    leaving: asyncio.Task[None] | None
    when_gone: list[Callable[[Departure], None]]

    @property
    def node(self) -> Node:
        """The running node."""

    def depart(self, departure: Departure) -> None:
        """Record how the node left its ring."""

    async def drain(self, timeout_s: float) -> bool:
        """Stop accepting requests, and wait for those in flight."""

    def stop(self) -> None:
        """Shut down cleanly."""


def leave(server: Leaver, loop: asyncio.AbstractEventLoop) -> None:
    """Drain and stop the server, then call its `when_gone` callbacks."""
    departure = departure_of(server.node, server.config.data)
    server.depart(departure)
    _log.warning("%s", departure.text)
    try:
        note_left(
            Path(server.config.data),
            is_replaced=departure.is_replaced,
            has_last_parts=departure.has_last_parts,
        )
    except DiskFailed as error:  # The node will ask its peers again at its next start.
        _log.warning("%s", error)

    async def go() -> None:
        await server.drain(DRAIN_S)
        try:
            server.stop()
        except StorageError as error:  # The store's data is obsolete anyway.
            _log.warning("%s", error)
        for callback in server.when_gone:
            callback(departure)

    server.leaving = loop.create_task(go())


def epoch_without(node: Node, other: NodeId) -> int:
    """Return the epoch of a node's ring view if `other` is not in it, and otherwise 0."""
    ring = node.ring
    return ring.epoch if ring.is_formed and not ring.view.concerns(other) else 0


def departure_of(node: Node, data: str) -> Departure:
    """Work out from the node's last ring view how it left."""
    if node.place.is_taken:
        return Departure(replaced_text(node.settings.node, Path(data)), False, is_replaced=True)
    own = node.ring.view.member(node.settings.node)
    name = short(node.settings.node)
    remedy = shared_folder_remedy(Path(data))
    again = f". {remedy}" if remedy else f": delete {data} to let it join again"
    if own is None:
        return Departure(f"the join of node {name} was cancelled{again}", False)
    if own.tokens or own.node in node.ring.view.out:
        return Departure(
            f"node {name} was removed from its ring, or replaced by another node{again}", False
        )
    parts = node.store.parts
    if parts.lost or parts.count:
        text = last_parts_text(node.settings.node, Path(data))
        return Departure(text, True, has_last_parts=True)
    return Departure(f"node {name} has transferred its data and left its ring{again}", True)
