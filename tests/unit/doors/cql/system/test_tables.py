"""System tables: what drivers read of the ring and the schema, and how it is paged."""

import msgspec
import pytest

from anel.coordinator.merged_page import PageQuery
from anel.data.consistency import ConsistencyLevel
from anel.data.replication import simple
from anel.data.row import SIMPLE
from anel.data.schema.table_shape import after
from anel.doors.cql.system import schema_rows, source
from anel.doors.cql.system.node_rows import joined, owned_shares
from anel.doors.cql.system.system_table import system_keyspaces, system_tables
from anel.doors.cql.system.tables import SystemTables
from anel.errors import AnelError, InvalidRequest
from anel.limits import CQL_SYSTEM_ROWS_PER_SLICE
from anel.security.permissions import OWN_KEYSPACES
from tests.unit.doors.cql.fake_node import FakeConnection
from tests.unit.doors.cql.schema_in_memory import facts
from tests.unit.doors.cql.system.reading import Reading

SHOP = (
    (
        "CREATE KEYSPACE shop WITH replication = "
        "{'class': 'SimpleStrategy', 'replication_factor': 2}"
    ),
    "CREATE TYPE shop.price (amount int, unit text)",
    (
        "CREATE TABLE shop.cart (id int, day int, line int, what text, total int STATIC, "
        "cost frozen<price>, PRIMARY KEY ((id, day), line)) "
        "WITH CLUSTERING ORDER BY (line DESC) AND comment = 'it''s'"
    ),
    "CREATE TABLE shop.user (name text PRIMARY KEY, tags set<text>)",
)


@pytest.fixture
def reading() -> Reading:
    made = Reading()
    made.make(*SHOP)
    return made


def by(
    rows: list[dict[str, str | None]], *names: str
) -> dict[tuple[str | None, ...], dict[str, str | None]]:
    return {tuple(row[name] for name in names): row for row in rows}


def test_every_table_can_be_read_forward_and_backward_in_pages_of_any_size(
    reading: Reading,
) -> None:
    for name in (".".join(name) for name in system_tables()):
        whole = reading.records(name)
        assert whole == sorted(whole), name
        assert all(row[1] == SIMPLE for _, row in whole), name
        for size in (1, 2, 7):
            assert reading.records(name, size) == whole, name
            assert reading.records(name, size, backward=True) == whole[::-1], name


def test_one_row_is_read_by_its_key(reading: Reading) -> None:
    name = "system_schema.columns"
    for key, row in reading.records(name):
        found: list[bytes | AnelError] = []
        read_row = reading.source(name).read_row
        read_row(reading.shape(name).table, key, ConsistencyLevel.ONE, found.append)
        read_row(reading.shape(name).table, key + b"x", ConsistencyLevel.ONE, found.append)
        assert found == [row, b""]


def test_a_partition_is_read_without_making_the_others(reading: Reading) -> None:
    made: list[bytes] = []

    def chunk(start: bytes) -> source.Chunk:
        def records() -> list[tuple[bytes, bytes]]:
            made.append(start)
            return [(start + b"1", b"one"), (start + b"2", b"two")]

        return source.Chunk(start, records)

    chunks = [chunk(b"a"), chunk(b"b"), chunk(b"c")]
    table = source.SystemSource(lambda: chunks, reading.node)
    pages: list[object] = []
    shape = reading.shape("system.local")
    for backward in (False, True):
        table.read_page(
            PageQuery(
                shape.table, b"b", b"c", ConsistencyLevel.ONE, records_max=9, backward=backward
            ),
            pages.append,
        )
    assert made == [b"b", b"b"]
    rows = [(b"b1", b"one"), (b"b2", b"two")]
    assert pages == [(rows, None), (rows[::-1], None)]


def test_the_loop_gets_its_turn_while_many_rows_are_made(reading: Reading) -> None:
    turns: list[int] = []
    run_posted = reading.node.run_posted

    def counted() -> None:
        turns.append(len(reading.node.posted))
        run_posted()

    reading.node.run_posted = counted  # type: ignore[method-assign]
    rows = reading.records("system_schema.columns")
    assert 3 < len(turns) <= len(rows) // CQL_SYSTEM_ROWS_PER_SLICE
    turns.clear()
    assert reading.records("system_schema.columns") == rows  # Made already: at once.
    assert not turns


def test_local_tells_what_drivers_connect_by(reading: Reading) -> None:
    (local,) = reading.table("system.local")
    assert local["key"] == "local"
    assert local["release_version"] == "5.0.0"
    assert local["cql_version"] == "3.4.7"
    assert local["partitioner"] == "org.apache.cassandra.dht.Murmur3Partitioner"
    assert local["host_id"] == "01010101-0101-0101-0101-010101010101"
    assert (local["rpc_address"], local["rpc_port"]) == ("127.0.0.1", "9043")
    assert local["tokens"] == "{'1'}"
    assert str(local["schema_version"]).replace("-", "") == reading.schema.digest


def test_peers_v2_has_a_port_for_each_node_of_one_address(reading: Reading) -> None:
    peers = by(reading.table("system.peers_v2"), "peer", "peer_port")
    assert [*peers] == [("127.0.0.1", "7002"), ("127.0.0.1", "7003")]
    assert {peer["native_port"] for peer in peers.values()} == {"9044", "9045"}
    (peer,) = reading.table("system.peers")  # One for each address: it has no ports.
    assert peer["rpc_address"] == "127.0.0.1"
    assert peer["schema_version"] is None


def test_peers_that_no_client_can_use_are_not_shown() -> None:
    members = [
        facts(1),
        facts(2)._replace(cql=None),
        facts(3)._replace(tokens=()),
        facts(4)._replace(cql=("node.example", 9042)),
        facts(5)._replace(cql=("localhost", 9042), address=("::1", 7000), schema="ab" * 16),
    ]
    reading = Reading(members)
    (peer,) = reading.table("system.peers_v2")
    assert peer["peer"] == "0:0:0:0:0:0:0:1"
    assert peer["native_address"] == "127.0.0.1"
    assert reading.table("anel_views.ring")[0]["cql"] is not None
    assert [row["cql"] for row in reading.table("anel_views.ring")].count(None) == 1
    assert peer["schema_version"] == "abababab-abab-abab-abab-abababababab"


def test_the_schema_is_told_as_drivers_read_it(reading: Reading) -> None:
    keyspaces = by(reading.table("system_schema.keyspaces"), "keyspace_name")
    assert keyspaces[("shop",)]["replication"] == (
        "{'class': 'org.apache.cassandra.locator.SimpleStrategy', 'replication_factor': '2'}"
    )
    assert "LocalStrategy" in str(keyspaces[("system",)]["replication"])
    assert ("system_views",) not in keyspaces
    tables = by(reading.table("system_schema.tables"), "keyspace_name", "table_name")
    cart = tables["shop", "cart"]
    assert cart["comment"] == "it's"
    assert cart["flags"] == "{'compound'}"
    assert cart["gc_grace_seconds"] == "864000"
    assert cart["speculative_retry"] == "99p"
    assert ("system_schema", "tables") in tables
    columns = by(reading.table("system_schema.columns"), "table_name", "column_name")
    shown = ("kind", "position", "clustering_order", "type")
    assert [[columns["cart", name][of] for of in shown] for name in ("id", "day", "line")] == [
        ["partition_key", "0", "none", "int"],
        ["partition_key", "1", "none", "int"],
        ["clustering", "0", "desc", "int"],
    ]
    assert columns["cart", "total"]["kind"] == "static"
    assert columns["cart", "cost"]["type"] == "frozen<price>"
    assert columns["user", "tags"]["type"] == "set<text>"
    assert columns["local", "tokens"]["type"] == "set<text>"
    (price,) = reading.table("system_schema.types")
    assert price["field_names"] == "['amount', 'unit']"
    assert price["field_types"] == "['int', 'text']"


def test_dropped_columns_are_remembered(reading: Reading) -> None:
    reading.make("ALTER TABLE shop.cart DROP what USING TIMESTAMP 5000000")
    (dropped,) = reading.table("system_schema.dropped_columns")
    assert (dropped["column_name"], dropped["type"], dropped["kind"]) == (
        "what",
        "text",
        "regular",
    )
    assert "1970-01-01 00:00:05" in str(dropped["dropped_time"]).replace("T", " ")


def test_a_change_shows_at_once_and_makes_only_its_table_again(reading: Reading) -> None:
    before = dict(reading.records("system_schema.columns"))
    reading.make("ALTER TABLE shop.user ADD age int")
    rows = dict(reading.records("system_schema.columns"))
    assert len(rows) == len(before) + 1
    again = [key for key, row in before.items() if rows[key] is not row]
    name = b"cart"
    assert not any(name in key for key in again)
    reading.make("DROP TABLE shop.user")
    columns = by(reading.table("system_schema.columns"), "table_name", "column_name")
    assert ("user", "tags") not in columns


def test_a_keyspace_that_the_ring_placed_anew_shows_where_it_is(reading: Reading) -> None:
    def copies() -> str:
        return str(by(reading.table("system_schema.keyspaces"), "keyspace_name")["shop",])

    assert "'2'" in copies()
    schema = reading.schema
    (shop,) = (each for each in schema.keyspaces() if each.name == "shop")
    placed = msgspec.structs.replace(shop, replication=simple(3))
    schema.keyspaces = lambda: [placed]  # type: ignore[method-assign]  # Its digest stays.
    reading.node.ring_epoch += 1
    assert "'3'" in copies()


def test_virtual_tables_are_told_of_apart(reading: Reading) -> None:
    virtual = by(reading.table("system_virtual_schema.keyspaces"), "keyspace_name")
    assert {*virtual} == {("anel_views",), ("system_views",), ("system_virtual_schema",)}
    assert {(keyspace.name,) for keyspace in schema_rows.virtual_keyspaces()} == {*virtual}
    tables = by(reading.table("system_virtual_schema.tables"), "keyspace_name", "table_name")
    assert ("anel_views", "ring") in tables
    columns = by(reading.table("system_virtual_schema.columns"), "table_name", "column_name")
    assert columns["settings", "name"]["kind"] == "partition_key"


def test_cassandra_2_s_tables_are_there_for_old_programs(reading: Reading) -> None:
    keyspaces = by(reading.table("system.schema_keyspaces"), "keyspace_name")
    shop = keyspaces[("shop",)]
    assert shop["strategy_class"] == "org.apache.cassandra.locator.SimpleStrategy"
    assert shop["strategy_options"] == '{"replication_factor":"2"}'
    tables = by(reading.table("system.schema_columnfamilies"), "columnfamily_name")
    assert tables[("cart",)]["comment"] == "it's"
    columns = by(reading.table("system.schema_columns"), "columnfamily_name", "column_name")
    line = columns["cart", "line"]
    assert (line["type"], line["component_index"]) == ("clustering_key", "0")
    assert len(reading.table("system.schema_usertypes")) == 1


def test_options_that_only_anel_has_show_as_extensions(reading: Reading) -> None:
    reading.make(
        "CREATE TABLE shop.loose (id int PRIMARY KEY) WITH undeclared_columns = 'rest' "
        "AND extensions = {'a': 0xCAFE, 'b': 'text'}"
    )
    tables = by(reading.table("system_schema.tables"), "table_name")
    assert tables[("loose",)]["extensions"] == (
        "{'a': 0xcafe, 'b': 0x74657874, 'undeclared_columns': 0x72657374}"
    )


def test_anel_views_show_the_ring_the_hints_and_the_summaries(reading: Reading) -> None:
    ring = by(reading.table("anel_views.ring"), "address")
    assert {*ring} == {("127.0.0.1:7001",), ("127.0.0.1:7002",), ("127.0.0.1:7003",)}
    assert ring[("127.0.0.1:7001",)]["is_self"] == "true"
    assert ring[("127.0.0.1:7002",)]["cql"] == "127.0.0.1:9044"
    hints = by(reading.table("anel_views.hints"), "hints", "size_bytes")
    assert {*hints} == {("7", "700"), ("1", "10")}
    log = reading.table("anel_views.ring_log")
    assert [row["entry"] for row in log] == ["7", "8"]
    assert log[1]["summary"] == "drop table shop.cart"
    (summary,) = reading.table("anel_views.summaries")
    assert summary["root"] == "0x" + "ab" * 16
    assert summary["rows"] == "12"


def test_shares_of_the_ring_add_up_to_one() -> None:
    assert owned_shares([[0], [1 << 62]]) == [0.75, 0.25]
    assert owned_shares([[5]]) == [1.0]
    assert owned_shares([[], []]) == [0, 0]
    assert sum(owned_shares([[-5, 7], [100], []])) == 1


def test_views_show_settings_gossip_and_pending_hints(reading: Reading) -> None:
    settings = by(reading.table("system_views.settings"), "name")
    assert settings[("cluster_name",)]["value"] == "test"
    assert settings[("native_transport_port",)]["value"] == "9043"
    gossip = by(reading.table("system_views.gossip_info"), "address", "port")
    assert gossip["127.0.0.1", "7002"]["rpc_ready"] == "true"
    hints = by(reading.table("system_views.pending_hints"), "address", "status")
    assert {*hints} == {("127.0.0.1", "UP"), (None, None)}


def test_clients_show_their_drivers(reading: Reading) -> None:
    client = FakeConnection(reading.node, reading.door)
    assert (
        reading.table("system_views.clients") == []
    )  # Its address is a name: see FakeConnection.
    client.session.address = "[::1]:5"
    client.start(4, DRIVER_NAME="d", DRIVER_VERSION="1")
    (row,) = reading.table("system_views.clients")
    assert (row["address"], row["port"]) == ("0:0:0:0:0:0:0:1", "5")
    assert (row["driver_name"], row["protocol_version"]) == ("d", "4")
    assert row["connection_stage"] == "ready"


def test_traces_show_their_steps(reading: Reading) -> None:
    trace = reading.door.traces.begin(
        "127.0.0.9", "QUERY", "Execute CQL3 query", {"query": "x"}, ""
    )
    trace.event("one")
    other = reading.door.traces.begin("127.0.0.9", "QUERY", "Execute CQL3 query", {}, "")
    other.end()
    sessions = by(reading.table("system_traces.sessions"), "client", "duration")
    assert ("127.0.0.9", None) in sessions
    shape = reading.shape("system_traces.events")
    prefix = shape.prefix(trace.trace.id)
    page = reading.page("system_traces.events", prefix, after(prefix), 9)
    assert len(page.rows) == 1
    steps = by(reading.table("system_traces.events"), "activity")
    assert {*steps} == {("one",), ("Request complete",)}


def test_prepared_statements_are_shown(reading: Reading) -> None:
    reading.door.prepare("DESCRIBE TABLES", "shop")
    (row,) = reading.table("system.prepared_statements")
    assert (row["logged_keyspace"], row["query_string"]) == ("shop", "DESCRIBE TABLES")


def test_a_system_table_that_is_not_there_is_refused(reading: Reading) -> None:
    with pytest.raises(InvalidRequest, match="table nothing does not exist"):
        SystemTables(reading.door).shape("system", "nothing")
    with pytest.raises(InvalidRequest, match="table nothing does not exist"):
        reading.door.shape("system", "nothing")
    with pytest.raises(InvalidRequest, match="keyspace nowhere does not exist"):
        reading.door.shape("nowhere", "nothing")
    assert reading.door.source(reading.door.shape("shop", "cart")) is reading.node


def test_no_client_may_change_what_the_system_owns() -> None:
    assert {*system_keyspaces()} == OWN_KEYSPACES


def test_addresses_are_written_with_their_ports() -> None:
    assert joined(("::1", 5)) == "[::1]:5"
    assert joined(("1.2.3.4", 5)) == "1.2.3.4:5"
    assert joined(None) is None
