"""A request that begins at a node whose clock is ahead is answered after the correction."""

from functools import partial

import pytest

from anel.doors.kafka.apis.fetch import FETCH
from anel.doors.kafka.apis.offsets import LATEST, LIST_OFFSETS
from anel.doors.kafka.apis.topics import CREATE_TOPICS
from anel.doors.kafka.console.pages import browse_topics
from anel.doors.kafka.errors import Code
from anel.doors.kit.changes.tables import streams_of
from anel.doors.kit.ring import spawn
from anel.doors.kit.views import UNKNOWN, Browse
from anel.errors import NotAuthorised
from anel.limits import MIB
from anel.security.permissions import Permission
from anel.security.roles import Anyone
from anel.simulation.ring import SimulatedRing
from anel.simulation.world import World
from bench.ageing.clients import Clients, WrongReplyError
from bench.ageing.ring import _open_doors
from tests.kit.kafka import on_partition

pytestmark = pytest.mark.sim
DAY_US = 86_400_000_000


def ring_after(*statements):
    ring = SimulatedRing(World(1), 3, group_layout="per-set", bundles=True)
    ring.start_all()
    for machine in ring.machines:
        _open_doors(machine)
    clients = Clients(ring)
    replication = "{'class': 'SimpleStrategy', 'replication_factor': 3}"
    for statement in (f"CREATE KEYSPACE m WITH replication = {replication}", *statements):
        clients.cql(statement)
        ring.world.run(500)
    return ring, clients


def step_briefly(ring, days=3):
    ring.skew(0, days * DAY_US)
    ring.machines[0].env.set_timer(20, partial(ring.skew, 0, 0))


@pytest.fixture
def dropped_mask(monkeypatch):
    """A ring whose topic holds a value of a dropped masked column, and clients without UNMASK."""
    ring, clients = ring_after(
        "CREATE TABLE m.t (k int PRIMARY KEY, card text MASKED WITH DEFAULT) "
        "WITH serial = true AND change_topic = true",
        "INSERT INTO m.t (k, card) VALUES (1, 'secret')",
        "ALTER TABLE m.t DROP card",
    )
    topic = {"name": "other", "wanted_partitions": 1, "wanted_replication_factor": -1}
    clients.kafka(CREATE_TOPICS, topics=[topic])
    monkeypatch.setattr(Anyone, "may", lambda _, wanted, path: wanted is not Permission.UNMASK)
    return ring, clients


def test_a_fetch_that_does_not_wait_shows_no_dropped_masked_column(dropped_mask):
    ring, clients = dropped_mask
    topics = on_partition("table.m.t", 0, fetch_offset=0, max_bytes=MIB)
    step_briefly(ring)
    with pytest.raises(WrongReplyError, match=rf"\b{Code.TOPIC_AUTHORIZATION_FAILED:d}\b"):
        clients.kafka(FETCH, topics=topics, max_wait_ms=0, max_bytes=MIB)


def test_the_console_shows_no_dropped_masked_column(dropped_mask):
    ring, _ = dropped_mask
    broker, sheets = ring.machines[0].doors["kafka"].shared, []
    request = Browse(broker.ring, broker.backend.logins.without_login("kafka"), ["table.m.t"])
    step_briefly(ring)
    spawn(partial(browse_topics, broker, request), sheets.append)
    assert ring.world.run(10_000, lambda: bool(sheets))
    assert isinstance(sheets[0], NotAuthorised)


def test_the_offsets_of_a_topic_with_a_dropped_mask_are_refused(dropped_mask):
    ring, clients = dropped_mask
    step_briefly(ring)
    with pytest.raises(WrongReplyError, match=rf"\b{Code.TOPIC_AUTHORIZATION_FAILED:d}\b"):
        clients.kafka(
            LIST_OFFSETS, topics=on_partition("table.m.t", 0, wanted_timestamp=LATEST)
        )


def test_the_console_counts_no_records_of_a_topic_with_a_dropped_mask(dropped_mask):
    ring, _ = dropped_mask
    broker, sheets = ring.machines[0].doors["kafka"].shared, []
    request = Browse(broker.ring, broker.backend.logins.without_login("kafka"), [])
    step_briefly(ring)
    spawn(partial(browse_topics, broker, request), sheets.append)
    assert ring.world.run(10_000, lambda: bool(sheets))
    assert [row.cells[-2] for row in sheets[0].rows] == ["0", UNKNOWN]


@pytest.mark.parametrize(("earlier", "count"), [(0, 1), (2, 2), (3, 2)])
def test_switching_a_stream_keeps_earlier_ones_and_is_dated_correctly(earlier, count):
    ring, clients = ring_after()
    on = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
    ask = partial(clients.aws, "dynamodb", TableName="items")
    create = partial(
        ask,
        "CreateTable",
        KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
        StreamSpecification=on,
    )
    enable = partial(ask, "UpdateTable", StreamSpecification=on)
    disable = partial(ask, "UpdateTable", StreamSpecification={"StreamEnabled": False})
    switches = [create, disable, enable, disable]
    for switch in switches[:earlier]:
        switch()
    step_briefly(ring)
    switches[earlier]()
    backend = ring.machines[1].doors["kafka"].shared.backend
    streams = streams_of(backend.table("dynamodb", "items"))
    assert len(streams) == count
    assert (streams[-1].disabled_ms or streams[-1].enabled_ms) <= backend.now_ms()


@pytest.mark.parametrize(
    ("selection", "source"),
    [("v", "t"), ("v", "t WHERE k = 1"), ("count(*), ttl(v) / 1000", "t"), ("v", "by_v")],
)
def test_a_select_finds_a_row_with_a_ttl(selection, source):
    ring, clients = ring_after(
        "CREATE TABLE m.t (k int, c int, v text, PRIMARY KEY (k, c)) WITH serial = true",
        "CREATE MATERIALIZED VIEW m.by_v AS SELECT * FROM m.t "
        "WHERE v IS NOT NULL AND k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (v, k, c)",
        "INSERT INTO m.t (k, c, v) VALUES (1, 1, 'alive') USING TTL 1500",
    )
    select = partial(clients.cql, f"SELECT {selection} FROM m.{source}")
    expected = select()
    step_briefly(ring)
    assert select() == expected


@pytest.mark.parametrize(
    ("name", "statement"),
    [
        ("new", "CREATE TABLE m.new (k int PRIMARY KEY) WITH serial = true AND"),
        ("old", "ALTER TABLE m.old WITH"),
    ],
)
@pytest.mark.parametrize("days", [3, -3])
def test_a_change_topic_is_dated_correctly(name, statement, days):
    ring, clients = ring_after("CREATE TABLE m.old (k int PRIMARY KEY) WITH serial = true")
    backend = ring.machines[1].doors["kafka"].shared.backend
    before_ms = backend.now_ms()
    step_briefly(ring, days)
    clients.cql(f"{statement} change_topic = true")
    (stream,) = streams_of(backend.table("m", name))
    assert before_ms <= stream.enabled_ms <= backend.now_ms()
