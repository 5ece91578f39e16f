"""A stream with its consumer groups in RDB.

::

    stream     count node* length last [first deleted added] count group*
    node       string(base id) string(listpack)
    listpack   live deleted count field* 0 entry*
    entry      flags ms number (count (field value)* | value*) size      ids count from the base
    group      name last [read] count (id delivered_ms times)* count consumer*
    consumer   name seen_ms {active_ms} count id*

Redis 7.0 added the parts in brackets (revision 2), and 7.2 the one in braces (revision 3).
Redis 8.8 (revision 5) ends each group and the stream with more numbers. They are read only where
they show that its new features are unused, as its payloads do by default.
"""

from collections.abc import Iterator
from itertools import islice
from struct import Struct
from typing import NamedTuple

from anel.doors.resp.programs.dumps.encodings import (
    Budget,
    DamagedError,
    Reader,
    listpack,
    pack_length,
    pack_listpack,
    pack_string,
    require,
)
from anel.doors.resp.programs.streams.consumer_group import NEVER, Group
from anel.doors.resp.programs.streams.stream import (
    LAST_ID,
    NUMBER_MAX,
    ZERO_ID,
    Entry,
    Id,
    Stream,
)
from anel.doors.resp.protocol.numbers import INTEGER_MAX, integer_of

_ID = Struct(">QQ")
_TIME, _SIGNED_TIME = Struct("<Q"), Struct("<q")
_DELETED, _SAME_FIELDS = 1, 2
_NODE_SIZE = 100  # Entries in a node, as Redis has by default.
_WORD_BYTES = 4  # What a row takes for each field and value beside its bytes.


class _Group(NamedTuple):
    last: Id
    read: int | None
    consumers: dict[bytes, tuple[int, int]]  # When each was last seen, and last active.
    pending: dict[Id, tuple[bytes, int, int]]  # The consumer, when, and how often.


class DumpedStream:
    """A stream that was parsed from a DUMP payload and validated.

    Raises:
        DamagedError: The payload is invalid.
        TooLargeError: It exceeds the budget.
    """

    def __init__(self, reader: Reader, revision: int, budget: Budget) -> None:
        self._reader, self._revision, self._budget = reader, revision, budget
        self._entries: list[Entry] = []
        top = ZERO_ID
        for _ in range(reader.length()):
            for entry in self._node():
                require(entry.id > top)
                top = entry.id
                self._entries.append(entry)
        self._added, self._last, self._deleted = reader.length(), self._id(), ZERO_ID
        require(self._added == len(self._entries) and self._last >= top)
        if revision >= 2:
            _, self._deleted, self._added = self._id(), self._id(), reader.length()
            require(len(self._entries) <= self._added <= INTEGER_MAX)
        self._groups: dict[bytes, _Group] = {}
        for _ in range(reader.length()):
            name = self._name()
            require(name not in self._groups)
            self._groups[name] = self._group()
            require(revision < 5 or reader.length() == 0)
        if revision >= 5:
            _, _, producers, _, _ = (reader.length() for _ in range(5))
            require(producers == 0)

    def fill(self, stream: Stream) -> None:
        """Copy the entries and groups into a new stream."""
        for entry in self._entries:
            stream.add(*entry)
        stream.last, stream.deleted, stream.added = self._last, self._deleted, self._added
        for at, (name, dumped) in enumerate(self._groups.items()):
            read = stream.count_up_to(dumped.last) if dumped.read is None else dumped.read
            group = Group.numbered(
                stream, name, dumped.last, read, stream.elements.key_version + at
            )
            consumers = {each: group.add_consumer(each) for each in dumped.consumers}
            for consumer in consumers.values():
                consumer.seen_ms, consumer.active_ms = dumped.consumers[consumer.name]
            for id_, (owner, at_ms, times) in sorted(dumped.pending.items()):
                group.deliver(id_, consumers[owner], at_ms, times)
            group.save()

    def _id(self) -> Id:
        return Id(self._reader.length(), self._reader.length())

    def _raw_id(self) -> Id:
        return Id(*_ID.unpack(self._reader.take(_ID.size)))

    def _name(self) -> bytes:
        name = self._reader.string()
        self._budget.spend(len(name))
        return name

    def _node(self) -> Iterator[Entry]:
        raw_base, words = self._reader.string(), listpack(self._reader.string())
        require(len(raw_base) == _ID.size)
        base = _ID.unpack(raw_base)
        live, deleted = _number(words), _number(words)
        fields = self._words(words, _number(words))
        require(_number(words) == 0)
        for _ in range(live + deleted):
            flags = _number(words)
            id_ = Id(*(part + _number(words) & NUMBER_MAX for part in base))
            if flags & _SAME_FIELDS:
                values = self._words(words, len(fields))
                found = [word for pair in zip(fields, values, strict=True) for word in pair]
            else:
                found = self._words(words, 2 * _number(words))
            _number(words)
            if not flags & _DELETED:
                self._budget.spend(sum(map(len, found)))
                live -= 1
                yield Entry(id_, found)
        require(live == 0 and next(words, None) is None)

    def _words(self, words: Iterator[bytes], count: int) -> list[bytes]:
        require(0 < count <= INTEGER_MAX)
        found = []
        for word in islice(words, count):
            self._budget.spend(_WORD_BYTES, rows=0)
            found.append(word)
        require(len(found) == count)
        return found

    def _group(self) -> _Group:
        reader = self._reader
        last, read = self._id(), None
        if self._revision >= 2:
            read = reader.length()
            read -= (read > INTEGER_MAX) << 64  # An unknown number is written as -1.
        unowned: dict[Id, tuple[int, int]] = {}
        for _ in range(reader.length()):
            self._budget.spend(_ID.size)
            id_ = self._raw_id()
            require(id_ != ZERO_ID and id_ not in unowned)
            unowned[id_] = reader.unsigned(_TIME.size), reader.length()
            require(max(unowned[id_]) <= INTEGER_MAX)
        group = _Group(last, read, {}, {})
        for _ in range(reader.length()):
            name = self._name()
            require(name not in group.consumers)
            seen_ms = active_ms = reader.unsigned(_TIME.size)
            if self._revision >= 3:
                (active_ms,) = _SIGNED_TIME.unpack(reader.take(_TIME.size))
            require(seen_ms <= INTEGER_MAX and active_ms >= NEVER)
            group.consumers[name] = seen_ms, active_ms
            for _ in range(reader.length()):
                self._budget.spend(len(name), rows=0)
                id_ = self._raw_id()
                require(id_ in unowned)
                group.pending[id_] = (name, *unowned.pop(id_))
        require(not unowned)
        return group


def _number(words: Iterator[bytes]) -> int:
    number = integer_of(next(words, b""))
    if number is None:
        raise DamagedError
    return number


def revision_for(stream: Stream) -> int:
    """Return the oldest revision that holds all of a stream."""
    consumers = (each for group in Group.all_of(stream) for each in group.consumers())
    return 3 if any(each.active_ms != each.seen_ms for each in consumers) else 2


def pack_stream(stream: Stream, revision: int) -> Iterator[bytes]:
    """Write a stream in revision 2 or 3."""
    yield pack_length(-(-stream.length // _NODE_SIZE))
    entries = stream.between(ZERO_ID, LAST_ID)
    while node := list(islice(entries, _NODE_SIZE)):
        yield pack_string(_ID.pack(*node[0].id)) + pack_string(_pack_node(node))
    groups = Group.all_of(stream)
    ids = (*stream.last, *stream.begin, *stream.deleted)
    yield from map(pack_length, (stream.length, *ids, stream.added, len(groups)))
    for group in groups:
        yield from _pack_group(group, revision)


def _pack_node(entries: list[Entry]) -> bytes:
    base, fields = entries[0].id, entries[0].words[::2]
    packed: list[bytes | int] = [len(entries), 0, len(fields), *fields, 0]
    for id_, words in entries:
        offsets = id_.ms - base.ms, id_.number - base.number
        entry: tuple[bytes | int, ...]
        if words[::2] == fields:
            entry = (_SAME_FIELDS, *offsets, *words[1::2])
        else:
            entry = (0, *offsets, len(words) // 2, *words)
        packed += (*entry, len(entry))
    return pack_listpack(packed)


def _pack_group(group: Group, revision: int) -> Iterator[bytes]:
    consumers = group.consumers()
    pending = sum(consumer.pending for consumer in consumers)
    yield pack_string(group.name)
    yield from map(pack_length, (*group.last, group.read & NUMBER_MAX, pending))
    for id_, entry in group.pending(ZERO_ID):
        yield _ID.pack(*id_) + _TIME.pack(entry.at_ms) + pack_length(entry.times)
    yield pack_length(len(consumers))
    for consumer in consumers:
        yield pack_string(consumer.name) + _TIME.pack(consumer.seen_ms)
        if revision >= 3:
            yield _SIGNED_TIME.pack(consumer.active_ms)
        yield pack_length(consumer.pending)
        yield from (_ID.pack(*id_) for id_, _ in group.owned(consumer, ZERO_ID))
