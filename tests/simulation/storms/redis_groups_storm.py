"""Storms in which an operator keeps moving Redis into one Raft group and out of it.

A seed chooses one of three storms to do that in: a swarm with transactions, scripts, pipelines and
other ring changes; the same faults and changes beside flushes; or a ring that must heal by itself.

`python -m tools.soak redis-groups --seeds 100` plays many.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from itertools import count
from math import inf
from random import Random

from anel.ring.placement import has_one_redis_group
from anel.ring.ring_view import RingView
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.ring import SimulatedRing
from anel.simulation.script import Kind, Step
from anel.simulation.scripted import Scripted
from anel.simulation.storms.redis_storm import RedisStorm, unfinished
from anel.simulation.storms.swarm_script import SwarmScript, draw_swarm_script
from anel.simulation.storms.swarm_storm import SwarmStorm
from anel.simulation.workloads.redis_logs import LogClients, RedisClients
from tests.simulation.storms.healing_script import HealingScript, healing_script
from tests.simulation.storms.healing_storm import HealingStorm, node_of

ASK_MS_MAX = 1_500
MOVES_MAX = 4
CLIENTS_PER_MOVE = 6
MOVE_MS = 500  # About as long as an undisturbed move takes.


class Mover:
    """Asks for moves while a storm lasts, and starts clients as each begins."""

    def __init__(
        self,
        storm: Scripted,
        start_client: Callable[[Random], None],
        ask_ms_max: int = ASK_MS_MAX,
    ) -> None:
        self._storm, self._start_client, self._ask_ms_max = storm, start_client, ask_ms_max
        self._random = Random(f"moves {storm.seed}")
        self._epoch, self._is_one = 0, False
        self._spans: list[list[float]] = []  # When each move began and ended.
        self._counts = Counter[str]()
        storm.ring.preparations.append(lambda node: node.ring.listeners.append(self._on_view))

    def ask(self) -> None:
        if len(self._spans) >= MOVES_MAX:
            return
        self._storm._later(self._random.random() * self._ask_ms_max, self.ask)
        if machines := [each for each in self._storm.ring.living() if each.serves]:
            node = node_of(self._random.choice(machines))
            view = node.ring.view
            if view.change is None or self._random.random() < 0.3:
                is_one = has_one_redis_group((view.change or view).placed)
                node.change_requests.group_redis(not is_one, lambda _: None)

    def _on_view(self, view: RingView) -> None:
        if view.epoch <= self._epoch:
            return
        self._epoch, now_ns = view.epoch, self._storm.world.now_ns
        was_one, self._is_one = self._is_one, has_one_redis_group(view.placed)
        self._counts["moves into one group"] += self._is_one > was_one
        self._counts["moves out of it"] += self._is_one < was_one
        is_moving = has_one_redis_group((view.change or view).placed) != self._is_one
        if view.change and view.change.members != view.members:
            self._counts["other changes beside a move"] += is_moving
            self._counts["healings with one group"] += (
                self._is_one and view.change.out != view.out
            )
        was_moving = bool(self._spans) and self._spans[-1][1] == inf
        if is_moving and not was_moving:
            self._spans.append([now_ns, inf])
            for _ in range(CLIENTS_PER_MOVE):
                client = partial(self._start_client, Random(self._random.random()))
                self._storm._later(self._random.random() * MOVE_MS, client)
        elif was_moving and not is_moving:
            self._spans[-1][1] = now_ns

    def counts(self, begun_ns: Iterable[float], what: str = "requests") -> dict[str, int]:
        during = sum(began <= at <= ended for at in begun_ns for began, ended in self._spans)
        return {**self._counts, f"{what} begun during a move": during}


def _visit(clients: "LogClients | FlushClients", random: Random) -> None:
    clients.start(partial(clients.visit, random))


class MovingSwarm(SwarmStorm):
    def __init__(self, script: SwarmScript) -> None:
        super().__init__(script)
        workload = self.workloads["redis"]
        assert isinstance(workload, RedisStorm)
        self._logs = workload.logs
        self._mover = Mover(self, partial(_visit, self._logs))

    def _begin(self) -> None:
        super()._begin()
        self._mover.ask()

    def counts(self) -> dict[str, int]:
        return super().counts() | self._mover.counts(it.began_ns for it in self._logs.requests)


class MovingHealing(HealingStorm):
    def __init__(self, script: HealingScript) -> None:
        super().__init__(script)
        self.ring.bundles = True
        self._mover = Mover(self, partial(_visit, self.logs), 2 * ASK_MS_MAX)

    def _begin(self) -> None:
        super()._begin()
        self._mover.ask()

    def counts(self) -> dict[str, int]:
        return super().counts() | self._mover.counts(it.began_ns for it in self.logs.requests)


class FlushClients(RedisClients):
    """Clients that write each key once, and sometimes flush them all.

    Attributes:
        writes, flushes: When each began and was acknowledged; the latter may be never.
    """

    def __init__(self, ring: SimulatedRing) -> None:
        super().__init__(ring)
        self.writes: dict[str, list[float]] = {}
        self.flushes: list[list[float]] = []

    async def visit(self, random: Random) -> None:
        connection = await self.connect(random)
        span = [self._world.now_ns, inf]
        if random.random() < 0.15:
            command = [random.choice(("FLUSHALL", "FLUSHDB"))]
            self.flushes.append(span)
        else:
            keys = [f"key{len(self.writes) + at}" for at in range(3)]
            command = ["MSET", *(word for key in keys for word in (key, "1"))]
            self.writes |= dict.fromkeys(keys, span)
        if await connection.send(command) == "OK":
            span[1] = self._world.now_ns

    async def audit(self) -> list[str]:
        answers = []
        for machine in self._ring.living():
            connection = await self.connect(Random(0), machine.index)
            answers.append(await connection.send(("MGET", "none", *self.writes)))
        if not isinstance(answers[0], list) or answers.count(answers[0]) < len(answers):
            return [f"the nodes' answers fail or differ: {answers}"]
        flaws = []
        for (key, (began, ended)), value in zip(
            self.writes.items(), answers[0][1:], strict=True
        ):
            if value and any(ended < start and end < inf for start, end in self.flushes):
                flaws.append(f"{key} has survived a flush")
            if not value and ended < inf and all(end < began for _, end in self.flushes):
                flaws.append(f"{key} is lost")
        return flaws


class MovingFlushes(SwarmStorm):
    def __init__(self, script: SwarmScript) -> None:
        super().__init__(replace(script, workloads=()))
        self._keys = FlushClients(self.ring)
        self._mover = Mover(self, partial(_visit, self._keys))

    def _begin(self) -> None:
        super()._begin()
        self._mover.ask()

    def _play(self, step: Step) -> None:
        if step.kind is Kind.CLIENT:
            _visit(self._keys, Random(f"{self.seed} {step.number}"))
        else:
            super()._play(step)

    def _is_at_rest(self) -> bool:
        return self._keys.is_idle and not unfinished(self.ring)

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        return super().judge_history(checker) + self._keys.wait(self._keys.audit)

    def counts(self) -> dict[str, int]:
        begun_ns = (began for began, _ in self._keys.flushes)
        return super().counts() | self._mover.counts(begun_ns, "flushes")


def redis_groups_storm(seed: int) -> Scripted:
    if seed % 5 == 4:
        return MovingHealing(healing_script(seed))
    nodes = Random(seed).choice((4, 4, 5))
    drawn = (draw_swarm_script(seed << 10 | attempt, nodes=nodes) for attempt in count())
    script = next(
        each for each in drawn if "redis" in each.workloads and (each.changes or seed % 2)
    )
    steps = (it for it in script.steps if it.kind is not Kind.CLIENT or it.workload == "redis")
    script = replace(
        script,
        workloads=("redis",),
        steps=tuple(steps),
        changes=True,
        purges=False,
        old_nodes=0,
    )
    return MovingFlushes(script) if seed % 5 == 3 else MovingSwarm(script)
