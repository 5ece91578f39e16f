"""Under test: what one ring of Anel promises to CQL clients beyond what one Cassandra shows."""

import itertools
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from cassandra import ConsistencyLevel, InvalidRequest, Unauthorized, Unavailable
from cassandra.cluster import Session
from cassandra.policies import FallthroughRetryPolicy, WhiteListRoundRobinPolicy
from cassandra.query import SimpleStatement

from anel.testing.local_ring import LocalRing
from tests.clients.kit import cassandra_server
from tests.clients.kit.cql_target import SECONDS_MAX, CqlTarget
from tests.clients.kit.redis_client import redis_client
from tests.process.kit.waiting import wait_until

if cassandra_server.is_target():
    pytest.skip("needs a ring of Anel, not Cassandra", allow_module_level=True)

ROUNDS = 20

# The chapter's example: three writes to key 3, and what is valid in the end.
JOSE = (
    ("Nome, Idade", "'José', 30", 1_580_651_100_000_000),
    ("Idade", "33", 1_580_651_400_000_000),
    ("Telefone", "333444554433", 1_580_651_700_000_000),
)
VALID = ("José", 33, 333444554433)


@pytest.fixture(scope="module")
def nodes(cql: CqlTarget) -> Iterator[list[Session]]:
    """Give a session for each node that talks to this node only."""
    with ExitStack() as open_until_the_end:
        yield [
            open_until_the_end.enter_context(cql.session(node=number, policy=Only(address)))
            for number, address in enumerate(cql.addresses[:3])
        ]


class Only(WhiteListRoundRobinPolicy):  # type: ignore[misc]
    """Sends every request to one node, although all share one host."""

    def __init__(self, address: tuple[str, int]) -> None:
        super().__init__([address[0]])
        self._address = address

    def distance(self, host):  # type: ignore[no-untyped-def]
        if (host.address, host.endpoint.port) != self._address:
            return 3  # HostDistance.IGNORED
        return super().distance(host)

    def make_query_plan(self, working_keyspace=None, query=None):  # type: ignore[no-untyped-def]
        for host in super().make_query_plan(working_keyspace, query):
            if (host.address, host.endpoint.port) == self._address:
                yield host


def at(text: str, level: int) -> SimpleStatement:
    """Make a statement of a consistency level."""
    return SimpleStatement(text, consistency_level=level)


def jose(key: int, table: str, write: tuple[str, str, int]) -> str:
    """Write one of the chapter's writes as CQL."""
    columns, values, stamp = write
    return (
        f"INSERT INTO {table} (key, {columns}) VALUES ({key}, {values}) USING TIMESTAMP {stamp}"
    )


def test_jose_in_every_order_through_every_node(nodes: list[Session], keyspace: str) -> None:
    table = f"{keyspace}.dados"
    nodes[0].execute(
        f"CREATE TABLE {table} (key int PRIMARY KEY, Nome text, Idade int, Telefone bigint)"
    )
    orders = itertools.product(itertools.permutations(JOSE), itertools.product(nodes, repeat=3))
    cases = dict(enumerate(orders, 3))
    for key, (writes, through) in cases.items():
        for write, node in zip(writes, through, strict=True):
            node.execute(at(jose(key, table, write), ConsistencyLevel.ALL))
    for node in nodes:
        for key in cases:
            query = f"SELECT Nome, Idade, Telefone FROM {table} WHERE key = {key}"
            assert tuple(node.execute(at(query, ConsistencyLevel.ONE)).one()) == VALID
    stamps = "SELECT writetime(Nome), writetime(Idade), writetime(Telefone)"
    row = nodes[1].execute(f"{stamps} FROM {table} WHERE key = 3").one()
    assert tuple(row) == tuple(write[2] for write in JOSE)


def test_jose_by_concurrent_writers(nodes: list[Session], keyspace: str) -> None:
    table = f"{keyspace}.concorrentes"
    nodes[0].execute(
        f"CREATE TABLE {table} (key int PRIMARY KEY, Nome text, Idade int, Telefone bigint)"
    )
    with ThreadPoolExecutor(3) as writers:
        for key in range(ROUNDS):
            started = threading.Barrier(3)

            def write(which: int, key: int = key, started: threading.Barrier = started) -> None:
                started.wait()
                nodes[which].execute(jose(key, table, JOSE[(which + key) % 3]))

            list(writers.map(write, range(3)))
    for node in nodes:
        for key in range(ROUNDS):
            query = f"SELECT Nome, Idade, Telefone FROM {table} WHERE key = {key}"
            assert tuple(node.execute(at(query, ConsistencyLevel.QUORUM)).one()) == VALID


def test_jose_without_a_schema_for_his_columns(nodes: list[Session], keyspace: str) -> None:
    table = f"{keyspace}.livres"
    nodes[0].execute(
        f"CREATE TABLE {table} (key int PRIMARY KEY) WITH undeclared_columns = 'colunas'"
    )
    for write, node in zip(reversed(JOSE), nodes, strict=True):
        node.execute(at(jose(3, table, write), ConsistencyLevel.ALL))
    for node in nodes:
        row = node.execute(f"SELECT * FROM {table} WHERE key = 3").one()
        assert row.key == 3
        assert dict(row.colunas) == {"nome": "José", "idade": "33", "telefone": "333444554433"}
    nodes[1].execute(f"ALTER TABLE {table} ADD telefone bigint")
    row = nodes[2].execute(f"SELECT * FROM {table} WHERE key = 3").one()
    assert row.telefone == 333444554433
    assert dict(row.colunas) == {"nome": "José", "idade": "33"}


def test_what_redis_writes_cql_reads_and_the_reverse(
    ring: LocalRing, nodes: list[Session]
) -> None:
    with redis_client(ring.nodes[0].address("resp")) as client:
        client.set("{tag}one", "José")
        client.set("plain", b"\0\xff", ex=1_000)
        insert = nodes[1].prepare("INSERT INTO redis.data (tag, key, element, type, value) "
                                  "VALUES (?, ?, ?, ?, ?)")  # fmt: skip
        select = nodes[2].prepare(
            "SELECT value FROM redis.data WHERE tag = ? AND key = ? AND element = ?"
        )
        assert (
            nodes[2].execute(select, (b"tag", b"{tag}one", b"")).one().value == "José".encode()
        )
        assert nodes[2].execute(select, (b"plain", b"plain", b"")).one().value == b"\0\xff"
        nodes[1].execute(insert, (b"tag", b"{tag}two", b"", 0, b"by CQL"))
        nodes[1].execute(insert, (b"tag", b"{tag}one", b"", 0, b"changed"))
        with redis_client(ring.nodes[2].address("resp")) as other:
            assert other.mget("{tag}one", "{tag}two") == [b"changed", b"by CQL"]
            assert other.ttl("{tag}one") == -1
            assert sorted(other.keys("{tag}*")) == [b"{tag}one", b"{tag}two"]
            assert other.delete("{tag}one") == 1
        assert nodes[1].execute(select, (b"tag", b"{tag}one", b"")).one() is None
        nodes[2].execute("DELETE FROM redis.data WHERE tag = 0x746167")
        assert client.get("{tag}two") is None


def test_a_column_is_added_while_writes_and_reads_go_on(
    nodes: list[Session], keyspace: str
) -> None:
    table = f"{keyspace}.growing"
    nodes[0].execute(f"CREATE TABLE {table} (k int PRIMARY KEY, v int)")
    failures: list[BaseException] = []
    written: list[int] = []
    ended = threading.Event()

    def load(which: int) -> None:
        insert = nodes[which].prepare(f"INSERT INTO {table} (k, v) VALUES (?, ?)")
        select = nodes[which].prepare(f"SELECT * FROM {table} WHERE k = ?")
        for k in itertools.count(which, 3):
            try:
                nodes[which].execute(insert, (k, k))
                assert nodes[which].execute(select, (k,)).one().v == k
            except BaseException as failure:  # noqa: BLE001 - Shown by the assertion below.
                failures.append(failure)
                return
            written.append(k)
            if ended.is_set():
                return

    threads = [threading.Thread(target=load, args=(which,)) for which in range(3)]
    for thread in threads:
        thread.start()
    for number in range(5):
        nodes[number % 3].execute(f"ALTER TABLE {table} ADD added{number} text")
        nodes[number % 3].execute(f"UPDATE {table} SET added{number} = 'x' WHERE k = 0")
    ended.set()
    for thread in threads:
        thread.join(SECONDS_MAX)
    assert failures == []
    assert nodes[0].execute(f"SELECT count(*) FROM {table}").one()[0] == len(set(written))
    row = nodes[1].execute(f"SELECT * FROM {table} WHERE k = 0").one()
    assert row[1:] == ("x",) * 5 + (0,)


def test_one_table_made_on_all_nodes_at_once(nodes: list[Session], keyspace: str) -> None:
    with ThreadPoolExecutor(3) as makers:
        for number in range(5):
            table = f"{keyspace}.once{number}"

            def make(which: int, table: str = table) -> None:
                node = nodes[which]
                node.execute(f"CREATE TABLE IF NOT EXISTS {table} (k int PRIMARY KEY, v int)")
                for k in range(10):
                    node.execute(
                        f"INSERT INTO {table} (k, v) VALUES ({k * 3 + which}, {which})"
                    )

            list(makers.map(make, range(3)))
            ids = f"SELECT id FROM system_schema.tables WHERE keyspace_name = '{keyspace}'"
            found = {
                node.execute(f"{ids} AND table_name = 'once{number}'").one().id
                for node in nodes
            }
            assert len(found) == 1
            for node in nodes:
                query = at(f"SELECT k FROM {table}", ConsistencyLevel.QUORUM)
                assert sorted(row.k for row in node.execute(query)) == list(range(30))


def test_a_table_that_another_client_has_just_made_is_on_all_nodes(cql, nodes, keyspace):
    create = f"CREATE TABLE IF NOT EXISTS {keyspace}.twice (k int PRIMARY KEY)"
    listed = f"SELECT table_name FROM system_schema.tables WHERE keyspace_name = '{keyspace}'"
    cql.ring.partition([0], [2])  # So the first client's node cannot tell node 2.
    with ThreadPoolExecutor(1) as first:
        try:
            made = first.submit(nodes[0].execute, create)
            wait_until(lambda: ("twice",) in list(nodes[1].execute(listed)))
            nodes[1].execute(create)
            assert ("twice",) in list(nodes[2].execute(listed))
        finally:
            cql.ring.heal()
        made.result()


def test_a_node_that_dies_is_told_of_and_work_goes_on(cql: CqlTarget, keyspace: str) -> None:
    assert cql.ring is not None
    with cql.session(keyspace, node=0) as session:
        session.execute("CREATE TABLE surviving (k int PRIMARY KEY)")
        insert = session.prepare("INSERT INTO surviving (k) VALUES (?)")
        insert.consistency_level = ConsistencyLevel.QUORUM
        insert.is_idempotent = True
        hosts = {host.endpoint.port: host for host in session.cluster.metadata.all_hosts()}
        victim = hosts[cql.addresses[2][1]]
        cql.ring.nodes[2].kill()
        try:
            for k in range(100):
                session.execute(insert, (k,))
            wait_until(lambda: not victim.is_up)
            strict = at("SELECT * FROM surviving", ConsistencyLevel.ALL)
            strict.retry_policy = FallthroughRetryPolicy()
            with pytest.raises(Unavailable) as raised:
                session.execute(strict)
            assert (raised.value.required_replicas, raised.value.alive_replicas) == (3, 2)
        finally:
            cql.ring.nodes[2].start()
        wait_until(lambda: victim.is_up)
        assert len(session.execute("SELECT * FROM surviving").all()) == 100


def test_the_ring_can_be_looked_at(nodes: list[Session], cql: CqlTarget) -> None:
    seen = nodes[0].execute("SELECT * FROM anel_views.ring").all()
    assert len(seen) == len(cql.addresses)
    assert nodes[0].execute("SELECT * FROM anel_views.summaries").all()
    nodes[0].execute("SELECT * FROM anel_views.hints").all()


UNBUILT = [
    "CREATE FUNCTION f (x int) CALLED ON NULL INPUT RETURNS int LANGUAGE java AS 'x'",
    "DROP FUNCTION twice",
    "CREATE AGGREGATE total (int) SFUNC twice STYPE int",
    "DROP AGGREGATE total",
    "CREATE TRIGGER fired ON refused USING 'x'",
    "DROP TRIGGER fired ON refused",
]

OF_ROLES = [
    "CREATE ROLE someone WITH PASSWORD = 'x' AND LOGIN = true",
    "CREATE USER someone WITH PASSWORD 'x'",
    "ALTER ROLE someone WITH PASSWORD = 'x'",
    "DROP ROLE someone",
    "GRANT SELECT ON refused TO someone",
    "REVOKE SELECT ON refused FROM someone",
    "LIST ROLES",
    "LIST ALL PERMISSIONS",
]


@pytest.mark.parametrize("statement", UNBUILT)
def test_what_is_not_built_yet_says_so(session: Session, statement: str) -> None:
    session.execute("CREATE TABLE IF NOT EXISTS refused (k int PRIMARY KEY, v int)")
    told = "doesn't exist" if statement.startswith("DROP") else "not supported yet"
    with pytest.raises(InvalidRequest, match=told):
        session.execute(statement)


@pytest.mark.parametrize("statement", OF_ROLES)
def test_who_has_not_logged_in_has_nothing_to_do_with_roles(
    session: Session, statement: str
) -> None:
    with pytest.raises(Unauthorized, match="You have to be logged in and not anonymous"):
        session.execute(statement)
