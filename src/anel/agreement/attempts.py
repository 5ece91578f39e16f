"""The programs of which this node has told their askers that nothing was done.

A message may come twice. If its second copy found this node leading by then, the program would run
after its client was told that it did not.

Source: CORRECTNESS 18.
"""

from anel.agreement.frames import Asked, ProgramId
from anel.limits import PAXOS_REPEAT_MS

_NS = 1_000_000


class Refusals:
    """The last attempt that was refused of each program, for as long as a copy may come."""

    def __init__(self) -> None:
        self._of_late: dict[ProgramId, int] = {}
        self._before: dict[ProgramId, int] = {}
        self._since_ns = 0

    def add(self, asked: Asked) -> None:
        """Note that an attempt was refused."""
        if not self.has(asked):
            self._of_late[asked.id] = asked.attempt

    def has(self, asked: Asked) -> bool:
        """Return whether an attempt, or a later one, was refused. Their numbers have one byte."""
        last = self._of_late.get(asked.id, self._before.get(asked.id))
        return last is not None and (last - asked.attempt) & 0xFF < 0x80

    def beat(self, now_ns: int) -> None:
        """Forget those of which no copy can come any more."""
        if now_ns - self._since_ns > PAXOS_REPEAT_MS * _NS:
            self._before, self._of_late, self._since_ns = self._of_late, {}, now_ns
