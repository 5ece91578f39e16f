"""Rows on their way to a node that lacks them, while others are written.

::

    whoever has them                          who lacks them
    TABLE   which leaves of which table  ->   the hashes of these leaves
    ROWS    of a leaf that differs       ->   merged
    ...     page after page; then again what was written meanwhile, for as long as that helps
    the end, one of two:
    LOG     all up to entry c            ->   its log begins after c
    HELD    all up to a seal             ->   it may follow an entry that opens these ranges

LOG is for a member whose next entries the leader's log has no more: so c is noted before the
first row is read. What a page has too much belongs to entries after c, which follow, and merging
them again changes nothing. A member that has c keeps its log: what came after it may have been
acknowledged. HELD is for hand-overs (`anel.raft.ranges.handover`), and true whoever says it.

Source: Ongaro (2014), chapter 5; CORRECTNESS 1 and 7.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import reduce
from operator import xor
from struct import Struct
from typing import NamedTuple, TypeAlias

import msgspec

from anel.data.mutation import KEY_TOKEN, TABLE_SIZE
from anel.env import NodeId
from anel.errors import CorruptData
from anel.internode.messages import MessageType
from anel.limits import GROUP_PAGE_BYTES, LEAVES
from anel.raft.member import GroupContext, Member
from anel.raft.messages import APPENDED, PAGE, PAGED
from anel.raft.ranges.ownership import Holding, Open, Span, by_keyspace, leaves_in
from anel.storage.store import Record
from anel.storage.summary import leaf_bounds, leaf_of

TABLE, ROWS, LOG, HELD = range(4)  # Between nodes: never renumber.
AGAIN_MS = 500
FORGOTTEN_MS = 10_000  # Without a page: whoever sent them is gone.
HELD_MS = 60_000  # By then an opening was logged, or somebody sends its end again.
_LOST = 0  # In place of a page's number.
_LEAVES_AT_ONCE = 512  # Looked at for one page: many are empty, or equal.
_TABLE_COST = 8  # To look at a table that has not changed, in leaves;
_READ_COST = 16  # to read rows.
_RECORDS_AT_ONCE = 1_000
_PASSES = 10  # By then what is left is what clients write in the time of one pass.
_NEAR_MS = 50  # So short a pass is as good as the last one.
_ROW = Struct(">II")
_U64 = Struct(">Q")
_FIRST_KEY_AT = _U64.size + _ROW.size  # In a page of rows.
_HASH_SIZE = 16
_MS = 1_000_000

_spans_decoder = msgspec.msgpack.Decoder(tuple[int, tuple[Span, ...]])

End: TypeAlias = tuple[int, bytes]
"""The last page: its kind and the rest."""


class LogEnd(msgspec.Struct, frozen=True, array_like=True):
    """LOG: which entry the rows are as of, and what the group had then."""

    index: int
    term: int
    stamp: int
    holding: Holding


class Copy:
    """Rows of some leaves on their way to one node.

    Attributes:
        heard_ns: When the node last took a page.
        is_near: Little is missing, as far as can be while clients write.
        has_ended: The last page was sent.
        is_done: All was taken, up to the end that was told.
        is_lost: The node has forgotten what it was sent: begin anew.

    Args:
        member: Whose group's rows they are.
        node: Who gets them.
        spans: The leaves.
        end: Gives the last page; None: what is written now is needed, too.
    """

    def __init__(
        self,
        member: Member,
        node: NodeId,
        spans: Sequence[Span],
        end: Callable[[], End | None],
    ) -> None:
        self._context = member.context
        self._group = member.group.id
        self._term = member.log.term
        self._node = node
        self._spans = tuple(spans)
        self._end = end
        env = self._context.env
        self._copy = env.random.getrandbits(64)
        self._number = 0
        self._answer = b""
        self._page = b""
        self._sent_ns = 0
        self._is_waiting = False
        self._looked = 0
        self.heard_ns = env.now_ns()
        self.is_near = self.has_ended = self.is_done = self.is_lost = False
        self._steps = self._pages()
        self.go_on()

    def _pages(self) -> Iterator[End | None]:
        context = self._context
        store = context.store
        spans: dict[int, list[Span]] = {}
        for number, span in by_keyspace(self._spans):
            spans.setdefault(number, []).append(span)
        there: dict[bytes, dict[int, int]] = {}  # What the node has, by table and leaf: hashes.
        sums: dict[bytes, int] = {}  # Of these, by table.
        began_ns = context.env.now_ns()
        passes = 0
        while True:
            if context.journal.is_held_up:  # Some rows cannot be read yet.
                yield None
                continue
            end = self._end()
            for number, table in context.tables(spans):
                if self._looked >= _LEAVES_AT_ONCE:
                    yield ROWS, b""  # Lets others run.
                    self._looked = 0
                self._looked += _TABLE_COST
                summary = store.summary(table)
                here = reduce(xor, [summary.span(*span) for span in spans[number]])
                if summary.is_complete and here == sums.get(table, 0):
                    continue
                leaves = leaves_in(spans[number])
                if table not in there:
                    yield TABLE, table + msgspec.msgpack.encode((number, self._spans))
                    there[table] = dict(zip(leaves, _hashes_in(self._answer), strict=False))
                yield from self._rows(table, leaves, there[table])
                sums[table] = reduce(xor, there[table].values(), 0)
            if end is not None:
                self.has_ended = True
                yield end
                self.is_done = True
                return
            passes += 1
            now_ns = context.env.now_ns()
            self.is_near = passes >= _PASSES or now_ns - began_ns < _NEAR_MS * _MS
            if self._end() is None:
                yield None
            began_ns = context.env.now_ns()

    def _rows(
        self, table: bytes, leaves: Sequence[int], there: dict[int, int]
    ) -> Iterator[End | None]:
        """Yield what the node lacks of a table, and note that it has it."""
        context = self._context
        store = context.store
        page: list[bytes] = []
        size = 0
        for leaf in leaves:
            self._looked += 1
            summary = store.summary(table)
            here = summary.leaf(leaf)
            if there.get(leaf, 0) != here or not summary.is_complete:
                there[leaf] = here
                start, end = leaf_bounds(table, leaf)
                while start < end:
                    while context.bounds.is_dropping:
                        yield None
                    if not page:  # A purge refuses what was read before it.
                        page.append(_U64.pack(context.clock.last_us))
                    found = store.page(start, end, _RECORDS_AT_ONCE, GROUP_PAGE_BYTES)
                    self._looked += _READ_COST
                    for key, value in found.records:
                        page += (_ROW.pack(len(key), len(value)), key, value)
                        size += len(key) + len(value)
                    start = found.records[-1][0] + b"\0" if found.more else end
                    if size >= GROUP_PAGE_BYTES:
                        yield ROWS, b"".join(page)
                        page, size, self._looked = [], 0, 0
            if self._looked >= _LEAVES_AT_ONCE:
                yield ROWS, b"".join(page)
                page, size, self._looked = [], 0, 0
        if page:
            yield ROWS, b"".join(page)

    def go_on(self) -> None:
        """Send the next page, if there is one."""
        try:
            step = next(self._steps, None)
        except CorruptData:  # The store has noted it: this node is about to begin anew.
            step = None
        self._is_waiting = step is None
        if step is not None:
            kind, rest = step
            self._number += 1
            self._page = (
                PAGE.pack(
                    MessageType.GROUP_PAGE,
                    self._group,
                    self._term,
                    self._copy,
                    self._number,
                    kind,
                )
                + rest
            )
            self._send()

    def _send(self) -> None:
        env = self._context.env
        self._sent_ns = env.now_ns()
        env.send(self._node, self._page)

    def beat(self, now_ns: int) -> None:
        """Look for new rows, or send the last page again where nothing was heard of it."""
        if self._is_waiting:
            if not self.is_done:
                self.go_on()
        elif now_ns - self._sent_ns > AGAIN_MS * _MS:
            self._send()

    def on_paged(self, message: bytes) -> None:
        """Hear that a page was taken, or that the node knows nothing of those before."""
        self.heard_ns = self._context.env.now_ns()
        _, _, _, copy, number = PAGED.unpack_from(message)
        if copy == self._copy and number == _LOST:
            self.is_lost = True
        elif (copy, number) == (self._copy, self._number) and not self._is_waiting:
            self._answer = message[PAGED.size :]
            self.go_on()


def _hashes_in(answer: bytes) -> Iterator[int]:
    for at in range(0, len(answer), _HASH_SIZE):
        yield int.from_bytes(answer[at : at + _HASH_SIZE], "big")


def log_end(member: Member) -> End:
    """Return the end of a copy for a member that lacks entries; before its first row is read."""
    log = member.log
    told = LogEnd(log.applied, *log.head_of(log.applied), log.holding)
    return LOG, msgspec.msgpack.encode(told)


def held_end(opening: Open) -> End:
    """Return the end of a copy for a member that lacks the rows of an opening."""
    told = Open(opening.source, opening.sealed, opening.spans)
    return HELD, msgspec.msgpack.encode(told)


class _Coming(NamedTuple):
    copy: int
    number: int  # Of the last page.
    spans: tuple[Span, ...]
    heard_ns: int
    leaf: int = 0  # The furthest one that a page has begun with.


class Incoming:
    """The copies that a node is being sent.

    Attributes:
        held: What it has all rows of, up to a seal, by the sealing group and the seal's stamp:
            it may follow an entry that opens this, and has not yet. Such an entry may never come,
            or have come already, where a leader changed: so it is forgotten after a while.
    """

    def __init__(self, context: GroupContext) -> None:
        self._context = context
        self._coming: dict[tuple[NodeId, int], _Coming] = {}
        self.held: dict[tuple[int, int], Open] = {}
        kept = context.store.get_meta(_HELD_META)
        for opening in msgspec.msgpack.decode(kept or b"\x90", type=list[Open]):
            self.held[opening.source, opening.sealed] = opening
        self._held_ns = dict.fromkeys(self.held, context.env.now_ns())  # Since when.

    def spans(self) -> list[Span]:
        """List the leaves whose rows are coming, or are here for a group that will have them."""
        now_ns = self._context.env.now_ns()
        self._coming = {
            key: each
            for key, each in self._coming.items()
            if now_ns - each.heard_ns < FORGOTTEN_MS * _MS
        }
        coming = [span for each in self._coming.values() for span in each.spans]
        held = [span for each in self.held.values() for span in each.spans]
        # Their rows may go from the next call on: by then this is on disk.
        self._keep_only(
            [key for key in self.held if now_ns - self._held_ns[key] < HELD_MS * _MS]
        )
        return coming + held

    def arrived(self) -> list[Span]:
        """List the leaves whose rows have come, as far as the pages show; for progress reports."""
        copied = [
            (first, min(last, first - first % LEAVES + each.leaf - 1))
            for each in self._coming.values()
            for first, last in each.spans
            if first % LEAVES < each.leaf
        ]
        return copied + [span for each in self.held.values() for span in each.spans]

    def opened(self, taken: dict[int, int]) -> None:
        """Forget what is held for openings that have been applied."""
        self._keep_only([key for key in self.held if taken.get(key[0], 0) < key[1]])

    def hold(self, opening: Open) -> None:
        """Note that all rows of an opening are here."""
        key = opening.source, opening.sealed
        self.held[key] = opening
        self._held_ns[key] = self._context.env.now_ns()
        self._write_held()

    def _keep_only(self, keys: Sequence[tuple[int, int]]) -> None:
        if len(keys) < len(self.held):
            self.held = {key: self.held[key] for key in keys}
            self._held_ns = {key: self._held_ns[key] for key in keys}
            self._write_held()

    def _write_held(self) -> None:
        held = list(self.held.values())
        self._context.journal.put(_HELD_META, msgspec.msgpack.encode(held))

    def on_page(self, peer: NodeId, message: bytes, member: Member | None) -> None:
        """Take a page.

        Args:
            peer: Who sent it.
            message: PAGE.
            member: This node's part in the group, if it follows this leader in it.
        """
        _, group, term, copy, number, kind = PAGE.unpack_from(message)
        rest = message[PAGE.size :]
        context = self._context
        now_ns = context.env.now_ns()
        key = peer, group
        coming = self._coming.get(key)
        if number == 1:
            coming = _Coming(copy, 1, (), now_ns)
        elif (
            coming is None
            or coming.copy != copy
            or number > coming.number + 1
            or (kind == ROWS and rest and self._is_outdated(rest))
        ):  # It has been down since, or forgot them, or they have to be read again.
            context.env.send(
                peer, PAGED.pack(MessageType.GROUP_PAGED, group, term, copy, _LOST)
            )
            return
        elif number < coming.number:
            return  # Taken long ago.
        self._coming[key] = coming = coming._replace(number=number, heard_ns=now_ns)
        told = PAGED.pack(MessageType.GROUP_PAGED, group, term, copy, number)
        if kind == TABLE:
            number, spans = _spans_decoder.decode(rest[TABLE_SIZE:])
            self._coming[key] = coming._replace(spans=spans)
            there = [span for each, span in by_keyspace(spans) if each == number]
            context.env.send(peer, told + self._hashes(rest[:TABLE_SIZE], there))
        elif kind == ROWS:
            if self._merge(rest):
                if first_key := rest[_FIRST_KEY_AT : _FIRST_KEY_AT + KEY_TOKEN.stop]:
                    leaf = max(coming.leaf, leaf_of(first_key))
                    self._coming[key] = coming._replace(leaf=leaf)
                context.env.send(peer, told)
        elif kind == HELD:
            opening = msgspec.msgpack.decode(rest, type=Open)
            del self._coming[key]
            self.hold(opening)
            context.journal.when_synced(lambda: _send(context, peer, told))
        elif member is not None:
            del self._coming[key]
            _install(member, peer, term, msgspec.msgpack.decode(rest, type=LogEnd))

    def _is_outdated(self, page: bytes) -> bool:
        """Return whether a purge or their table's truncation came after some rows were read."""
        context, read_at = self._context, _U64.unpack_from(page)[0]
        table = page[_FIRST_KEY_AT : _FIRST_KEY_AT + TABLE_SIZE]
        return not context.bounds.lets_pass(read_at) or read_at <= context.truncated_at(table)

    def _merge(self, page: bytes) -> bool:
        """Merge rows; False: not now, and they are sent again."""
        context = self._context
        records = list(_records_in(page))
        if any(context.fences.is_fenced(key[:TABLE_SIZE]) for key, _ in records[:1]):
            return False
        context.journal.merge_stored(records)
        context.journal.write()
        return not context.journal.is_held_up

    def _hashes(self, table: bytes, spans: Sequence[Span]) -> bytes:
        summary = self._context.store.summary(table)
        if not summary.is_complete or not any(summary.span(*span) for span in spans):
            return b""
        return b"".join(
            summary.leaf(leaf).to_bytes(_HASH_SIZE, "big") for leaf in leaves_in(spans)
        )


_HELD_META = b"agreement-held"


def _install(member: Member, peer: NodeId, term: int, end: LogEnd) -> None:
    log = member.log
    index = end.index
    has_it = index <= log.applied or (index <= log.last and log.term_at(index) == end.term)
    if not has_it:
        log.begin_after(index, end.term, end.stamp, end.holding)
        member.committed = index
        member.context.moved(member)
    member.matched = max(member.matched, index)
    kind = MessageType.GROUP_APPENDED
    told = APPENDED.pack(kind, member.group.id, term, index, 1, index)
    member.context.journal.when_synced(lambda: _send(member.context, peer, told))


def _send(context: GroupContext, peer: NodeId, told: bytes) -> None:
    context.env.send(peer, told)


def _records_in(page: bytes) -> Iterator[Record]:
    at = _U64.size
    while at < len(page):
        key_size, value_size = _ROW.unpack_from(page, at)
        value_at = at + 8 + key_size
        at = value_at + value_size
        if at > len(page) or key_size < TABLE_SIZE + 10:
            raise CorruptData("a page of a snapshot does not add up")
        yield page[value_at - key_size : value_at], page[value_at:at]
