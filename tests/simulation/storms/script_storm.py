"""Short storms in which pipelines of scripts contend for a few keys through all nodes.

    python -m tools.soak scripts --seeds 1000

The scripts share batches, script batches and log entries while leaders crash or are cut off. Some fail,
some delete and recreate their key, and some change only its expiry. The history must be strictly
serializable, and each connection's scripts must take effect in its order.

Source: CORRECTNESS 16, 18 and 19; docs/design/redis-scripts.md#how-a-script-runs.
"""

from dataclasses import replace
from random import Random

from anel.simulation.checkers.appends import Request
from anel.simulation.checkers.bank import Result
from anel.simulation.groupings import LOCKS, ONE_GROUP, Grouping
from anel.simulation.ring import SimulatedRing
from anel.simulation.script import Fault, Kind, Script, Step, draw_step
from anel.simulation.storms.redis_storm import RedisStorm
from anel.simulation.workloads.redis_logs import EXTEND, STYLES, Connection, LogClients

DURATION_MS = 1_500
BURSTS_MS = (0, 500, 1_000)
LAYOUTS = ("one partition", "one group", "one partition", "one group", "several groups")
_TROUBLE = (Kind.CRASH, Kind.CRASH, Kind.CUT, Kind.CUT_ONE_WAY, Kind.CLOG, Kind.STALL)
_OUTAGES_MS = (50, 400, 900)


class ScriptClients(LogClients):
    """Clients that mostly send pipelines of scripts, in one database."""

    def __init__(self, ring: SimulatedRing, count: int, database: int) -> None:
        super().__init__(ring, count)
        self._database = database

    async def connect(self, random: Random, through: int | None = None) -> Connection:
        connection = await super().connect(random, through)
        await connection.send(("SELECT", self._database))
        return connection

    async def visit(self, random: Random) -> None:
        connection = await self.connect(random)
        others = (self._single, self._watch, self._expire)
        for _ in range(2):
            first = len(self.requests)
            kind = self._scripts if random.random() < 0.75 else random.choice(others)
            await kind(connection, random)
            if not connection.is_answered or self.requests[first].result is Result.UNKNOWN:
                return

    async def _scripts(self, connection: Connection, random: Random) -> None:
        log = random.choice(self._logs)
        sent: list[tuple[Request, str]] = []
        commands = []
        for _ in range(random.choice((1, 1, 2, 4))):
            other, style = random.choice(self._logs), random.choice(STYLES)
            text = f"script reads {other}, and {log} is to {style}"
            request = self._begin(connection, text, [] if style == "renew" else [log])
            sent.append((request, other))
            commands.append(("EVAL", EXTEND, 2, other, log, request.number, style))
        first = len(connection.replies)
        await connection.send(*commands)
        appended: list[str] = []
        for (request, other), reply in zip(sent, connection.replies[first:], strict=False):
            if "took longer" in str(reply):
                request.result, request.ended_ns = Result.REFUSED, self._world.now_ns
            elif self._end(request, reply):
                self._saw(request, [other, log], reply)
                if not set(appended) <= set(self._seen[request.number][log]):
                    self._ring.complaints.append(f"{request} overtook one of {appended}")
                appended += [str(request.number)] * len(request.appends or ())


class ScriptStorm(RedisStorm):
    """A run with `ScriptClients`, whose seed chooses where the keys are."""

    layouts = LAYOUTS
    clients_type: type[ScriptClients] = ScriptClients

    def __init__(self, script: Script) -> None:
        self.layout = self.layouts[script.seed % len(self.layouts)]
        super().__init__(script)
        database = int(self.layout == "one partition")
        self.logs = self.clients_type(self.ring, script.options.keys, database)

    def _grouping(self) -> Grouping:
        return ONE_GROUP if self.layout == "one group" else LOCKS

    def counts(self) -> dict[str, int]:
        terms = [
            member.log.term
            for machine in self.ring.living()
            if machine.node is not None
            for member in machine.node.groups.members.values()
        ]
        has_new_leader = max(terms, default=0) > 1
        return super().counts() | {self.layout: 1, "with a new leader": int(has_new_leader)}


def script_storm(seed: int) -> ScriptStorm:
    """Draw three bursts of clients, of which one or two meet a fault."""
    random = Random(seed ^ 0x5C21)
    faults = (Fault.NETWORK, Fault.CRASHES, Fault.CLOCKS)[: random.choice((2, 3))]
    drawn = RedisStorm.draw_script(seed, nodes=3, duration_ms=DURATION_MS, faults=faults)
    clients = [at_ms + random.random() * 15 for at_ms in BURSTS_MS for _ in range(7)]
    steps = [Step(round(at_ms, 3), Kind.CLIENT, n) for n, at_ms in enumerate(clients)]
    for number, at_ms in enumerate(random.sample(BURSTS_MS, random.choice((1, 2, 2))), 1 << 32):
        when = round(at_ms + 5 + random.random() * 50, 3), number
        step = draw_step(random, when, random.choice(_TROUBLE), 3)
        steps.append(replace(step, ms=random.choice(_OUTAGES_MS)))
    steps.sort(key=lambda step: (step.at_ms, step.number))
    options = replace(drawn.options, replication=3, keys=random.choice((1, 2)))
    return ScriptStorm(replace(drawn, options=options, sites=1, steps=tuple(steps)))
