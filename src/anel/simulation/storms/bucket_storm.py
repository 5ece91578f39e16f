"""Storms over buckets: an acknowledged value stays until it is replaced, and never returns.

Clients read keys, and write with or without the context that they have read. Values are
identified by their content, never by their dots, which only the product assigns. These rules
are checked through every node after the liveness phase, and again after the purges::

    an acknowledged value           is present, unless a write's context included it
    a value in a write's context    is absent, once that write was acknowledged
    the value of a refused write    is absent

Disks and machines are lost only while every write is on all its replicas, because a write that
only one node has accepted may legitimately be lost with its disk.

Source: Dynamo (DeCandia et al., SOSP 2007), section 4.4;
docs/design/write-and-read.md#multi-value-maps.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Unpack

from anel.doors.http.buckets.buckets import Buckets, Content, Found, Place
from anel.doors.http.buckets.context import NOTHING, Context
from anel.doors.kit.ring import spawn
from anel.errors import AnelError, RequestRefused
from anel.node.node import Node
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.doors import backend_of
from anel.simulation.ring import Machine
from anel.simulation.script import Kind, Script, Step
from anel.simulation.scripted import Scripted, Setup
from anel.simulation.storm import Verdict
from anel.simulation.storms.purge_storm import Purged

CUSTOMERS = 3
KEYS = 4
ANSWER_MS_MAX = 15_000
LOSSES = (Kind.REPLACE, Kind.REMOVE)
type Values = frozenset[bytes]


@dataclass(slots=True)
class Put:
    """One write and its outcome.

    Attributes:
        value: The written value; None for a deletion.
        replaced: The values that its context names.
        is_refused: The error guaranteed that nothing was written.
    """

    place: Place
    value: bytes | None
    replaced: Values
    is_acknowledged: bool = False
    is_refused: bool = False


@dataclass(slots=True)
class Seen:
    """What a client has last seen of a key."""

    context: Context = NOTHING
    values: Values = frozenset()


@dataclass(slots=True)
class Record:
    """The requests and results of one run."""

    puts: list[Put] = field(default_factory=list)
    reads: int = 0
    siblings: int = 0
    refused: int = 0


class BucketClients(Scripted):
    """A run whose clients use buckets. The arguments are those of `Scripted`."""

    def __init__(self, script: Script, **setup: Unpack[Setup]) -> None:
        super().__init__(script, **setup)
        self.record = Record()
        self._buckets: dict[bytes, Buckets] = {}

        def prepare(node: Node) -> None:
            self._buckets[node.settings.node] = Buckets(
                backend_of(node), node.env.random.randbytes
            )

        self.ring.preparations.append(prepare)
        self._places = [Place("carts", f"k{number}") for number in range(KEYS)]
        self._known: dict[tuple[int, Place], Seen] = {}

    def _begin(self) -> None:
        """Create nothing: the first write to a bucket creates its keyspace."""

    # ------------------------------------------------------------------ the storm

    def _client(self) -> None:
        living = self.ring.living()
        if not living:
            return
        random = self._random
        machine, place = random.choice(living), random.choice(self._places)
        who = random.randrange(CUSTOMERS), place
        if random.random() < 0.4:
            self._read(machine, place, partial(self._learn, who))
        else:
            self._put(machine, who, knows=random.random() < 0.8)

    def _learn(self, who: tuple[int, Place], found: Found | AnelError) -> None:
        if isinstance(found, AnelError):
            self.record.refused += 1
            return
        self.record.reads += 1
        self.record.siblings += len(found.versions) > 1
        self._known[who] = Seen(found.context, _values(found))

    def _put(self, machine: Machine, who: tuple[int, Place], *, knows: bool) -> None:
        seen = self._known.get(who, Seen()) if knows else Seen()
        is_removal = bool(seen.values) and self._random.random() < self.options.delete / 2
        value = None if is_removal else b"v%d" % len(self.record.puts)
        put = Put(who[1], value, seen.values)
        self.record.puts.append(put)

        def written(outcome: Context | AnelError) -> None:
            if isinstance(outcome, AnelError):
                put.is_refused = isinstance(outcome, RequestRefused)
                self.record.refused += 1
                return
            put.is_acknowledged = True
            if knows:
                mine = frozenset() if value is None else frozenset([value])
                self._known[who] = Seen(outcome, mine)

        content = None if value is None else Content(value, "text/plain")
        spawn(partial(self._of(machine).write, put.place, content, seen.context), written)

    def _read(
        self, machine: Machine, place: Place, done: Callable[[Found | AnelError], None]
    ) -> None:
        spawn(partial(self._of(machine).read, place), done)

    def _of(self, machine: Machine) -> Buckets:
        return self._buckets[machine.settings.node]

    # ------------------------------------------------------------------ the judgement

    def counts(self) -> dict[str, int]:
        record = self.record
        writes = sum(put.is_acknowledged for put in record.puts)
        return {"writes": writes, "reads": record.reads, "refused": record.refused}

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        del checker  # Nobody uses other tables.
        return self._judge_values()

    def _judge_values(self) -> list[str]:
        complaints = []
        for place in self._places:
            for machine in self.ring.living():
                found: list[Found | AnelError] = []
                self._read(machine, place, found.append)
                self.world.run(ANSWER_MS_MAX, lambda found=found: bool(found))  # type: ignore[misc]
                if not found or isinstance(found[0], AnelError):
                    complaints.append(f"{place.key} through node {machine.index}: {found}")
                    continue
                puts = [put for put in self.record.puts if put.place == place]
                complaints += [
                    f"{place.key} through node {machine.index}: {flaw}"
                    for flaw in flaws(puts, _values(found[0]))
                ]
        return complaints


class BucketStorm(Purged, BucketClients):
    """A bucket run with purges, in which a disk is lost only if that loses no write."""

    def _play(self, step: Step) -> None:
        # A write at LOCAL_QUORUM may exist only on a datacenter's single replica, and would be
        # lost when the operator gives that replica up.
        is_only = self.script.datacenters > 1
        if step.kind in LOSSES and (is_only or not self._is_everywhere()):
            self.played.append(
                (self.world.now_ns, "skipped, because some writes are not fully replicated")
            )
            return
        super()._play(step)

    def _may_lose(self, step: Step) -> bool:
        return self._is_everywhere() and super()._may_lose(step)

    def _is_everywhere(self) -> bool:
        """Return whether every write is on all its replicas, and none is in flight."""
        return (
            len(self.ring.living()) == len(self.ring.present)
            and not any(machine.store.recovering for machine in self.ring.present)
            and self.ring.hints() == 0
            and self._serves_nobody()
            and not self.ring.differences()
        )

    def _judge(self, healed_ms: float) -> Verdict:
        verdict = super()._judge(healed_ms)
        verdict.complaints += [f"after the purge, {each}" for each in self._judge_values()]
        record = self.record
        return replace(
            verdict,
            acknowledged=sum(put.is_acknowledged for put in record.puts),
            reads=record.reads,
            refused=record.refused,
        )


def flaws(puts: Sequence[Put], there: Values) -> list[str]:
    """Return complaints about a key's values, given all writes to it."""
    found = []
    named = frozenset().union(*(put.replaced for put in puts))
    replaced = frozenset().union(*(put.replaced for put in puts if put.is_acknowledged))
    for put in puts:
        if put.value is None:
            continue
        if put.is_acknowledged and put.value not in there and put.value not in named:
            found.append(f"{put.value!r} was acknowledged, never replaced, and is gone")
        if put.value in replaced and put.value in there:
            found.append(f"{put.value!r} was replaced and is there")
        if put.is_refused and put.value in there:
            found.append(f"{put.value!r} was refused and is there")
    return found


def _values(found: Found) -> Values:
    return frozenset(version.value for version in found.versions)
