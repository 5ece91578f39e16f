"""Divides a transaction's programs by partition, and their steps into waves.

A step that needs more than its share of a request's bytes takes no lock, and reports only its size.
So the coordinator never receives values only to refuse them.

Source: docs/design/transactions.md#transactions-with-locks.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from anel.limits import RESP_NAMED_BYTES_MAX
from anel.programs.program import Program
from anel.programs.rows import names_too_much
from anel.programs.transactions.steps import Call

_WAVE = 128  # Steps in flight at once. More would time out in the queue, and hold up renewals.


@dataclass(slots=True)
class Share:
    """The programs of a transaction that run on one partition.

    `places` holds each program's index in the whole transaction's list of programs.
    `size_bytes` is what its latest step has reported, and `bytes_max` what its next one may.
    """

    prefix: bytes
    places: list[int] = field(default_factory=list)
    calls: list[Call] = field(default_factory=list)
    suffixes: tuple[bytes, ...] = ()
    size_bytes: int = 0
    bytes_max: int = RESP_NAMED_BYTES_MAX


def shares_of(programs: Sequence[Program]) -> list[Share]:
    partitions: dict[bytes, Share] = {}
    for place, program in enumerate(programs):
        partition = partitions.setdefault(program.prefix, Share(program.prefix))
        partition.places.append(place)
        partition.calls.append((program.language, program.payload))
        partition.suffixes += program.suffixes
    return list(partitions.values())


def in_order(partitions: list[Share], answers: list[list[bytes]]) -> list[bytes]:
    by_place = {
        place: answer
        for partition, own in zip(partitions, answers, strict=True)
        for place, answer in zip(partition.places, own, strict=True)
    }
    return [by_place[place] for place in range(len(by_place))]


def waves[T](items: list[T]) -> list[list[T]]:
    return [items[at : at + _WAVE] for at in range(0, len(items), _WAVE)]


def bounded_waves(partitions: list[Share]) -> Iterator[list[Share]]:
    """Yield waves to run; the caller sets each `size_bytes` before it asks for the next.

    The steps of a wave divide the request's bound evenly. Those that need more report only their
    size, and come again once the sum is known to fit.

    Raises:
        NamesTooMuch: The sizes together exceed the bound.
    """
    for wave in waves(partitions):
        for each in wave:
            each.bytes_max = max(RESP_NAMED_BYTES_MAX // len(wave), each.size_bytes)
        asked = wave
        while asked:
            yield asked
            if sum(each.size_bytes for each in partitions) > RESP_NAMED_BYTES_MAX:
                raise names_too_much()
            asked = [each for each in asked if each.size_bytes > each.bytes_max]
            for each in asked:
                each.bytes_max = RESP_NAMED_BYTES_MAX
