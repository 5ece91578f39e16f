"""Judges an event by its results beside N and 10 N."""

from bench.growth.events import Event, Result
from bench.meter import Cost

SMALL_RATIO_MAX, LINEAR_RATIO_MAX = 2, 12
CHEAP_S_PER_KEY, STALL_MS_MAX = 3e-6, 50  # Below both, a small event may be linear.
# A cost at N counts as at least this, since idle nodes and their caches make less unrepeatable.
NOISE = Cost(cpu=0.1, read=2, written=2, sent=0.25)


def grown(event: Event, small: Result, large: Result, count: int) -> list[str]:
    """List the counters that have grown by more than the event's ratio, beside `count` things."""
    is_cheap = large.cost.cpu < CHEAP_S_PER_KEY * count and large.stall_ms < STALL_MS_MAX
    if event.may_be_linear and is_cheap:
        return []
    ratio = SMALL_RATIO_MAX if event.is_small else LINEAR_RATIO_MAX
    counters = zip(Cost._fields, small.cost, large.cost, NOISE, strict=True)
    return [
        name for name, before, after, noise in counters if after > ratio * max(before, noise)
    ]
