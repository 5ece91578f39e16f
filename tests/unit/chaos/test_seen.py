"""Under test: anel.chaos.seen: what clients saw, in figures."""

from anel.chaos.seen import ClientRecord, Seen
from anel.limits import NS_PER_MS


def test_unavailability_lasts_from_the_first_failure_to_the_next_answer() -> None:
    seen = Seen()
    one, other = ClientRecord(seen), ClientRecord(seen)
    one.answered(0, 5 * NS_PER_MS)
    one.failed(10 * NS_PER_MS, "cut off")
    other.answered(20 * NS_PER_MS, 21 * NS_PER_MS)  # Another client's luck does not help.
    one.failed(300 * NS_PER_MS, "no connection")
    one.answered(400 * NS_PER_MS, 410 * NS_PER_MS)
    assert seen.facts() == {
        "answered": 3,
        "p50_ms": 5.0,
        "p99_ms": 10.0,
        "longest_ms": 10.0,
        "errors": {"cut off": 1, "no connection": 1},
        "longest_unavailability_ms": 400.0,
    }


def test_nothing_seen_has_figures_too() -> None:
    assert Seen().facts()["p99_ms"] == 0.0
