"""Refuses the programs that add data while disks are full, in every language.

The engines run each evaluator through `judged`. By default they compare the live bytes before and
after its writes, so a door that says nothing cannot fill a disk. `Outcome` tells what it may say.

Source: CORRECTNESS 31; decision 0108.
"""

from collections.abc import Mapping

from anel.data.growth import adds_data
from anel.errors import NoSpace
from anel.programs.program import Evaluator, Moment, Outcome
from anel.programs.rows import Rows


def judged(
    evaluator: Evaluator, payload: bytes, rows: Mapping[bytes, bytes], moment: Moment
) -> Outcome:
    """Evaluate a program, and raise NoSpace if it adds data for which there is no room."""
    outcome = evaluator(payload, rows, moment)
    if moment.is_full and _grows(outcome, rows):
        raise NoSpace
    return outcome


def must_go_on(evaluator: Evaluator) -> Evaluator:
    """Mark an evaluator whose programs are never refused for lack of space."""

    def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
        outcome = evaluator(payload, rows, moment)
        return outcome._replace(needs_room=False) if moment.is_full else outcome

    return evaluate


def _grows(outcome: Outcome, rows: Mapping[bytes, bytes]) -> bool:
    if outcome.needs_room is not None:
        return outcome.needs_room
    read = rows.read if isinstance(rows, Rows) else lambda suffix: rows.get(suffix, b"")
    return adds_data(outcome.records if outcome.measured is None else outcome.measured, read)
