"""XINFO: reports on a stream, its groups and their consumers.

Source: redis-server 7.2.11's answers.
"""

from itertools import islice

from anel.doors.resp.programs.key_view import KeyView
from anel.doors.resp.programs.streams.consumer_group import NEVER, Consumer, Group
from anel.doors.resp.programs.streams.consumer_groups import named_group, wrong_subcommand
from anel.doors.resp.programs.streams.stream import LAST_ID, NOT_KNOWN, ZERO_ID, Entry, Stream
from anel.doors.resp.programs.streams.streams import NO_SUCH_KEY
from anel.doors.resp.protocol.failure import NOT_AN_INTEGER
from anel.doors.resp.protocol.numbers import integer_of
from anel.doors.resp.protocol.reply import Value, encode

_SHOWN = 10  # The default COUNT of entries and pending entries in XINFO STREAM FULL.
_NODE_SIZE = 100  # Entries in a node of Redis's radix tree, at most.


def xinfo(view: KeyView, words: list[bytes]) -> bytes:
    """XINFO STREAM key [FULL [COUNT count]] | GROUPS key | CONSUMERS key group."""
    stream = Stream.find(view, words[2])
    if stream is None:
        return NO_SUCH_KEY
    found: Value
    match words[1].upper():
        case b"GROUPS":
            found = [_group(stream, group) for group in Group.all_of(stream)]
        case b"CONSUMERS":
            found = [
                _consumer(view, each) for each in named_group(stream, words[3]).consumers()
            ]
        case _:
            return _stream(view, stream, words)
    return encode(found, view.protocol)


def _consumer(view: KeyView, consumer: Consumer) -> Value:
    active_ms = consumer.active_ms
    return {
        "name": consumer.name,
        "pending": consumer.pending,
        "idle": max(view.now_ms - consumer.seen_ms, 0),
        "inactive": NEVER if active_ms == NEVER else max(view.now_ms - active_ms, 0),
    }


def _stream(view: KeyView, stream: Stream, words: list[bytes]) -> bytes:
    count: int | None = _SHOWN
    if len(words) > 3 and (
        words[3].upper() != b"FULL"
        or len(words) not in (4, 6)
        or (len(words) == 6 and words[4].upper() != b"COUNT")
    ):
        return wrong_subcommand(words)
    if len(words) == 6:
        count = integer_of(words[5])
        if count is None:
            return NOT_AN_INTEGER
        count = _SHOWN if count < 0 else count or None
    nodes = -(-stream.length // _NODE_SIZE)
    found: dict[str, Value] = {
        "length": stream.length,
        "radix-tree-keys": nodes,
        "radix-tree-nodes": nodes + 1,
        "last-generated-id": bytes(stream.last),
        "max-deleted-entry-id": bytes(stream.deleted),
        "entries-added": stream.added,
        "recorded-first-entry-id": bytes(stream.begin),
    }
    if len(words) == 3:
        found["groups"] = len(Group.all_of(stream))
        for name, backward in (("first-entry", False), ("last-entry", True)):
            entry = next(stream.between(ZERO_ID, LAST_ID, backward=backward), None)
            found[name] = None if entry is None else _entry(entry)
    else:
        entries = islice(stream.between(ZERO_ID, LAST_ID), count)
        found["entries"] = [_entry(entry) for entry in entries]
        found["groups"] = [_full(view, stream, group, count) for group in Group.all_of(stream)]
    return encode(found, view.protocol)


def _entry(entry: Entry) -> Value:
    return [bytes(entry.id), list(entry.words)]


def _group(stream: Stream, group: Group) -> Value:
    consumers = group.consumers()
    return {
        "name": group.name,
        "consumers": len(consumers),
        "pending": sum(each.pending for each in consumers),
        **_progress(stream, group),
    }


def _progress(stream: Stream, group: Group) -> dict[str, Value]:
    read = group.read
    if (
        read == NOT_KNOWN
        or stream.has_gaps_after(group.last)
        or stream.has_removed_unread(read)
    ):
        read = stream.count_up_to(group.last)
    return {
        "last-delivered-id": bytes(group.last),
        "entries-read": None if group.read == NOT_KNOWN else group.read,
        "lag": None if read == NOT_KNOWN else stream.added and stream.added - read,
    }


def _full(view: KeyView, stream: Stream, group: Group, count: int | None) -> Value:
    consumers = group.consumers()
    return {
        "name": group.name,
        **_progress(stream, group),
        "pel-count": sum(each.pending for each in consumers),
        "pending": [
            [bytes(id_), pending.consumer, pending.at_ms, pending.times]
            for id_, pending in islice(group.pending(ZERO_ID), count)
        ],
        "consumers": [
            {
                "name": each.name,
                "seen-time": each.seen_ms,
                "active-time": each.active_ms,
                "pel-count": each.pending,
                "pending": [
                    [bytes(id_), pending.at_ms, pending.times]
                    for id_, pending in islice(group.owned(each, ZERO_ID), count)
                ],
            }
            for each in consumers
        ],
    }
