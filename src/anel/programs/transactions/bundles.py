"""The language BUNDLE: runs programs on several partitions of one group, atomically.

A transaction whose partitions share a group runs as one bundle, in one log entry, and needs no lock
and no record. Other transactions bundle their LOCK and FINISH steps, one bundle for each group.

A bundle of LOCK steps never waits: if one would wait or wound, none is done, and they are sent one
by one. The last group could decide without taking locks, but that saves no round, and after a lost
reply its answers would be unknown.

Source: CORRECTNESS 19; docs/design/transactions.md#transactions-within-one-group.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import msgspec

from anel.limits import BUNDLE_ANSWER_BYTES_MAX, GROUP_READ_BYTES_MAX
from anel.programs.growth import judged
from anel.programs.partitions import REFUSED, Partitions
from anel.programs.program import Evaluator, Language, Moment, Outcome, Program, Veto
from anel.programs.transactions.steps import Call
from anel.storage.store import Record


class Part(NamedTuple):
    """The programs of a bundle that run on one partition. Sent between nodes."""

    prefix: bytes
    suffixes: tuple[bytes, ...]
    calls: list[Call]


class Answers(NamedTuple):
    """A bundle's result, unless it is REFUSED. Sent between nodes.

    Attributes:
        by_part: The answers of each part's programs.
        is_vetoed: One of them was a `Veto`, so nothing was written.
    """

    by_part: list[list[bytes]]
    is_vetoed: bool


_encode = msgspec.msgpack.encode
_decode_parts = msgspec.msgpack.Decoder(list[Part]).decode
decode_answers = msgspec.msgpack.Decoder(Answers).decode


def bundle(parts: Sequence[Part], *, writes: bool) -> Program:
    """Return the program that runs `parts`, which must be on distinct partitions.

    It is routed to the group of the first part.
    """
    return Program(Language.BUNDLE, parts[0].prefix, (), _encode(parts), writes)


def evaluate(
    evaluators: Mapping[Language, Evaluator],
    payload: bytes,
    rows: Mapping[bytes, bytes],
    moment: Moment,
) -> Outcome:
    """Evaluate all programs, none of which sees another's writes."""
    assert isinstance(rows, Partitions)
    by_part: list[list[bytes]] = []
    records: list[Record] = []
    size, loaded_bytes, is_vetoed = 0, 0, False
    for prefix, suffixes, calls in _decode_parts(payload):
        # A step deals with the partition's lock itself.
        own = rows.partition(
            prefix, suffixes, may_be_locked=calls[0][0] == Language.TRANSACTION
        )
        by_part.append([])
        for language, each in calls:
            outcome = judged(evaluators[Language(language)], each, own, moment)
            by_part[-1].append(outcome.answer)
            records += [(prefix + suffix, value) for suffix, value in outcome.records]
            size += len(outcome.answer)
            is_vetoed = is_vetoed or isinstance(outcome, Veto)
        rows.step(own.steps_taken)
        loaded_bytes += sum(map(len, own.values()))
        if size > BUNDLE_ANSWER_BYTES_MAX or loaded_bytes > GROUP_READ_BYTES_MAX:
            return Outcome(REFUSED)
    written = () if is_vetoed else tuple(records)  # They were judged above.
    return Outcome(_encode(Answers(by_part, is_vetoed)), written, needs_room=False)
