"""Saves and restores what a test can leave in a shared ring besides rows: limits and functions."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, BinaryIO

from anel.data.schema.schema import REDIS_SERVER, Schema
from anel.data.schema.schema_state import Stamp
from anel.data.size_limits import Limit, Limitable, LimitChange, limit_of
from anel.doors.resp.protocol.reply import bulks
from anel.errors import RequestFailed
from anel.metadata.schema_changes import Done
from anel.node.node import Node
from anel.runtime.in_process.loop_thread import TIMEOUT_SECONDS
from anel.testing.local_node import LocalNode
from anel.testing.local_ring import LocalRing

type Limits = dict[tuple[Limitable, str], Limit]


def save_limits(ring: LocalRing) -> Limits:
    """Return the sizes and policies of databases and buckets that differ from the default."""
    schema = ring.nodes[_serving(ring)].server.node.schema
    return {
        (kind, name): limit
        for kind in Limitable
        if (table := schema.table(*kind.table)) is not None
        for name in (option.rpartition(":")[2] for option in table.limits)
        if (limit := limit_of(table, name)) != Limit()
    }


def load_limits(ring: LocalRing, limits: Limits) -> None:
    """Set these limits, and remove all others."""
    if (present := save_limits(ring)) == limits:
        return

    def apply(schema: Schema, stamp: Stamp) -> Schema:
        for limited, limit in (dict.fromkeys(present, Limit()) | limits).items():
            schema = LimitChange(*limited, *limit).apply(schema, stamp)
        return schema

    def change(node: Node, done: Done) -> None:
        node.schema.change("restore size limits", apply, done)

    if (refusal := ring.ask(_serving(ring), change)) is not None:
        raise refusal


def save_functions(ring: LocalRing) -> bytes:
    """Return a dump of Redis's libraries of functions, or b"" if there are none."""
    if REDIS_SERVER not in ring.keyspaces():
        return b""
    with connect(ring.nodes[_serving(ring)]) as link:
        return ask(link, b"FUNCTION", b"DUMP") if ask(link, b"FUNCTION", b"LIST") else b""


def load_functions(ring: LocalRing, dump: bytes) -> None:
    """Replace the libraries by a command, since every node caches them."""
    if save_functions(ring) != dump:
        with connect(ring.nodes[_serving(ring)]) as link:
            ask(link, b"FUNCTION", *((b"RESTORE", dump) if dump else ()), b"FLUSH")


def _serving(ring: LocalRing) -> int:
    return [node.state for node in ring.nodes].index("serving")


@contextmanager
def connect(node: LocalNode) -> Iterator[BinaryIO]:
    """Open a connection to a node's Redis port, for `ask`."""
    with socket.socket() as connection:
        connection.settimeout(TIMEOUT_SECONDS)
        connection.connect(node.address("resp"))
        with connection.makefile("rwb") as link:
            yield link  # type: ignore[misc]


def ask(link: BinaryIO, *words: bytes | int) -> Any:
    link.write(bulks([each if isinstance(each, bytes) else b"%d" % each for each in words]))
    link.flush()
    return _reply(link)


def _reply(link: BinaryIO) -> Any:
    line = link.readline()
    kind, text = line[:1], line[1:-2]
    if kind == b"+":
        return text
    if kind == b":":
        return int(text)
    if kind == b"$":
        return None if text == b"-1" else link.read(int(text) + 2)[:-2]
    if kind == b"*":
        return [_reply(link) for _ in range(int(text))]
    reason = text.decode(errors="replace") or "the connection was closed"
    raise RequestFailed(f"cannot restore Redis's data between tests: {reason}")
