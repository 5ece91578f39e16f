"""Appends records to a partition in their order, and fences the batches of earlier runs.

All runs share a producer id, and each has a higher epoch. A partition that has seen an epoch
refuses the earlier ones. Records are not written in transactions: those of a killed run would be
aborted and written again, and a consumer with `read_uncommitted` would get both.
"""

import time
from collections.abc import Iterable, Iterator
from functools import cached_property, partial

from confluent_kafka import KafkaError, KafkaException

from anel.cli.copy.endpoint import CONNECT_TIMEOUT_S
from anel.cli.copy.kafka_server import CLIENT_ID, Record, Server, reason_of
from anel.cli.copy.kafka_wire import refusal
from anel.cli.copy.report import Report
from anel.doors.kafka.logs import batches, records
from anel.limits import KAFKA_TRANSACTION_PARTITIONS_MAX

RECORD_BYTES_MAX = 64 << 20  # Far above what brokers are usually set to accept.
_BATCH_BYTES = 512 << 10  # Before compression. It is half of the brokers' usual limit.


class Writer:
    """Has one batch in flight, so an error leaves no hole."""

    def __init__(self, server: Server, report: Report) -> None:
        self._server, self._wire, self._report = server, server.wire, report
        self._name: str | None = CLIENT_ID  # The transactional id, unless it is refused.

    @cached_property
    def _producer(self) -> tuple[int, int]:
        """The producer's id and epoch."""
        deadline_s = time.monotonic() + CONNECT_TIMEOUT_S

        def init() -> tuple[int, int]:
            try:
                return self._wire.init_producer(self._name)
            except KafkaException as error:
                # Kafka says this for ever if it has too few brokers for its transactions' topic.
                is_absent = error.args[0].code() == KafkaError.COORDINATOR_NOT_AVAILABLE
                if self._name and is_absent and time.monotonic() > deadline_s:
                    raise refusal(reason_of(error)) from error
                raise

        try:
            return self._server.with_retries(init)
        except KafkaException as error:
            self._report.note(
                f"the target refuses the transactional id {CLIENT_ID} ({reason_of(error)}), so a "
                "batch that a stalled proxy or broker holds may be stored after a later run"
            )
            self._name = None
            return self._server.with_retries(init)

    def fence(self, topic: str, partitions: int) -> None:
        """Show the partitions a new epoch, by aborting an empty transaction in them."""
        _ = self._producer  # The first attempt shows whether the name is refused.
        if self._name is None:
            return
        with_retries, wire = self._server.with_retries, self._wire
        for first in range(0, partitions, KAFKA_TRANSACTION_PARTITIONS_MAX):
            some = range(first, partitions)[:KAFKA_TRANSACTION_PARTITIONS_MAX]
            with_retries(partial(wire.begin_transaction, self._name, topic, some))
            self._producer = with_retries(partial(wire.init_producer, self._name))

    def append(self, topic: str, partition: int, originals: Iterable[Record]) -> int:
        """Return the number of records, once all are stored. An error leaves only a prefix."""
        count = 0
        try:
            for group in _in_batches(originals):
                header = batches.Header(
                    attributes=records.LZ4,  # Some records fit a broker's limit only compressed.
                    last_offset_delta=len(group) - 1,
                    producer_id=self._producer[0],
                    producer_epoch=self._producer[1],
                    base_sequence=count % batches.SEQUENCES,
                )
                if len(batch := records.pack(header, group)) > RECORD_BYTES_MAX:
                    raise refusal("a record is too large")  # A broker would only hang up.
                self._server.with_retries(
                    partial(self._wire.produce, topic, partition, batch), topic
                )
                count += len(group)
        except KafkaException as error:
            raise refusal(f"partition {partition} is incomplete: {reason_of(error)}") from error
        return count


def _in_batches(originals: Iterable[Record]) -> Iterator[list[records.Record]]:
    group: list[records.Record] = []
    group_bytes = 0
    for _, (key, value, headers, timestamp) in originals:
        packed = records.pack_headers([(name.encode(), text) for name, text in headers or ()])
        size_bytes = (
            records.OVERHEAD_BYTES_MAX + len(key or b"") + len(value or b"") + len(packed)
        )
        if group and group_bytes + size_bytes > _BATCH_BYTES:
            yield group
            group, group_bytes = [], 0
        group.append(records.Record(len(group), timestamp, key, value, packed))
        group_bytes += size_bytes
    if group:
        yield group
