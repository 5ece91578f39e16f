"""A consumer group of a stream: which entries its consumers got and have not acknowledged.

Its rows are elements of the stream's key version, beside the entries::

    group      g name              number, last id, entries read; link
    consumer   c number name       when it was last seen, how many entries are pending; link;
                               when it was last active, unless that is when it was seen
    pending    p number id         when it was delivered, how often; link, own link; consumer

    link       the pending entries before and after, by id: 0-0 is the group or consumer itself

So a group's pending entries form a circular linked list, and those of each consumer another.
Following the links skips the tombstones of acknowledged entries, which stay for a long time.
Neither reading nor acknowledging writes the stream's head, and their cost does not depend on how
many entries there are or were.

A group's number is never reused within a stream, so a recreated group does not see the rows of
its predecessor.
"""

from collections.abc import Iterator, Mapping
from struct import Struct

from anel.doors.resp.programs.streams.stream import LAST_ID, ZERO_ID, Id, Stream, number_name

KINDS = _GROUP, _CONSUMER, _PENDING = b"g", b"c", b"p"  # On disk: never change one.
_GROUP_VALUE = Struct(">QQQqQQQQ")
_CONSUMER_VALUE = Struct(">QQQQQQ")
_ACTIVE = Struct(">q")
_PENDING_VALUE = Struct(">QQQQQQQQQQ")
_ROWS_CLEARED_MAX = 10_000  # Pending rows deleted with a group; the rest go with the stream.
NEVER = -1


class Link:
    """The ids of the previous and next entry in a circular list of pending entries."""

    __slots__ = ("after", "before")

    def __init__(self, numbers: tuple[int, ...] = (0, 0, 0, 0)) -> None:
        self.before, self.after = Id(*numbers[:2]), Id(*numbers[2:])


class Pending:
    """An entry that was delivered and not acknowledged.

    Attributes:
        consumer: The name of its owner.
        at_ms: When it was delivered last.
        times: How often it was delivered.
        link: The entry's neighbours in the group's list of pending entries.
        own: The entry's neighbours in its consumer's list of pending entries.
    """

    __slots__ = ("at_ms", "consumer", "link", "own", "times")

    def __init__(self, value: bytes = bytes(_PENDING_VALUE.size)) -> None:
        self.at_ms, self.times, *links = _PENDING_VALUE.unpack_from(value)
        self.link, self.own = Link(tuple(links[:4])), Link(tuple(links[4:]))
        self.consumer = value[_PENDING_VALUE.size :]

    def pack(self) -> bytes:
        link, own = self.link, self.own
        links = (*link.before, *link.after, *own.before, *own.after)
        return _PENDING_VALUE.pack(self.at_ms, self.times, *links) + self.consumer


class Consumer:
    """One consumer of a group.

    Attributes:
        seen_ms: When it last asked for entries.
        active_ms: When it last got an entry to acknowledge, or NEVER.
        pending: How many entries it has not acknowledged.
        link: Points to its first and last pending entry.
    """

    def __init__(self, name: bytes, value: bytes = bytes(_CONSUMER_VALUE.size)) -> None:
        self.name = name
        self.seen_ms, self.pending, *link = _CONSUMER_VALUE.unpack_from(value)
        rest = value[_CONSUMER_VALUE.size :]
        self.active_ms: int = _ACTIVE.unpack(rest)[0] if rest else self.seen_ms
        self.link = Link(tuple(link))

    def pack(self) -> bytes:
        link = self.link
        value = _CONSUMER_VALUE.pack(self.seen_ms, self.pending, *link.before, *link.after)
        return value if self.active_ms == self.seen_ms else value + _ACTIVE.pack(self.active_ms)


class Group:
    """A consumer group. Call `save` after changing it.

    Attributes:
        last: The id of the last entry delivered to any consumer.
        read: The group's entries-read counter: how many entries were added to the stream up to
            and including `last`, or `stream.NOT_KNOWN`.
        link: Points to the first and last pending entry.
    """

    def __init__(self, stream: Stream, name: bytes, value: bytes) -> None:
        numbers = _GROUP_VALUE.unpack(value)
        self.name = name
        self.last, self.read, self.link = Id(*numbers[1:3]), numbers[3], Link(numbers[4:])
        self._number = numbers[0]
        self._prefix = number_name(self._number)
        self._elements = stream.elements
        self._consumers: dict[bytes, Consumer] = {}
        self._pending: dict[Id, Pending | None] = {}
        self._changed: dict[Id, None] = {}

    @classmethod
    def find(cls, stream: Stream, name: bytes) -> Group | None:
        """Return a stream's group by name, or None."""
        found = stream.elements.get(_GROUP, name)
        return None if found is None else cls(stream, name, found.value)

    @classmethod
    def all_of(cls, stream: Stream) -> list[Group]:
        """Return all groups of a stream, by name."""
        found = stream.elements.scan(_GROUP)
        return [cls(stream, name, element.value) for name, element in found]

    @classmethod
    def make(cls, stream: Stream, name: bytes, last: Id, read: int, now: int) -> None:
        """Create a group; `now` is this program's unique timestamp."""
        number = max([now, *(each._number + 1 for each in cls.all_of(stream))])
        cls.numbered(stream, name, last, read, number).save()

    @classmethod
    def numbered(cls, stream: Stream, name: bytes, last: Id, read: int, number: int) -> Group:
        """Return a new, unsaved group with a number that the stream has never used."""
        return cls(stream, name, _GROUP_VALUE.pack(number, *last, read, *ZERO_ID, *ZERO_ID))

    def save(self) -> None:
        """Write the changed rows of the group, its consumers and its pending entries."""
        link = self.link
        value = _GROUP_VALUE.pack(
            self._number, *self.last, self.read, *link.before, *link.after
        )
        self._put(_GROUP, self.name, value)
        for consumer in self._consumers.values():
            self._put(_CONSUMER, self._prefix + consumer.name, consumer.pack())
        self._save_pending()

    def _put(self, kind: bytes, name: bytes, value: bytes) -> None:
        found = self._elements.get(kind, name)
        if found is None or found.value != value:
            self._elements.put(kind, name, value)

    def _save_pending(self) -> None:
        for id_ in self._changed:
            name, entry = self._prefix + id_.name, self._pending[id_]
            if entry is None:
                self._elements.delete(_PENDING, name)
            else:
                self._elements.put(_PENDING, name, entry.pack())
        self._changed.clear()

    def destroy(self) -> None:
        """Delete the group with its consumers and pending entries."""
        for consumer in self.consumers():
            self._elements.delete(_CONSUMER, self._prefix + consumer.name)
        for count, (id_, _) in enumerate(self.pending(ZERO_ID)):
            if count == _ROWS_CLEARED_MAX:
                break
            self._elements.delete(_PENDING, self._prefix + id_.name)
        self._elements.delete(_GROUP, self.name)

    # ---------------------------------------------------------------- consumers

    def consumer(self, name: bytes) -> Consumer | None:
        known = self._consumers.get(name)
        if known is None:
            found = self._elements.get(_CONSUMER, self._prefix + name)
            if found is not None:
                known = self._consumers[name] = Consumer(name, found.value)
        return known

    def add_consumer(self, name: bytes) -> Consumer:
        made = self._consumers[name] = Consumer(name)
        return made

    def consumers(self) -> list[Consumer]:
        """Return all consumers as they were saved, by name."""
        size = len(self._prefix)
        end = number_name(self._number + 1)
        found = self._elements.scan(_CONSUMER, self._prefix, end)
        return [Consumer(name[size:], element.value) for name, element in found]

    def delete_consumer(self, consumer: Consumer) -> None:
        """Delete a consumer and its pending entries."""
        for id_, _ in self.owned(consumer, ZERO_ID):
            self.acknowledge(id_)
        del self._consumers[consumer.name]
        self._elements.delete(_CONSUMER, self._prefix + consumer.name)

    # ---------------------------------------------------------- pending entries

    def find_pending(self, id_: Id) -> Pending | None:
        """Return a pending entry, or None if the id is not pending."""
        if id_ not in self._pending:
            found = self._elements.get(_PENDING, self._prefix + id_.name)
            self._pending[id_] = None if found is None else Pending(found.value)
        return self._pending[id_]

    def pending(self, first: Id) -> Iterator[tuple[Id, Pending]]:
        """Return the pending entries from an id on."""
        at = self._from(first)
        while at != ZERO_ID:
            entry = self._at(at)
            after = entry.link.after
            yield at, entry
            at = after

    def owned(self, consumer: Consumer, first: Id) -> Iterator[tuple[Id, Pending]]:
        """Return one consumer's pending entries from an id on."""
        at = self._own_from(consumer, first)
        while at != ZERO_ID:
            entry = self._at(at)
            after = entry.own.after
            yield at, entry
            at = after

    def deliver(self, id_: Id, consumer: Consumer, at_ms: int, times: int) -> None:
        """Make an entry pending for a consumer, taking it from any previous owner."""
        entry = self.find_pending(id_)
        is_new = entry is None
        if entry is None:
            after = self._from(id_)
            entry = self._pending[id_] = Pending()
            self._insert(id_, entry.link, after, None)
        elif entry.consumer != consumer.name:
            self._take_from_consumer(entry)
        if is_new or entry.consumer != consumer.name:
            self._insert(id_, entry.own, self._own_from(consumer, id_.next()), consumer)
            consumer.pending += 1
        entry.consumer, entry.at_ms, entry.times = consumer.name, at_ms, times
        self._changed[id_] = None

    def acknowledge(self, id_: Id) -> bool:
        """Remove an entry from the pending list, and return whether it was pending."""
        entry = self.find_pending(id_)
        if entry is None:
            return False
        self._take_from_consumer(entry)
        self._remove(entry.link, None)
        self._pending[id_] = None
        self._changed[id_] = None
        return True

    def _take_from_consumer(self, entry: Pending) -> None:
        consumer = self.consumer(entry.consumer)
        assert consumer is not None
        self._remove(entry.own, consumer)
        consumer.pending -= 1

    # -------------------------------------------------------------------- rings

    def _at(self, id_: Id) -> Pending:
        found = self.find_pending(id_)
        assert found is not None
        return found

    def _link(self, id_: Id, consumer: Consumer | None) -> Link:
        """Return an entry's link in a consumer's list, or with None in the group's.

        The entry is marked as changed, since the caller will modify the link.
        """
        if id_ == ZERO_ID:
            return self.link if consumer is None else consumer.link
        self._changed[id_] = None
        entry = self._at(id_)
        return entry.link if consumer is None else entry.own

    def _insert(self, id_: Id, link: Link, after: Id, consumer: Consumer | None) -> None:
        following = self._link(after, consumer)
        link.before, link.after = following.before, after
        self._link(link.before, consumer).after = id_
        following.before = id_

    def _remove(self, link: Link, consumer: Consumer | None) -> None:
        self._link(link.before, consumer).after = link.after
        self._link(link.after, consumer).before = link.before

    def _from(self, id_: Id) -> Id:
        """Return the first pending id that is at least `id_`, or 0-0 if there is none."""
        if id_ > self.link.before:
            return ZERO_ID
        if id_ <= self.link.after:
            return self.link.after
        if self.find_pending(id_) is None:
            self._save_pending()
            start, end = (self._prefix + each.name for each in (id_, LAST_ID))
            name, _ = next(self._elements.scan(_PENDING, start, end + b"\0"))
            return Id.of(name[len(self._prefix) :])
        return id_

    def _own_from(self, consumer: Consumer, id_: Id) -> Id:
        """Return a consumer's first pending entry from an id on, or 0-0 if there is none."""
        if id_ > consumer.link.before:
            return ZERO_ID
        if id_ <= consumer.link.after:
            return consumer.link.after
        # Walk up the group's list and down the consumer's in step, since either may be long.
        ahead, own = self.pending(id_), consumer.link.before
        while (before := self._at(own).own.before) >= id_:
            at, entry = next(ahead)
            if entry.consumer == consumer.name:
                return at
            own = before
        return own


def broken_rows(values: Mapping[bytes, bytes]) -> set[bytes]:
    """Return the rows that belong to no whole group, given those of `KINDS` by kind and name."""
    broken = set(values)
    for group in (name for name in values if name[:1] == _GROUP):
        numbers = _GROUP_VALUE.unpack(values[group])
        prefix = number_name(numbers[0])
        own = {it: values[it] for it in values if it[:1] != _GROUP and it.startswith(prefix, 1)}
        pending = [Pending(value) for name, value in own.items() if name[:1] == _PENDING]
        links = Link(numbers[4:]), *(each.link for each in pending)
        needed = (
            *(_PENDING + prefix + link.after.name for link in links if link.after != ZERO_ID),
            *(_CONSUMER + prefix + each.consumer for each in pending),
        )
        if all(name in own for name in needed):
            broken.difference_update(own, [group])
    return broken
