"""A storm of Paxos rounds on the ring's log, with proposers and readers at every node.

Clients propose entries through `RingLog`, and also run the log's programs directly, so that one
node has many in flight. The entries are of a kind that changes nothing. What is judged::

    agreement    all nodes and all answers have one digest of the log up to each index
    durability   after the storm every node has each entry that any answer has shown
    at most once a proposal is one entry if it was acknowledged, none if it was refused, never two
    denial       an entry is not in the log if each of its appends was told that nothing was done
    recency      an answer shows every entry that an answer had shown before its program began
    liveness     after the storm every node can append

`tests.kit.log_storm` judges the layer above: what the entries do to the schema.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import asdict, dataclass
from functools import partial
from itertools import count
from random import Random

import msgspec
import pytest

from anel.data.log_entry import LogEntry, decode_entry, encode_entry
from anel.data.schema.schema_state import Stamp
from anel.errors import AnelError, WriteTimeout
from anel.internode.messages import REPLY, MessageType
from anel.limits import LOG_READ_MAX
from anel.metadata import log_program
from anel.metadata.log_program import LogOutcome, LogRequest, LogResult
from anel.simulation.ring import Parts
from anel.simulation.world import MS, NO_FAULTS, Weather, uncollected
from tests.kit.ring import WAIT_MS, WholeRing

MARK = 99  # The kind of the clients' entries.
ROUND_MS = 60  # Short timeouts, so that a short storm has many retries.
TIMEOUT_MS = 300
PROPOSE_MS = 1_000
PAXOS = (
    MessageType.PAXOS_PREPARE,
    MessageType.PAXOS_ACCEPT,
    MessageType.PAXOS_COMMIT,
    MessageType.PAXOS_READ,
    MessageType.PAXOS_RUN,
)

FORKED = "there are two logs"
LOST = "was shown, and is lost"
STALE = "a stale answer"
DENIED = "was denied, and is entry"
MISCOUNTED = "is in the log"


class Marks:
    """The applier of the clients' entries."""

    def apply(self, body):
        pass

    def state(self):
        return b""

    def install(self, state):
        pass


@dataclass(slots=True)
class Call:
    """One program of the log. Its times only order the calls; `ended` is 0 without an answer."""

    entry: bytes
    began: int
    ended: int = 0
    answer: LogResult | AnelError | None = None

    @property
    def verdict(self):
        return self.answer.verdict if isinstance(self.answer, LogResult) else None

    @property
    def may_have_appended(self):
        is_unknown = self.answer is None or isinstance(self.answer, WriteTimeout)
        return is_unknown or self.verdict == LogOutcome.DONE


class WatchedLog(WholeRing):
    """A ring whose log is watched: each program, each answer and each applied entry.

    Args:
        duel: Every node proposes for itself, and forwards nothing.

    Attributes:
        entries: The encoded entries that nodes have applied, by index.
        outcomes: What each proposal through `RingLog` was told, by its mark; empty until then.
    """

    def __init__(self, nodes=3, *, seed=1, duel=False, settings=None):
        self.calls: list[Call] = []
        self.entries: dict[int, bytes] = {}
        self.outcomes: dict[bytes, list[AnelError | None]] = {}
        self._digests: dict[int, bytes] = {}
        self._forks: dict[int, None] = {}
        self._counters = []
        self._ticks = count(1)
        self._duel = duel
        parts = Parts(prepare=self._watch)
        super().__init__(nodes, seed=seed, rows=0, parts=parts, settle_ms=0, settings=settings)

    # ------------------------------------------------------------------ clients

    def propose(self, index):
        """Propose an entry through a node's `RingLog`; the list gets the outcome."""
        mark = b"%d" % next(self._ticks)
        outcomes = self.outcomes[mark] = []
        self.node(index).log.propose(MARK, lambda _: ("mark", mark), outcomes.append)
        return outcomes

    def decides(self, index):
        """Propose an entry through a node, and return whether it was acknowledged."""
        outcomes = self.propose(index)
        assert self.world.run(WAIT_MS, lambda: bool(outcomes))
        return outcomes == [None]

    def append(self, index):
        """Try once to append an entry after the last one that a node knows."""
        node = self.node(index)
        position = node.log.position
        stamp = Stamp(max(node.clock.now(), position.at + 1), node.settings.node)
        entry = encode_entry(LogEntry(MARK, stamp, "mark", b"%d" % next(self._ticks)))

        def apply(result):
            if result.verdict == LogOutcome.DONE:
                node.log.apply(result.head.last, entry)

        return self._run(node, log_program.append(position, entry), apply)

    def read_log(self, index):
        """Read the entries after the last one that a node knows, and apply them there."""
        node = self.node(index)
        known = node.log.position

        def apply(result):
            for number, entry in enumerate(result.entries, known.index + 1):
                node.log.apply(number, entry)

        program = log_program.read_entries(known.configuration, known.index, LOG_READ_MAX)
        return self._run(node, program, apply)

    def _run(self, node, program, apply):
        def done(answer):
            if isinstance(answer, bytes):
                node.env.post(partial(apply, log_program.answer_of(answer)))

        number = len(self.calls)
        node.proposers.run_log_program(program, done)
        return self.calls[number]

    # ------------------------------------------------------------------ watching

    def _watch(self, node):
        node.log.appliers[MARK] = Marks()
        node.log.listeners.append(partial(self._applied, node))
        self._counters.append(node.proposers.counters)
        node.proposers.run_log_program = partial(self._record, node.proposers.run_log_program)
        if self._duel:
            node.proposers.pass_on = node.proposers.propose

    def _record(self, run, program, done):
        request = msgspec.msgpack.decode(program.payload, type=LogRequest)
        call = Call(request.entry, next(self._ticks))
        self.calls.append(call)

        def answered(answer):
            call.ended, call.answer = next(self._ticks), answer
            if isinstance(answer, bytes):
                call.answer = log_program.answer_of(answer)
                self._note(call.answer.head.last, call.answer.head.digest)
            done(answer)

        run(program, answered)

    def _applied(self, node):
        position = node.log.position
        self._note(position.index, position.digest)
        if position.index in node.log.store.recent:
            self.entries.setdefault(position.index, node.log.store.recent[position.index])

    def _note(self, index, digest):
        if self._digests.setdefault(index, digest) != digest:
            self._forks[index] = None

    # ------------------------------------------------------------------ the judgement

    def counts(self):
        """Add up the proposers' counters over all nodes and their restarts."""
        return sum((Counter(asdict(each)) for each in self._counters), Counter())

    def complaints(self):
        """List what no single log could have answered so far."""
        return [
            *(f"{FORKED} at entry {index}" for index in self._forks),
            *stale_answers(self.calls),
            *denied_entries(self.calls, self.entries),
            *miscounted_proposals(self.outcomes, self.entries),
        ]

    def settle(self):
        """End all trouble, append at every node, and return the complaints."""
        self.heal()
        self.world.heal()
        self.world.weather = NO_FAULTS
        self.deliver()
        for machine in self.ring.present:
            if machine.node is None:
                self.ring.start(machine.index)
        shown = max(self._digests)
        if self.complaints() or not self.world.run(WAIT_MS, self._is_whole):
            return self.complaints() or ["the ring did not heal"]
        for machine in self.ring.present:
            if self.complaints():
                return self.complaints()
            if not self._decides_at_last(machine.index):
                halted = machine.node.log.halted
                return [*self.complaints(), f"node {machine.index} cannot append: {halted}"]
            if machine.node.log.position.index <= shown:
                return [*self.complaints(), f"entry {shown} {LOST}"]
        return self.complaints()

    def _is_whole(self):
        nodes = [machine.node for machine in self.ring.present]
        is_up = all(node.is_ready and node.log.position is not None for node in nodes)
        return is_up and not self.ring.lost_voters() and bool(self.members())

    def _decides_at_last(self, index):
        for _ in range(10):
            if self.decides(index):
                return True
            self.world.run(1_000)  # Gossip may still call a voter dead.
        return False


def stale_answers(calls):
    """List the answers that lack an entry which another had shown before they were asked for."""
    answered = [call for call in calls if isinstance(call.answer, LogResult)]
    events = [(call.began, call) for call in answered] + [
        (call.ended, call) for call in answered
    ]
    complaints, shown = [], 0
    for at, call in sorted(events, key=lambda event: event[0]):
        head = call.answer.head
        if at == call.ended:
            shown = max(shown, head.last)
        elif head.last < shown and not head.is_sealed:  # A sealed log goes on under new voters.
            complaints.append(f"{STALE} ends at entry {head.last}, after {shown} was shown")
    return complaints


def denied_entries(calls, entries):
    """List the entries whose appends were all told that nothing was done."""
    possible = {call.entry for call in calls if call.may_have_appended}
    return [
        f"an append {DENIED} {index}"
        for index, entry in entries.items()
        if entry not in possible
    ]


def miscounted_proposals(outcomes, entries):
    """List the proposals that are in the log more or less often than their clients were told."""
    found = Counter(decode_entry(entry).body for entry in entries.values())
    complaints = []
    for mark, told in outcomes.items():
        is_unknown = not told or isinstance(told[0], WriteTimeout)
        if found[mark] not in ((0, 1) if is_unknown else (int(told[0] is None),)):
            complaints.append(
                f"a proposal that was told {told} {MISCOUNTED} {found[mark]} times"
            )
    return complaints


@dataclass(frozen=True)
class Storm:
    """A kind of storm. Calling it plays one seed, and returns the complaints.

    Attributes:
        troubles: Methods of `AcceptorStorm`, one of which strikes about every `every_ms`.
        weather: Of all messages.
        loss: The chance that a Paxos message is lost. Gossip is spared, so nodes keep trying.
        sync_ms: The slowest fsync.
        duel: As in `WatchedLog`.
        calls: How many the clients make.
        reads: The share of them that only read.
    """

    troubles: tuple[Callable[[AcceptorStorm], None], ...]
    weather: Weather = NO_FAULTS
    loss: float = 0.0
    sync_ms: float = 4.0
    every_ms: int = 100
    nodes: int = 3
    duel: bool = False
    duration_ms: int = 3_000
    calls: int = 300
    reads: float = 0.4

    def __call__(self, seed):
        return AcceptorStorm(seed, self).play()


class AcceptorStorm(WatchedLog):
    """One seed of a storm.

    Attributes:
        losses: How many disks were lost.
    """

    def __init__(self, seed, storm):
        self.storm = storm
        self.random = Random(seed)
        self.losses = 0
        self._is_over = False
        timeouts = {"write_timeout_ms": TIMEOUT_MS, "read_timeout_ms": TIMEOUT_MS}
        super().__init__(storm.nodes, seed=seed, duel=storm.duel, settings=timeouts)

    def play(self):
        """Play the storm, and return the complaints."""
        storm = self.storm
        with uncollected(), pytest.MonkeyPatch.context() as patch:
            patch.setattr("anel.paxos.round.PAXOS_ROUND_MS", ROUND_MS)
            patch.setattr("anel.metadata.log.LOG_PROPOSE_MS", PROPOSE_MS)
            self.world.weather, self.ring.sync_ms_max = storm.weather, storm.sync_ms
            if storm.loss:
                self.loses = self._is_lost
            for _ in range(storm.calls):
                self._within(storm.duration_ms, self._call)
            for _ in range(storm.duration_ms // storm.every_ms if storm.troubles else 0):
                self._within(
                    storm.duration_ms, partial(self.random.choice(storm.troubles), self)
                )
            self.world.run(storm.duration_ms)
            self._is_over = True
            complaints = self.settle()
            self.ring.crash_all()
        return complaints

    def _within(self, duration_ms, action):
        """Schedule an action at a random time, unless the storm is over by then."""
        delay_ns = int(self.random.random() * duration_ms * MS)
        self.world.schedule(delay_ns, lambda: None if self._is_over else action())

    def _is_lost(self, _source, _peer, message):
        return message[0] & ~REPLY in PAXOS and self.random.random() < self.storm.loss

    def _call(self):
        machine = self.random.choice(self.ring.present)
        if machine.node is None or machine.node.log.position is None:
            return
        if self.random.random() < self.storm.reads:
            self.read_log(machine.index)
        else:
            self.random.choice((self.propose, self.append, self.append))(machine.index)

    # ------------------------------------------------------------------ trouble

    def crash(self):
        """Kill a node. Its disk keeps some of what was not synced."""
        machine = self.random.choice(self.ring.present)
        self.ring.crash(machine.index)
        self._within(60, partial(self._restart, machine))

    def power_cut(self):
        """Kill all nodes. Their disks keep nothing that was not synced."""
        self.lose_power(*(machine.index for machine in self.ring.present))
        for machine in self.ring.present:
            self._within(20, partial(self._restart, machine))

    def _restart(self, machine):
        if machine.node is None and not machine.is_gone:
            self.ring.start(machine.index)

    def cut_link(self):
        """Lose what one node sends to another for a while, and perhaps the replies."""
        one, other = self.random.sample(self.ids, 2)
        self._cut_for_a_while([(one, other), (other, one)][: self.random.randint(1, 2)])

    def isolate(self):
        """Cut a node off from all others for a while."""
        one, *others = self.random.sample(self.ids, len(self.ids))
        self._cut_for_a_while([link for each in others for link in ((one, each), (each, one))])

    def _cut_for_a_while(self, links):
        def cut(*, is_cut):
            for link in links:
                self.world.cut(*link, cut=is_cut)

        cut(is_cut=True)
        self._within(500, partial(cut, is_cut=False))

    def stall(self):
        """Pause a node for a while."""
        env = self.random.choice(self.ring.present).env
        if env is not None:
            env.stall(self.random.randrange(300 * MS))

    def skew(self):
        """Set a node's clock up to 200 ms wrong."""
        index = self.random.choice(self.ring.present).index
        self.ring.skew(index, self.random.randint(-200_000, 200_000))

    def lose_disk(self):
        """Take a node's disk, unless the log or the ring has yet to recover from the last loss."""
        machines = self.ring.present
        is_whole = all(each.serves and not each.store.recovering for each in machines)
        if is_whole and not self.ring.lost_voters() and self.members():
            self.losses += 1
            self.ring.lose_disk(self.random.choice(machines).index)

    def change_members(self):
        """Add a node or make one leave, which changes the voters."""
        if len(self.ring.machines) == self.storm.nodes:
            self.ring.add()
        elif len(self.members()) > self.storm.nodes:
            self.leave(0)


LATE = Weather(duplicate=0.1, late=0.05, late_ms_max=400.0, reorder=0.2)
CUTS = (AcceptorStorm.cut_link, AcceptorStorm.isolate)
EVERYTHING = (*CUTS, AcceptorStorm.crash, AcceptorStorm.stall, AcceptorStorm.skew)

with_crashes = Storm(
    (AcceptorStorm.crash, AcceptorStorm.crash, AcceptorStorm.power_cut),
    loss=0.1,
    sync_ms=20.0,
    duel=True,
)
with_power_cuts = Storm(
    (AcceptorStorm.power_cut,), sync_ms=40.0, every_ms=150, reads=0.7, calls=600
)
with_losses = Storm((AcceptorStorm.crash, *CUTS), loss=0.25, every_ms=200)
with_doubles = Storm((), Weather(duplicate=0.5, reorder=0.3))
with_duels = Storm((*CUTS, AcceptorStorm.stall), LATE, loss=0.1, every_ms=300, duel=True)
with_everything = Storm(EVERYTHING, LATE, loss=0.1, every_ms=200, nodes=5)
with_lost_disks = Storm(
    (*CUTS, AcceptorStorm.lose_disk), LATE, loss=0.1, every_ms=300, duration_ms=8_000, calls=500
)
with_new_voters = Storm(
    (*CUTS, AcceptorStorm.change_members),
    LATE,
    loss=0.1,
    every_ms=300,
    nodes=4,
    duel=True,
    duration_ms=8_000,
    calls=500,
)
STORMS = {name: storm for name, storm in globals().items() if name.startswith("with_")}
