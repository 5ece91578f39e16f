"""Chooses the calls to overlap and the points at which to try it, and confirms what it finds."""

from collections.abc import Callable, Container, Hashable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cache
from itertools import combinations
from typing import NamedTuple

from anel.testing.races.requests import Frame, Request
from anel.testing.races.runs import Call, Outcome, Overlap, Pair, Schedule
from anel.testing.races.validator import Difference, RaceValidator
from anel.testing.races.values import Word

# Each repeats the overlap and then the orders, so that a clock's tick shows in the orders too.
_CONFIRMATIONS = 2
_RANDOM_CONFIRMATIONS = 5  # Two tossed coins then pass for a race once in 7,000 overlaps.


class Cause(NamedTuple):
    """Where a call starts to rely on what another call may change. One cause is one bug.

    That is its last read before the point, or else its last write. The frame is the innermost
    one that also leads to the call's next write, so it is no helper that many callers share.
    """

    operation: str
    frame: Frame | None


class Race(NamedTuple):
    """An overlap with an outcome that no order of the whole calls gives.

    Attributes:
        is_stable: Tells whether a word of a result or of the data is the same in equal runs.
    """

    pair: Pair
    cause: Cause
    outcome: Outcome
    differences: list[Difference]
    orders: list[Outcome]
    is_stable: Callable[[Word], bool]

    @property
    def difference(self) -> Difference:
        """The difference from the most similar order."""
        return self.differences[0]

    @property
    def window(self) -> tuple[Request, Request]:
        """The first call's two requests between which the other call must not run."""
        first, point, _ = self.outcome.schedule
        assert point is not None
        requests = self.outcome.requests(first)
        return _window(requests, point, _contested(requests, self.outcome.requests(1 - first)))


@dataclass
class Searched:
    """The result for one test.

    Attributes:
        overlaps: How many schedules were tried, without their repetitions.
        left_out: How many pairs were beyond the limit.
        troubles: The pairs that could not be judged, with the reason.
    """

    races: list[Race] = field(default_factory=list)
    overlaps: int = 0
    left_out: int = 0
    troubles: list[tuple[Pair, str]] = field(default_factory=list)


class _NoOutcomeError(Exception):
    """A run has given nothing to compare."""


def pairs_of(calls: Sequence[Call]) -> list[Pair]:
    """Return the pairs that are worth overlapping, the most promising first.

    Of calls that take the same path through the application, the first and the last get a twin:
    one may find nothing stored yet, and the other may take the last place under a limit.
    """
    alike: dict[Hashable, list[Call]] = {}
    for call in calls:
        alike.setdefault(_path(call), []).append(call)
    ends = dict.fromkeys(group[at] for at in (0, -1) for group in alike.values())
    twins = [
        Pair(call, call)
        for call in ends
        if _points(call.requests, _contested(call.requests, call.requests))
    ]
    others: dict[Hashable, Pair] = {}
    for one, two in combinations(calls, 2):
        is_shared = any(a.conflicts(b) for a in one.requests for b in two.requests)
        if is_shared and not _is_repeated(one, two):
            others.setdefault((_path(one), _path(two)), Pair(one, two))
    return twins + sorted(others.values(), key=lambda pair: -sum(map(_is_writer, pair)))


def search(
    pairs: Sequence[Pair],
    run: Callable[[Pair, Schedule], Overlap],
    runs_max: int,
    lasting: Container[str],
) -> Searched:
    """Search pairs until `runs_max` runs have been spent on those that show no race.

    Args:
        lasting: The names in the requests of the test's first run.
    """
    result, runs = Searched(), 0
    for pair in pairs:
        if runs >= runs_max:
            result.left_out += 1
            continue
        one = _PairSearch(pair, run, result, lasting)
        try:
            if race := one.search():
                result.races.append(race)
                continue
        except _NoOutcomeError as error:
            result.troubles.append((pair, str(error)))
        runs += one.runs
    return result


class _PairSearch:
    def __init__(
        self,
        pair: Pair,
        run: Callable[[Pair, Schedule], Overlap],
        result: Searched,
        lasting: Container[str],
    ) -> None:
        self.runs = 0
        self._pair = pair
        self._run_test = run
        self._result = result
        self._lasting = lasting
        self._orders: dict[int, list[Outcome]] = {0: []} if pair.is_twin else {0: [], 1: []}
        self._alone = cache(lambda call: self._run(Schedule(call, is_alone=True)))
        self._overlapped = cache(self._run)

    def search(self) -> Race | None:
        known = {race.cause for race in self._result.races}
        schedules = list(self._schedules())
        explained = [schedule for schedule, cause in schedules if cause in known]
        for schedule, cause in schedules:
            if cause not in known:
                self._result.overlaps += 1
                if race := self._try(schedule, cause, explained):
                    return race
        return None

    def _schedules(self) -> Iterator[tuple[Schedule, Cause]]:
        """Yield each overlap to try, with the cause of the race that it may show."""
        # For each call that may come first, both calls' requests in a run in which it does.
        runs = [[call.requests for call in self._pair]]
        if not self._pair.is_twin:  # The later call may take another path if it comes first.
            self._orders[1].append(reverse := self._run(Schedule(1)))
            runs.append([reverse.requests(call) for call in (0, 1)])
        for first, run in enumerate(runs):
            requests, contested = run[first], set[Request]()
            for each in runs:
                lasting = None if each is run else self._lasting
                contested |= _contested(requests, each[1 - first], lasting)
            for point in _points(requests, contested):
                yield Schedule(first, point), _cause(*_window(requests, point, contested))

    def _try(self, schedule: Schedule, cause: Cause, explained: list[Schedule]) -> Race | None:
        """Return the race at a point, unless a known one in `explained` does the same harm."""
        self._run_orders(1)
        outcome = self._run(schedule)
        if len(outcome.requests(schedule.first)) <= (schedule.point or 0):
            return None  # The first call has taken another path, and has not been overtaken.
        outcomes = [outcome]
        if self._is_fine(outcomes, is_sure=False):
            return None
        self._run_orders(2)
        # The window of a race may span other reads, which are not to blame for it.
        if any(
            self._validator().explains(self._overlapped(each), outcome) for each in explained
        ):
            return None
        for _ in range(_RANDOM_CONFIRMATIONS if outcome.is_random else _CONFIRMATIONS):
            if self._is_fine(outcomes):
                return None
            outcomes.append(self._run(schedule))
            self._run_orders(len(self._orders[0]) + 1)
        if self._is_fine(outcomes):
            return None
        orders = [runs[-1] for runs in self._orders.values()]
        validator = self._validator()
        return Race(
            self._pair,
            cause,
            outcome,
            validator.differences(outcome),
            orders,
            validator.is_stable,
        )

    def _is_fine(self, outcomes: list[Outcome], *, is_sure: bool = True) -> bool:
        """Return whether one of some equal overlaps shows no race.

        Unless `is_sure`, this spends no run on it.
        """
        validator, alone = self._validator(), self._alone if is_sure else lambda _: None
        return any(
            not validator.differences(each) or validator.is_correct(each, alone)
            for each in outcomes
        )

    def _validator(self) -> RaceValidator:
        return RaceValidator(list(self._orders.values()), is_twin=self._pair.is_twin)

    def _run_orders(self, count: int) -> None:
        """Run each order until it has `count` outcomes."""
        for first, outcomes in self._orders.items():
            while len(outcomes) < count:
                outcomes.append(self._run(Schedule(first)))
        result = self._orders[0][-1].results[0]
        if result.has_raised and not self._pair.earlier.has_raised:
            raise _NoOutcomeError(
                f"in a thread of its own, the call {result.verb}: {result.value}"
            )

    def _run(self, schedule: Schedule) -> Outcome:
        self.runs += 1
        run = self._run_test(self._pair, schedule)
        if run.outcome is None:
            how = "one after the other" if schedule.point is None else "overlapping"
            raise _NoOutcomeError(f"{how}, {run.trouble}")
        return run.outcome


def _contested(
    requests: Sequence[Request],
    others: Sequence[Request],
    lasting: Container[str] | None = None,
) -> set[Request]:
    """Return the requests that conflict with one of another call."""
    return {own for own in requests if any(own.conflicts(each, lasting) for each in others)}


def _points(requests: Sequence[Request], contested: set[Request]) -> list[int]:
    """Return after how many of a call's requests another call may make a difference.

    That takes a conflict with the request before the point, and with one after it. Points between
    the same two lines, as in a loop, count once.
    """
    conflicts = [each in contested for each in requests]
    points: dict[Hashable, int] = {}
    for point in range(1, len(requests)):
        if conflicts[point - 1] and any(conflicts[point:]):
            points.setdefault((requests[point - 1].site, requests[point].site), point)
    return list(points.values())


def _window(
    requests: Sequence[Request], point: int, contested: set[Request]
) -> tuple[Request, Request]:
    before, after = requests[:point], requests[point:]
    reads = [each for each in before if not each.is_write and each in contested]
    return (reads or before)[-1], next((each for each in after if each.is_write), after[0])


def _cause(opening: Request, closing: Request) -> Cause:
    shared = None
    for one, two in zip(opening.frames, closing.frames, strict=False):
        if one.function != two.function:
            break
        shared = one
        if one != two:
            break
    return Cause(opening.operation, shared or next(iter(opening.frames), None))


def _path(call: Call) -> Hashable:
    return tuple(dict.fromkeys(request.site for request in call.requests))


def _is_writer(call: Call) -> bool:
    return any(request.is_write for request in call.requests)


def _is_repeated(one: Call, two: Call) -> bool:
    """Return whether the later call is the earlier one's twin."""
    return one.function.__code__ is two.function.__code__ and one.given == two.given
