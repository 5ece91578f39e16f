"""Runs the clients of all workloads at an even pace, and detects clients that starve."""

import asyncio
import time
from collections import deque
from collections.abc import Sequence

from anel.chaos.links.link import Failed, Unexpected
from anel.chaos.seen import ClientRecord, Seen
from anel.chaos.workloads.workload import Turn, Workload

# Turns stay in memory until checked, about 300 bytes each, so longer runs go slower.
TURNS_MAX = 500_000
SERVED_TURNS = 3  # This many of a client's turns must succeed; one may have been luck.
RETRY_S = 0.05
LOOK_S = 0.1


class _Client:
    def __init__(self, workload: Workload, turn: Turn, seen: Seen, pace_s: float) -> None:
        self.workload = workload
        self.turn = turn
        self.record = ClientRecord(seen)
        self.pace_s = pace_s
        self.last_failure = "no answer"
        self.served_ns: deque[int] = deque(
            [0] * SERVED_TURNS, SERVED_TURNS
        )  # The start times of the latest successful turns.


class Load:
    """Runs the clients of all workloads, paced for a run of about `lasts_s` seconds.

    Attributes:
        seen: What the clients of each workload saw.
    """

    def __init__(self, workloads: Sequence[Workload], lasts_s: float) -> None:
        self._workloads = workloads
        turns = lasts_s * sum(workload.turns_per_s for workload in workloads)
        self._slowdown = max(1.0, turns / TURNS_MAX)
        self._clients: list[_Client] = []
        self._is_over = False
        self.seen = {workload.name: Seen() for workload in workloads}

    async def prepare(self) -> None:
        """Create what the clients need.

        Raises:
            Failed: The ring rejected a request, or did not answer in time.
        """
        for workload in self._workloads:
            turns = await workload.prepare()
            pace_s = self._slowdown * len(turns) / workload.turns_per_s
            seen = self.seen[workload.name]
            self._clients += (_Client(workload, turn, seen, pace_s) for turn in turns)

    async def work(self) -> None:
        """Run the clients until `stop`; return when their last requests have ended."""
        async with asyncio.TaskGroup() as group:
            for client in self._clients:
                group.create_task(self._live(client))

    def go_home(self) -> None:
        """Spread the clients over all nodes again."""
        for workload in self._workloads:
            workload.go_home()

    def stop(self) -> None:
        """Make the clients stop once their current requests have ended."""
        self._is_over = True

    async def until_served(self, within_s: float, when: str) -> float:
        """Wait until every client is served, and return how long that took, in seconds.

        A client that is not served in time adds a complaint, which includes `when`, to its
        workload.
        """
        began_ns = time.monotonic_ns()
        while starving := [each for each in self._clients if each.served_ns[0] < began_ns]:
            if time.monotonic_ns() - began_ns > within_s * 1e9:
                break
            await asyncio.sleep(LOOK_S)
        for client in starving:
            client.workload.complain(
                f"a client was not served within {within_s:.0f} s {when}: {client.last_failure}"
            )
        return (time.monotonic_ns() - began_ns) / 1e9

    async def _live(self, client: _Client) -> None:
        while not self._is_over:
            began_ns = time.monotonic_ns()
            try:
                await client.turn()
            except Failed as failure:
                client.last_failure = failure.name
                client.record.failed(began_ns, failure.name)
                if isinstance(failure, Unexpected):
                    client.workload.complain(f"unexpected error: {failure.name}")
            else:
                client.record.answered(began_ns, time.monotonic_ns())
                client.served_ns.append(began_ns)
            spent_s = (time.monotonic_ns() - began_ns) / 1e9
            await asyncio.sleep(max(RETRY_S, client.pace_s - spent_s))
