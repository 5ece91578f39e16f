"""The changes of DynamoDB's tables, and of CQL tables that ask for it, are read-only topics."""

import json
from contextlib import closing
from decimal import Decimal
from itertools import count

import confluent_kafka
import pytest
from cassandra import ConsistencyLevel, InvalidRequest
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.policies import RoundRobinPolicy

from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kit.changes.outbox import RETENTION_MS
from anel.doors.kit.changes.relay import Relay
from anel.notices import Notice
from anel.testing.aws.local_aws import LocalAws
from tests.kit import aws
from tests.kit.kafka import TIMEOUT_S, Wire, batch, checked, records_in
from tests.kit.notices import noticed
from tests.process.kit.waiting import wait_until

OPTIONS = "WITH serial = true AND change_topic = true"
_numbers = count()


@pytest.fixture(scope="module")
def cql(ring):
    profile = ExecutionProfile(
        RoundRobinPolicy(),
        consistency_level=ConsistencyLevel.QUORUM,
        request_timeout=TIMEOUT_S,
    )
    with Cluster(
        [ring.nodes[0].address("cql")],
        execution_profiles={EXEC_PROFILE_DEFAULT: profile},
        connect_timeout=TIMEOUT_S,
        control_connection_timeout=TIMEOUT_S,
        schema_metadata_enabled=False,
    ) as cluster:
        session = cluster.connect()
        session.execute(
            "CREATE KEYSPACE shop WITH replication = "
            "{'class': 'SimpleStrategy', 'replication_factor': 3}"
        )
        yield session


@pytest.fixture(scope="module")
def db(ring):
    with closing(aws.connect(ring.nodes[1].url("aws"))) as client:
        yield client


class Table:
    """A CQL table, for which `$T` stands in statements."""

    def __init__(
        self, cql, columns="k int, c int, v text, PRIMARY KEY (k, c)", options=OPTIONS
    ):
        self._cql = cql
        self.name = f"shop.table{next(_numbers)}"
        self.topic = f"table.{self.name}"
        self.run(f"CREATE TABLE $T ({columns}) {options}")

    def run(self, *statements):
        for statement in statements:
            rows = list(self._cql.execute(statement.replace("$T", self.name)))
        return [tuple(row) for row in rows]


def events(wire, topic, count):
    """Wait for a topic's records; return the key, operation and images of each."""
    wait_until(
        lambda: not wire.describe(topic)["error_code"] and wire.bounds(topic)[1] >= count
    )
    found = [
        (json.loads(each.key), json.loads(each.value, parse_float=Decimal))
        for each in wire.read(topic)
    ]
    return [(key, value["op"], value["before"], value["after"]) for key, value in found]


def stream(view_type="NEW_AND_OLD_IMAGES"):
    return {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": view_type}}


def test_each_change_of_a_row_has_its_images(cql, wire):
    table = Table(cql)
    table.run(
        "INSERT INTO $T (k, c, v) VALUES (1, 2, 'a')",
        "UPDATE $T SET v = 'b' WHERE k = 1 AND c = 2 IF v = 'a'",
        "UPDATE $T SET v = 'not applied' WHERE k = 1 AND c = 2 IF v = 'a'",
        "UPDATE $T SET v = 'b' WHERE k = 1 AND c = 2",
        "DELETE FROM $T WHERE k = 1 AND c IN (2, 3)",
    )
    key = {"k": 1, "c": 2}
    first, second = key | {"v": "a"}, key | {"v": "b"}
    assert events(wire, table.topic, 3) == [
        (key, "c", None, first),
        (key, "u", first, second),
        (key, "d", second, None),
    ]
    assert table.run("SELECT * FROM $T") == []


def test_images_keep_the_scale_of_a_decimal_key_and_all_changes_share_one_key(cql, wire):
    table = Table(cql, "k text, c decimal, v text, PRIMARY KEY (k, c)")
    table.run(
        """INSERT INTO $T (k, c) VALUES ('"c":ç', 19.90)""",
        """DELETE FROM $T WHERE k = '"c":ç' AND c = 19.9""",
    )
    (key, _, _, created), (last_key, _, deleted, _) = events(wire, table.topic, 2)
    assert key == last_key
    assert (created["k"], str(created["c"]), str(deleted["c"])) == ('"c":ç', "19.90", "19.90")


def test_images_are_as_select_json_shows_them_at_the_time(cql, wire):
    cql.execute("CREATE TYPE shop.place (street text, number int)")
    columns = 'a text, "B" blob, c timestamp, l list<int>, m map<int, text>, p place, gone int'
    table = Table(cql, f'{columns}, PRIMARY KEY ((a, "B"), c)')
    where = """WHERE a = 'ç"' AND "B" = 0x00ff AND c = 1000"""
    table.run(
        f"UPDATE $T SET l = [1], m = {{1: 'x'}}, p = {{street: 'Rua'}}, gone = 1 {where}",
        f"UPDATE $T SET l = l + [2], m[2] = 'y', p.number = 3 {where}",
    )
    ((shown,),) = table.run("SELECT JSON * FROM $T")
    expected = {name.strip('"'): value for name, value in json.loads(shown).items()}
    table.run("ALTER TABLE $T DROP gone")
    assert events(wire, table.topic, 2)[1][3] == expected


def test_batches_static_columns_and_counters_are_recorded(cql, wire):
    table = Table(cql, "k int, c int, s int STATIC, v int, PRIMARY KEY (k, c)")
    table.run(
        "BEGIN BATCH INSERT INTO $T (k, c, v) VALUES (1, 1, 1); UPDATE $T SET v = 2 "
        "WHERE k = 1 AND c = 1; UPDATE $T SET s = 7 WHERE k = 1; APPLY BATCH"
    )
    assert [after for *_, after in events(wire, table.topic, 2)] == [
        {"k": 1, "c": 1, "v": 2},
        {"k": 1, "s": 7},
    ]
    counts = Table(cql, "k int PRIMARY KEY, n counter", "WITH change_topic = true")
    counts.run(*["UPDATE $T SET n = n + 2 WHERE k = 1"] * 2, "DELETE FROM $T WHERE k = 1")
    assert [after and after["n"] for *_, after in events(wire, counts.topic, 3)] == [2, 4, None]


def test_the_sweeper_relays_an_outbox_which_no_reader_sees(cql, wire, monkeypatch):
    async def die(*_):
        pass

    monkeypatch.setattr(Relay, "publish", die)
    table = Table(cql, "k int, c int, s int STATIC, PRIMARY KEY (k, c)")
    table.run("INSERT INTO $T (k, c) VALUES (1, 1)", "DELETE FROM $T WHERE k = 1 AND c = 1")
    assert table.run("SELECT * FROM $T") == table.run("SELECT DISTINCT k, s FROM $T") == []
    assert table.run("INSERT INTO $T (k, s) VALUES (1, 1) IF NOT EXISTS") == [(True,)]
    assert [operation for _, operation, *_ in events(wire, table.topic, 3)] == ["c", "d", "c"]


def test_concurrent_writes_through_all_nodes_appear_once_and_in_order(cql, wire):
    table = Table(cql, "k int PRIMARY KEY, n counter", "WITH change_topic = true")
    statement = f"UPDATE {table.name} SET n = n + 1 WHERE k = 1"
    for started in [cql.execute_async(statement) for _ in range(60)]:
        started.result()
    assert [after["n"] for *_, after in events(wire, table.topic, 60)] == list(range(1, 61))


def test_only_tables_with_a_topic_refuse_range_deletions(cql, wire):
    table = Table(cql, options="WITH serial = true")
    ranges = ("DELETE FROM $T WHERE k = 1", "DELETE FROM $T WHERE k = 1 AND c > 0")
    table.run(*ranges)
    assert (
        wire.describe(table.topic, creates=True)["error_code"]
        == Code.UNKNOWN_TOPIC_OR_PARTITION
    )
    table.run("ALTER TABLE $T WITH change_topic = true", "INSERT INTO $T (k, c) VALUES (1, 1)")
    assert "change_topic = true" in table.run("DESCRIBE TABLE $T")[0][-1]
    for statement in ranges:
        with pytest.raises(InvalidRequest, match="name the whole primary key"):
            table.run(statement)
    assert len(events(wire, table.topic, 1)) == 1
    first_id = wire.describe(table.topic)["topic_id"]

    table.run("ALTER TABLE $T WITH change_topic = false", *ranges)
    assert "change_topic" not in table.run("DESCRIBE TABLE $T")[0][-1]
    assert wire.fetch(table.topic, 0)["error_code"] == Code.UNKNOWN_TOPIC_OR_PARTITION
    table.run("ALTER TABLE $T WITH change_topic = true")
    assert wire.describe(table.topic)["topic_id"] != first_id
    assert wire.bounds(table.topic) == (0, 0)


def test_what_cannot_be_recorded_is_refused(cql):
    with pytest.raises(InvalidRequest, match="serial = true"):
        Table(cql, options="WITH change_topic = true")
    table = Table(cql)
    with pytest.raises(InvalidRequest, match="split it"):
        table.run(f"UPDATE $T SET v = 'a' WHERE k = 1 AND c IN {tuple(range(1_025))}")
    with pytest.raises(InvalidRequest, match="split it"):
        table.run(f"UPDATE $T SET v = '{'a' * (3 << 20)}' WHERE k = 1 AND c = 1")
    assert table.run("SELECT * FROM $T") == []


def test_items_are_shown_as_ordinary_json(db, wire):
    name = aws.create_table(db, "Orders-2.0", **stream())
    item = {
        "p": {"S": "a"},
        "n": {"N": "0.10000000000000000000000000000000000001"},
        "m": {"M": {"l": {"L": [{"NULL": True}, {"BOOL": False}, {"B": b"\0\xff"}]}}},
        "s": {"NS": ["100"]},
    }
    db.put_item(TableName=name, Item=item)
    db.delete_item(TableName=name, Key={"p": {"S": "a"}})
    plain = {
        "p": "a",
        "n": Decimal(item["n"]["N"]),
        "m": {"l": [None, False, "AP8="]},
        "s": [100],
    }
    assert events(wire, f"table.dynamodb.{name}", 2) == [
        ({"p": "a"}, "c", None, plain),
        ({"p": "a"}, "d", plain, None),
    ]


def test_a_group_reads_a_table_and_commits_its_offsets(db, bootstrap):
    name = aws.create_table(db, **stream("KEYS_ONLY"))
    settings = {"bootstrap.servers": bootstrap, "group.id": name, "check.crcs": True}
    for key in "ab":
        db.put_item(TableName=name, Item={"p": {"S": key}, "more": {"N": "1"}})
        consumer = confluent_kafka.Consumer(settings | {"auto.offset.reset": "earliest"})
        with closing(consumer):
            consumer.subscribe([f"table.dynamodb.{name}"])
            value = json.loads(consumer.poll(TIMEOUT_S).value())
            assert (value["after"], value["source"]["table"]) == ({"p": key}, name)


def test_a_waiting_fetch_is_woken_by_a_write_through_another_node(db, other_wire):
    name = aws.create_table(db, **stream())
    topic = f"table.dynamodb.{name}"
    wait_until(lambda: not other_wire.describe(topic)["error_code"])
    waiting = other_wire.send_fetch(topic, 0, max_wait_ms=4 * TIMEOUT_S * 1_000)
    db.put_item(TableName=name, Item={"p": {"S": "a"}})
    assert [record.offset for record in records_in(waiting()["records"])] == [0]


def test_these_topics_can_only_be_read(cql, wire):
    topic = Table(cql).topic
    assert wire.produce(topic, batch(b"a"))["error_code"] == Code.INVALID_TOPIC_EXCEPTION
    assert wire.delete_records(topic, 0)["error_code"] == Code.INVALID_TOPIC_EXCEPTION
    for change in (
        lambda: wire.delete(topic),
        lambda: wire.configure(topic, retention_ms=1),
        lambda: wire.create("table.shop.later"),
    ):
        with pytest.raises(KafkaError) as refusal:
            change()
        assert refusal.value.code == Code.INVALID_TOPIC_EXCEPTION
    assert wire.create("table.plain") == "table.plain"


def test_offsets_by_time_limits_and_expiry():
    with (
        LocalAws(1) as local,
        closing(aws.connect(local.url)) as db,
        Wire(local.ring.nodes[0].address("kafka")) as wire,
    ):
        name = aws.create_table(db, **stream())
        topic = f"table.dynamodb.{name}"

        def put(key):
            db.put_item(TableName=name, Item={"p": {"S": key}})
            local.advance(3_600)

        def offsets(start, **limits):
            data = checked(wire.fetch(topic, start, **limits))["records"]
            return [record.offset for record in records_in(data)]

        for key in "abc":
            put(key)
        times = [record.timestamp for record in wire.read(topic)]
        wanted = (0, times[1], times[1] + 1, times[2] + 1, -3)
        assert [wire.list_offset(topic, each)["offset"] for each in wanted] == [0, 1, 2, -1, 2]
        assert (offsets(1), offsets(1, max_bytes=1), offsets(3)) == ([1, 2], [1], [])

        local.advance(RETENTION_MS / 1000 - 2.5 * 3_600)
        assert wire.bounds(topic) == (1, 3)
        for offset in (0, 4, -5, 1 << 62):
            assert wire.fetch(topic, offset)["error_code"] == Code.OFFSET_OUT_OF_RANGE

        local.advance(2 * RETENTION_MS / 1000)  # A consumer that had read all loses nothing.
        assert offsets(3) == []
        put("d")
        assert len(offsets(3)) == 1


@pytest.mark.parametrize(
    "statement", ["TRUNCATE $T", "INSERT INTO $T (k, c) VALUES (1, 1) USING TTL 60"]
)
def test_a_removal_that_the_topic_will_not_show_gets_a_notice(ring, cql, statement):
    table, without_topic = Table(cql), Table(cql, options="WITH serial = true")
    with noticed(ring) as given:
        table.run("INSERT INTO $T (k, c) VALUES (1, 1)", "DELETE FROM $T WHERE k = 1 AND c = 1")
        without_topic.run(statement)
        assert given == set()
        warnings = cql.execute(statement.replace("$T", table.name)).response_future.warnings
    assert given == {Notice.KAFKA_UNRECORDED_REMOVAL}
    assert warnings == [Notice.KAFKA_UNRECORDED_REMOVAL.describe(table.name)]
