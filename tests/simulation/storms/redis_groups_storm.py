"""Storms in which an operator keeps moving Redis into one Raft group and out of it.

A seed chooses one of three storms to do that in: a swarm with transactions, scripts, pipelines and
other ring changes; flushes that faults interrupt; or a ring that must heal by itself.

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
from anel.simulation.script import Kind, Script
from anel.simulation.scripted import Scripted
from anel.simulation.storms.redis_storm import RedisStorm
from anel.simulation.storms.swarm_script import SwarmScript, draw_swarm_script
from anel.simulation.storms.swarm_storm import SwarmStorm
from anel.simulation.workloads.redis_logs import LogClients
from anel.simulation.workloads.redis_pipelines import PipelineClients
from tests.simulation.storms.flush_storm import FlushStorm, flush_storm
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

    def keep_asking(self) -> None:
        if len(self._spans) < MOVES_MAX:
            self._storm._later(self._random.random() * self._ask_ms_max, self.keep_asking)
            self.ask()

    def ask(self) -> None:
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


def _visit(clients: LogClients, random: Random) -> None:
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
        self._mover.keep_asking()

    def counts(self) -> dict[str, int]:
        return super().counts() | self._mover.counts(it.began_ns for it in self._logs.requests)


class MovingHealing(HealingStorm):
    def __init__(self, script: HealingScript) -> None:
        super().__init__(script)
        self.ring.bundles = True
        self.logs = PipelineClients(self.ring, 2)
        self._mover = Mover(self, partial(_visit, self.logs), 2 * ASK_MS_MAX)

    def _begin(self) -> None:
        super()._begin()
        self._mover.keep_asking()

    def counts(self) -> dict[str, int]:
        return super().counts() | self._mover.counts(it.began_ns for it in self.logs.requests)


class MovingFlushes(FlushStorm):
    def __init__(self, script: Script) -> None:
        super().__init__(replace(script, changes=True))
        self.ring.bundles = True
        self._mover = Mover(self, lambda _: self._client())

    def _begin(self) -> None:
        super()._begin()
        for step in self.script.steps:
            if step.workload:  # A flush.
                self._later(step.at_ms - self._random.random() * MOVE_MS, self._mover.ask)

    def counts(self) -> dict[str, int]:
        clients = self.flushing
        requests = (it.began for it in clients.adds + clients.reads if it.scope.isdigit())
        flushes = (it.began for it in clients.flushes if it.scope.isdigit())
        return {
            **super().counts(),
            **self._mover.counts(requests),
            **self._mover.counts(flushes, "flushes"),
        }


def redis_groups_storm(seed: int) -> Scripted:
    if seed % 5 == 4:
        return MovingHealing(healing_script(seed))
    if seed % 5 == 3:
        flushes = (flush_storm(seed << 10 | attempt).script for attempt in count())
        return MovingFlushes(next(each for each in flushes if each.options.nodes > 3))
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
    )
    return MovingSwarm(script)
