"""Reads the state of a log's producers for admin tools.

It reads rows directly, without a program, so the result is not a consistent snapshot.
"""

from typing import NamedTuple

from anel.data import row
from anel.data.mutation import suffix_in
from anel.doors.kafka.logs.access import LOGS
from anel.doors.kafka.logs.rows import (
    HEAD,
    WRITERS,
    Head,
    OpenTransaction,
    Writer,
    producer_id_in,
)
from anel.doors.kafka.tables import own_table, partition_prefix
from anel.doors.kit.backend import Page
from anel.doors.kit.object_rows import object_in
from anel.doors.kit.ring import Ring, Scan
from anel.limits import KAFKA_PRODUCER_EXPIRY_MS, KAFKA_SLICE_BATCHES


class KnownProducer(NamedTuple):
    """A producer that has written to a log; `active_ms` is the time of its last batch or marker."""

    id: int
    writer: Writer
    active_ms: int


async def open_transactions(ring: Ring, key: bytes) -> dict[int, OpenTransaction]:
    """Return the transactions that are open in a log, by producer id."""
    table = own_table(ring.backend, LOGS)
    raw = await ring.read_row(table, partition_prefix(table, key) + HEAD)
    return (object_in(raw, Head, ring.backend.now_ms()) or Head()).transactions


def scan_producers(ring: Ring, key: bytes) -> Scan:
    """Read the rows of a log's producers; `producers_in` decodes each page."""
    table = own_table(ring.backend, LOGS)
    start, end = (partition_prefix(table, key) + each for each in WRITERS)
    return ring.scan(table, start, end, rows_max=KAFKA_SLICE_BATCHES)


def producers_in(page: Page, now_ms: int) -> list[KnownProducer]:
    found = []
    for key, raw in page.rows:
        if writer := object_in(raw, Writer, now_ms):
            (cell,) = row.live(row.decode(raw), now_ms).cells.values()
            active_ms = cell.expiry_ms - KAFKA_PRODUCER_EXPIRY_MS
            found.append(KnownProducer(producer_id_in(suffix_in(key)), writer, active_ms))
    return found
