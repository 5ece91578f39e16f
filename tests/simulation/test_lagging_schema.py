"""No door answers from a schema or from roles that are behind the ring's (CORRECTNESS 13 and 36)."""

from functools import partial
from types import SimpleNamespace

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.data.log_entry import EntryKind, configuration_body
from anel.doors.aws.errors import AwsError
from anel.doors.cql.call import VOID, SchemaChange
from anel.doors.http.buckets.buckets import Buckets, Content, Place
from anel.doors.http.buckets.context import Context
from anel.doors.http.files.listing import list_files
from anel.doors.http.files.naming import Change
from anel.doors.http.files.store import FileStore
from anel.doors.kafka.apis.acls import delete_acls
from anel.doors.kafka.apis.metadata import METADATA
from anel.doors.kafka.apis.topics import CREATE_TOPICS, DELETE_TOPICS
from anel.doors.kafka.errors import Code
from anel.doors.kit.objects.store import ObjectStore
from anel.doors.kit.ring import Ring, spawn
from anel.errors import (
    AlreadyExists,
    InvalidRequest,
    Late,
    LogUnavailable,
    NotReady,
)
from anel.files.rows import File, file_cells
from anel.internode.messages import REPLY, MessageType
from anel.limits import (
    CATCH_UP_HOLD_MS_MAX,
    HARMLESS_PAUSE_MS,
    LOG_PROPOSE_MS,
    LOG_QUEUE_MAX,
    LONG_PAUSE_MS,
    NS_PER_MS,
)
from anel.node.returning.catch_up import LogCatchUp
from anel.pauses import PauseDetector
from anel.raft.groups import Groups
from anel.security import changes
from anel.security.audit import Origin
from anel.security.permissions import Kind
from anel.security.role import Role
from anel.security.roles import OWNER
from anel.simulation.doors import backend_of
from anel.simulation.workloads.aws_sdk import Sdk
from anel.simulation.workloads.client_flows import Try
from anel.simulation.workloads.cql_clients import CqlClients
from anel.simulation.workloads.kafka_wire import Wire, error_in
from tests.kit.aws import definition
from tests.kit.kafka import request_frame
from tests.kit.redis_doors import Doors

pytestmark = pytest.mark.sim

LATE = 2
_NEWS = (
    MessageType.SCHEMA_PUSH,
    MessageType.SCHEMA_PULL | REPLY,
    MessageType.LOG_TELL,
    MessageType.LOG_PULL | REPLY,
)
KEYSPACE = "CREATE KEYSPACE {} WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {}}}"
TABLE = "CREATE TABLE app.t (k int PRIMARY KEY, a int, b int)"
ITEM = {"TableName": "orders", "Item": {"p": {"S": "1"}}}


class Town(Doors):
    """Three nodes with all doors, of which the node LATE can be made to miss changes."""

    def __init__(self):
        super().__init__()
        self.sdk, self.wire = Sdk(self.ring), Wire(self.ring)
        self.sessions = CqlClients(self.ring, ConsistencyLevel.QUORUM)
        self.world.run(2_000)

    def leave(self):
        self.world.run(2_000)
        self.cut_off(LATE)
        assert self.world.run(60_000, lambda: self._links() == [1, 1, 0])

    def come_back(self, *also_lost):
        """Connect the node again, but let it hear of no change unless it reads the log."""
        self.loses = lambda _, peer, message: peer == LATE and message[0] in _NEWS + also_lost
        assert self.world.run(60_000, lambda: self._links() == [2, 2, 2])
        late, other = self.node(LATE), self.node(0)
        assert (late.schema.digest, list(late.roles)) != (
            other.schema.digest,
            list(other.roles),
        )

    def _links(self):
        return [len(list(self.node(index).membership.live_peers())) for index in range(3)]

    def wait(self, start):
        answers = []
        start(answers.append)
        assert self.world.run(30_000, lambda: bool(answers))
        return answers[0]

    def run(self, work, *arguments):
        return self.wait(partial(spawn, partial(work, *arguments)))

    def cql(self, through, text):
        return self.wait(
            partial(self.sessions.run, self.ring.machines[self.indexes[through]], text)
        )

    def aws(self, through, operation, **request):
        tries = [Try(self.indexes[through], 30_000)]
        return self.sdk.wait(partial(self.sdk.call, operation, request, tries, []))[-1]

    def kafka(self, through, api, **request):
        tries = [Try(self.indexes[through], 30_000)] * 5
        return self.wire.wait(partial(self.wire.call, api, request, tries, [], 5))[-1]

    def change_roles(self, through, change, *arguments):
        roles = self.node(through).roles
        return self.wait(partial(roles.change, "a change", partial(change, roles, *arguments)))

    def backend(self, through):
        return backend_of(self.node(through))

    def store(self, kind, through):
        return kind(self.backend(through), self.node(through).env.random.randbytes)


@pytest.fixture
def town():
    return Town()


@pytest.fixture
def app(town):
    town.cql(0, KEYSPACE.format("app", 3))
    town.cql(0, TABLE)
    assert town.change_roles(0, changes.create, Role("intern")) is None
    return town


def columns(node):
    table = node.schema.table("app", "t")
    return table and sorted(column.name for column in table.columns)


def copies(node):
    return node.schema.keyspace("app").replication.total


# What the node misses, what it is then asked to do, and how to see that this was done.
UNDOINGS = [
    ("DROP TABLE app.t", TABLE.replace("TABLE", "TABLE IF NOT EXISTS"), columns, [*"abk"]),
    ("DROP TABLE app.t", TABLE, columns, [*"abk"]),
    (
        "CREATE TABLE app.u (k int PRIMARY KEY)",
        "DROP TABLE IF EXISTS app.u",
        lambda node: node.schema.table("app", "u"),
        None,
    ),
    (
        "CREATE INDEX by_a ON app.t (a)",
        "DROP INDEX IF EXISTS app.by_a",
        lambda node: list(node.schema.table("app", "t").indexes),
        [],
    ),
    (
        "ALTER TABLE app.t DROP a",
        "ALTER TABLE app.t ADD IF NOT EXISTS (a int, c int)",
        columns,
        [*"abck"],
    ),
    (
        "ALTER TABLE app.t ADD c int",
        "ALTER TABLE app.t DROP IF EXISTS (a, c)",
        columns,
        [*"bk"],
    ),
]


@pytest.mark.parametrize(("missed", "statement", "look", "expected"), UNDOINGS)
def test_cql_undoes_a_change_that_its_node_has_missed(app, missed, statement, look, expected):
    app.leave()
    assert isinstance(app.cql(0, missed), SchemaChange)
    assert isinstance(app.cql(LATE, statement), LogUnavailable)
    app.come_back()
    assert isinstance(app.cql(LATE, statement), SchemaChange)
    assert look(app.node(0)) == expected


def test_a_replication_that_only_looks_unchanged_is_changed(app):
    app.leave()
    app.cql(0, "DROP KEYSPACE app")
    app.cql(0, KEYSPACE.format("app", 2))
    app.come_back()
    alter = app.node(LATE).schema.alter_keyspace
    assert app.wait(lambda done: alter("app", 3, done=done)) is None
    assert app.world.run(60_000, lambda: copies(app.node(0)) == 3)


def test_requests_on_known_tables_do_not_wait_for_the_log(app):
    app.leave()
    write = "INSERT INTO app.t (k) VALUES (1)"
    machine = app.ring.machines[app.indexes[LATE]]
    assert (
        app.wait(partial(app.sessions.run, machine, write, level=ConsistencyLevel.ONE)) is VOID
    )


def test_a_revoke_takes_back_a_grant_that_its_node_has_missed(app):
    grant = "intern", ["SELECT"], "data"
    app.leave()
    assert app.change_roles(0, changes.grant, *grant) is None
    assert isinstance(app.change_roles(LATE, changes.revoke, *grant), LogUnavailable)
    app.come_back()
    assert app.change_roles(LATE, changes.revoke, *grant) is None
    app.world.run(100)
    assert not app.node(0).roles.get("intern").permissions


def test_redis_deletes_a_user_that_its_node_has_missed(town):
    root = Role("root", is_superuser=True, can_login=True, redis="nopass ~* +@all")
    town.change_roles(0, changes.create, root)
    town.leave()
    town.change_roles(0, changes.create, Role("intern"))
    town.come_back()
    assert town.ask(LATE, "AUTH root any", "ACL DELUSER intern nobody") == "1"
    town.world.run(100)
    assert town.node(0).roles.get("intern") is None


def test_kafka_deletes_an_acl_that_its_node_has_missed(app):
    app.leave()
    app.change_roles(0, changes.grant, "intern", ["SELECT"], Kind.KAFKA_TOPIC.path("orders"))
    app.come_back()
    backend = app.backend(LATE)
    call = SimpleNamespace(
        principal=OWNER,
        broker=SimpleNamespace(backend=backend, ring=Ring(backend)),
        client=SimpleNamespace(origin=Origin("kafka", "")),
    )
    anything = dict.fromkeys(
        ("resource_type", "pattern_type", "operation", "permission_type"), 1
    )
    answer = app.run(delete_acls, call, {"filters": [anything]})
    assert len(answer["filters"][0]["matches"]) == 1
    app.world.run(100)
    assert not app.node(0).roles.get("intern").permissions


@pytest.mark.parametrize(
    ("operation", "request_"), [("PutItem", ITEM), ("DeleteTable", {"TableName": "orders"})]
)
def test_dynamodb_finds_a_table_that_its_node_has_missed(town, operation, request_):
    town.leave()
    town.aws(0, "CreateTable", **definition("orders"))
    assert town.aws(LATE, operation, **request_).status == 500
    town.come_back()
    assert not isinstance(town.aws(LATE, operation, **request_), AwsError)


def test_a_batch_of_statements_finds_a_table_that_its_node_has_missed(town):
    town.leave()
    town.aws(0, "CreateTable", **definition("orders"))
    town.aws(0, "PutItem", **ITEM)
    ((key, value),) = ITEM["Item"].items()
    statements = [
        {"Statement": f'SELECT * FROM {table} WHERE "{key}" = ?', "Parameters": [value]}
        for table in ("orders", "absent")
    ]
    assert town.aws(LATE, "BatchExecuteStatement", Statements=statements).status == 500
    town.come_back()
    found, absent = town.aws(LATE, "BatchExecuteStatement", Statements=statements)["Responses"]
    assert (found["Item"], absent["Error"]["Code"]) == (ITEM["Item"], "ResourceNotFound")


def test_dynamodb_creates_a_table_whose_deletion_its_node_has_missed(town):
    town.aws(0, "CreateTable", **definition("orders"))
    town.leave()
    town.aws(0, "DeleteTable", TableName="orders")
    town.come_back()
    assert "TableDescription" in town.aws(LATE, "CreateTable", **definition("orders"))


def _item(name):
    return {"p": {"S": str(name)}}


def _put(name, table="orders"):
    return {"TableName": table, "Item": _item(name)}


def _names(town, table="orders"):
    found = town.aws(0, "Scan", TableName=table, ConsistentRead=True)["Items"]
    return sorted(item["p"]["S"] for item in found)


def _miss_a_table_made_anew(town):
    """Leave the node LATE with the earlier table, which no node takes for outdated."""
    for table in ("orders", "steady"):
        town.aws(0, "CreateTable", **definition(table))
    for name in range(12):  # Every node has then routed programs of the table.
        town.aws(LATE, "PutItem", **_put(f"old {name}"))
    town.leave()
    town.aws(0, "DeleteTable", TableName="orders")
    town.aws(0, "CreateTable", **definition("orders"))
    town.aws(0, "PutItem", **_put("lock"))
    town.come_back(
        MessageType.GROUP_TIMEOUT_NOW
    )  # The leaders stay with nodes that know better.
    town.world.run(50)


def _insert(table):
    return {"Statement": f"INSERT INTO {table} VALUE {{'p': 'new'}}"}


WRITES = {
    "PutItem": _put("new"),
    "BatchWriteItem": {"RequestItems": {"orders": [{"PutRequest": {"Item": _item("new")}}]}},
    "TransactWriteItems": {
        "TransactItems": [{"Put": _put("new", table)} for table in ("steady", "orders")],
        "ClientRequestToken": "once",
    },
    "ExecuteStatement": _insert("orders"),
}


@pytest.mark.parametrize("operation", WRITES)
def test_a_write_reaches_a_table_that_was_made_anew_without_its_node(town, operation):
    _miss_a_table_made_anew(town)
    assert not isinstance(town.aws(LATE, operation, **WRITES[operation]), AwsError)
    assert _names(town) == ["lock", "new"]


def test_a_read_finds_a_table_that_was_made_anew_without_its_node(town):
    _miss_a_table_made_anew(town)
    found = town.aws(LATE, "GetItem", TableName="orders", Key=_item("lock"))
    assert "Item" in found


def test_groups_that_serve_a_dropped_table_are_caught(monkeypatch):
    monkeypatch.setattr(Groups, "follow_schema", lambda _: None)
    _miss_a_table_made_anew(town := Town())
    assert town.aws(LATE, "PutItem", **_put("new")) == {}
    assert _names(town) == ["lock"]


def test_a_batch_that_meets_a_dropped_table_is_not_run_again(town):
    _miss_a_table_made_anew(town)
    put = [{"PutRequest": {"Item": _item("new")}}]
    answer = town.aws(LATE, "BatchWriteItem", RequestItems={"steady": put, "orders": put})
    assert answer["UnprocessedItems"] == {"orders": put}
    assert (_names(town, "steady"), _names(town)) == (["new"], ["lock"])
    town.aws(LATE, "BatchWriteItem", RequestItems=answer["UnprocessedItems"])
    assert _names(town) == ["lock", "new"]


def test_a_batch_of_statements_does_not_call_a_table_missing_that_was_made_anew(town):
    _miss_a_table_made_anew(town)
    statements = [_insert("steady"), _insert("orders")]
    done, gone = town.aws(LATE, "BatchExecuteStatement", Statements=statements)["Responses"]
    assert ("Error" in done, gone["Error"]["Code"]) == (False, "ThrottlingError")


def test_a_broker_that_stood_still_forgets_the_topics_that_it_had_read(town):
    topic = {"name": "orders", "wanted_partitions": 1, "wanted_replication_factor": -1}
    assert not error_in(town.kafka(0, CREATE_TOPICS, topics=[topic]))
    LogCatchUp(town.node(LATE))
    assert not error_in(town.kafka(LATE, METADATA, topics=[{"name": "orders"}]))
    catalog = town.wire._doors[town.node(LATE).env].shared.topics
    town.world.run(100)
    town.run(catalog.find, ["orders"])
    assert catalog.cached(["orders"])
    town.node(LATE).env.stall(HARMLESS_PAUSE_MS * 1_000_000 + 1)
    town.world.run(HARMLESS_PAUSE_MS + 100)
    assert not catalog.cached(["orders"])


def _pause(town, pause_ms=LONG_PAUSE_MS + 1):
    """Pause the node LATE, run until it has caught up, and return when the pause began."""
    began_ns = town.world.now_ns
    town.node(LATE).env.stall(pause_ms * NS_PER_MS)
    town.world.run(pause_ms + CATCH_UP_HOLD_MS_MAX)
    return began_ns


def _run(town, through, text, **options):
    machine = town.ring.machines[town.indexes[through]]
    return town.wait(partial(town.sessions.run, machine, text, **options))


@pytest.mark.parametrize(
    "late",
    ["DROP TABLE app.t", "DROP KEYSPACE app", "TRUNCATE app.t", "ALTER TABLE app.t DROP a"],
)
def test_a_statement_that_waited_through_a_pause_deletes_nothing(town, late):
    def read():
        found = town.cql(0, "SELECT * FROM app.t WHERE k = 1 AND a = 7 ALLOW FILTERING")
        return 0 if isinstance(found, InvalidRequest) else found.rows_count

    LogCatchUp(town.node(LATE))
    for text in (KEYSPACE.format("app", 3), TABLE, "INSERT INTO app.t (k, a) VALUES (1, 7)"):
        town.cql(0, text)
    sent_ns = _pause(town)
    assert isinstance(_run(town, LATE, late, arrived_ns=sent_ns), Late)
    creation = KEYSPACE.format("other", 3)
    assert isinstance(_run(town, LATE, creation, arrived_ns=sent_ns), SchemaChange)
    assert read() == 1
    _run(town, LATE, late, arrived_ns=town.world.now_ns)
    assert read() == 0


_TABLES = {
    "plain": "(k int PRIMARY KEY, a int, l list<int>)",
    "serial": "(k int PRIMARY KEY, a int) WITH serial = true",
    "counts": "(k int PRIMARY KEY, a counter)",
}
_SET = "UPDATE app.{} SET a = 1 WHERE k = 1"
# The table, the write that its client has repeated and then followed by another, and whether that
# client sends timestamps.
_LATE_WRITES = [
    ("plain", _SET, False),
    ("plain", "DELETE FROM app.{} WHERE k = 1", False),
    ("plain", "UPDATE app.{} SET l = l + [1] WHERE k = 1", True),
    ("serial", _SET, True),
    ("counts", "DELETE FROM app.{} WHERE k = 1", True),
]


def _write_late(town, table, write, *, has_timestamps, pause_ms=LONG_PAUSE_MS + 1):
    """Return the outcome of a write that a pause has delayed, and whether it changed a row."""

    def run(through, text, timestamp, **options):
        timestamp = timestamp if has_timestamps else None
        return _run(town, through, text.format(table), timestamp=timestamp, **options)

    town.cql(0, KEYSPACE.format("app", 3))
    town.cql(0, f"CREATE TABLE app.{table} {_TABLES[table]}")
    sent_at = town.node(0).clock.now()
    assert run(0, write, sent_at) is VOID
    value = "a + 2" if table == "counts" else "2"
    assert run(0, f"UPDATE app.{{}} SET a = {value} WHERE k = 1", sent_at + 1) is VOID
    read = partial(town.cql, 0, f"SELECT * FROM app.{table} WHERE k = 1")
    before = read().content
    return run(
        LATE, write, sent_at, arrived_ns=_pause(town, pause_ms)
    ), read().content != before


@pytest.mark.parametrize("is_long", [True, False])
@pytest.mark.parametrize(("table", "write", "has_timestamps"), _LATE_WRITES)
def test_a_write_that_waited_through_a_long_pause_changes_nothing(
    town, table, write, has_timestamps, is_long
):
    LogCatchUp(town.node(LATE))
    pause_ms = LONG_PAUSE_MS + 1 if is_long else LONG_PAUSE_MS // 2
    outcome, has_changed = _write_late(
        town, table, write, has_timestamps=has_timestamps, pause_ms=pause_ms
    )
    assert (isinstance(outcome, Late), has_changed) == (is_long, not is_long)


@pytest.mark.parametrize(("pause_ms", "is_served"), [(4_000, True), (9_000, False)])
def test_a_late_increment_is_served_while_its_driver_may_still_wait(town, pause_ms, is_served):
    LogCatchUp(town.node(LATE))
    write = "UPDATE app.{} SET a = a + 1 WHERE k = 1"
    outcome, has_changed = _write_late(
        town, "counts", write, has_timestamps=True, pause_ms=pause_ms
    )
    assert (isinstance(outcome, Late), has_changed) == (not is_served, is_served)


@pytest.mark.parametrize(
    "write", [_SET, "DELETE FROM app.{} WHERE k = 1", "UPDATE app.{} SET l = null WHERE k = 1"]
)
def test_a_late_write_that_its_timestamp_orders_is_served(town, write):
    LogCatchUp(town.node(LATE))
    assert _write_late(town, "plain", write, has_timestamps=True) == (VOID, False)


@pytest.mark.parametrize("is_guarded", [True, False])
def test_a_drop_does_not_go_on_after_a_pause_between_its_steps(town, monkeypatch, is_guarded):
    """The statement finds no table, and reads the log to be sure. Its node pauses in that read."""
    if not is_guarded:
        monkeypatch.setattr(PauseDetector, "waited_ms", lambda *_: 0)
    town.cql(0, KEYSPACE.format("app", 3))
    outcomes = []
    machine = town.ring.machines[town.indexes[LATE]]
    town.sessions.run(machine, "DROP TABLE IF EXISTS app.t", outcomes.append)
    town.node(LATE).env.stall(3 * LOG_PROPOSE_MS * NS_PER_MS)
    assert isinstance(town.cql(0, TABLE), SchemaChange)
    assert town.world.run(60_000, lambda: bool(outcomes))
    town.world.run(2_000)
    assert isinstance(outcomes[0], NotReady) == is_guarded
    assert bool(columns(town.node(0))) == is_guarded


@pytest.mark.parametrize("has_left", [True, False])
def test_a_topic_outlives_a_deletion_whose_client_left_during_a_pause(town, has_left):
    topic = {"name": "orders", "wanted_partitions": 1, "wanted_replication_factor": -1}
    assert not error_in(town.kafka(LATE, CREATE_TOPICS, topics=[topic]))
    LogCatchUp(town.node(LATE))
    sent_ns = _pause(town)
    connection = SimpleNamespace(
        client="h:1",
        write=len,
        close=bool,
        before_logout=bool,
        pause_if_away=bool,
        has_client_left=lambda: has_left,
    )
    request = {"topics": [{"name": "orders"}], "topic_names": ["orders"]}
    frame = request_frame(DELETE_TOPICS, DELETE_TOPICS.usual_version, request)
    session = town.wire._doors[town.node(LATE).env].session(connection)
    session.late_since_ns = sent_ns
    session.receive(frame)
    town.world.run(5_000)
    exists = error_in(town.kafka(0, CREATE_TOPICS, topics=[topic])) == Code.TOPIC_ALREADY_EXISTS
    assert exists == has_left


def test_due_rows_wait_until_their_node_has_read_the_log(town):
    town.aws(0, "CreateTable", **definition("orders"))
    expiry = {"Enabled": True, "AttributeName": "until"}
    town.aws(0, "UpdateTimeToLive", TableName="orders", TimeToLiveSpecification=expiry)
    assert _names(town) == []
    reads = []
    for node in map(town.node, range(3)):
        LogCatchUp(node)
        node.schema.catch_up = reads.append
        for refuted in node.membership.when_refuted:
            refuted()
    until = {"until": {"N": str(town.node(0).env.wall_us() // 10**6 - 10)}}
    town.aws(0, "PutItem", TableName="orders", Item=_item("due") | until)
    town.world.run(CATCH_UP_HOLD_MS_MAX * 3 // 4)
    assert _names(town) == ["due"]
    for done in reads:
        done(None)
    town.world.run(100)
    assert _names(town) == []


def test_a_map_has_the_values_of_a_table_that_its_node_has_missed(town):
    place = Place("carts", "ana")
    town.leave()
    town.run(town.store(Buckets, 0).write, place, Content(b"1", "text/plain"), Context())
    town.come_back()
    found = town.run(town.store(Buckets, LATE).read, place)
    assert [version.value for version in found.versions] == [b"1"]


@pytest.mark.parametrize("is_listing", [False, True])
def test_a_file_is_found_in_a_table_that_its_node_has_missed(town, is_listing):
    file = File(0, b"etag", "text/plain", 1, bytes(16))
    town.leave()
    files = town.store(FileStore, 0)
    files.make_tables()
    assert town.run(files.change, "a", Change(file_cells(file))) == (True, None)
    town.come_back()
    files = town.store(FileStore, LATE)
    if is_listing:
        assert len(town.run(list_files, files, "", "").files) == 1
    else:
        assert town.run(files.find, "a").etag == file.etag


def test_buckets_queues_and_topics_are_known_at_a_node_that_missed_their_tables(town):
    topic = {"name": "orders", "wanted_partitions": 1, "wanted_replication_factor": -1}
    town.leave()
    town.run(town.store(ObjectStore, 0).create_bucket, "orders")
    url = town.aws(0, "CreateQueue", QueueName="orders")["QueueUrl"]
    arn = town.aws(0, "CreateTopic", Name="orders")["TopicArn"]
    assert not error_in(town.kafka(0, CREATE_TOPICS, topics=[topic]))
    town.come_back()
    assert town.run(town.store(ObjectStore, LATE).delete_bucket, "orders") is None
    assert town.aws(LATE, "DeleteQueue", QueueUrl=url) == {}
    assert town.aws(LATE, "DeleteTopic", TopicArn=arn) == {}
    again = town.kafka(LATE, CREATE_TOPICS, topics=[topic])
    assert error_in(again) == Code.TOPIC_ALREADY_EXISTS
    assert not error_in(town.kafka(LATE, DELETE_TOPICS, topics=["orders"]))
    assert town.run(town.store(ObjectStore, 0).list_buckets) == []
    assert town.aws(0, "GetQueueUrl", QueueName="orders").code == "QueueDoesNotExist"
    assert town.aws(0, "GetTopicAttributes", TopicArn=arn).code == "NotFound"


def _while_spreading(town, begin, has_it):
    """Begin a change at node 0, which cannot reach the node LATE, and wait until node 1 has it."""
    town.loses = lambda source, peer, _: {source, peer} == {0, LATE}
    begin()
    assert town.world.run(5_000, lambda: bool(has_it(town.node(1))))
    assert not has_it(town.node(LATE))


@pytest.mark.parametrize("is_lenient", [False, True])
def test_a_table_that_exists_for_cql_is_on_every_live_node(app, is_lenient):
    create = f"CREATE TABLE {'IF NOT EXISTS' * is_lenient} app.u (k int PRIMARY KEY)"

    def has_it(node):
        return node.schema.table("app", "u")

    machine = app.ring.machines[app.indexes[0]]
    _while_spreading(app, partial(app.sessions.run, machine, create, lambda _: None), has_it)
    answer = app.cql(1, create)
    assert answer is VOID if is_lenient else isinstance(answer, AlreadyExists)
    assert has_it(app.node(LATE))


def test_a_table_that_exists_for_dynamodb_is_on_every_live_node(town):
    def has_it(node):
        return node.schema.table("dynamodb", "orders")

    first = partial(
        town.sdk.call, "CreateTable", definition("orders"), [Try(town.indexes[0])], []
    )
    _while_spreading(town, partial(town.sdk.start, first), has_it)
    assert town.aws(1, "CreateTable", **definition("orders")).code == "ResourceInUseException"
    assert has_it(town.node(LATE))
    town.loses = lambda *_: False  # Node 0 leads the table's group.
    assert town.aws(LATE, "PutItem", **ITEM) == {}


def test_a_role_that_exists_is_on_every_live_node(town):
    create = partial(town.change_roles, 0, changes.create, Role("ana"))
    _while_spreading(town, create, lambda node: node.roles.get("ana"))
    assert isinstance(town.change_roles(1, changes.create, Role("ana")), InvalidRequest)
    assert town.node(LATE).roles.get("ana")


def test_a_node_catches_up_beyond_a_change_of_the_voters(town):
    log = town.node(0).log
    same_voters = configuration_body(log.position.configuration.voters)
    town.leave()
    renew = partial(log.propose, EntryKind.CONFIGURATION, lambda _: ("voters", same_voters))
    assert town.wait(renew) is None
    town.world.run(3_000)
    assert town.change_roles(0, changes.create, Role("ana")) is None
    town.come_back()
    assert town.wait(town.node(LATE).roles.catch_up) is None
    assert town.node(LATE).roles.get("ana")


def test_a_full_queue_of_needless_changes_shares_its_reads_of_the_log(town):
    node, answers, reads = town.node(0), [], []
    run = node.proposers.run_log_program
    node.proposers.run_log_program = lambda *call: (reads.append(call), run(*call))
    for _ in range(LOG_QUEUE_MAX):
        node.schema.catch_up(answers.append)
    assert town.world.run(5_000, lambda: len(answers) == LOG_QUEUE_MAX)
    assert (set(answers), len(reads)) == ({None}, 2)
