"""A restore warns of a topic's retention by its first records, whatever the log's head has noted."""

from types import SimpleNamespace

import pytest

from anel.data.schema.schema import KAFKA
from anel.doors.kafka import restored
from anel.doors.kafka.logs import commands
from anel.doors.kafka.logs.access import LOGS
from anel.doors.kafka.topics.catalog import CATALOG_KEY, TOPICS
from anel.doors.kafka.topics.evaluator import topic_row
from anel.doors.kafka.topics.topic import Topic
from anel.doors.kit.backups.objects import Reader, partition_prefix
from anel.doors.kit.object_rows import object_row
from tests.unit.doors.kafka.logs_in_memory import HOUR_MS, Log

RETENTION_MS = 10 * HOUR_MS
TOPIC = Topic("t", bytes(16), 1, {"retention.ms": str(RETENTION_MS)})


def warns(log, now_ms):
    """Return whether a restore of the log's present rows at that time names their retention."""
    partitions = {
        TOPICS: (CATALOG_KEY, {topic_row("t"): object_row(TOPIC)}),
        LOGS: (TOPIC.log_key(0), log.rows),
    }

    def table(_, name):
        return SimpleNamespace(
            keyspace=KAFKA, name=name, row_expiry=None, has_elements=False, dropped={}
        )

    def records(table, start, end):
        key, rows = partitions[table.name]
        own = ((partition_prefix(key) + suffix, raw) for suffix, raw in sorted(rows.items()))
        return (each for each in own if start < each[0] < end)

    backup = SimpleNamespace(records=records, schema=SimpleNamespace(table=table))
    return any(restored.TOPIC.expiries(Reader(backup, log.now_ms, now_ms), None))


def check_expires_with_the_last_append(log):
    assert not warns(log, log.now_ms + RETENTION_MS - 1)
    assert warns(log, log.now_ms + RETENTION_MS)


def test_a_backup_just_after_a_compaction_has_no_expired_records(monkeypatch):
    settings = {"cleanup_policy": "compact,delete", "max_compaction_lag_ms": 0}
    log = Log(monkeypatch, retention_ms=RETENTION_MS, **settings)
    log.append((b"k", b"old"))
    log.now_ms += HOUR_MS
    log.append((b"k", b"new"))
    log.clean()
    assert log.pairs() == [(b"k", b"new")]
    check_expires_with_the_last_append(log)


@pytest.mark.parametrize("segment_bytes", [1 << 30, 800], ids=["rows", "parts"])
def test_deleted_records_that_are_still_stored_do_not_count(monkeypatch, segment_bytes):
    log = Log(monkeypatch, retention_ms=RETENTION_MS, segment_bytes=segment_bytes)
    for _ in range(2):
        log.now_ms += HOUR_MS
        log.append((b"k", bytes(1000)))
        log.pass_time(0)
    assert bool(log.ring.live()) == (segment_bytes == 800)
    log.run_command(commands.Truncate(1))
    check_expires_with_the_last_append(log)
