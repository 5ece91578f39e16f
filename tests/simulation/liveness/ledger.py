"""Judges what was seen against what was due. All times are in milliseconds."""

from collections import Counter, defaultdict
from math import inf
from typing import NamedTuple

# The bounds of docs/reference/timers.md. Never raise one to make a seed pass.
PROMPT = (
    250  # Twenty simulated commits, and less than any timer that would hide a lost wake-up.
)
ANSWER = PROMPT + 500
SWEPT = PROMPT + 1_000
# Some requests may take this much longer than `ANSWER`.
SCHEMA_WAIT = 2_000
EXPIRY_WAIT = 5_000

POLL = 200  # An observer that polls sees a change so much later.
_ROUNDING = 2


class Due(NamedTuple):
    """Something becomes due between `first` and `last`, and must then be seen `within` a bound.

    Attributes:
        is_stored: It must happen even if it became due while the ring was in trouble.
    """

    first: float
    last: float
    within: float
    is_stored: bool = True


class Ledger:
    """Counts the checks of each kind, and keeps the complaints.

    Attributes:
        troubled, healthy: When the ring's past began and ended. No time between is judged.
        complaints: The details of each fault, by "KIND: FAULT".
    """

    def __init__(self, skew):
        self.skew = skew
        self.troubled = self.healthy = inf
        self.checks = Counter()
        self.complaints = defaultdict(list)
        self._due = {}
        self._seen = defaultdict(list)
        self._settled = {}

    def is_excused(self, began, ended):
        return ended >= self.troubled and began < self.healthy

    def check(self, kind, fault, detail):
        self.checks[kind] += 1
        if fault:
            self.complaints[f"{kind}: {fault}"].append(detail)

    def answered(self, kind, began, ended, error, wait):
        """Judge a request, which may take `wait` longer than others."""
        if self.is_excused(began, ended):
            return
        fault = None
        if error:
            fault = "failed"
        elif ended - began > wait + ANSWER:
            fault = "slow"
        when = f"sent at {began - self.healthy:.0f}, after {ended - began:.0f} ms"
        self.check(kind, fault, f"{when} {error or ''}")

    def expect(self, kind, name, due):
        self._due[kind, name] = due

    def saw(self, kind, name, now):
        self._seen[kind, name].append(now)

    def settle(self, kind, name, now):
        """Note that something need not happen any more. That does not excuse it if it is late."""
        self._settled.setdefault((kind, name), now)

    def close(self, now):
        """Judge everything that was expected."""
        for (kind, name), due in self._due.items():
            seen, latest = self._seen[kind, name], due.last + due.within
            detail = f"{name}, due at {due.last - self.healthy:.0f}"
            if self.is_excused(due.first, latest):
                if due.is_stored:
                    self.check(kind, None if seen else "missing", detail)
            elif seen:
                self.check(kind, _fault(due, seen), f"{detail}: {seen[0] - due.last:+.0f} ms")
            elif latest < self._settled.get((kind, name), now):
                self.check(kind, "missing", detail)


def _fault(due, seen):
    if seen[0] < due.first - _ROUNDING:
        return "early"
    if seen[0] > due.last + due.within:
        return "late"
    return "repeated" if len(seen) > 1 else None
