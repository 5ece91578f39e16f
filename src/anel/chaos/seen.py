"""Statistics of clients during a run: latencies, errors and the longest unavailability."""

from collections import Counter
from dataclasses import dataclass, field
from typing import Any

from anel.limits import NS_PER_MS


@dataclass(slots=True)
class Seen:
    """The statistics of one workload's clients.

    Attributes:
        answered_ms: The latency of each successful request.
        errors: The number of failed requests, by error.
        unanswered_ms: The longest time that a client went unserved: from the start of its first
            failed request to the end of its next successful one.
    """

    answered_ms: list[float] = field(default_factory=list)
    errors: Counter[str] = field(default_factory=Counter)
    unanswered_ms: float = 0.0

    def facts(self) -> dict[str, Any]:
        """Return the statistics for the JSON report."""
        times = sorted(self.answered_ms)
        return {
            "answered": len(times),
            "p50_ms": quantile(times, 0.50),
            "p99_ms": quantile(times, 0.99),
            "longest_ms": quantile(times, 1.0),
            "errors": dict(self.errors.most_common()),
            "longest_unavailability_ms": round(self.unanswered_ms, 1),
        }


class ClientRecord:
    """Records one client's successes and failures in the shared `Seen` of its workload."""

    def __init__(self, seen: Seen) -> None:
        self._seen = seen
        self._in_vain_since: int | None = None

    def answered(self, began_ns: int, ended_ns: int) -> None:
        seen = self._seen
        seen.answered_ms.append((ended_ns - began_ns) / NS_PER_MS)
        if self._in_vain_since is not None:
            waited_ms = (ended_ns - self._in_vain_since) / NS_PER_MS
            seen.unanswered_ms = max(seen.unanswered_ms, waited_ms)
            self._in_vain_since = None

    def failed(self, began_ns: int, name: str) -> None:
        self._seen.errors[name] += 1
        if self._in_vain_since is None:
            self._in_vain_since = began_ns


def quantile(times: list[float], part: float) -> float:
    """Return the `part` quantile of sorted times; 0 if there are none."""
    return round(times[min(len(times) - 1, int(part * len(times)))], 1) if times else 0.0
