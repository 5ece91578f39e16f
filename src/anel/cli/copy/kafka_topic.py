"""Copies and compares the records and settings of one topic.

The copy creates a topic with the settings `_HOLDING`, under which the target deletes, compacts and
refuses nothing. Only such a topic is written to, and it gets its own settings once it agrees.
"""

import time
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import chain

from anel.cli.copy.kafka_matching import Match, match_last_values, match_records
from anel.cli.copy.kafka_server import Record, Server
from anel.cli.copy.kafka_wire import refusal
from anel.cli.copy.kafka_writer import RECORD_BYTES_MAX, Writer
from anel.cli.copy.report import MISSING, Report

UNFINISHED = str(2**62)  # As `retention.bytes`, it marks a topic that a copy has begun.
_FOR_EVER = str(2**63 - 1)
_HOLDING = {
    "cleanup.policy": "delete",
    "retention.ms": "-1",
    "retention.bytes": UNFINISHED,
    "max.message.bytes": str(RECORD_BYTES_MAX),
    "message.timestamp.type": "CreateTime",
    "message.timestamp.before.max.ms": _FOR_EVER,
    "message.timestamp.after.max.ms": _FOR_EVER,
}
_KEPT = (*_HOLDING, "delete.retention.ms", "min.compaction.lag.ms", "max.compaction.lag.ms")
_IN_SYNC = "min.insync.replicas"
# What a log adds at most to a record in a batch of ordinary size, and to a header.
_RECORD_OVERHEAD_BYTES, _HEADER_OVERHEAD_BYTES = 24, 6


class TopicCopy:
    """Its methods raise a `KafkaException` if the topic cannot be copied or compared.

    Attributes:
        is_unfinished: Whether the target has the topic under the holding settings.
        translated: For each partition that agrees, see `Match.translated`.
    """

    def __init__(
        self, source: Server, target: Server, report: Report, name: str, target_name: str
    ) -> None:
        self._source, self._target, self._report = source, target, report
        self.name, self.target_name, self.subject = name, target_name, f"topic {name}"
        self._id, self._partitions, self._replicas = source.describe(name)
        settings = source.settings(name)
        self._wanted = {
            each: settings.values[each] for each in _KEPT if each in settings.values
        }
        self._left_out = sorted(set(settings.own) - {*_KEPT, _IN_SYNC})
        self._in_sync = int(settings.values.get(_IN_SYNC, 1))
        if self._wanted["retention.bytes"] == UNFINISHED:
            raise refusal("the source has only an unfinished copy of it")
        self._policies = self._wanted["cleanup.policy"].split(",")
        self._offsets: list[range] = []
        self._compared: list[range] = []  # The target's offsets.
        self._oldest_ms = float("inf")
        self._sizes_bytes = [0] * self._partitions
        self._is_new = self.is_unfinished = False
        self.translated: dict[int, dict[int, range]] = {}

    def create(self) -> None:
        self._target.create(self.target_name, self._partitions, _HOLDING)
        self._is_new = True

    def inspect_target(self) -> None:
        source, target = self._source, self._target
        topic_id, partitions, replicas = target.describe(self.target_name)
        if topic_id and (topic_id, target.cluster_id) == (self._id, source.cluster_id):
            raise refusal("the source and the target are the same cluster")
        if partitions != self._partitions:
            raise refusal(
                f"it has {partitions} partitions at the target, not {self._partitions}"
            )
        present = target.settings(self.target_name).values
        self.is_unfinished = present["retention.bytes"] == UNFINISHED
        for name, wanted, actual in (
            ("the replication factor", self._replicas, replicas),
            (_IN_SYNC, self._in_sync, int(present.get(_IN_SYNC, 1))),
        ):
            if actual < wanted:
                self._report.note(
                    f"{self.subject}: {name} is {actual} at the target, not {wanted}"
                )

    def adopt_if_unused(self) -> None:
        """Begin a copy into a topic that exists at the target, if it has never had a record.

        Only by creating the topic first can an operator choose its replication factor.
        """
        if self.is_unfinished or any(each.stop for each in self._target_offsets()):
            return
        if any(self._source.offsets(self.name, self._partitions)):
            for name, value in self._other_settings().items():
                self._report.removing(self.subject, f"the target's {name}={value}")
            self._target.change(self.target_name, _HOLDING)
            self.is_unfinished = True

    def _target_offsets(self) -> list[range]:
        return self._target.offsets(self.target_name, self._partitions)

    def copy(self, writer: Writer) -> None:
        """Append to each partition the records behind those that an earlier run has copied."""
        if not self._is_new:
            writer.fence(self.target_name, self._partitions)
        present = self._target_offsets()
        self._begin("copying")
        for number in range(self._partitions):
            originals = self._originals(number)
            match = match_records(originals, self._copies(number, present), (), 0)
            if self._has_foreign_records(number, match):
                raise refusal(f"partition {number} has other records at the target")
            if match.missing is not None:
                rest = chain([match.missing], originals)
                self._report.count(copied=writer.append(self.target_name, number, rest))

    def _has_foreign_records(self, number: int, match: Match) -> bool:
        if "compact" not in self._policies:
            return self._surplus_of(number, match) > 0
        # The source may have compacted some away, but each had an offset before the next to copy.
        reached = self._offsets[number].stop if match.missing is None else match.missing[0]
        return match.leading + match.found + match.surplus > reached

    def compare(self, offsets: Iterable[tuple[int, int]]) -> None:
        """Compare the records, and translate these pairs of a partition and an offset."""
        wanted: list[list[int]] = [[] for _ in range(self._partitions)]
        for number, offset in offsets:
            if number < self._partitions:
                wanted[number].append(offset)
        present = self._compared = self._target_offsets()
        self._begin("comparing")
        for number in range(self._partitions):
            subject = f"{self.subject}, partition {number}"
            match = self._match(subject, number, present, wanted[number])
            self._report.count(compared=match.found)
            if how := self._difference(number, match):
                self._report.differs(subject, how)
                continue
            self.translated[number] = match.translated
            if match.leading:
                for offset, right in match.translated.items():
                    if right.start == 0 and offset >= self._offsets[number].start:
                        # The group has read those older records.
                        match.translated[offset] = right[-1:]
                self._report.note(
                    f"{subject}: the source has deleted the first {match.leading:,} of the "
                    "target's records"
                )

    def _match(
        self, subject: str, number: int, present: list[range], wanted: list[int]
    ) -> Match:
        originals = partial(self._originals, number, measures=True)
        copies, end = partial(self._copies, number, present), present[number].stop
        match = match_records(originals(), copies(), wanted, end)
        if "compact" not in self._policies:
            return match
        if self.is_unfinished and (match.missing or self._has_foreign_records(number, match)):
            return match  # The target has not compacted anything yet.
        if match.missing is None and not match.leading + match.surplus:
            return match
        self._report.note(
            f"{subject}: the two sides are compacted differently, so only each key's last "
            "record is compared"
        )
        last = match_last_values(originals(), copies(), wanted, end)
        if match.missing is None:
            last.translated = match.translated  # These skip no superseded record.
        return last

    def _deleted_max(self, number: int) -> int:
        """Return how many records the source may have deleted from a partition's beginning."""
        # Retention goes on during the copy, so the start is read again.
        return self._source.start(self.name, number) if "delete" in self._policies else 0

    def _surplus_of(self, number: int, match: Match) -> int:
        """Return how many records only the target has, unless the source has deleted them."""
        if match.leading and match.leading > self._deleted_max(number):
            return match.leading + match.surplus
        return match.surplus

    def _difference(self, number: int, match: Match) -> str | None:
        surplus = self._surplus_of(number, match)
        if match.missing is not None:
            if match.surplus or (match.leading and not match.found):
                return f"the record at offset {match.missing[0]} is changed or {MISSING}"
            return f"the records from offset {match.missing[0]} on are {MISSING}"
        if surplus > match.surplus:
            return (
                f"the source lacks {surplus:,} of the target's records, from its beginning on"
            )
        if surplus:
            return (
                f"the source lacks {surplus:,} of the target's records, from its offset "
                f"{match.first_surplus} on"
            )
        return None

    @property
    def agrees(self) -> bool:
        return len(self.translated) == self._partitions

    def check_source_is_still(self) -> None:
        if self._source.describe(self.name)[:2] != (self._id, self._partitions):
            raise refusal("the source has replaced it or added partitions during the copy")
        now = self._source.offsets(self.name, self._partitions)
        if [each.stop for each in now] != [each.stop for each in self._offsets]:
            raise refusal("the source has got further records: stop its producers")

    def _begin(self, step: str) -> None:
        self._offsets = self._source.offsets(self.name, self._partitions)
        self._report.begin(f"{step} {self.subject}", sum(map(len, self._offsets)))

    def _originals(self, number: int, *, measures: bool = False) -> Iterator[Record]:
        """Read the source, show the progress, and optionally measure its age and size."""
        offsets = self._offsets[number]
        self._sizes_bytes[number], position = 0, offsets.start
        for page in self._source.pages(self.name, number, offsets):
            if measures:
                times_ms = (content[3] for _, content in page if content[3] >= 0)
                self._oldest_ms = min(self._oldest_ms, min(times_ms, default=self._oldest_ms))
                if int(self._wanted["retention.bytes"]) >= 0:
                    self._sizes_bytes[number] += sum(map(_size_bytes, page))
            self._report.advance(keys=page[-1][0] + 1 - position)
            position = page[-1][0] + 1
            yield from page

    def _copies(self, number: int, present: list[range]) -> Iterator[Record]:
        return chain.from_iterable(
            self._target.pages(self.target_name, number, present[number])
        )

    def finish_if_agreed(self) -> None:
        """Apply the topic's own settings, but no retention that would delete what was copied."""
        if not self.agrees:
            return
        if self._target_offsets() != self._compared:
            raise refusal("the target has got further records since its comparison")
        settings = dict(self._wanted)
        needed = {"retention.bytes": float(max(self._sizes_bytes))}
        if not self._target.is_anel:  # Anel counts a record's age from its arrival.
            needed["retention.ms"] = 1000 * time.time() - self._oldest_ms
        for name, amount in needed.items():
            if "delete" in self._policies and 0 <= int(settings[name]) < amount:
                self._report.not_copied(
                    f"{self.subject}, {name}={settings[name]}",
                    "the target might delete records at once, so set it when they may go",
                )
                settings[name] = "-1"
        self._target.change(self.target_name, settings)
        self.is_unfinished = False

    def compare_settings(self) -> None:
        if self.is_unfinished:
            self._report.differs(self.subject, "its copy is unfinished")
            return
        for name, value in self._other_settings().items():
            self._report.deviates(
                self.subject, f"{name} is {value} at the target, not {self._wanted[name]}"
            )
        if self._left_out:
            self._report.note(f"{self.subject}: left out are {', '.join(self._left_out)}")

    def _other_settings(self) -> dict[str, str]:
        present = self._target.settings(self.target_name).values
        values = {name: present.get(name, "unknown") for name in self._wanted}
        return {name: value for name, value in values.items() if value != self._wanted[name]}


def _size_bytes(record: Record) -> int:
    key, value, headers, _ = record[1]
    size_bytes = _RECORD_OVERHEAD_BYTES + len(key or b"") + len(value or b"")
    for name, text in headers or ():
        size_bytes += _HEADER_OVERHEAD_BYTES + len(name.encode()) + len(text or b"")
    return size_bytes
