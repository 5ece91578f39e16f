"""Rebuilds and compares a stream's counters, consumer groups and pending entries."""

from collections.abc import Iterator
from heapq import merge
from itertools import groupby
from typing import Any, NamedTuple

from anel.cli.copy import redis_keys
from anel.cli.copy.redis_keys import Element, Key, Value, id_after, id_number, id_text
from anel.cli.copy.redis_server import Command, fields_of

_PLACEHOLDER = b"anel-copy"


class _Pending(NamedTuple):
    id: bytes
    consumer: bytes
    deliveries: int
    delivered_at_ms: int


def commands(value: Value, *, with_counters: bool) -> Iterator[Command]:
    """Yield the commands that create a stream. Only Redis 7 and later have the counters.

    An entry that was trimmed or deleted may still be pending. XCLAIM takes only entries that
    exist, so a placeholder stands in for such an entry until it has been claimed.
    """
    key, name = value.key, value.key.name
    groups = _groups(key)
    if not key.length:
        yield b"XGROUP", b"CREATE", name, _PLACEHOLDER, b"0", b"MKSTREAM"
        yield b"XGROUP", b"DESTROY", name, _PLACEHOLDER
    has_placeholders = False
    for entry_id, *words in _entries_and_pending_ids(value, groups):
        has_placeholders |= not words
        yield b"XADD", name, entry_id, *(words or (_PLACEHOLDER, b""))
    yield _set_id(key, with_counters)
    for group in groups:
        yield from _create_group(key, group, with_counters)
        for each in _pending(key, group):
            claim = b"XCLAIM", name, group[b"name"], each.consumer, b"0", each.id
            history = (
                b"TIME",
                b"%d" % each.delivered_at_ms,
                b"RETRYCOUNT",
                b"%d" % each.deliveries,
            )
            yield *claim, *history, b"FORCE", b"JUSTID"
    if has_placeholders:
        # The leading placeholders are trimmed, since XDEL would raise the greatest deleted id.
        is_leading = True
        for entry_id, *words in _entries_and_pending_ids(value, groups):
            is_leading &= not words
            if not words and not is_leading:
                yield b"XDEL", name, entry_id
        yield b"XTRIM", name, b"MAXLEN", b"%d" % key.length


def state(key: Key, *, with_counters: bool) -> Iterator[object]:
    """Yield everything but the entries in which two streams must agree."""
    yield _set_id(key, with_counters)
    for group in _groups(key):
        yield from _create_group(key, group, with_counters)
        yield from ((each.id, each.consumer, each.deliveries) for each in _pending(key, group))


def _set_id(key: Key, with_counters: bool) -> Command:
    info = fields_of(key.server.call(b"XINFO", b"STREAM", key.name))
    command: Command = b"XSETID", key.name, info[b"last-generated-id"]
    if with_counters:
        command += b"ENTRIESADDED", b"%d" % info[b"entries-added"]
        command += b"MAXDELETEDID", info[b"max-deleted-entry-id"]
    return command


def _groups(key: Key) -> list[dict[bytes, Any]]:
    groups = map(fields_of, key.server.call(b"XINFO", b"GROUPS", key.name))
    return sorted(groups, key=lambda group: group[b"name"])


def _create_group(key: Key, group: dict[bytes, Any], with_counters: bool) -> Iterator[Command]:
    where = key.name, group[b"name"]
    read = group[b"entries-read"] if with_counters else None
    counter = () if read is None else (b"ENTRIESREAD", b"%d" % read)
    yield b"XGROUP", b"CREATE", *where, group[b"last-delivered-id"], *counter
    consumers = key.server.call(b"XINFO", b"CONSUMERS", *where)
    for consumer in sorted(fields_of(each)[b"name"] for each in consumers):
        yield b"XGROUP", b"CREATECONSUMER", *where, consumer


def _pending(key: Key, group: dict[bytes, Any]) -> Iterator[_Pending]:
    start, count = 0 if group[b"pending"] else None, redis_keys.PAGE_ELEMENTS
    while start is not None:
        span = id_text(start), b"+", b"%d" % count
        page = key.server.call(b"XPENDING", key.name, group[b"name"], *span)
        now_ms = key.server.now_ms()
        for entry_id, consumer, idle_ms, deliveries in page:
            yield _Pending(entry_id, consumer, deliveries, now_ms - idle_ms)
        start = id_after(page, count)


def _entries_and_pending_ids(value: Value, groups: list[dict[bytes, Any]]) -> Iterator[Element]:
    """Yield the entries in order, and between them the bare ids that are only pending."""
    pending = [((each.id,) for each in _pending(value.key, group)) for group in groups]
    merged = merge(value.elements(), *pending, key=lambda entry: id_number(entry[0]))
    return (max(same, key=len) for _, same in groupby(merged, key=lambda entry: entry[0]))
