"""Evaluates a program in slices at the leader, when it is too long for one tick.

::

    a first attempt raises `TooLongError`      at a replica, on a fast path, or at the leader
    the leader evaluates it again, in slices   and appends nothing else meanwhile
    its changes become an entry of their own   which every member applies in slices (`GroupLog`)

To the log this is one evaluation that took a while: no entry comes between its stamp and its own
entry, so it sees the rows of one moment. The node meanwhile serves everything else, including
reads of the group's other partitions.

Source: CORRECTNESS 16 and 23; decision 0066.
"""

from typing import NamedTuple

from anel.data.mutation import TABLE_SIZE
from anel.env import Callback, NodeId
from anel.limits import PROGRAM_SLICE_STEPS
from anel.programs.program import CROSS_PARTITION
from anel.programs.slices import Slices
from anel.raft.cross_partition import GroupEvaluation
from anel.raft.member import Member
from anel.raft.messages import ClientRequest, Item, pack_item


class Evaluated(NamedTuple):
    """A program's result and changes, and their form in a log entry."""

    items: list[Item]
    packed: bytes


class LongProgram:
    """One program that is being evaluated in slices. It wakes `member` when it has finished.

    Attributes:
        result: The evaluated program or its exception; None until the evaluation has ended.
        is_appended: The program's entry has been appended to the log.
    """

    def __init__(
        self, member: Member, peer: NodeId, request: ClientRequest, stamp: int, own_since: int
    ) -> None:
        self._member = member
        self._host = host = member.host
        self._own_since = own_since
        self._table = request.program.prefix[:TABLE_SIZE]
        self._truncated_at = host.truncated_at(self._table)
        self.peer = peer
        self.request = request
        self.stamp = stamp
        self.result: Evaluated | Exception | None = None
        self.is_appended = False
        host.clock.advance_to(stamp)  # The node's later timestamps must exceed its entry's.
        self._slices = Slices(host.env, self._evaluate, self._on_result)

    def _evaluate(self, pause: Callback) -> Evaluated:
        request, program = self.request, self.request.program
        evaluation = GroupEvaluation(self._member, self._own_since, pause)
        if program.language in CROSS_PARTITION:
            items = evaluation.run_across(request, self.stamp).items(request)
        else:
            outcome, _ = evaluation.run(program, self.stamp)
            items = [(request.id, outcome.answer, program.prefix, outcome.records)]
        parts = []
        for number, item in enumerate(items):
            if not number % PROGRAM_SLICE_STEPS:
                pause()
            parts.append(pack_item(item, pause))
        return Evaluated(items, b"".join(parts))

    def _on_result(self, result: Evaluated | Exception) -> None:
        self.result = result
        self._member.wake()

    @property
    def is_outdated(self) -> bool:
        """Whether its table was truncated since the evaluation began, or is being truncated.

        Truncations do not go through the group's log, so the leader must check for them.
        """
        host, table = self._host, self._table
        return table in host.fences.standing or host.truncated_at(table) != self._truncated_at

    def cancel(self) -> None:
        self._slices.cancel()
