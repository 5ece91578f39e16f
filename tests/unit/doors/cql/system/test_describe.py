"""DESCRIBE: names, statements that make the same again, pages, and what is not there."""

import pytest

from anel.data.bucket_rows import TABLES
from anel.data.replication import simple
from anel.data.schema.built_in import with_own_tables
from anel.data.schema.schema import BUCKETS
from anel.data.schema.schema_state import Column
from anel.doors.cql.call import Rows
from anel.doors.cql.grammar.cursor import RESERVED
from anel.doors.cql.grammar.syntax import Describe, TableName
from anel.doors.cql.system.create_statements import name_of, types_in_order
from anel.doors.cql.system.describe import elements_of
from anel.doors.cql.system.schema_rows import view_rows
from anel.errors import InvalidRequest, RequestRefused
from anel.limits import CQL_DESCRIBED_PER_SLICE
from tests.unit.doors.cql.system.reading import Reading

SHOP = (
    (
        "CREATE KEYSPACE shop WITH replication = "
        "{'class': 'SimpleStrategy', 'replication_factor': 2} AND durable_writes = false"
    ),
    "CREATE TYPE shop.unit (name text)",
    'CREATE TYPE shop.price (amount decimal, "Unit" frozen<unit>, tags list<frozen<set<int>>>)',
    'CREATE TYPE shop."aZ" (prices map<text, frozen<price>>)',
    (
        "CREATE TABLE shop.cart (id int, day date, line int, what text, total int STATIC, "
        'cost frozen<price>, "Note" text, "table" text, '
        "PRIMARY KEY ((id, day), line, what)) "
        "WITH CLUSTERING ORDER BY (line DESC, what ASC) AND comment = 'it''s' "
        "AND default_time_to_live = 60 AND compaction = {'class': 'LeveledCompactionStrategy'} "
        "AND caching = {'keys': 'NONE'} AND cdc = true AND undeclared_columns = 'rest' "
        "AND extensions = {'x': 0xCAFE, 'y': 'z'} AND bloom_filter_fp_chance = 0.5"
    ),
    (
        'CREATE TABLE shop."User" (name text PRIMARY KEY, tags set<text>, '
        'at tuple<int, list<text>>, v vector<float, 3>, whose unit, m map<int, frozen<"aZ">>)'
    ),
    "CREATE TABLE shop.pair (a int, b int, PRIMARY KEY (a, b))",
)


@pytest.fixture
def reading() -> Reading:
    made = Reading()
    made.make(*SHOP)
    return made


def _name_of(column: Column) -> str:
    return column.name


def names(rows: list[dict[str, str]]) -> list[tuple[str, ...]]:
    return [(row["keyspace_name"], row["type"], row["name"]) for row in rows]


def statement(reading: Reading, text: str) -> str:
    (row,) = reading.rows(text)
    return row["create_statement"]


def test_a_schema_described_and_run_again_is_the_same_schema(reading: Reading) -> None:
    described = reading.rows("DESCRIBE SCHEMA")
    again = Reading()
    for row in described:
        again.make(row["create_statement"])
    assert again.rows("DESCRIBE SCHEMA") == described
    one, other = reading.schema.keyspace("shop"), again.schema.keyspace("shop")
    assert one is not None
    assert other is not None
    for table in one.tables:
        copy = other.table(table.name)
        assert copy is not None
        assert sorted(copy.columns, key=_name_of) == sorted(table.columns, key=_name_of)
    assert one.types == other.types
    assert one.replication == other.replication
    assert not other.durable_writes


def test_elements_come_in_an_order_in_which_they_can_be_made(reading: Reading) -> None:
    assert names(reading.rows("DESCRIBE KEYSPACE shop")) == [
        ("shop", "keyspace", "shop"),
        ("shop", "type", "unit"),
        ("shop", "type", "price"),
        ("shop", "type", '"aZ"'),
        ("shop", "table", "cart"),
        ("shop", "table", "pair"),
        ("shop", "table", '"User"'),
    ]
    keyspace = reading.schema.keyspace("shop")
    assert keyspace is not None
    assert [type_.name for type_ in types_in_order(keyspace)] == ["unit", "price", "aZ"]


def test_a_table_reads_as_cassandra_writes_it(reading: Reading) -> None:
    assert statement(reading, "DESCRIBE TABLE shop.cart") == (
        "CREATE TABLE shop.cart (\n"
        "    id int,\n"
        "    day date,\n"
        "    line int,\n"
        "    what text,\n"
        "    total int static,\n"
        '    "Note" text,\n'
        "    cost frozen<price>,\n"
        '    "table" text,\n'
        "    PRIMARY KEY ((id, day), line, what)\n"
        ") WITH CLUSTERING ORDER BY (line DESC, what ASC)\n"
        "    AND additional_write_policy = '99p'\n"
        "    AND allow_auto_snapshot = true\n"
        "    AND bloom_filter_fp_chance = 0.5\n"
        "    AND caching = {'keys': 'NONE', 'rows_per_partition': 'NONE'}\n"
        "    AND cdc = true\n"
        "    AND comment = 'it''s'\n"
        "    AND compaction = {'class': "
        "'org.apache.cassandra.db.compaction.LeveledCompactionStrategy', "
        "'max_threshold': '32', 'min_threshold': '4'}\n"
        "    AND compression = {'chunk_length_in_kb': '16', 'class': "
        "'org.apache.cassandra.io.compress.LZ4Compressor'}\n"
        "    AND memtable = 'default'\n"
        "    AND crc_check_chance = 1.0\n"
        "    AND default_time_to_live = 60\n"
        "    AND extensions = {'x': 0xCAFE, 'y': 0x7a}\n"
        "    AND gc_grace_seconds = 864000\n"
        "    AND incremental_backups = true\n"
        "    AND max_index_interval = 2048\n"
        "    AND memtable_flush_period_in_ms = 0\n"
        "    AND min_index_interval = 128\n"
        "    AND read_repair = 'BLOCKING'\n"
        "    AND speculative_retry = '99p'\n"
        "    AND undeclared_columns = 'rest';"
    )
    reading.keyspace = "shop"
    user = statement(reading, 'DESC TABLE "User"')
    assert user.startswith(
        'CREATE TABLE shop."User" (\n    name text PRIMARY KEY,\n    at frozen'
    )
    order = ["name text", "at frozen", "v vector", "m map", "tags set", "whose unit"]
    assert sorted(order, key=user.index) == order  # Columns of several cells come last.
    assert "PRIMARY KEY (a, b)\n) WITH CLUSTERING ORDER BY (b ASC)\n" in statement(
        reading, "DESC pair"
    )


def test_keyspaces_and_types_read_as_cassandra_writes_them(reading: Reading) -> None:
    assert statement(reading, "DESCRIBE ONLY KEYSPACE shop") == (
        "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', "
        "'replication_factor': '2'}  AND durable_writes = false;"
    )
    assert statement(reading, "DESCRIBE TYPE shop.price") == (
        "CREATE TYPE shop.price (\n    amount decimal,\n"
        '    "Unit" frozen<unit>,\n    tags list<frozen<set<int>>>\n);'
    )


def test_internals_show_the_id_and_what_was_dropped(reading: Reading) -> None:
    reading.make(
        "ALTER TABLE shop.pair ADD c text",
        "ALTER TABLE shop.pair DROP c USING TIMESTAMP 7",
    )
    plain = statement(reading, "DESCRIBE TABLE shop.pair")
    assert " c " not in plain
    whole = statement(reading, "DESCRIBE TABLE shop.pair WITH INTERNALS")
    assert "    c text,\n" in whole
    assert "\n) WITH ID = " in whole
    assert whole.endswith(";\nALTER TABLE shop.pair DROP c USING TIMESTAMP 7;")
    again = Reading()
    again.make(SHOP[0], *whole.split(";\n"))
    table = again.schema.table("shop", "pair")
    assert table is not None
    assert table.dropped["c"].dropped_at == 7


def test_a_saved_schema_makes_tables_and_views_with_the_same_ids(reading: Reading) -> None:
    reading.make(
        "CREATE TABLE shop.pets (id int PRIMARY KEY, kind text) WITH ID = "
        "00000000-0000-4000-8000-000000000001",
        "CREATE MATERIALIZED VIEW shop.by_kind AS SELECT * FROM shop.pets WHERE kind IS NOT "
        "NULL AND id IS NOT NULL PRIMARY KEY (kind, id) WITH ID = "
        "00000000-0000-4000-8000-000000000002",
    )
    asked = ("TABLE shop.pets", "MATERIALIZED VIEW shop.by_kind")
    saved = [
        reading.rows(f"DESCRIBE {each} WITH INTERNALS")[0]["create_statement"] for each in asked
    ]
    again = Reading()
    again.make(SHOP[0], *saved)
    (view,) = view_rows(again.schema.keyspace("shop"))
    assert view["base_table_id"] == "00000000-0000-4000-8000-000000000001"
    assert view["id"] == "00000000-0000-4000-8000-000000000002"
    assert view["extensions"] == {}
    altered = again.run(f"ALTER MATERIALIZED VIEW shop.by_kind WITH ID = {view['id']}")
    assert altered.text == "Cannot alter table id."


def test_internals_tell_what_was_dropped_and_added_again(reading: Reading) -> None:
    reading.make(
        "ALTER TABLE shop.pair ADD c text",
        "ALTER TABLE shop.pair DROP c USING TIMESTAMP 7",
        "ALTER TABLE shop.pair ADD c text",
    )
    whole = statement(reading, "DESCRIBE TABLE shop.pair WITH INTERNALS")
    assert whole.count("    c text,\n") == 1
    assert whole.endswith(
        ";\nALTER TABLE shop.pair DROP c USING TIMESTAMP 7;\nALTER TABLE shop.pair ADD c text;"
    )


def test_lists_are_of_the_keyspace_in_use_or_of_all(reading: Reading) -> None:
    every = names(reading.rows("DESCRIBE TABLES"))
    assert ("shop", "table", "cart") in every
    assert ("system", "table", "local") in every
    reading.keyspace = "shop"
    assert names(reading.rows("DESCRIBE TABLES")) == [
        ("shop", "table", "cart"),
        ("shop", "table", "pair"),
        ("shop", "table", '"User"'),
    ]
    assert [name for _, _, name in names(reading.rows("DESCRIBE TYPES"))] == [
        '"aZ"',
        "price",
        "unit",
    ]
    assert reading.rows("DESCRIBE FUNCTIONS") == reading.rows("DESCRIBE AGGREGATES") == []
    assert ("system", "keyspace", "system") in names(reading.rows("DESCRIBE KEYSPACES"))


def test_a_bare_name_is_a_keyspace_or_a_table(reading: Reading) -> None:
    assert len(reading.rows("DESCRIBE shop")) == 7
    assert statement(reading, "DESCRIBE shop.pair") == statement(
        reading, "DESC TABLE shop.pair"
    )
    reading.keyspace = "shop"
    assert len(reading.rows("DESCRIBE KEYSPACE")) == 7
    assert statement(reading, "DESCRIBE pair") == statement(reading, "DESC TABLE shop.pair")


def test_system_tables_are_described_too(reading: Reading) -> None:
    assert statement(reading, "DESCRIBE system.local").startswith(
        "CREATE TABLE system.local (\n    key text PRIMARY KEY,\n    bootstrapped text,\n"
    )
    virtual = statement(reading, "DESCRIBE system_views.settings")
    assert virtual.startswith("/*\nWarning: Table system_views.settings is a virtual table")
    assert "LocalStrategy" in statement(reading, "DESCRIBE ONLY KEYSPACE system")
    full = names(reading.rows("DESCRIBE FULL SCHEMA"))
    assert ("system_views", "table", "settings") in full
    assert ("system_views", "keyspace", "system_views") in full


@pytest.mark.parametrize("page_size", [1, 3, 7, 100])
def test_pages_together_are_the_whole(reading: Reading, page_size: int) -> None:
    whole = reading.rows("DESCRIBE FULL SCHEMA")
    assert len(whole) > CQL_DESCRIBED_PER_SLICE
    assert reading.rows("DESCRIBE FULL SCHEMA", page_size=page_size) == whole


def test_the_loop_gets_its_turn_in_a_long_description(reading: Reading) -> None:
    reading.rows("DESCRIBE FULL SCHEMA")
    turns = 0
    post = reading.node.post

    def counted(callback: object) -> None:
        nonlocal turns
        turns += 1
        post(callback)  # type: ignore[arg-type]

    reading.node.post = counted  # type: ignore[method-assign]
    rows = reading.rows("DESCRIBE FULL SCHEMA")
    assert turns == (len(rows) - 1) // CQL_DESCRIBED_PER_SLICE


def test_a_page_after_a_change_of_the_schema_is_refused(reading: Reading) -> None:
    first = reading.run("DESCRIBE SCHEMA", page_size=2)
    assert isinstance(first, Rows)
    reading.make("DROP TABLE shop.pair")
    later = reading.run("DESCRIBE SCHEMA", page_size=2, state=first.paging_state)
    assert isinstance(later, InvalidRequest)
    assert "The schema has changed since the previous page" in str(later)
    for state in (b"", b"\x02" * 21, b"x" * 500):
        assert isinstance(reading.run("DESCRIBE SCHEMA", state=state), InvalidRequest)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("DESCRIBE KEYSPACE", "No keyspace specified and no current keyspace"),
        ("DESCRIBE KEYSPACE nowhere", "'nowhere' not found in keyspaces"),
        ("DESCRIBE TABLE pair", "No keyspace specified and no current keyspace"),
        ("DESCRIBE TABLE shop.x", "Table 'x' not found in keyspace 'shop'"),
        ("DESCRIBE TYPE shop.x", "User defined type 'x' not found in 'shop'"),
        ("DESCRIBE FUNCTION shop.x", "User defined function 'x' not found in 'shop'"),
        ("DESCRIBE AGGREGATE shop.x", "User defined aggregate 'x' not found in 'shop'"),
        ("DESCRIBE INDEX shop.x", "Table for existing index 'x' not found in 'shop'"),
        ("DESCRIBE MATERIALIZED VIEW shop.x", "Materialized view 'x' not found in 'shop'"),
        ("DESCRIBE shop.x", "'x' not found in keyspace 'shop'"),
        ("DESCRIBE x", "'x' not found in keyspaces"),
    ],
)
def test_what_is_not_there_is_refused(reading: Reading, text: str, message: str) -> None:
    outcome = reading.run(text)
    assert isinstance(outcome, RequestRefused)
    assert outcome.args[0] == message


def test_the_cluster_shows_who_holds_what_of_the_keyspace_in_use(reading: Reading) -> None:
    (row,) = reading.rows("DESCRIBE CLUSTER")
    assert row == {
        "cluster": "test",
        "partitioner": "Murmur3Partitioner",
        "snitch": "GossipingPropertyFileSnitch",
    }
    reading.keyspace = "system"
    assert len(reading.rows("DESCRIBE CLUSTER")[0]) == 3
    reading.keyspace = "shop"
    (row,) = reading.rows("DESCRIBE CLUSTER")
    assert row["range_ownership"] == (
        "{'1': ['/127.0.0.1:7002', '/127.0.0.1:7003'], "
        "'2': ['/127.0.0.1:7003', '/127.0.0.1:7001'], "
        "'3': ['/127.0.0.1:7001', '/127.0.0.1:7002']}"
    )
    reading.make("DROP KEYSPACE shop")
    assert isinstance(reading.run("DESCRIBE CLUSTER"), InvalidRequest)


def test_elements_are_listed_before_their_texts_are_made(reading: Reading) -> None:
    elements = list(elements_of(Describe("keyspace", TableName("shop")), reading.door, None))
    assert [element.kind for element in elements] == ["keyspace", *["type"] * 3, *["table"] * 3]
    assert elements[-2].statement().startswith("CREATE TABLE shop.pair (")


def test_names_are_quoted_where_they_have_to_be() -> None:
    assert name_of("abc_1") == "abc_1"
    assert name_of("Abc") == '"Abc"'
    assert name_of("_a") == '"_a"'
    assert name_of('a"b') == '"a""b"'
    assert all(name_of(word.lower()) == f'"{word.lower()}"' for word in RESERVED)


def test_a_script_need_not_make_what_each_node_makes_by_itself(reading: Reading) -> None:
    before = reading.rows("DESCRIBE SCHEMA")
    reading.schema.change(
        "", lambda schema, _: with_own_tables(schema, BUCKETS, TABLES, simple(3), rank=1), print
    )
    assert reading.rows("DESCRIBE SCHEMA") == before
    assert len(reading.rows("DESCRIBE KEYSPACE anel_buckets")) == 2
