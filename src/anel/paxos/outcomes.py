"""How programs are answered that were not chosen in time."""

from anel.errors import AnelError, OutcomeUnknown, Overloaded, ReadTimeout
from anel.paxos.batch import Batch
from anel.programs.port import ProgramRequest


def too_late(asked: ProgramRequest, required: int) -> AnelError:
    """Say that nothing was done in time."""
    if not asked.program.writes:
        return ReadTimeout(asked.level, required, 0)
    return Overloaded(
        "no quorum of promises in time (too few replicas respond, or too much contention on "
        "this partition): nothing was done, retry after a pause"
    )


def given_up(batch: Batch, asked: ProgramRequest, required: int) -> AnelError:
    """Say that a program's batch ended without being chosen, as far as is known."""
    if batch.attempts and asked.program.writes:
        return OutcomeUnknown(batch.level, required, 0)
    return too_late(asked, required)
