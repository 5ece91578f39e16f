"""Counts a node's requests and their failures, and bounds those in flight.

Doors reach the data only through the public methods of the coordinator and of the program runner.
Each of these begins with `Permits.admit`, so every door and every engine is counted alike. The
permit takes the place of the request's callback, so the answer itself gives the permit back, and
the code that serves the request knows nothing of it.

If each operation counted itself, one missed decrement would slowly close its node. A weak reference
could return the permit of a request that is never answered, but would hide that bug from the
storms.
"""

from collections.abc import Callable
from typing import Literal, get_args

from anel.errors import (
    AnelError,
    OutcomeUnknown,
    Overloaded,
    ReadFailed,
    ReadTimeout,
    RequestFailed,
    RequestRefused,
    Unavailable,
    WriteFailed,
    WriteTimeout,
)

Kind = Literal["writes", "reads", "pages", "truncates", "batches"]

# Exported as 0 from the start: Prometheus sees no increase in the first sample of a series.
_EXPECTED = (
    Unavailable,
    Overloaded,
    WriteTimeout,
    WriteFailed,
    ReadTimeout,
    ReadFailed,
    OutcomeUnknown,
)


class Permit[Outcome, *Details]:
    """Counts as `weight` requests in flight until it is called, and passes that call to `done`.

    Work that must not be refused, such as a step of an admitted request, creates its permit
    directly. The failure of such work is not counted, since no door receives it.
    """

    __slots__ = ("_done", "_is_counted", "_permits", "_weight")

    def __init__(
        self,
        permits: Permits,
        done: Callable[[Outcome, *Details], None],
        weight: int = 1,
        is_counted: bool = False,
    ) -> None:
        self._permits, self._done = permits, done
        self._weight, self._is_counted = weight, is_counted
        permits.in_flight += weight

    def __call__(self, outcome: Outcome, *details: *Details) -> None:
        self._permits.in_flight -= self._weight
        if self._is_counted and isinstance(outcome, AnelError):
            self._permits.count_failure(outcome)
        self._done(outcome, *details)


class Permits:
    """The requests of this node's doors since it started.

    Attributes:
        in_flight: The number of requests that have not been answered yet.
        limit: While so many are in flight, new ones get `Overloaded`.
        begun: The number of requests of each kind.
        failed: How many failed, by error code. An invalid request is the client's fault, and is
            not counted here.
    """

    __slots__ = ("_faults", "begun", "failed", "in_flight", "limit")

    def __init__(self, limit: int) -> None:
        self.in_flight = 0
        self.limit = limit
        self.begun: dict[Kind, int] = dict.fromkeys(get_args(Kind), 0)
        self.failed = {error.code: 0 for error in _EXPECTED}
        self._faults: dict[str, int] = {}

    def admit[Outcome](
        self, kind: Kind | None, done: Callable[[Outcome | Overloaded], None], weight: int = 1
    ) -> Permit[Outcome | Overloaded] | None:
        """Return the callback to use in place of `done`, or None after refusing the request.

        Args:
            kind: None for a request that the metrics leave out, or have counted already.
        """
        if kind is not None:
            self.begun[kind] += 1
        if self.in_flight < self.limit:
            return Permit(self, done, weight, kind is not None)
        refusal = Overloaded(
            f"{self.in_flight} requests are already in flight on this node (limit "
            f"{self.limit}); nothing was done, retry after a pause"
        )
        if kind is not None:
            self.count_failure(refusal)
        done(refusal)
        return None

    def count_failure(self, error: AnelError) -> None:
        if isinstance(error, RequestRefused):
            return
        self.failed[error.code] = self.failed.get(error.code, 0) + 1
        if not (isinstance(error, RequestFailed) and error.is_clients_fault):
            self._faults[error.code] = self._faults.get(error.code, 0) + 1

    def take_faults(self) -> dict[str, int]:
        """Return how many requests have failed through the ring's fault since the last call."""
        faults, self._faults = self._faults, {}
        return faults
