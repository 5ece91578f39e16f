"""Checks that requests which read and append to several logs are strictly serializable.

Every entry is its request's number, so a log's final content is the order of its writers, and a
read shows which of them it followed. Together with real time and the order of each connection's
commands, these orders must have no cycle.

Source: Kingsbury and Alvaro, "Elle" (VLDB 2020).
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from graphlib import TopologicalSorter
from itertools import pairwise
from math import inf

from anel.simulation.checkers.bank import Result, check_acyclic


@dataclass(slots=True)
class Request:
    """One command, transaction or script.

    Attributes:
        appends: The logs that it appends to; None if that is unknown because the reply was
            lost.
        seen: The logs that it read, as they were before its own entries.
        follows: The request before it in its pipeline, which must take effect first.
        is_pending: Whether its node has never ended it, not even with an error.
    """

    number: int
    text: str
    through: int
    began_ns: int
    appends: Sequence[str] | None = ()
    seen: dict[str, list[int]] = field(default_factory=dict)
    result: Result = Result.UNKNOWN
    ended_ns: float = inf
    follows: int | None = None
    is_pending: bool = False

    def __str__(self) -> str:
        seen = "".join(f", saw {log} {entries}" for log, entries in self.seen.items())
        return f"request {self.number}, {self.text}: {self.result}{seen}"


def check_appends(requests: Sequence[Request], final: Mapping[str, list[int]]) -> list[str]:
    """Return the violations. Each request's number must be its index in `requests`."""
    written: list[list[str]] = [[] for _ in requests]
    for log, entries in final.items():
        for number in entries:
            written[number].append(log)
    serial = [each for each in requests if written[each.number] or each.result is Result.DONE]
    graph = TopologicalSorter[int]()
    return [*_check_effects(requests, written)] or [
        *_order_pipelines(graph, requests, serial),
        *_check_order(graph, serial, final),
    ]


def _check_effects(requests: Sequence[Request], written: list[list[str]]) -> Iterator[str]:
    for request, logs in zip(requests, written, strict=True):
        wanted = dict.fromkeys(logs) if request.appends is None else request.appends
        if logs and request.result in (Result.CANCELLED, Result.REFUSED):
            yield f"request {request.number} was {request.result}, but applied"
        elif (logs or request.result is Result.DONE) and sorted(logs) != sorted(wanted):
            yield f"request {request.number} was not applied exactly once: it wrote {logs}"


def _order_pipelines(
    graph: TopologicalSorter[int], requests: Sequence[Request], serial: Sequence[Request]
) -> Iterator[str]:
    """Add each pipeline's order to the graph, and complain if a crash has left no prefix of it.

    A command that got an error is exempt: it did nothing, or after -UNKNOWN it may run late.
    """
    took_effect = {request.number for request in serial}
    for request in serial:
        before = request
        while before.follows is not None:
            before = requests[before.follows]
            if before.result is not Result.DONE and not before.is_pending:
                continue
            if before.number in took_effect:
                graph.add(request.number, before.number)
            elif before.appends:
                yield f"request {request.number} took effect without {before.number} before it"


def _check_order(
    graph: TopologicalSorter[int], serial: Sequence[Request], final: Mapping[str, list[int]]
) -> Iterator[str]:
    for entries in final.values():
        for first, second in pairwise(entries):
            graph.add(second, first)
    for request in serial:
        for log, seen in request.seen.items():
            if final[log][: len(seen)] != seen:
                yield f"request {request.number} saw {log} as {seen}, which it never was"
            graph.add(request.number, *seen[-1:])
            for overwriter in final[log][len(seen) : len(seen) + 1]:
                if overwriter != request.number:
                    graph.add(overwriter, request.number)
    yield from check_acyclic(graph, serial)
