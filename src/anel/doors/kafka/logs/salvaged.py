"""One log after damage (`anel.doors.kit.backups.mending`).

Lost offsets become gaps, which consumers pass as they pass those of compaction. The batches of a
transaction whose outcome is lost are removed. No offset is given out twice.
"""

from collections.abc import Iterator
from heapq import merge
from typing import NamedTuple

from anel.data.schema.schema import KAFKA
from anel.doors.kafka.logs import batches
from anel.doors.kafka.logs.batches import CONTROL, TRANSACTIONAL, Header
from anel.doors.kafka.logs.commands import Part, Policy
from anel.doors.kafka.logs.parts import LOG_PARTS, place_of
from anel.doors.kafka.logs.rows import (
    DELETED,
    DUE,
    HEAD,
    WRITERS,
    Abort,
    Head,
    LogRows,
    StoredBatch,
    abort_row,
    batch_row,
    part_row,
)
from anel.doors.kafka.logs.transactions import is_abort_marker
from anel.doors.kit.backups.mending import Remains, rows_of
from anel.programs.program import Moment
from anel.programs.rows import Rows

PARTS = f"{KAFKA}.{LOG_PARTS}"
_BATCHES, _MARKS, _PARTS = map(rows_of, (b"b", b"m", b"p"))
_OFFSET_MAX = (1 << 63) - 1


class _Span(NamedTuple):
    """A part or a batch, with the offsets from `first` up to `end`, and the suffix of its row."""

    first: int
    end: int
    suffix: bytes
    size_bytes: int
    greatest_ms: int


def remove_log(log: Remains) -> bool:
    """Remove a log with its parts, and return whether it was still in use."""
    for _, part in log.objects(_PARTS, Part):
        log.mender.remains(PARTS, place_of(log.key, part.name)[0]).remove()
    log.remove()
    return any(suffix != DELETED for suffix, _ in log.rows())


def mend_log(log: Remains, policy: Policy, name: str) -> None:
    mender, stored = log.mender, log.get(HEAD, Head)
    if stored is None and not (log.has_hole(HEAD) or (log.is_hit(HEAD) and any(log.rows()))):
        return
    parts, rows = list(_parts(log)), _Batches(log, stored)
    spans = list(merge(parts, rows.spans))
    head = stored or _new_head(log, policy, parts, spans)
    dropped = {span.suffix for span in parts if _lacks_bytes(log, span)} | rows.undecided
    lost = [(span.first, span.end) for span in spans if span.suffix in dropped]
    starts, ends = (
        [head.start, *(it.end for it in spans)],
        [*(it.first for it in spans), head.end],
    )
    lost += (gap for gap in zip(starts, ends, strict=True) if _is_lost(log, head, *gap))
    for first, end in _joined(lost, head.start) if stored or spans else ():
        mender.report(f"offsets {first} to {end - 1} of {name}")
    if stored is None:
        mender.report(
            f"the bounds of {name}, and any records before offset {head.start}; new ones begin at {head.end}"
        )
    elif not (lost or log.has_hole()):
        return
    if stored is not None and log.has_hole(WRITERS):
        mender.report(f"possibly the sequences by which {name} detects a repeated batch")
    for suffix in sorted(dropped):
        log.remove(suffix)
    head.size_bytes = sum(it.size_bytes for it in spans if it.suffix not in dropped)
    head.moved_bytes = sum(it.size_bytes for it in parts if it.suffix not in dropped)
    head.clean_bytes = min(head.clean_bytes, head.size_bytes)
    head.last_abort = max(head.last_abort, rows.last_abort)
    if any(end == head.end for _, end in lost):
        _mark_end(log, head)
    if stored is None or log.has_hole(_MARKS):  # They only make searches by time faster.
        log.remove(_MARKS)
        head.first_mark = head.next_mark
    head.due_ms = mender.now_ms
    log.put(DUE, head.due_ms, due_ms=head.due_ms)
    log.put(HEAD, head)


def _parts(log: Remains) -> Iterator[_Span]:
    for suffix, it in log.objects(_PARTS, Part):
        yield _Span(it.first_offset, it.last_offset + 1, suffix, it.size_bytes, it.greatest_ms)


def _lacks_bytes(log: Remains, span: _Span) -> bool:
    part = log.get(span.suffix, Part)
    assert part is not None
    key, suffix = place_of(log.key, part.name)
    return log.mender.remains(PARTS, key).lacks(suffix)


def _is_lost(log: Remains, head: Head, first: int, end: int) -> bool:
    """Return whether the damage, rather than compaction, may have left a gap."""
    if not head.policy.compacts:
        return first < end
    return any(log.has_hole((row(first), row(end))) for row in (batch_row, part_row))


def _joined(gaps: list[tuple[int, int]], start: int) -> list[tuple[int, int]]:
    joined: list[tuple[int, int]] = []
    for first, end in sorted(gaps):
        if joined and joined[-1][1] == first:
            joined[-1] = joined[-1][0], end
        elif end > start:
            joined.append((max(first, start), end))
    return joined


def _new_head(log: Remains, policy: Policy, parts: list[_Span], spans: list[_Span]) -> Head:
    end = spans[-1].end if spans else 0
    # A part is older than any batch in a row.
    later_rows = (batch_row,) if len(spans) > len(parts) else (batch_row, part_row)
    if not spans or any(log.has_hole((row(end), row(_OFFSET_MAX))) for row in later_rows):
        end = max(end, log.mender.now_ms * 1000)  # No log has had a record each microsecond.
    start = spans[0].first if spans else end - 1
    return Head(
        policy,
        start,
        end,
        trimmed=start,
        dirty=start,
        greatest_ms=max((span.greatest_ms for span in spans), default=-1),
        moved=parts[-1].end if parts else 0,
    )


def _mark_end(log: Remains, head: Head) -> None:
    """Give the last offset a batch without records, or consumers would never reach the end."""
    last, now_ms = head.end - 1, log.mender.now_ms
    batch, rows = batches.build(Header(last), b""), LogRows(Rows({}), Moment(1, now_ms, 0))
    rows.put_batch(last, now_ms, batch)
    log.put_row(*rows.records()[0])
    head.size_bytes += len(batch)
    head.moved = min(head.moved, last)


class _Batches:
    """Reads the batches in a log's rows, and writes the lost rows of aborts again.

    Attributes:
        undecided: The rows of the batches whose transaction has lost its marker, and may have
            been aborted.
    """

    def __init__(self, log: Remains, head: Head | None) -> None:
        self._log = log
        self._open: dict[int, list[_Span]] = {}  # By producer id.
        self.spans: list[_Span] = []
        self.undecided: set[bytes] = set()
        self.last_abort = -1
        for suffix, raw in log.rows(_BATCHES):
            self._add(suffix, StoredBatch(raw))
        self._pass_gap(head.end if head else _OFFSET_MAX)
        if head is None:  # Nothing would ever end the transactions that it listed.
            self.undecided.update(it.suffix for spans in self._open.values() for it in spans)

    def _add(self, suffix: bytes, batch: StoredBatch) -> None:
        header = batch.header
        first, producer = header.base_offset, header.producer_id
        self._pass_gap(first)
        span = _Span(
            first, header.last_offset + 1, suffix, len(batch.data), header.max_timestamp
        )
        self.spans.append(span)
        if header.attributes & CONTROL:
            ended = self._open.pop(producer, None)
            if ended and is_abort_marker(batch.data):
                self.last_abort = first
                if self._log.lacks(abort := abort_row(producer, first)):
                    self._log.put(abort, Abort(ended[0].first, first))
        elif header.attributes & TRANSACTIONAL:
            self._open.setdefault(producer, []).append(span)

    def _pass_gap(self, end: int) -> None:
        first, log = self.spans[-1].end if self.spans else 0, self._log
        if log.has_hole((batch_row(first), batch_row(end))):
            for producer in list(self._open):
                aborts = abort_row(producer, first), abort_row(producer, end)
                if log.has_hole(aborts) or any(log.rows(aborts)):
                    self.undecided.update(span.suffix for span in self._open.pop(producer))
