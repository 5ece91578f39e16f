"""Decides whether overlapping calls have done what neither order of the whole calls does."""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from anel.testing.races.requests import Request
from anel.testing.races.runs import Outcome
from anel.testing.races.stored import Fact
from anel.testing.races.values import Result, Word, masked, text_of, words_in

_DELETES = re.compile(r"delete|remove|log_?out", re.IGNORECASE)
_DELETIONS = {"DEL", "UNLINK", "HDEL", "SREM", "ZREM", "DeleteItem", "DeleteObject", "DELETE"}
_ID = re.compile(r"[\w-]{8,}")


class _Entry(NamedTuple):
    """A result or a fact without what varies; `call` is None for a fact."""

    call: int | None
    place: str
    text: str


class Difference(NamedTuple):
    """How an outcome differs from one order of the whole calls.

    Attributes:
        has_other_results: The calls have returned something else.
        extra: The facts that only the overlap has.
        missing: The facts that only the order has.
    """

    order: Outcome
    has_other_results: bool
    extra: list[Fact]
    missing: list[Fact]

    @property
    def places(self) -> list[str]:
        return list(dict.fromkeys(fact.place for fact in (*self.extra, *self.missing)))


class RaceValidator:
    """Compares outcomes with those of the calls in turn.

    Whatever differs between equal runs is left out: single words such as ids, or else all that
    is in the same place.

    Args:
        orders: For each order of the whole calls, the outcomes of one or more equal runs.
    """

    def __init__(self, orders: Sequence[Sequence[Outcome]], *, is_twin: bool) -> None:
        self._orders = [runs[-1] for runs in orders]
        self._is_twin = is_twin
        self._stable = set[Word]().union(*(set.intersection(*map(_words, r)) for r in orders))
        self._known = " ".join(word for _, word in self._stable)
        self._noisy: set[tuple[int | None, str]] = set()
        for first, *others in ([self._entries(run) for run in runs] for runs in orders):
            for other in others:
                self._noisy |= {each[:2] for each in (first - other) + (other - first)}

    def is_stable(self, word: Word) -> bool:
        return word in self._stable

    def differences(self, outcome: Outcome) -> list[Difference]:
        """Compare an outcome with each order, the most similar first; empty if one gives it."""
        own = self._entries(outcome)

        def distance(order: Outcome) -> int:
            return _distance(own, self._entries(order))

        orders = sorted(self._orders, key=distance)
        return (
            [self._difference(outcome, each) for each in orders] if distance(orders[0]) else []
        )

    def explains(self, known: Outcome, outcome: Outcome) -> bool:
        """Return whether `known` has all the differences of `outcome` from its nearest order."""
        theirs, own = self._entries(known), self._entries(outcome)
        order = min(map(self._entries, self._orders), key=lambda each: _distance(own, each))
        return own - order <= theirs - order and order - own <= order - theirs

    def _difference(self, outcome: Outcome, order: Outcome) -> Difference:
        own, entries = self._entries(outcome), self._entries(order)
        extra, missing = own - entries, entries - own
        places = {each.place for each in extra + missing if each.call is not None}
        found, wanted = self._facts_among(outcome, extra), self._facts_among(order, missing)
        # The two runs may know one place by different ids.
        names = {self._entry(fact).place: fact.place for fact in found}
        wanted = [f._replace(place=names.get(self._entry(f).place, f.place)) for f in wanted]
        return Difference(order, "result" in places, found, wanted)

    def is_correct(self, outcome: Outcome, alone: Callable[[int], Outcome | None]) -> bool:
        """Return whether correct code may give an outcome although no order does.

        Args:
            alone: Returns the outcome of one call without the other.
        """
        usual = {
            each.verb
            for order in self._orders
            for each in order.results.values()
            if each.is_crash
        }
        if any(each.is_crash and each.verb not in usual for each in outcome.results.values()):
            return False
        return self._has_deleted_twice(outcome) or any(
            _has_retried(outcome.requests(call))
            or self._has_seen_a_stage(outcome, call)
            or (
                self._has_given_way(outcome, call)
                and self._is_as_if_alone(outcome, 1 - call, alone(1 - call))
            )
            for call in (0, 1)
        )

    def _has_deleted_twice(self, outcome: Outcome) -> bool:
        """Return whether both calls only confirm a deletion. A call that redeems something does more."""
        for call, result in outcome.results.items():
            requests = outcome.requests(call)
            # What a decorator writes by itself, such as a rate limit's count, is left out.
            deleting = list(filter(_is_meant_to_delete, requests))
            if not (deleting or result.verb == "answers 204"):
                return False
            if any(r.is_write and r.operation not in _DELETIONS for r in deleting or requests):
                return False
        return self._stored(outcome) in map(self._stored, self._orders)

    def _has_given_way(self, outcome: Outcome, call: int) -> bool:
        """Return whether a call has met the other's claim, and has stopped or said so."""
        requests = outcome.requests(call)
        refusals = [at for at, each in enumerate(requests) if each.is_refused]
        is_second = call != outcome.schedule.first
        if not refusals:  # It may have read a mark such as "in progress".
            is_writer = any(map(_writes, self._usual_requests(call)))
            return is_second and is_writer and not _writes(requests) and _has_found(requests)
        usual = {
            self._result(order.results[each])
            for order in self._orders
            for each in ((0, 1) if self._is_twin else (call,))
        }
        has_reported = self._result(outcome.results[call]) not in usual
        # Work may be skipped in silence while the other call is doing it, but not afterwards.
        return has_reported or (is_second and not _writes(requests[refusals[0] :]))

    def _is_as_if_alone(self, outcome: Outcome, winner: int, alone: Outcome | None) -> bool:
        """Return whether the winner's result, and each fact, are those of some run in turn."""
        if alone is None:
            return False
        result = self._result(outcome.results[winner])
        results = [*alone.results.values(), *(o.results[winner] for o in self._orders)]
        is_noisy = (0 if self._is_twin else winner, "result") in self._noisy
        if not is_noisy and result not in map(self._result, results):
            return False
        own, most, least = (self._stored(each) for each in (outcome, alone, alone))
        for order in self._orders:
            most, least = most | self._stored(order), least & self._stored(order)
        return least <= own <= most

    def _has_seen_a_stage(self, outcome: Outcome, call: int) -> bool:
        """Return whether a reader has only seen one record as the other call stored it midway."""
        reads, writes = outcome.requests(call), outcome.requests(1 - call)
        if any(each.is_write for run in (reads, *self._usual_requests(call)) for each in run):
            return False
        shared = [read for read in reads if any(map(read.conflicts, writes))]
        is_one_record = len({str(touch) for read in shared for touch in read.touches}) == 1

        def rest(of: Outcome) -> Counter[_Entry]:
            return Counter({e: n for e, n in self._entries(of).items() if e.call != call})

        return is_one_record and _has_found(shared) and rest(outcome) in map(rest, self._orders)

    def _usual_requests(self, call: int) -> list[list[Request]]:
        return [order.requests(0 if self._is_twin else call) for order in self._orders]

    def _entries(self, outcome: Outcome) -> Counter[_Entry]:
        entries = [self._entry(fact) for fact in outcome.facts]
        stored = " ".join(f"{fact.place} {fact.value}" for fact in outcome.facts)
        for call, result in outcome.results.items():
            # Ids vary, but it matters whether a call returns the one that is stored.
            words = " ".join(word for _, word in words_in(result.value))
            ids = {each for each in _ID.findall(words) if each not in self._known}
            count = sum(each in stored for each in ids)
            call = 0 if self._is_twin else call
            entries += [
                _Entry(call, "result", self._result(result)),
                _Entry(call, "ids", str(count)),
            ]
        return Counter(each for each in entries if each[:2] not in self._noisy)

    def _stored(self, outcome: Outcome) -> Counter[_Entry]:
        return Counter({e: n for e, n in self._entries(outcome).items() if e.call is None})

    def _entry(self, fact: Fact) -> _Entry:
        place = masked(fact.place, self.is_stable)
        return _Entry(None, place, text_of(fact.value, self.is_stable))

    def _result(self, result: Result) -> str:
        if result.is_rejection:  # It does not matter which of its checks has stopped a call.
            return "is rejected"
        return f"{result.verb} {text_of(result.value, self.is_stable)}"

    def _facts_among(self, outcome: Outcome, entries: Counter[_Entry]) -> list[Fact]:
        facts = {self._entry(fact): fact for fact in outcome.facts}
        return [facts[entry] for entry in entries.elements() if entry in facts]


def _words(outcome: Outcome) -> set[Word]:
    values = [result.value for result in outcome.results.values()]
    values += [part for fact in outcome.facts for part in fact[:2]]
    return set(words_in(values))


def _is_meant_to_delete(request: Request) -> bool:
    """Return whether the name of the call's function says so. A helper's name does not count."""
    for frame in request.frames:
        if _DELETES.search(frame.function):
            return True
        if not frame.is_wrapper:
            break
    return False


def _writes(requests: Iterable[Request]) -> bool:
    return any(each.has_written for each in requests)


def _has_found(reads: Sequence[Request]) -> bool:
    """Return whether the last read has found something. A gap is no stage of the other's work."""
    return bool(reads and reads[-1].answer)


def _has_retried(requests: Sequence[Request]) -> bool:
    """Return whether a write has failed its condition, and has succeeded on a later try."""
    return any(
        later.has_written and (later.site, later.target) == (refused.site, refused.target)
        for at, refused in enumerate(requests)
        if refused.is_refused
        for later in requests[at + 1 :]
    )


def _distance(one: Counter[_Entry], other: Counter[_Entry]) -> int:
    return ((one - other) + (other - one)).total()
