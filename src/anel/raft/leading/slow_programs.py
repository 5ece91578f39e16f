"""What a leader remembers of slow programs from one of their evaluations to the next.

A slow script runs, and is then checked by a long program. Either may have to begin again. Each of
these attempts holds from its start the partitions that the earlier ones used, so that it is seldom
spoiled by the same writer twice. After a few attempts nothing passes it, so none is starved.

Other writes go on meanwhile, so the log may be compacted past the program's id. The result cache
then cannot tell whether the program has run, but the leader can: it has seen every entry since.

Source: CORRECTNESS 18 and 23; docs/design/transactions.md#long-programs.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from anel.limits import GROUP_BUSY_MS_MAX, NS_PER_MS
from anel.raft.messages import ProgramId

_SHARED_ATTEMPTS_MAX = 4  # Two runs of a script, and the check of each.


@dataclass(slots=True)
class SlowProgram:
    """One program that is slow, or that waits for a slow one.

    Attributes:
        seen_ns: When it was last known to run or to wait.
        used: The partitions that its attempts have opened.
        is_unlogged: No entry has had its id so far.
    """

    seen_ns: int
    used: set[bytes] = field(default_factory=set)
    is_unlogged: bool = False
    attempts: int = 0

    def begin_attempt(self) -> bool:
        """Count an attempt, and return whether writes to other partitions may pass it."""
        self.attempts += 1
        return self.attempts <= _SHARED_ATTEMPTS_MAX


class SlowPrograms(dict[ProgramId, SlowProgram]):
    """The slow programs of one leader that have not been logged."""

    def of(self, id_: ProgramId, now_ns: int) -> SlowProgram:
        """Return a program's record, which is created if there is none."""
        if id_ not in self:
            self[id_] = SlowProgram(now_ns)
        return self[id_]

    def keep(self, id_: ProgramId, now_ns: int) -> None:
        """Postpone the expiry of a program's record, if it has one."""
        if id_ in self:
            self[id_].seen_ns = now_ns

    def reset_attempts(self, id_: ProgramId) -> None:
        """Let other writes go on passing a program that an expiry has spoiled, and no writer."""
        if id_ in self:
            self[id_].attempts = 0

    def is_unlogged(self, id_: ProgramId) -> bool:
        """Return whether a program is known never to have been logged."""
        return id_ in self and self[id_].is_unlogged

    def forget(self, ids: Iterable[ProgramId]) -> None:
        """Drop programs. The leader must pass every id that it logs."""
        for id_ in ids:
            self.pop(id_, None)

    def expire(self, now_ns: int) -> None:
        """Drop the programs whose clients have given up."""
        before_ns = now_ns - GROUP_BUSY_MS_MAX * NS_PER_MS
        self.forget([id_ for id_, each in self.items() if each.seen_ns < before_ns])
