"""Storms of Redis transfers between few accounts (`workloads.redis_transfers`).

Source: CORRECTNESS 19.
"""

from collections.abc import Iterator
from functools import partial
from typing import ClassVar, Unpack

from anel.simulation.checkers.bank import Result
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.script import Script
from anel.simulation.scripted import Setup
from anel.simulation.storms.redis_storm import unfinished
from anel.simulation.storms.service_storm import ServiceStorm
from anel.simulation.workloads.redis_transfers import TransferClients


class TransferStorm(ServiceStorm):
    """A run of transfers. The arguments are those of `Scripted`."""

    service = "transfers"
    subject = "accounts in Redis"
    key_counts: ClassVar[tuple[int, ...]] = (2, 4, 6, 12)

    def __init__(self, script: Script, **setup: Unpack[Setup]) -> None:
        super().__init__(script, **setup)
        self.bank = TransferClients(self.ring, script.options.keys)

    def _client(self) -> None:
        self.bank.start(partial(self.bank.visit, self._random))

    def _is_at_rest(self) -> bool:
        return self.bank.is_idle and not unfinished(self.ring)

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        del checker  # Nobody uses the plain table.
        return unfinished(self.ring) + self.bank.wait(self.bank.audit)

    def events(self) -> Iterator[tuple[int, str]]:
        for request in self.bank.requests:
            yield request.began_ns, f"client at node {request.through}, {request}"

    def counts(self) -> dict[str, int]:
        requests = self.bank.requests
        done = [request for request in requests if request.result is Result.DONE]
        writes = sum(bool(request.amounts) for request in done)
        return {
            "writes": writes,
            "reads": len(done) - writes,
            "refused": sum(request.result is Result.REFUSED for request in requests),
            "collided": self.bank.count_collisions(),
        }
