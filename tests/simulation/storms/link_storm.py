"""Storms in which single links are cut for long, and the nodes that relay them pause or die.

    python -m tools.soak links --seeds 200

The promises of `RedisStorm` hold throughout. Each node also has a steady client that writes and
publishes, and a subscriber. From `BRIDGED_MS` after a fault on, while its cut still lasts, every
such request must succeed promptly and every subscriber must hear it. Each subscriber always hears
the messages of one node in order, and in the end every link is direct again.

Source: docs/design/health.md#relayed-links.
"""

from dataclasses import dataclass, replace
from functools import partial
from random import Random

from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.script import Kind, Script, Step
from anel.simulation.storms.redis_storm import RedisStorm
from anel.simulation.workloads.conditional_collections import DoorCalls
from anel.simulation.workloads.redis_logs import Connection
from anel.simulation.world import MS

DURATION_MS = 24_000
BRIDGED_MS = 5_000
PROMPT_MS = 1_500  # A publication waits for a second for a node that is silent.
CLIENT_MS = 600
FLAP_MS, FLAP_EVERY_MS = 4_000, 6_000
_HELPER = -1  # In a step, whichever node relays a link by then.
_FIRST_FAULT = 1 << 32


@dataclass(slots=True)
class _Visit:
    through: int
    began_ns: int
    ended_ns: int | None = None  # Once it has succeeded.


class LinkStorm(RedisStorm):
    """A run with steady clients and subscribers at every node."""

    def __init__(self, script: Script) -> None:
        super().__init__(script)
        self._visits: list[_Visit] = []
        self._subscribers: list[Connection] = []
        self._excused: list[
            tuple[int, int]
        ] = []  # The times in which clients may have to wait.
        self._struck: list[int] = []
        self._judged = self._route_changes = 0

    def _begin(self) -> None:
        super()._begin()
        for machine in self.ring.machines:
            self._subscribers.append(Connection(self.ring, DoorCalls(), machine.index))
            _ = self._subscribers[-1].send(("SUBSCRIBE", "news"))
            self._later(
                CLIENT_MS * (1 + self._random.random()), partial(self._visit, machine.index)
            )

    def _visit(self, through: int) -> None:
        async def client() -> None:
            connection = Connection(self.ring, DoorCalls(), through)
            await connection.send(("INCR", f"visits{number % 7}"), ("PUBLISH", "news", number))
            if connection.is_answered and all(isinstance(it, str) for it in connection.replies):
                visit.ended_ns = self.world.now_ns

        number, visit = len(self._visits), _Visit(through, self.world.now_ns)
        self._visits.append(visit)
        self.logs.start(client)
        self._later(CLIENT_MS, partial(self._visit, through))

    def _play(self, step: Step) -> None:
        if step.kind is not Kind.CLIENT:
            wait_ms = BRIDGED_MS
            if step.node == _HELPER:
                nodes = [each.node for each in self.ring.living() if each.node]
                helpers = [it for node in nodes for it in node.health.relays.helpers.values()]
                if not helpers:
                    return
                step = replace(
                    step, node=[each.settings.node for each in nodes].index(helpers[0])
                )
                self._struck.append(step.node)
                wait_ms += step.ms if len(nodes) == 3 else 0  # No other node can take over.
            now_ns = self.world.now_ns
            self._excused.append((now_ns - PROMPT_MS * MS, now_ns + wait_ms * MS))
        super()._play(step)

    def _is_at_rest(self) -> bool:
        return super()._is_at_rest() and not self._relayed()

    def _relayed(self) -> list[int]:
        return [
            it.index for it in self.ring.living() if it.node and it.node.health.relays.helpers
        ]

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        nodes = [each.node for each in self.ring.living() if each.node]
        self._route_changes = sum(node.health.relays.changes for node in nodes)
        heard = {
            each.through: [int(reply[2]) for reply in each.replies if reply[0] == "message"]
            for each in self._subscribers
        }
        complaints = [f"node {index} still relays a link" for index in self._relayed()]
        complaints += self._unserved(heard)[:3] + self._disordered(heard)
        return super().judge_history(checker) + complaints

    def _unserved(self, heard: dict[int, list[int]]) -> list[str]:
        complaints = []
        for number, visit in enumerate(self._visits):
            began_ns = visit.began_ns
            is_excused = any(first <= began_ns <= last for first, last in self._excused)
            if is_excused or visit.through in self._struck:
                continue
            self._judged += 1
            when = (
                f"at {(began_ns - self.began_ns) // MS} ms, the client of node {visit.through}"
            )
            if visit.ended_ns is None or visit.ended_ns > began_ns + PROMPT_MS * MS:
                complaints.append(f"{when} was not served")
            elif deaf := [
                at for at in heard if number not in heard[at] and at not in self._struck
            ]:
                complaints.append(f"{when} was not heard at {deaf}")
        return complaints

    def _disordered(self, heard: dict[int, list[int]]) -> list[str]:
        complaints = []
        for at, numbers in heard.items():
            latest: dict[int, _Visit] = {}
            for number in numbers:
                visit = self._visits[number]
                before = latest.setdefault(visit.through, visit)
                if visit.ended_ns is not None and visit.ended_ns < before.began_ns:
                    complaints.append(f"node {at} heard message {number} after a later one")
                latest[visit.through] = visit
        return complaints

    def counts(self) -> dict[str, int]:
        return super().counts() | {
            "steady requests judged": self._judged,
            "changes of route": self._route_changes,
            "helpers struck": len(self._struck),
        }


def link_storm(seed: int) -> LinkStorm:
    """Draw a cut that lasts or flaps, perhaps a second one, and mostly a fault of a helper."""
    random = Random(seed ^ 0x11CC)
    nodes = random.choice((3, 3, 5))
    drawn = RedisStorm.draw_script(seed, nodes=nodes, duration_ms=DURATION_MS, faults=())
    steps = [each for each in drawn.steps if each.number % 3 == 0]
    ends, at_ms = random.sample(range(nodes), nodes), random.uniform(500, 2_000)

    def add(kind: Kind, at_ms: float, ms: int, node: int, *others: int) -> None:
        steps.append(Step(round(at_ms, 3), kind, _FIRST_FAULT + len(steps), node, others, ms))

    kind = random.choice((Kind.CUT_LINK, Kind.CUT_LINK, Kind.CUT_LINK_ONE_WAY))
    if random.random() < 0.2:
        for turn in range(4):
            add(kind, at_ms + turn * FLAP_EVERY_MS, FLAP_MS, *ends[:2])
    else:
        add(kind, at_ms, random.choice((17_000, DURATION_MS)), *ends[:2])
    if nodes > 3 and random.random() < 0.5:
        add(Kind.CUT_LINK, at_ms + random.uniform(0, 1_000), DURATION_MS, *ends[1:3])
    if random.random() < 0.7:
        lasts_ms = random.choice((400, 2_000, 4_000) if nodes == 3 else (400, 4_000, 12_000))
        kind = random.choice((Kind.STALL, Kind.CRASH))
        add(kind, random.uniform(4_000, 10_000), lasts_ms, _HELPER)
    steps.sort(key=lambda step: (step.at_ms, step.number))
    options = replace(drawn.options, replication=3)
    return LinkStorm(replace(drawn, options=options, steps=tuple(steps)))
