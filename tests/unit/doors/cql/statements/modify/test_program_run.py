"""Serial tables: every write is a program, with the same effect as on a plain table."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from anel.data.mutation import PREFIX_HEAD_SIZE
from anel.data.schema.built_in import redis_schema
from anel.doors.cql.call import UNSET, VOID
from anel.doors.cql.conditional.payload import decode_payload
from anel.errors import InvalidRequest
from anel.limits import PROGRAM_ROWS_MAX
from tests.unit.doors.cql.statements.programs_node import ProgramsClient

COLUMNS = (
    "(k int, c int, v int, s int static, l list<int>, m map<int, int>, PRIMARY KEY (k, c))"
)
WHERE = "WHERE k = 1 AND c = 1"
BATCH = (
    "BEGIN UNLOGGED BATCH INSERT INTO {t} (k, c) VALUES (2, 1); "
    "UPDATE {t} SET v = 5 WHERE k = 1 AND c = 2; APPLY BATCH"
)
STATEMENTS = (
    "INSERT INTO {t} (k, c, v, l) VALUES (1, 1, 1, [1, 2, 3])",
    "INSERT INTO {t} (k, c, s) VALUES (1, 2, 7)",
    'INSERT INTO {t} JSON \'{{"k": 1, "c": 1, "m": {{"1": 2}}}}\'',
    "UPDATE {t} SET v = 2, m[5] = 6 " + WHERE,
    "UPDATE {t} SET v = null, l = l + [4] " + WHERE,
    "UPDATE {t} SET l = [0] + l, s = 9 " + WHERE,
    "UPDATE {t} SET l = l - [2], m = m - {{1}} " + WHERE,
    "UPDATE {t} SET v = 3 WHERE k IN (1, 2) AND c IN (1, 2)",
    "UPDATE {t} USING TTL 1000 SET v = 4 " + WHERE,
    "DELETE v, l FROM {t} " + WHERE,
    "DELETE m[5] FROM {t} " + WHERE,
    "DELETE FROM {t} " + WHERE,
    "DELETE FROM {t} WHERE k = 1 AND c > 1",
    "DELETE FROM {t} WHERE k = 1",
    "DELETE s FROM {t} WHERE k = 1",
    BATCH,
)


@pytest.fixture
def client() -> ProgramsClient:
    made = ProgramsClient()
    made.run(f"CREATE TABLE serial {COLUMNS} WITH serial = true")
    made.run(f"CREATE TABLE plain {COLUMNS}")
    return made


@given(st.lists(st.sampled_from(STATEMENTS), max_size=12))
@settings(max_examples=40, deadline=None)
def test_statements_do_to_a_serial_table_what_they_do_to_a_plain_one(texts: list[str]) -> None:
    client = ProgramsClient()
    client.run(f"CREATE TABLE serial {COLUMNS} WITH serial = true")
    client.run(f"CREATE TABLE plain {COLUMNS}")
    for text in texts:
        for table in ("serial", "plain"):
            client.node.time_us += 10
            assert client.run(text.format(t=table)) is VOID
        assert client.rows("SELECT * FROM serial") == client.rows("SELECT * FROM plain")


def test_no_write_of_a_serial_table_goes_another_way(client: ProgramsClient) -> None:
    for text in STATEMENTS:
        client.run(text.format(t="serial"))
    assert not client.node.mutations
    assert len(client.port.ran) >= len(STATEMENTS)


def test_a_prepared_insert_is_a_program_too(client: ProgramsClient) -> None:
    plan = client.plan("INSERT INTO serial (k, c, v) VALUES (?, ?, ?)")
    for _ in range(3):
        assert client.call(plan, *[b"\0\0\0\1"] * 3) is VOID
    assert len(client.port.ran) == 3
    assert not client.node.mutations


def test_timestamps_are_not_the_clients(client: ProgramsClient) -> None:
    for text in (
        "INSERT INTO serial (k, c) VALUES (1, 1) USING TIMESTAMP 5",
        "DELETE FROM serial USING TIMESTAMP 5 WHERE k = 1",
        "BEGIN BATCH USING TIMESTAMP 5 INSERT INTO serial (k, c) VALUES (1, 1); APPLY BATCH",
    ):
        with pytest.raises(InvalidRequest, match="Cannot provide custom timestamp"):
            client.run(text)
    plan = client.plan("INSERT INTO serial (k, c, v) VALUES (1, 1, 1)")
    client.call(plan, timestamp=5)  # Drivers send one with everything.
    ((at,),) = client.rows("SELECT writetime(v) FROM serial")
    assert int(at) > 1_000_000


def test_a_program_names_the_rows_that_it_writes(client: ProgramsClient) -> None:
    for text in (
        "INSERT INTO serial (k, c, v) VALUES (1, 1, 1)",
        "UPDATE serial SET l = l - [1] " + WHERE,
    ):
        client.run(text)
        name, program, _, _ = client.port.ran[-1]
        (write,) = decode_payload(program.payload).writes
        assert (name, program.suffixes) == ("serial", (write.suffix,))
        assert program.prefix[PREFIX_HEAD_SIZE:] == b"\0\0\0\1"


def test_of_more_rows_than_are_read_at_once_a_program_names_those_it_needs(
    client: ProgramsClient,
) -> None:
    many = ", ".join(map(str, range(PROGRAM_ROWS_MAX + 1)))
    client.run(f"UPDATE serial SET v = 1 WHERE k = 1 AND c IN ({many})")
    assert client.port.ran[-1][1].suffixes == ()


def test_a_statement_of_unset_values_is_no_program(client: ProgramsClient) -> None:
    assert client.run("UPDATE serial SET v = ? " + WHERE, UNSET) is VOID
    assert not client.port.ran


def test_keys_that_cannot_be_stored_are_refused(client: ProgramsClient) -> None:
    client.run("CREATE TABLE long (k blob, c blob, PRIMARY KEY (k, c)) WITH serial = true")
    with pytest.raises(InvalidRequest):
        client.run("INSERT INTO long (k, c) VALUES (?, ?)", b"x" * 60_000, b"x" * 66_000)


def test_redis_data_is_written_by_its_rules(client: ProgramsClient) -> None:
    with_redis(client)
    insert = (
        "INSERT INTO redis.data (tag, key, element, type, value) VALUES (0x61, {}, {}, 0, 0x62)"
    )
    with pytest.raises(InvalidRequest, match="the tag of this key"):
        client.run(insert.format("0x62", "0x"))
    client.run(insert.format("0x61", "0x"))
    name, program, _, _ = client.port.ran[-1]
    assert name == "data"
    assert len(program.suffixes) == 1  # Older than its program: what it holds must be seen.
    assert client.rows("SELECT key, value FROM redis.data") == [["0x61", "0x62"]]
    insert += " IF NOT EXISTS"
    assert client.rows(insert.format("0x61", "0x"))[0][0] == "false"


def with_redis(client: ProgramsClient) -> None:
    """Give the node the Redis door's keyspace."""
    schema = client.node.schema
    known = redis_schema(1).keyspace("redis")
    schema.known["redis"] = known
    for listener in schema.listeners:
        listener()
