"""Leaks to plant in the product, each of which the short form must find."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any
from unittest.mock import patch

from anel.doors.kafka.groups import evaluator
from anel.storage.records import RecordStore

Planted = AbstractContextManager[Any]


def groups_are_kept() -> Planted:
    """Kafka's groups outlive their last member by ten years. They take a few rows each."""
    return patch.object(evaluator, "KAFKA_GROUP_KEPT_MS", 3_650 * 86_400_000)


def nothing_is_compacted() -> Planted:
    """Purged rows stay in RocksDB's files, where no count of rows sees them."""
    return patch("anel.storage.space.compactor.Compactor._compact", lambda *_, **__: None)


def dropped_tables_are_remembered() -> Planted:
    """A store keeps the summary of each dropped table in memory."""
    drop = RecordStore.drop

    def leaky(store: RecordStore, table: bytes, *more: Any) -> None:
        vars(store).setdefault("remembered", {}).setdefault(table, store.summary(table))
        drop(store, table, *more)

    return patch.object(RecordStore, "drop", leaky)


LEAKS: dict[str, Callable[[], Planted]] = {
    "rows": groups_are_kept,
    "disk": nothing_is_compacted,
    "memory": dropped_tables_are_remembered,
}
