"""CQL tables of every kind, through cassandra-driver."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from string import Template

from cassandra import Unauthorized

from tests.acceptance.clients import Clients
from tests.acceptance.sample import SECRET, Sample

_KEYSPACE = (
    "CREATE KEYSPACE IF NOT EXISTS promises "
    "WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"
)


class Statements(Sample):
    """A sample given as statements between semicolons.

    In them $T stands for the table, $S for the secret and $N for the number of a change.
    """

    def __init__(
        self,
        table: str,
        *,
        write: str,
        change: str,
        read: str,
        is_in_0_2: bool = True,
        since: tuple[int, int] = Sample.since,
    ) -> None:
        self.is_in_0_2, self.since = is_in_0_2, since
        self.name = f"cql-{table}"
        self._table = f"promises.{table}"
        self._write, self._change, self._read = write, change, read

    def _run(self, clients: Clients, statements: str, number: int = 0) -> list[list[str]]:
        text = Template(statements).substitute(T=self._table, S=SECRET, N=number)
        return [
            sorted(repr(tuple(row)) for row in clients.cql.execute(statement))
            for statement in text.split(";\n")
        ]

    def write(self, clients: Clients) -> None:
        self._run(clients, f"{_KEYSPACE};\n{self._write}")

    def change(self, clients: Clients, number: int) -> None:
        self._run(clients, self._change, number)

    def read(self, clients: Clients) -> object:
        return self._run(clients, self._read)


# Only the table `kept` has both deletions and a grace, so that a purge removes those of the others.
SAMPLES = [
    Statements(
        "plain",
        write="""
            CREATE TABLE $T (k text, c int, s text static, v text, dropped int, PRIMARY KEY (k, c))
                WITH CLUSTERING ORDER BY (c DESC) AND gc_grace_seconds = 0;
            INSERT INTO $T (k, c, s, v, dropped) VALUES ('$S', 1, 'static', 'one', 1);
            INSERT INTO $T (k, c, v) VALUES ('$S', 2, 'in a deleted range');
            INSERT INTO $T (k, c) VALUES ('$S', 5);
            INSERT INTO $T (k, c, v) VALUES ('$S', 6, 'expiring') USING TTL 600000000;
            INSERT INTO $T (k, c, v) VALUES ('deleted', 1, 'partition');
            DELETE FROM $T WHERE k = '$S' AND c > 1 AND c < 4;
            DELETE FROM $T WHERE k = 'deleted';
            ALTER TABLE $T DROP dropped;
            ALTER TABLE $T ADD dropped int""",
        change="""
            UPDATE $T SET v = '$S $N', s = '$N' WHERE k = '$S' AND c = 1;
            DELETE FROM $T WHERE k = '$S' AND c = 5""",
        read="""
            SELECT k, c, s, v, dropped, writetime(v) FROM $T;
            SELECT c FROM $T WHERE k = '$S' LIMIT 1""",
    ),
    Statements(
        "collections",
        write="""
            CREATE TYPE promises.place (street text, number int);
            CREATE TABLE $T (k text PRIMARY KEY, l list<text>, s set<int>,
                m map<text, frozen<place>>, p place, t tuple<int, text>) WITH gc_grace_seconds = 0;
            INSERT INTO $T (k, l, s, m, p, t) VALUES ('$S', ['replaced'], {1, 2, 3},
                {'home': {street: 'Rua', number: 1}}, {street: 'Largo'}, (1, 'one'));
            UPDATE $T SET l = ['a', 'b'], s = s - {2}, p.number = 2 WHERE k = '$S'""",
        change="UPDATE $T SET l = l + ['$S $N'], s = s - {1} WHERE k = '$S'",
        read="SELECT JSON * FROM $T",
    ),
    Statements(
        "compact",
        write="""
            CREATE TABLE $T (k text, c int, v text, PRIMARY KEY (k, c))
                WITH COMPACT STORAGE AND gc_grace_seconds = 0;
            INSERT INTO $T (k, c, v) VALUES ('$S', 1, 'one');
            INSERT INTO $T (k, c, v) VALUES ('$S', 2, 'deleted');
            DELETE v FROM $T WHERE k = '$S' AND c = 2""",
        change="UPDATE $T SET v = '$S $N' WHERE k = '$S' AND c = 1",
        read="SELECT * FROM $T",
    ),
    Statements(
        "conditional",
        write="""
            CREATE TABLE $T (k text PRIMARY KEY, v text) WITH gc_grace_seconds = 0;
            INSERT INTO $T (k, v) VALUES ('$S', 'first') IF NOT EXISTS;
            INSERT INTO $T (k, v) VALUES ('deleted', 'row') IF NOT EXISTS;
            DELETE FROM $T WHERE k = 'deleted' IF EXISTS""",
        change="UPDATE $T SET v = '$S $N' WHERE k = '$S' IF EXISTS",
        read="SELECT * FROM $T",
    ),
    Statements(
        "serial",
        write="""
            CREATE TABLE $T (k text, c int, s text static, v text, tags set<text>,
                PRIMARY KEY (k, c)) WITH serial = true;
            INSERT INTO $T (k, c, s, v, tags) VALUES ('$S', 1, 'static', 'one', {'a', 'b'});
            INSERT INTO $T (k, c, v) VALUES ('$S', 2, 'in a deleted range');
            INSERT INTO $T (k, c) VALUES ('$S', 5);
            INSERT INTO $T (k, c, v) VALUES ('$S', 6, 'expiring') USING TTL 600000000;
            DELETE FROM $T WHERE k = '$S' AND c > 1 AND c < 4""",
        change="UPDATE $T SET v = '$S $N', tags = tags - {'a'} WHERE k = '$S' AND c = 1",
        read="SELECT * FROM $T",
    ),
    Statements(
        "counters",
        write="""
            CREATE TABLE $T (k text, c int, up counter, down counter, PRIMARY KEY (k, c));
            UPDATE $T SET up = up + 5, down = down - 5 WHERE k = '$S' AND c = 1;
            UPDATE $T SET up = up + 1 WHERE k = '$S' AND c = 2;
            DELETE FROM $T WHERE k = '$S' AND c = 2""",
        change="UPDATE $T SET up = up + 1 WHERE k = '$S' AND c = 1",
        read="SELECT * FROM $T",
    ),
    Statements(
        "indexed",
        write="""
            CREATE TABLE $T (k text PRIMARY KEY, colour text, size int, tags set<text>)
                WITH gc_grace_seconds = 0;
            CREATE INDEX ON $T (colour);
            CREATE INDEX ON $T (tags);
            CREATE INDEX ON $T (size) USING 'sai';
            INSERT INTO $T (k, colour, size, tags) VALUES ('$S', 'red', 1, {'a'});
            INSERT INTO $T (k, colour, size, tags) VALUES ('repainted', 'red', 7, {'a', 'b'});
            UPDATE $T SET colour = 'blue' WHERE k = 'repainted'""",
        change="""
            INSERT INTO $T (k, colour, size) VALUES ('$S $N', 'red', 9);
            UPDATE $T SET tags = tags - {'a'} WHERE k = 'repainted'""",
        read="""
            SELECT k FROM $T WHERE colour = 'red';
            SELECT k FROM $T WHERE size > 5;
            SELECT k FROM $T WHERE tags CONTAINS 'a'""",
    ),
    Statements(
        "viewed",
        write="""
            CREATE TABLE $T (k text PRIMARY KEY, town text, phone text MASKED WITH mask_inner(1, 1))
                WITH gc_grace_seconds = 0;
            CREATE MATERIALIZED VIEW ${T}_by_town AS SELECT * FROM $T
                WHERE town IS NOT NULL AND k > 'b' PRIMARY KEY (town, k) WITH comment = 'kept';
            CREATE CUSTOM INDEX ON $T (phone) USING 'SASIIndex' WITH OPTIONS = {'mode': 'CONTAINS'};
            INSERT INTO $T (k, town, phone) VALUES ('$S', 'Porto', '555 0100');
            INSERT INTO $T (k, town, phone) VALUES ('a filtered row', 'Porto', '555 0101');
            INSERT INTO $T (k, town, phone) VALUES ('moved', 'Porto', '555 0199');
            UPDATE $T SET town = 'Braga' WHERE k = 'moved'""",
        change="""
            INSERT INTO $T (k, town, phone) VALUES ('$S $N', 'Porto', '0100');
            DELETE town FROM $T WHERE k = 'moved'""",
        read="""
            SELECT * FROM ${T}_by_town;
            SELECT k FROM ${T}_by_town WHERE town = 'Porto' ORDER BY k DESC LIMIT 1;
            SELECT k FROM $T WHERE phone LIKE '%010%';
            SELECT comment FROM system_schema.views WHERE keyspace_name = 'promises';
            SELECT * FROM system_schema.column_masks WHERE keyspace_name = 'promises'""",
        is_in_0_2=False,
    ),
    Statements(
        "vectors",
        write="""
            CREATE TABLE $T (k text PRIMARY KEY, e vector<float, 2>) WITH gc_grace_seconds = 0;
            CREATE INDEX ON $T (e) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'};
            INSERT INTO $T (k, e) VALUES ('$S', [1, 0]);
            INSERT INTO $T (k, e) VALUES ('far', [0, 0]);
            INSERT INTO $T (k, e) VALUES ('deleted', [0, 0]);
            UPDATE $T SET e = [9000, 0] WHERE k = 'far';
            DELETE FROM $T WHERE k = 'deleted'""",
        change="UPDATE $T SET e = [1, $N] WHERE k = '$S'",
        read="""
            SELECT k, e FROM $T ORDER BY e ANN OF [0, 0] LIMIT 1;
            SELECT k FROM $T ORDER BY e ANN OF [0, 0] LIMIT 9""",
        is_in_0_2=False,
    ),
    Statements(
        "kept",
        write="""
            CREATE TABLE $T (k text, c int, v text, PRIMARY KEY (k, c))
                WITH tombstone_gc = {'mode': 'timeout'} AND gc_grace_seconds = 2000000000;
            INSERT INTO $T (k, c, v) VALUES ('$S', 0, 'live');
            DELETE v FROM $T WHERE k = '$S' AND c = 1;
            DELETE FROM $T WHERE k = '$S' AND c = 2;
            DELETE FROM $T WHERE k = '$S' AND c > 2;
            DELETE FROM $T WHERE k = 'deleted'""",
        change="UPDATE $T SET v = '$S $N' WHERE k = '$S' AND c = 0",
        # Only a late write shows whether a deletion is still there.
        read="""
            UPDATE $T USING TIMESTAMP 1 SET v = 'late' WHERE k IN ('$S', 'deleted') AND c IN (1, 2, 3);
            SELECT * FROM $T;
            SELECT gc_grace_seconds FROM system_schema.tables
                WHERE keyspace_name = 'promises' AND table_name = 'kept'""",
        is_in_0_2=False,
        since=(0, 12),
    ),
    Statements(
        "spelled",
        write="""
            CREATE TABLE $T (k text, c decimal, v text, s set<decimal>, m map<decimal, text>,
                PRIMARY KEY (k, c));
            CREATE MATERIALIZED VIEW ${T}_by_v AS SELECT * FROM $T
                WHERE v IS NOT NULL AND k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (v, c, k);
            INSERT INTO $T (k, c, v, s, m) VALUES ('$S', 19.90, 'lamp', {1.50}, {2.50: 'a'});
            UPDATE $T SET v = 'deleted' WHERE k = '$S' AND c = 1.0;
            DELETE v FROM $T WHERE k = '$S' AND c = 1""",
        change="UPDATE $T SET v = '$S $N', m[$N.0] = 'b' WHERE k = '$S' AND c = 5.00",
        read="""
            SELECT JSON * FROM $T;
            SELECT JSON * FROM ${T}_by_v""",
        is_in_0_2=False,
        since=(0, 14),
    ),
    Statements(
        "batched",
        write="""
            CREATE TABLE $T (k text PRIMARY KEY, v text);
            INSERT INTO $T (k, v) VALUES ('truncated', 'row');
            TRUNCATE $T;
            INSERT INTO $T (k, v) VALUES ('$S', 'first')""",
        change="""
            BEGIN BATCH UPDATE $T SET v = '$N' WHERE k = '$S'
                UPDATE $T SET v = '$S $N' WHERE k = 'other' APPLY BATCH""",
        read="SELECT * FROM $T",
    ),
]


def is_refusal(error: Exception) -> bool:
    return isinstance(error, Unauthorized)


@contextmanager
def eavesdrop(clients: Clients) -> Iterator[list[bytes]]:
    """Read every table of every keyspace: the other doors' and the node's own, too."""
    heard: list[bytes] = []
    yield heard
    for schema in ("system_schema", "system_virtual_schema"):
        tables = clients.cql.execute(f"SELECT keyspace_name, table_name FROM {schema}.tables")
        for keyspace, table in list(tables):
            with suppress(Unauthorized):
                rows = clients.cql.execute(f'SELECT * FROM "{keyspace}"."{table}"')
                heard.append(repr(list(rows)).encode())
