"""A restored topic keeps its retention, and the restore warns of it by the topic's first records."""

from types import SimpleNamespace

import pytest

from anel.data.schema.schema import KAFKA
from anel.doors.kafka import restored
from anel.doors.kafka.logs import commands
from anel.doors.kafka.logs.access import LOGS
from anel.doors.kafka.topics.catalog import CATALOG_KEY, TOPICS
from anel.doors.kafka.topics.evaluator import topic_row
from anel.doors.kafka.topics.topic import Topic
from anel.doors.kit.backups.objects import Reader, Wanted, partition_prefix
from anel.doors.kit.object_rows import object_in, object_row
from anel.env import NodeId
from tests.unit.doors.kafka.logs_in_memory import HOUR_MS, Log

RETENTION_MS = 10 * HOUR_MS
TOPIC = Topic("t", bytes(16), 1, {"retention.ms": str(RETENTION_MS)})


def backup_of(topic, log):
    partitions = {
        TOPICS: (CATALOG_KEY, {topic_row("t"): object_row(topic)}),
        LOGS: (topic.log_key(0), log.rows),
    }

    def table(_, name):
        return SimpleNamespace(
            keyspace=KAFKA, name=name, row_expiry=None, has_elements=False, dropped={}
        )

    def records(table, start, end):
        key, rows = partitions[table.name]
        own = ((partition_prefix(key) + suffix, raw) for suffix, raw in sorted(rows.items()))
        return (each for each in own if start < each[0] < end)

    return SimpleNamespace(records=records, schema=SimpleNamespace(table=table))


def warns(log, now_ms):
    """Return whether a restore of the log's present rows at that time names their retention."""
    return any(restored.TOPIC.expiries(Reader(backup_of(TOPIC, log), log.now_ms, now_ms), None))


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


@pytest.mark.parametrize("wanted", [None, Wanted("topic", "t", "copy")], ids=["all", "as"])
def test_a_limit_that_is_lifted_in_the_backup_does_not_return(monkeypatch, wanted):
    log, node = Log(monkeypatch), NodeId(b"a")
    limits = {"retention.bytes": 5, "retention.ms": RETENTION_MS}
    defaults = {name: str(limit) for name, limit in limits.items()}
    limited = Topic("t", bytes(16), 1, defaults=defaults).with_settings({})
    lifted = limited.raised_to(limits | {"retention.bytes": -1}, node)
    reader = Reader(backup_of(lifted, log), log.now_ms, log.now_ms)
    (found,) = restored.TOPIC.find(reader, wanted)
    topic = object_in(found.root.raw, Topic, log.now_ms)
    assert topic.raised_to(limits, node).settings == {"retention.ms": str(RETENTION_MS)}
