"""Checks the nodes' verdicts on the ring's health against what their clients have met.

- Once a node's clients have failed for ten seconds, no node's verdict is "well".
- A minute after the last fault has been repaired, every verdict is.
- Every request is answered by its deadline, unless its node dies.
- While the ring has a healthy node, not all nodes send their clients away for long.

The checker knows nothing of the faults or of the nodes' measurements.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from anel.limits import READ_TIMEOUT_MS
from anel.node.health.verdict import State
from anel.node.node import Node
from anel.simulation.ring import Machine, SimulatedRing
from anel.simulation.world import MS

FAILING_MS = 10_000
HEALED_MS = 60_000
GAP_MS = 3_000  # Failures that are further apart are not one outage.
# A logged batch waits for the clock's ceiling, two logs and its replicas in turn.
ANSWER_MS = 2 * READ_TIMEOUT_MS
ALL_AWAY_MS = 3_000  # Nodes compare themselves once a second.


@dataclass(slots=True)
class Asked:
    """One request of a client; times are virtual nanoseconds."""

    what: str
    machine: int
    generation: int
    began: int
    ended: int | None = None
    has_failed: bool = False


class _Look(NamedTuple):
    at: int
    well: list[int]  # The machines whose verdict was "well".


def is_well(node: Node) -> bool:
    return node.health.verdict().state is State.WELL


class VerdictChecker:
    """Records requests and verdicts during a run, and compares them at its end.

    Attributes:
        is_well: Returns whether a node calls its ring well.
        judged: At how many looks some node's clients had failed for long enough.
        detours: At how many looks a node sent its clients away.
    """

    def __init__(self, ring: SimulatedRing) -> None:
        self._ring = ring
        self._requests: list[Asked] = []
        self._looks: list[_Look] = []
        self._found: list[str] = []
        self._served_ns = 0  # When a node last kept its clients.
        self.is_well: Callable[[Node], bool] = is_well
        self.judged = self.detours = 0

    def begin(self, machine: Machine, what: str) -> Callable[[bool], None]:
        """Record a request; the result is to be called with whether it has failed."""
        asked = Asked(what, machine.index, machine.generation, self._ring.world.now_ns)
        self._requests.append(asked)

        def end(has_failed: bool) -> None:
            asked.ended, asked.has_failed = self._ring.world.now_ns, has_failed

        return end

    def look(self) -> None:
        """Record every node's verdict. Call this about once a second."""
        now_ns, nodes = self._ring.world.now_ns, self._nodes()
        self._looks.append(_Look(now_ns, [at for at, node in nodes if self.is_well(node)]))
        away = [at for at, node in nodes if node.health.detour.reason]
        self.detours += bool(away)
        if len(away) < len(nodes) or not nodes:
            self._served_ns = now_ns
        elif now_ns - self._served_ns > ALL_AWAY_MS * MS:
            self._found.append(f"at {now_ns // MS} ms, all nodes send their clients away")
        for asked in self._requests:
            machine = self._ring.machines[asked.machine]
            if asked.ended is not None:
                continue
            if machine.node is None or machine.generation != asked.generation:
                asked.ended = now_ns  # Its client sees the connection break.
            elif now_ns - asked.began > ANSWER_MS * MS:
                asked.ended, asked.has_failed = now_ns, True
                self._found.append(f"{asked.what} through node {asked.machine} got no answer")

    def complaints(self) -> list[str]:
        """Judge the run. Call this `HEALED_MS` after the last fault was repaired."""
        found = self._found[:3]
        for machine in self._ring.machines:
            found += self._overlooked(machine.index)
        for at, node in self._nodes():
            if not self.is_well(node):
                causes = "; ".join(each.text for each in node.health.findings())
                found.append(f"a minute after the last fault, node {at} still says: {causes}")
            if reason := node.health.detour.reason:
                found.append(f"node {at} still sends its clients away: {reason}")
        return found

    def _nodes(self) -> list[tuple[int, Node]]:
        return [(each.index, each.node) for each in self._ring.living() if each.node]

    def _overlooked(self, index: int) -> list[str]:
        """Complain if a verdict was "well" in the middle of an outage of one node's clients."""
        for first, last in self._outages(index):
            looks = [look for look in self._looks if first + FAILING_MS * MS <= look.at <= last]
            self.judged += len(looks)
            for look in (look for look in looks if look.well):
                return [
                    f"at {look.at // MS} ms, the clients of node {index} have failed for "
                    f"{(look.at - first) // MS} ms, and node {look.well[0]} calls the ring well"
                ]
        return []

    def _outages(self, index: int) -> list[tuple[int, int]]:
        """List when each outage's first request failed, and when its last one began."""
        failed = [each for each in self._requests if each.machine == index and each.has_failed]
        outages: list[tuple[int, int]] = []
        before = None
        for asked in sorted(failed, key=lambda each: each.ended or 0):
            assert asked.ended is not None
            if before is not None and (
                asked.generation == before.generation
                and asked.ended - (before.ended or 0) <= GAP_MS * MS
            ):
                outages[-1] = outages[-1][0], max(outages[-1][1], asked.began)
            else:
                outages.append((asked.ended, asked.began))
            before = asked
        return outages
