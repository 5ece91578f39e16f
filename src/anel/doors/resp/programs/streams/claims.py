"""XPENDING, XCLAIM and XAUTOCLAIM: entries that were delivered but not acknowledged.

Source: redis-server 7.2.11's answers.
"""

from anel.doors.resp.programs.key_view import KeyView, RefusalError
from anel.doors.resp.programs.streams.consumer_group import Group
from anel.doors.resp.programs.streams.consumer_groups import consumer_of, group_of
from anel.doors.resp.programs.streams.stream import ZERO_ID, Id, id_of
from anel.doors.resp.programs.streams.streams import entry_reply, interval_of
from anel.doors.resp.programs.types.strings import bounded
from anel.doors.resp.protocol.failure import NOT_AN_INTEGER, SYNTAX
from anel.doors.resp.protocol.numbers import integer_of
from anel.doors.resp.protocol.reply import ZERO, array, bulk, bulks, error

_COUNT = error("ERR COUNT must be > 0")
_COUNT_MAX = ((1 << 63) - 1) // 16 // 10  # Beyond it Redis's own numbers would overflow.
_DEFAULT_COUNT = 100
_TRIED_PER_ENTRY = 10  # How many pending entries XAUTOCLAIM examines per requested entry.


def xpending(view: KeyView, words: list[bytes]) -> bytes:
    """XPENDING key group [[IDLE min-idle-time] start end count [consumer]]."""
    if len(words) == 3:
        return _summary(view, group_of(view, words[1], words[2])[1])
    if not 6 <= len(words) <= 9:
        return SYNTAX
    at, idle_min = 3, 0
    if words[3].upper() == b"IDLE":
        idle_min = _integer(words[4])
        at = 5
    if len(words) < at + 3:
        return SYNTAX
    count = _integer(words[at + 2])
    first, last = interval_of(words[at], words[at + 1])
    _, group = group_of(view, words[1], words[2])
    if len(words) > at + 3:
        consumer = group.consumer(words[at + 3])
        found = iter(()) if consumer is None else group.owned(consumer, first)
    else:
        found = group.pending(first)
    replies: list[bytes] = []
    for id_, pending in found:
        if id_ > last or len(replies) >= count:
            break
        idle_ms = max(view.now_ms - pending.at_ms, 0)
        if idle_ms >= idle_min:
            numbers = b":%d\r\n:%d\r\n" % (idle_ms, pending.times)
            replies.append(b"*4\r\n" + bulk(bytes(id_)) + bulk(pending.consumer) + numbers)
    return array(replies)


def _summary(view: KeyView, group: Group) -> bytes:
    busy = [each for each in group.consumers() if each.pending]
    if not busy:
        return array([ZERO, view.null, view.null, view.null_array])
    total = sum(each.pending for each in busy)
    first, last = group.link.after, group.link.before
    consumers = [bulks((each.name, b"%d" % each.pending)) for each in busy]
    ends = bulk(bytes(first)), bulk(bytes(last))
    return array([b":%d\r\n" % total, *ends, array(consumers)])


def _integer(word: bytes, wrong: bytes = NOT_AN_INTEGER) -> int:
    number = integer_of(word)
    if number is None:
        raise RefusalError(wrong)
    return number


class _Claim:
    """Makes a consumer the owner of entries, one at a time.

    Attributes:
        replies: The claimed entries, encoded for the reply.
    """

    def __init__(self, view: KeyView, words: list[bytes]) -> None:
        self._view = view
        self._name = words[3]
        self.stream, self.group = group_of(view, words[1], words[2])
        self.at_ms = view.now_ms
        self.times: int | None = None
        self.is_brief = False
        self.replies: list[bytes] = []

    def take(self, id_: Id, times: int) -> None:
        """Claim an existing entry that has been delivered `times` times."""
        consumer = consumer_of(self._view, self.stream, self.group, self._name)
        consumer.seen_ms = consumer.active_ms = self._view.now_ms
        if self.times is not None:
            times = self.times
        elif not self.is_brief:
            times += 1
        self.group.deliver(id_, consumer, self.at_ms, times)
        entry = self.stream.get(id_)
        assert entry is not None
        self.replies.append(bulk(bytes(id_)) if self.is_brief else entry_reply(entry))

    def save(self) -> None:
        """Write the group. The consumer has been seen, even if it has claimed nothing."""
        consumer_of(self._view, self.stream, self.group, self._name)
        self.group.save()


def xclaim(view: KeyView, words: list[bytes]) -> bytes:
    """XCLAIM key group consumer min-idle-time id [id ...] [option ...]."""
    claim = _Claim(view, words)
    group = claim.group
    idle_min = _integer(words[4], _invalid("min-idle-time", "XCLAIM"))
    ids: list[Id] = []
    for word in words[5:]:
        try:
            ids.append(id_of(word))
        except RefusalError:
            break
    is_forced = _read_options(claim, words, 5 + len(ids))
    if len(set(ids)) < len(ids) and not claim.is_brief:
        # The limit on what a program reads counts a repeated entry only once.
        bounded(entry_reply(entry) for id_ in ids if (entry := claim.stream.get(id_)))
    for id_ in ids:
        pending = group.find_pending(id_)
        if claim.stream.get(id_) is None:
            group.acknowledge(id_)
        elif pending is None:
            if is_forced:
                claim.take(id_, 1)
        elif view.now_ms - pending.at_ms >= idle_min:
            claim.take(id_, pending.times)
    claim.save()
    return array(claim.replies)


def _read_options(claim: _Claim, words: list[bytes], at: int) -> bool:
    """Parse XCLAIM's options into `claim`, and return whether FORCE was given."""
    now_ms, is_forced, last = claim.at_ms, False, ZERO_ID
    while at < len(words):
        name, has_more = words[at].upper(), at + 1 < len(words)
        if name == b"FORCE":
            is_forced = True
        elif name == b"JUSTID":
            claim.is_brief = True
        elif name == b"LASTID" and has_more:
            last = id_of(words[at + 1])
        elif name in (b"IDLE", b"TIME", b"RETRYCOUNT") and has_more:
            number = _integer(words[at + 1], _invalid(f"{name.decode()} option", "XCLAIM"))
            if name == b"RETRYCOUNT":
                claim.times = number if number >= 0 else None
            else:
                claim.at_ms = now_ms - number if name == b"IDLE" else number
        else:
            raise RefusalError(
                error(f"ERR Unrecognized XCLAIM option '{words[at].decode('latin-1')}'")
            )
        at += 2 if name in (b"LASTID", b"IDLE", b"TIME", b"RETRYCOUNT") else 1
    if not 0 <= claim.at_ms <= now_ms:
        claim.at_ms = now_ms
    claim.group.last = max(claim.group.last, last)
    return is_forced


def _invalid(what: str, command: str) -> bytes:
    return error(f"ERR Invalid {what} argument for {command}")


def xautoclaim(view: KeyView, words: list[bytes]) -> bytes:
    """XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]."""
    idle_min = _integer(words[4], _invalid("min-idle-time", "XAUTOCLAIM"))
    first, _ = interval_of(words[5], b"+")
    count, is_brief, at = _DEFAULT_COUNT, False, 6
    while at < len(words):
        name = words[at].upper()
        if name == b"COUNT" and at + 1 < len(words):
            count = _integer(words[at + 1], _COUNT)
            if not 0 < count <= _COUNT_MAX:
                return _COUNT
            at += 2
        elif name == b"JUSTID":
            is_brief = True
            at += 1
        else:
            return SYNTAX
    claim = _Claim(view, words)
    claim.is_brief = is_brief
    group = claim.group
    deleted: list[bytes] = []
    cursor = ZERO_ID
    for tried, (id_, pending) in enumerate(group.pending(first)):
        if tried == _TRIED_PER_ENTRY * count or len(claim.replies) + len(deleted) == count:
            cursor = id_
            break
        if claim.stream.get(id_) is None:
            group.acknowledge(id_)
            deleted.append(bytes(id_))
        elif view.now_ms - pending.at_ms >= idle_min:
            claim.take(id_, pending.times)
    claim.save()
    return array([bulk(bytes(cursor)), array(claim.replies), bulks(deleted)])
