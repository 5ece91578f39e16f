"""The base class of workloads whose keys must each be linearizable."""

import time
from collections.abc import Awaitable, Callable
from dataclasses import replace

from anel.chaos.links.link import Failed
from anel.chaos.workloads.workload import Site, Workload
from anel.simulation.checkers.conditional_judging import simplified
from anel.simulation.checkers.linearizability import check_key
from anel.simulation.checkers.sequential import Action, Answer, Get, Operation, Outcome


class Registers(Workload):
    """Records the history of each key, and checks it with the storms' checker."""

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self._operations: dict[str, list[Operation]] = {}

    async def _ask(
        self, key: str, action: Action, call: Callable[[], Awaitable[Answer]]
    ) -> None:
        """Make a request, and record it unless it certainly had no effect and no answer."""
        history = self._operations.setdefault(key, [])
        operation = Operation(key, action, time.monotonic_ns())
        try:
            answer = await call()
        except Failed as failure:
            if not (isinstance(action, Get) or failure.is_nothing_done):
                history.append(operation)
            raise
        self.acknowledged += not action.only_looks(answer)
        history.append(replace(operation, ended=time.monotonic_ns(), answer=answer))

    def _check(self, key: str) -> None:
        """Add the verdict on a key to `judgement`, after its last read."""
        verdict = check_key(simplified(self._operations[key]))
        self.judgement.unread -= 1
        self.judgement.undecided += verdict.outcome is Outcome.GAVE_UP
        if verdict.outcome is Outcome.NOT_LINEARIZABLE:
            self.complain(*(f"key {key}: {said}" for said in verdict.complaints))
