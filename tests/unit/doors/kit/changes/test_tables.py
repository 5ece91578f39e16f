"""Under test: anel.doors.kit.changes.tables, and the topics that Kafka's door makes of it."""

from types import SimpleNamespace

import msgspec
from msgspec.structs import replace

from anel.data.schema.keyspace import Table
from anel.doors.kafka.topics.table_topics import TableTopics
from anel.doors.kit.changes.outbox import RETENTION_MS, Stream
from anel.doors.kit.changes.tables import CHANGE_TOPIC, streamed
from anel.security.permissions import Permission, table_path

STREAM = Stream("one", "NEW_AND_OLD_IMAGES", 2, 1_000)
ENDED = replace(STREAM, id="old", disabled_ms=900)


def cql_table(stream, **more):
    options = {CHANGE_TOPIC: msgspec.json.encode(stream).decode()}
    return Table(bytes(16), "shop", "orders", options=options, **more)


def dynamodb_table(*streams):
    settings = msgspec.json.encode({"name": "Orders-2", "streams": streams}).decode()
    return Table(bytes(16), "dynamodb", "Orders_2_0123", options={"dynamodb": settings})


def test_only_an_enabled_stream_counts_under_the_name_that_clients_know():
    assert streamed(cql_table(STREAM))[1:] == ("orders", STREAM)
    assert streamed(dynamodb_table(ENDED, STREAM))[1:] == ("Orders-2", STREAM)
    for table in (cql_table(ENDED), dynamodb_table(ENDED), Table(bytes(16), "shop", "plain")):
        assert streamed(table) is None


def needs_unmask(table, now_ms=0):
    schema = SimpleNamespace(keyspaces=lambda: [SimpleNamespace(tables=[table])])
    backend = SimpleNamespace(schema=schema, now_ms=lambda: now_ms)
    topics = TableTopics(SimpleNamespace(backend=backend))
    select, *more = topics.needs(topics.all()["table.shop.orders"])
    path = table_path("shop", "orders")
    assert select == (Permission.SELECT, path)
    return more == [(Permission.UNMASK, path)]


def test_a_reader_of_the_topic_must_be_allowed_to_see_the_table_in_the_clear():
    assert not needs_unmask(cql_table(STREAM))
    assert needs_unmask(cql_table(STREAM, masks={"card": object()}))


def test_a_dropped_mask_counts_for_as_long_as_the_topic_may_hold_its_values():
    dropped = cql_table(STREAM, mask_dropped_at=2_000_000)
    assert needs_unmask(dropped, 2_000 + RETENTION_MS)
    assert not needs_unmask(dropped, 2_000 + 2 * RETENTION_MS)
    assert not needs_unmask(
        cql_table(replace(STREAM, enabled_ms=9_000), mask_dropped_at=2_000_000)
    )
