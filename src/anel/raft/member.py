"""This node's part in one group: its log, whom it follows, and how far entries are committed."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from msgspec.structs import replace

from anel.coordinator.fence import Fences
from anel.data.timestamp import HybridClock
from anel.env import Env, NodeId
from anel.programs.preparing import Preparing
from anel.programs.program import Evaluator, Language
from anel.raft.log import GroupLog
from anel.raft.messages import Asked, Reply
from anel.raft.plain_tables import PlainPort
from anel.raft.ranges.ownership import Group, Open, Span, Step
from anel.raft.write_batch import Journal
from anel.repair.purge_bounds import PurgeBounds
from anel.storage.store import Store

_FENCED_MS = 5
NEEDED_NS = 5_000_000_000


@dataclass(slots=True)
class GroupCounters:
    """How often each thing happened since start."""

    programs: int = 0
    forwarded: int = 0
    repeated: int = 0
    entries: int = 0
    logged: int = 0
    reads: int = 0
    elections: int = 0
    copies: int = 0
    moves: int = 0
    unknown: int = 0


@dataclass(slots=True)
class GroupContext:
    """What all groups of a node share.

    Attributes:
        answer: Takes what came of a program to whoever asked.
        truncated_at: Tells up to which stamp a table's rows are void.
        fences: Tell which tables are being truncated.
        bounds: What the node refuses since purges.
        tables: Lists the tables of some keyspaces, by these keyspaces' numbers.
        owner_of: Returns this node's part in the group that has a partition; None for none.
        ask: Takes a program to whoever leads the group that has its key.
        send: Sends a message to a node, which may be this one.
        wished: Tells what a group has that the ring wishes for in another one: that one, and the
            ranges; None for nothing.
        next_step: Tells what a group is to log of itself: the opening of ranges that are new, or
            that a keyspace was dropped.
        plain: Reads and writes rows of plain tables.
        moved: Called when what a group has is not what it was.
        has_rows: Tells whether this node has all rows of an opening.
        is_gone: Tells whether a node never comes back with the disk of one of its lives.
        keep_leading: Called again and again during long work; it sends the beats that are due.
        over: By node, its latest life whose loss was accepted; see `RingView`.
        due: The members with something to do at the end of this tick.
        unlinked: Peers whose connection broke, as a killed process's does, and since when.
    """

    env: Env
    self_id: NodeId
    store: Store
    clock: HybridClock
    journal: Journal
    evaluators: Mapping[Language, Evaluator]
    answer: Callable[[NodeId, Asked, Reply, bytes], None]
    truncated_at: Callable[[bytes], int]
    fences: Fences
    bounds: PurgeBounds
    tables: Callable[[Iterable[int]], Iterator[tuple[int, bytes]]]
    owner_of: "Callable[[bytes], Member | None]"
    ask: Callable[[NodeId, Asked], None]
    send: Callable[[NodeId, bytes], None]
    wished: "Callable[[Member], tuple[Group, tuple[Span, ...]] | None]"
    next_step: "Callable[[Member], Step | None]"
    plain: PlainPort
    moved: "Callable[[Member], None]"
    has_rows: Callable[[Open], bool]
    is_gone: Callable[[NodeId, int], bool]
    keep_leading: Callable[[], None]
    over: dict[NodeId, int] = field(default_factory=dict)
    due: "dict[Member, None]" = field(default_factory=dict)
    unlinked: dict[NodeId | None, int] = field(default_factory=dict)
    counters: GroupCounters = field(default_factory=GroupCounters)


class Lead(Protocol):
    """What a member does while it leads (`anel.raft.leader`).

    Attributes:
        own_since: The stamp since which this node's clock chose all expiries in the rows.
        preparing: Programs that work something out, while others on their partition wait.
        matched: The last entry that each member is known to have on disk.
    """

    own_since: int
    preparing: Preparing
    matched: dict[NodeId, int]

    @property
    def is_alone(self) -> bool:
        """Whether the rows hold all that was agreed on, and nobody else is in the group."""

    def add(self, peer: NodeId, asked: Asked) -> None:
        """Take a program; what comes of it is told at some time, or it is asked again."""

    def go(self) -> None:
        """Answer what was chosen, and begin the next entry."""

    def beat(self, now_ns: int) -> None:
        """Begin a beat; end the lead if no majority has heard the last ones."""

    def part_of_beat(self) -> bytes:
        """Return what a beat tells of this group."""

    def on_heard(self, peer: NodeId, number: int, matched: int, applied: int) -> None:
        """Hear that a member follows, and how far it is."""

    def on_appended(self, peer: NodeId, message: bytes) -> None:
        """Hear what a member has on disk."""

    def on_paged(self, peer: NodeId, message: bytes) -> None:
        """Hear that a node took a page of rows."""

    def on_took(self, sealed: int) -> None:
        """Hear that the group that is to have ranges can take them (0), or has opened them."""

    def log(self, step: Step) -> None:
        """Queue a step for the log; it is dropped if it no longer applies by then."""

    def look(self) -> None:
        """Log what the group is to log of itself."""

    def moved(self) -> None:
        """Return requests for ranges that have left to their askers."""

    def end(self) -> None:
        """Lead no longer: another does, or a majority is silent."""


class Member:
    """This node as a member of a group.

    Attributes:
        others: Whom the group consists of besides this node.
        majority: How many of them, this node included, decide.
        log: Its log.
        committed: Entries up to here were chosen.
        matched: Entries up to here are the present leader's, too.
        leader: Who leads, as far as known.
        heard_ns: When it was last heard, or when this node last asked for votes.
        pause_ns: The longest time of late between two of its messages.
        lead: What this node does as the leader; None while it is not.
        yields: How often it has asked another member in vain to lead.
        may_yield_ns: When it may do so again.
        needed_ns: When somebody last needed a leader of it, though it has no ranges.
    """

    def __init__(self, context: GroupContext, group: Group) -> None:
        self.context = context
        self.group = group
        env = context.env
        self.log = GroupLog(context.journal, group.id, context.store.metas, env.now_ns)
        self.lead: Lead | None = None
        self.others, self.majority = self._left()
        self.committed = self.matched = self.log.applied
        self.leader: NodeId | None = None
        self.heard_ns = env.now_ns() if self.others else -NEEDED_NS
        self.pause_ns = 0
        self._is_timed = False
        self.yields = self.may_yield_ns = 0
        self.needed_ns = -NEEDED_NS

    def count(self) -> None:
        """Find out whom the group consists of; it is led anew where that has changed."""
        left = self._left()
        if left != (self.others, self.majority):
            self.others, self.majority = left
            self.end_lead()

    def _left(self) -> tuple[tuple[NodeId, ...], int]:
        """Return the other members, and how many of all decide.

        Where fewer than a majority are left, and the loss of the others was accepted, all that
        are left decide: what any of them knows is kept.
        """
        group, over = self.group, self.context.over
        left = [
            node
            for node, life in zip(group.members, group.lives, strict=True)
            if life > over.get(node, -1)
        ]
        if len(left) >= group.majority:
            left = list(group.members)
        others = tuple(node for node in left if node != self.context.self_id)
        return others, min(group.majority, len(left))

    def hear_term(self, term: int) -> None:
        """Enter a later term, in which this node leads nobody so far."""
        if term > self.log.term:
            self.log.enter(term)
            self.end_lead()
            self.leader = None

    def end_lead(self) -> None:
        """Lead no longer."""
        lead, self.lead = self.lead, None
        if lead is not None:
            self.leader = None
            self.matched = self.log.applied
            lead.end()

    def commit(self, index: int) -> None:
        """Note that entries up to one were chosen; the end of the tick applies them."""
        if index > self.committed:
            self.committed = index
            self.wake()

    def wake(self) -> None:
        """Do something at the end of this tick."""
        self.context.due[self] = None
        self.context.journal.wake()

    def wake_later(self) -> None:
        """Do it some milliseconds later: a table is being truncated."""
        if not self._is_timed:
            self._is_timed = True
            self.context.env.set_timer(_FENCED_MS, self._on_time)

    def _on_time(self) -> None:
        self._is_timed = False
        self.wake()

    def apply(self) -> None:
        """Bring what was committed into the rows."""
        log, context = self.log, self.context
        if self.committed > log.applied:
            before = log.holding
            log.apply(self.committed, context.truncated_at, context.fences.is_after)
            if self.committed > log.applied:
                self.wake_later()
            if log.holding is not before:
                context.moved(self)

    def dissolve(self) -> None:
        """Hold nothing any more, without an entry: the ranges have left, and most members too."""
        log = self.log
        holding = replace(log.holding, own=(), leaving=None)
        log.begin_after(log.applied, *log.head_of(log.applied), holding)
        self.committed = self.matched = log.applied
        self.context.moved(self)

    def need(self) -> None:
        """Note that somebody needs a leader of this group."""
        self.needed_ns = self.context.env.now_ns()

    @property
    def is_needed(self) -> bool:
        """Whether the group has anything to do; else nobody leads it."""
        log = self.log
        return (
            bool(log.holding.own)
            or log.last > log.applied
            or log.holding.leaving is not None
            or self.context.env.now_ns() - self.needed_ns < NEEDED_NS
        )
