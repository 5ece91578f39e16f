"""Storms in which a fault strikes between two messages of a FLUSHALL, FLUSHDB or TRUNCATE.

Clients add unique items to Redis's databases 0 and 1 and to a plain and a serial CQL table, and read
them back. `check` has the rules.

Source: CORRECTNESS 12; docs/design/redis.md#flushdb.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import partial
from math import inf
from random import Random
from typing import Any, ClassVar

from anel.data.consistency import ConsistencyLevel
from anel.env import NodeId
from anel.errors import AnelError, NotReady, RequestRefused, Unavailable
from anel.flow import Signal
from anel.internode.messages import REPLY, MessageType
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.groupings import Grouping, grouping_of
from anel.simulation.ring import SimulatedRing
from anel.simulation.script import WHOLE, Fault, Kind, Script, Step
from anel.simulation.storms.service_storm import ServiceStorm
from anel.simulation.workloads.client_flows import TIMEOUT_MS
from anel.simulation.workloads.conditional_collections import REFUSED
from anel.simulation.workloads.cql_clients import CqlClients, decode_rows
from anel.simulation.workloads.redis_logs import RedisClients
from anel.simulation.world import MS, SimEnv

ROUNDS, ROUND_MS = 3, 9_000
# The keys of each scope. An item of "strings" is a key of its own, and KEYS reads them from a quorum.
KEYS: dict[str, tuple[str, ...]] = {
    "0": ("a", "b", "strings"),
    "1": ("a",),
    "plain": ("1", "2"),
    "agreed": ("1", "2"),
}
FLUSHES: dict[str, tuple[str, ...]] = {
    "FLUSHALL": ("0", "1"),
    "FLUSHDB": ("0",),
    "TRUNCATE flushed.plain": ("plain",),
    "TRUNCATE flushed.agreed": ("agreed",),
}
FAULTS = (
    *(Kind.CRASH, Kind.CUT) * 2,
    *(Kind.STALL, Kind.CUT_ONE_WAY, Kind.CLOG, Kind.POWER_CUT, Kind.ROTTEN_LOG),
)
_COUNTED = MessageType.TRUNCATE, MessageType.PAXOS_ACCEPT


@dataclass(slots=True)
class Request:
    """An addition of the item `text`, a read that found `items`, or a flush by the command `text`."""

    scope: str
    key: str
    began: int
    text: str = ""
    ended: float = inf
    result: str = "unknown"
    items: tuple[str, ...] = ()


def check(adds: list[Request], reads: list[Request], flushes: list[Request]) -> Iterator[str]:
    """Yield each broken rule. An addition without an acknowledgement may do anything."""
    adds = [add for add in adds if add.result == "done"]
    # Each says that an item, or all that a scope got before a time, is gone by another time.
    gone: list[tuple[str, str, float, float]] = [
        (scope, "", flush.began, flush.ended)
        for flush in flushes
        if flush.result == "done"
        for scope in FLUSHES[flush.text]
    ]
    pairs = [(a, r) for a in adds for r in reads if (a.scope, a.key) == (r.scope, r.key)]
    for add, read in pairs:
        if add.ended < read.began and add.text not in read.items:
            causes = [
                flush.text
                for flush in flushes
                if flush.result != "refused"
                and add.scope in FLUSHES[flush.text]
                and add.began <= flush.ended
                and flush.began <= read.ended
            ]
            if not causes:
                yield f"lost: {add} is missing in {read}"
            if "FLUSHDB" not in causes:
                gone.append((add.scope, "", add.began, read.ended))
            gone.append((add.scope, add.text, inf, read.ended))
    for add, read in pairs:
        if add.text in read.items and any(
            scope == add.scope
            and item in ("", add.text)
            and add.ended < before
            and by < read.began
            for scope, item, before, by in gone
        ):
            yield f"not flushed everywhere: {add} is in {read}"


class FlushClients(RedisClients):
    """The clients of one ring, and their history."""

    def __init__(self, ring: SimulatedRing) -> None:
        super().__init__(ring)
        self._cql = CqlClients(ring, ConsistencyLevel.QUORUM)
        self.adds: list[Request] = []
        self.reads: list[Request] = []
        self.flushes: list[Request] = []

    async def prepare(self) -> None:
        copies = f"'class': 'SimpleStrategy', 'replication_factor': {self._ring.replication}"
        columns = "(p int, item text, PRIMARY KEY (p, item))"
        for statement in (
            f"CREATE KEYSPACE flushed WITH replication = {{{copies}}}",
            f"CREATE TABLE flushed.plain {columns}",
            f"CREATE TABLE flushed.agreed {columns} WITH serial = true",
        ):
            assert (await self._ask_cql(0, statement))[0] == "done"

    async def add(self, through: int, scope: str, key: str) -> None:
        item = f"item{len(self.adds)}"
        self.adds.append(request := Request(scope, key, self._world.now_ns, item))
        if not scope.isdigit():
            text = f"INSERT INTO flushed.{scope} (p, item) VALUES ({key}, '{item}')"
        else:
            text = f"SET {item} 1" if key == "strings" else f"RPUSH {key} {item}"
        await self._ask(through, request, text)

    async def read(self, through: int, scope: str, key: str) -> bool:
        """Return whether the read was answered."""
        request = Request(scope, key, self._world.now_ns)
        if not scope.isdigit():
            text = f"SELECT item FROM flushed.{scope} WHERE p = {key}"
        else:
            text = "KEYS item*" if key == "strings" else f"LRANGE {key} 0 -1"
        found = await self._ask(through, request, text)
        if request.result != "done":
            return False
        if not scope.isdigit():
            found = [(row["item"] or b"").decode() for row in decode_rows(found)]
        self.reads.append(replace(request, items=tuple(found)))
        return True

    async def flush(self, through: int, text: str) -> None:
        self.flushes.append(request := Request(FLUSHES[text][0], "", self._world.now_ns, text))
        await self._ask(through, request, text)
        if text == "FLUSHDB" and request.result == "unknown":
            request.ended = inf  # It may have deleted key by key, and a DEL can come late.

    async def _ask(self, through: int, request: Request, text: str) -> Any:
        if request.scope.isdigit():
            request.result, answer = await self._ask_redis(through, request.scope, text)
        else:
            request.result, answer = await self._ask_cql(through, text)
        request.ended = self._world.now_ns
        return answer

    async def _ask_redis(self, through: int, database: str, text: str) -> tuple[str, Any]:
        connection = await self.connect(Random(0), through)
        reply = await connection.send(("SELECT", database), text.split())
        if not isinstance(reply, ConnectionError):
            return "done", reply
        return "refused" if str(reply).encode().startswith(REFUSED) else "unknown", reply

    async def _ask_cql(self, through: int, text: str) -> tuple[str, Any]:
        machine, answered = self._ring.machines[through], Signal[object]()
        if not machine.serves:
            return "refused", None
        env = machine.env
        assert env is not None

        def watch(left_ms: int) -> None:
            if left_ms <= 0 or not env.is_alive:
                answered.fire(AnelError("no reply"))
            elif not answered.is_fired:
                self._world.schedule(200 * MS, partial(watch, left_ms - 200))

        env.post(partial(self._cql.run, machine, text, answered.fire))
        watch(TIMEOUT_MS)
        outcome = await answered
        if isinstance(outcome, Unavailable | NotReady | RequestRefused):
            return "refused", outcome
        return "unknown" if isinstance(outcome, AnelError) else "done", outcome


class FlushStorm(ServiceStorm):
    """A run whose client steps are flushes if they name one as their workload."""

    service, subject = "flushes", "keys"
    key_counts: ClassVar[tuple[int, ...]] = (sum(map(len, KEYS.values())),)
    quiet_ms = 0

    def __init__(self, script: Script) -> None:
        super().__init__(script)
        self.flushing = FlushClients(self.ring)
        self._scopes = [s for step in script.steps for s in FLUSHES.get(step.workload, ())]
        self._fault: Step  # It strikes when no message is left.
        self._messages_left = self._struck = 0
        self._transmit = self.world.transmit
        self.world.transmit = self._count_message  # type: ignore[method-assign]

    def _grouping(self) -> Grouping:
        return grouping_of(self.seed)

    def _begin(self) -> None:
        super()._begin()
        self.flushing.wait(self.flushing.prepare)

    def _play(self, step: Step) -> None:
        if not step.workload:
            super()._play(step)
        elif living := [machine.index for machine in self.ring.living()]:
            self._flush(Random(self.seed << 34 ^ step.number), step, living)

    def _flush(self, random: Random, step: Step, living: list[int]) -> None:
        clients, through = self.flushing, random.choice(living)
        clients.start(partial(clients.flush, through, step.workload))
        if random.random() < 0.2:
            clients.start(partial(clients.flush, random.choice(living), step.workload))
        if step.workload == "FLUSHDB":  # It truncates only while database 1 is empty.
            add = partial(clients.add, random.choice(living), "1", KEYS["1"][0])
            self._later(random.random() * 100, partial(clients.start, add))
        kind, victim = random.choice(FAULTS), random.choice((through, random.choice(living)))
        if self.options.replication < 3:
            kind = WHOLE.get(kind, kind)
        others = tuple(index for index in living if index != victim)
        lasts_ms = random.choice((50, 1_000, 6_500, 6_500))
        self._fault = Step(0, kind, step.number, victim, others, lasts_ms)
        self._messages_left = random.randint(1, 5 * len(others) + 1)

    def _count_message(self, source: SimEnv, peer: NodeId, message: bytes) -> None:
        self._transmit(source, peer, message)
        if self._messages_left and message[0] & ~REPLY in _COUNTED:
            self._messages_left -= 1
            if not self._messages_left:
                self._struck += 1
                self._later(0, partial(self._play, self._fault))

    def _client(self) -> None:
        random, clients = self._random, self.flushing
        if living := self.ring.living():
            scope = random.choice(self._scopes)
            act = clients.read if random.randrange(2) else clients.add
            clients.start(
                partial(act, random.choice(living).index, scope, random.choice(KEYS[scope]))
            )

    def _is_at_rest(self) -> bool:
        fenced = (
            machine.node.replica.fences.standing
            for machine in self.ring.living()
            if machine.node
        )
        return self.flushing.is_idle and not any(fenced)

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        del checker  # Nobody uses the plain table.
        clients = self.flushing
        unread = [
            f"node {machine.index} cannot read {key} in {scope}"
            for machine in self.ring.living()
            for scope, keys in KEYS.items()
            for key in keys
            if not clients.wait(partial(clients.read, machine.index, scope, key))
        ]
        return [*unread, *check(clients.adds, clients.reads, clients.flushes)][:5]

    def events(self) -> Iterator[tuple[int, str]]:
        clients = self.flushing
        return ((it.began, str(it)) for it in clients.adds + clients.reads + clients.flushes)

    def counts(self) -> dict[str, int]:
        clients = self.flushing
        return {
            "writes": sum(add.result == "done" for add in clients.adds),
            "reads": len(clients.reads),
            "refused": sum(add.result == "refused" for add in clients.adds),
            "faults": self._struck,
            **Counter(f"flushes {flush.result}" for flush in clients.flushes),
        }


def flush_storm(seed: int) -> FlushStorm:
    """Set up a seed's storm. A fifth of the rings change meanwhile."""
    random = Random(seed ^ 0xF1054)
    faults = (Fault.CLOCKS, Fault.NETWORK)[: random.randrange(3)]
    script = FlushStorm.draw_script(seed, duration_ms=ROUNDS * ROUND_MS, faults=faults)
    changes, commands = seed % 5 == 4, random.choices(list(FLUSHES), (3, 2, 2, 1), k=2)
    drawn: list[tuple[float, Kind, str]] = []
    for begin_ms in range(0, script.duration_ms, ROUND_MS):
        flush_ms = begin_ms + 1_000
        drawn.append((flush_ms, Kind.CLIENT, random.choice(commands)))
        for first_ms, span_ms in ((begin_ms, 900), (flush_ms - 10, 120), (flush_ms, 8_000)):
            drawn += [
                (first_ms + random.random() * span_ms, Kind.CLIENT, "") for _ in range(16)
            ]
        if changes and random.random() < 0.6:
            kind = random.choice((Kind.JOIN, Kind.JOIN, Kind.LEAVE, Kind.REPLACE))
            drawn.append((flush_ms + random.choice((-900, -20, 10, 500)), kind, ""))
    steps = tuple(
        Step(at_ms, kind, number, workload=command)
        for number, (at_ms, kind, command) in enumerate(sorted(drawn))
    )
    return FlushStorm(replace(script, steps=steps, changes=changes))
