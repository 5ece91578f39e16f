"""Checks that the history of a bank is strictly serializable, and that its streams are complete.

Every write leaves its request's number in the account, so an account's stream claims an order of
versions. The claim is checked first: each record must start from the one before it, and the last
must be what the table holds. Then requests are ordered by the versions that they wrote and read,
and by real time. A cycle in that order means that no serial history explains the answers.

An account can be absent several times, so a read of an absent account may fit several versions.
It is then only placed between the first and the last of them.

Source: Adya, "Weak Consistency" (MIT, 1999), for the graph; Kingsbury and Alvaro, "Elle" (VLDB
2020), for recovering the order of versions from the values.
"""

from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from math import inf
from typing import NamedTuple, Protocol

type Key = str
"""An account, as TABLE/PARTITION/SORT."""


class Account(NamedTuple):
    """One version of an account: its balance, and the number of the request that wrote it."""

    balance: int
    writer: int


type State = Account | None
type StreamRecord = tuple[State, State]
"""An account before and after a change."""


class Add(NamedTuple):
    """Adds to a balance, and opens the account if it is absent; refuses to go below `floor`."""

    amount: int
    floor: int | None = None


@dataclass(frozen=True, slots=True)
class Close:
    """Deletes an account if it still has the version in `seen`."""

    seen: Account


@dataclass(frozen=True, slots=True)
class Expect:
    """Changes nothing, but requires that the account still has the state in `seen`."""

    seen: State


type Action = Add | Close | Expect


class Result(StrEnum):
    """What a client knows of its request after all its tries."""

    DONE = "done"
    CANCELLED = "cancelled"
    REFUSED = "refused"  # Every try was throttled, which promises that nothing was done.
    UNKNOWN = "unknown"


@dataclass(slots=True)
class Request:
    """One call of a client, with all its tries.

    Attributes:
        actions: What the request does to each account; empty for a read.
        seen: What a read returned; for a cancelled request, the accounts whose condition
            failed.
        through: The node of each try.
    """

    number: int
    operation: str
    began_ns: int
    actions: Mapping[Key, Action] = field(default_factory=dict)
    seen: dict[Key, State] = field(default_factory=dict)
    result: Result = Result.UNKNOWN
    ended_ns: float = inf
    through: list[int] = field(default_factory=list)

    def __str__(self) -> str:
        actions = "".join(f", {key} {action}" for key, action in self.actions.items())
        seen = "".join(f", saw {key} {state}" for key, state in self.seen.items())
        return f"request {self.number}, {self.operation}{actions}: {self.result}{seen}"


class _Version(NamedTuple):
    state: State
    writer: Request | None  # None before the account's first write.


def allows(action: Action, state: State) -> bool:
    """Return whether an action's condition holds."""
    if isinstance(action, Add):
        floor = action.floor
        return floor is None or state is None or state.balance + action.amount >= floor
    return state == action.seen


def check_bank(
    requests: Sequence[Request],
    streams: Mapping[Key, Sequence[StreamRecord]],
    final: Mapping[Key, State],
) -> list[str]:
    """Check a bank's history against its streams and final state, and return the violations.

    Each request's number must be its index in `requests`. `final` must list every account.
    """
    complaints = [*_check_money(requests, final), *_check_streams(streams, final)]
    if complaints:
        return complaints
    versions = _versions(requests, streams, final)
    return [*_check_effects(requests, versions)] or [*_check_order(requests, versions)]


def _check_money(requests: Sequence[Request], final: Mapping[Key, State]) -> Iterator[str]:
    """Check the total balance: all accounts start absent, and every transfer sums to zero."""
    views = {"the tables after the liveness phase": final} | {
        f"request {each.number}": each.seen
        for each in requests
        if each.operation == "TransactGetItems" and len(each.seen) == len(final)
    }
    for name, accounts in views.items():
        if total := sum(account.balance for account in accounts.values() if account):
            yield f"money is not conserved: the balances in {name} sum to {total}"


def _check_streams(
    streams: Mapping[Key, Sequence[StreamRecord]], final: Mapping[Key, State]
) -> Iterator[str]:
    for key, held in final.items():
        records = [(None, None), *streams.get(key, ()), (held, held)]
        for (_, left), (found, _) in pairwise(records):
            if left != found:
                yield f"the stream of {key} is broken: it reaches {left}, and next comes {found}"
                break


def _versions(
    requests: Sequence[Request],
    streams: Mapping[Key, Sequence[StreamRecord]],
    final: Mapping[Key, State],
) -> dict[Key, list[_Version]]:
    """List each account's versions, each with the request that wrote it.

    A deletion leaves no request number, so its request is identified by its other writes.
    """
    writers = {new.writer: None for records in streams.values() for _, new in records if new}
    closers = {
        (key, action.seen): request
        for request in requests
        for key, action in request.actions.items()
        if isinstance(action, Close) and request.number in writers
    }
    versions = {key: [_Version(None, None)] for key in final}
    for key, records in streams.items():
        for old, new in records:
            writer = requests[new.writer] if new else closers.get((key, old)) if old else None
            versions[key].append(_Version(new, writer))
    return versions


def _check_effects(
    requests: Sequence[Request], versions: Mapping[Key, list[_Version]]
) -> Iterator[str]:
    """Check that each request was applied once in full or not at all, as its client was told."""
    written: list[list[Key]] = [[] for _ in requests]
    for key, history in versions.items():
        for (old, _), (new, writer) in pairwise(history):
            if writer is None or not _explains(writer.actions.get(key), old, new):
                yield f"no request explains the change of {key} from {old} to {new}"
            else:
                written[writer.number].append(key)
    for request, keys in zip(requests, written, strict=True):
        wanted = [key for key, each in request.actions.items() if not isinstance(each, Expect)]
        if keys and request.result in (Result.CANCELLED, Result.REFUSED):
            yield f"request {request.number} was {request.result}, but applied"
        elif (keys or request.result is Result.DONE) and sorted(keys) != sorted(wanted):
            yield f"request {request.number} was not applied exactly once: it wrote {keys}"
        elif request.result is Result.CANCELLED and (
            not request.seen
            or any(allows(request.actions[key], state) for key, state in request.seen.items())
        ):
            yield f"request {request.number} was cancelled for a condition that held"


def _explains(action: Action | None, old: State, new: State) -> bool:
    if action is None or not allows(action, old):
        return False
    if isinstance(action, Add):
        return new is not None and new.balance == (old.balance if old else 0) + action.amount
    return isinstance(action, Close) and new is None


def _check_order(
    requests: Sequence[Request], versions: Mapping[Key, list[_Version]]
) -> Iterator[str]:
    graph = TopologicalSorter[int]()

    def order(first: Request | None, second: Request | None) -> None:
        if first is not None and second is not None:
            graph.add(second.number, first.number)

    # The writer and the overwriter of each version.
    spans: dict[tuple[Key, State], list[tuple[Request | None, Request | None]]] = {}
    for key, history in versions.items():
        for (state, writer), (_, overwriter) in pairwise([*history, _Version(None, None)]):
            spans.setdefault((key, state), []).append((writer, overwriter))
            order(writer, overwriter)
    applied = {
        each.number: None for history in versions.values() for _, each in history if each
    }
    serial = []
    for request in requests:
        reads = dict(request.seen)
        if request.number in applied:
            actions = request.actions.items()
            reads |= {key: each.seen for key, each in actions if isinstance(each, Expect)}
        # A query does not wait for locks, so it only has to show what was acknowledged.
        is_serial = request.operation != "Query" and (bool(reads) or request.number in applied)
        if is_serial:
            serial.append(request)
        for key, state in reads.items():
            possible = [
                (writer, overwriter)
                for writer, overwriter in spans.get((key, state), ())
                if (writer is None or writer.began_ns <= request.ended_ns)
                and (overwriter is None or overwriter.ended_ns >= request.began_ns)
            ]
            if not possible:
                yield f"request {request.number} saw {key} as {state}, which it was not then"
            elif is_serial:
                order(possible[0][0], request)
                order(request, possible[-1][1])
    yield from check_acyclic(graph, serial)


class Timed(Protocol):
    """A request's number, and when it began and was answered."""

    number: int
    began_ns: int
    ended_ns: float


def check_acyclic(graph: TopologicalSorter[int], requests: Sequence[Timed]) -> Iterator[str]:
    """Add real-time order to a graph of request numbers, and complain if it has a cycle."""
    _add_real_time(graph, requests)
    try:
        graph.prepare()
    except CycleError as error:
        cycle = [number for number in error.args[1] if number >= 0]
        yield f"not strictly serializable: the requests {cycle} precede each other in a cycle"


def _add_real_time(graph: TopologicalSorter[int], requests: Sequence[Timed]) -> None:
    """Order each request after all that ended before it began.

    The node -n stands for the moment when n requests had ended, which keeps the number of edges
    linear.
    """
    by_end = sorted(requests, key=lambda request: request.ended_ns)
    ends_ns = [request.ended_ns for request in by_end]
    for count, request in enumerate(by_end, 1):
        graph.add(-count, request.number)
        graph.add(-count - 1, -count)
        if earlier := bisect_left(ends_ns, request.began_ns):
            graph.add(request.number, -earlier)
