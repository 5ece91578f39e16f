"""Reissues a server-stamped batch as a whole, so that its partitions keep one timestamp.

::

    no part is hidden                   reply
    hidden by a timestamp in the past   write all parts again at the present time, logged anew
    hidden by one in the future         write only that part again, just above what hides it
    a reissue fails                     WriteTimeout or WriteFailed, since an issue was applied

If each part were reissued alone, two concurrent batches could each win in some partitions. Every
issue of a logged batch is applied wholly in the end, so the latest issue wins in all of them.

Source: CORRECTNESS 9; decision 0182.
"""

from collections.abc import Callable, Sequence
from typing import TypeAlias

from anel.coordinator.batches.batch import Part, Slices
from anel.coordinator.services import Failure, Services
from anel.coordinator.write import Hidden, Written, failure_of_reissue
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import MUTATION_TABLE, prefix_of_key, restamp
from anel.data.timestamp import CEILING_STEP_US, DRIFT_US
from anel.internode.messages import NO_DOMINANT
from anel.limits import REISSUES_MAX

Issue: TypeAlias = Callable[[Sequence[Part], Written, Hidden], None]
"""Writes the parts of a batch once, and reports those that are hidden before it ends."""

# How far a peer's timestamps can be ahead of this node's wall clock: the peer's clock may be fast,
# and it starts at its ceiling.
PEER_LEAD_US = DRIFT_US + CEILING_STEP_US


class ServerStampedBatch:
    """A batch of several partitions, from its first issue until the reply.

    Args:
        write_type: The CQL write type to report if a reissue fails.
    """

    __slots__ = (
        "_dominants",
        "_done",
        "_hidden",
        "_issue",
        "_level",
        "_parts",
        "_reissues",
        "_services",
        "_write_type",
    )

    def __init__(
        self,
        services: Services,
        parts: Sequence[Part],
        level: ConsistencyLevel,
        *,
        issue: Issue,
        done: Written,
        write_type: str,
    ) -> None:
        self._services = services
        self._parts = parts
        self._level = level
        self._issue = issue
        self._done = done
        self._write_type = write_type
        self._reissues = 0
        # By partition, the greatest timestamp that hides the latest issue, and any issue so far.
        self._hidden: dict[bytes, int] = {}
        self._dominants: dict[bytes, int] = {}

    def start(self) -> None:
        """Write the batch with its original timestamp."""
        self._issue(self._parts, self._on_written, self._on_hidden)

    def _on_hidden(self, mutation: bytes, dominant: int) -> None:
        prefix = _prefix_of(mutation)
        self._hidden[prefix] = max(dominant, self._hidden.get(prefix, dominant))

    def _on_written(self, failure: Failure | None) -> None:
        if failure is not None and self._reissues:
            self._done(failure_of_reissue(failure, self._level, self._write_type))
        elif failure is not None or not self._hidden or self._reissues == REISSUES_MAX:
            # The first issue revealed all writes that were acknowledged before it began.
            # Whatever hides a later one is concurrent, and may win.
            self._done(failure)
        elif wait_ms := self._wait_ms():
            services = self._services
            services.env.set_timer(wait_ms, services.replica.tracer.bind(self._reissue))
        else:
            self._reissue()

    def _wait_ms(self) -> int:
        """Return the time until the clock has passed the hiding timestamps that a peer may have chosen.

        Acks carry the replicas' clocks, so this is nearly always 0. But after a restart, a replica
        can hold a part of another batch with a timestamp that no running clock has reached.
        """
        last_us, wall_us = self._services.clock.last_us, self._services.env.wall_us()
        near = [
            dominant
            for dominant in self._hidden.values()
            if max(last_us, wall_us) < dominant <= wall_us + PEER_LEAD_US
        ]
        # Timers count whole milliseconds, and may fire up to one early.
        return (max(near) - wall_us) // 1000 + 2 if near else 0

    def _reissue(self) -> None:
        services = self._services
        hidden, self._hidden = self._hidden, {}
        self._dominants |= hidden
        self._reissues += 1
        now = services.clock.now()
        if min(hidden.values()) < now:
            parts = self._parts
        else:
            parts = [part for part in self._parts if _prefix_of(part.mutation) in hidden]
        services.counters.reissues += len(parts)
        restamped: list[Part] = []

        def add(part: Part) -> None:
            mutation = restamp(part.mutation, self._timestamp_of(part, now), now)
            restamped.append(Part(services.present(part.keyspace), mutation))
            if len(restamped) == len(parts):
                self._issue(restamped, self._on_written, self._on_hidden)

        Slices(services, parts, add).go_on()

    def _timestamp_of(self, part: Part, now: int) -> int:
        """Return `now`, unless something that is dated in the future hides this very part.

        In any other partition, such a timestamp would hide the writes that clients send until then.
        """
        return max(now, self._dominants.get(_prefix_of(part.mutation), NO_DOMINANT) + 1)


def _prefix_of(mutation: bytes) -> bytes:
    return prefix_of_key(mutation[MUTATION_TABLE.start :])
