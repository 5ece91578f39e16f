"""Judges an event by its results beside N and 10 N."""

from bench.growth.events import Event, Result
from bench.meter import Cost

SMALL_RATIO_MAX, LINEAR_RATIO_MAX = 2, 12
# A cost at N counts as at least this, since idle nodes and their caches make less unrepeatable.
NOISE = Cost(cpu=0.1, read=2, written=2, sent=0.25)
CPU_S_PER_MILLION_MAX = 3
STALL_MS_MAX = 100


def grown(event: Event, small: Result, large: Result) -> list[str]:
    """List the counters that have grown by more than the event's ratio."""
    ratio = SMALL_RATIO_MAX if event.is_small else LINEAR_RATIO_MAX
    counters = zip(Cost._fields, small.cost, large.cost, NOISE, strict=True)
    return [
        name for name, before, after, noise in counters if after > ratio * max(before, noise)
    ]


def cpu_s_per_million(small: Result, large: Result, added: int) -> float:
    return (large.cost.cpu - small.cost.cpu) / added * 1e6


def faults(event: Event, small: Result, large: Result, added: int) -> list[str]:
    """List the counters that have grown too much beside so many added keys or objects."""
    is_cheap = cpu_s_per_million(small, large, added) < CPU_S_PER_MILLION_MAX
    excused = event.may_grow if is_cheap and large.stall_ms < STALL_MS_MAX else ()
    return [name for name in grown(event, small, large) if name not in excused]
