"""Fills a keyspace, and reads it back. This shares no code with `anel copy`."""

import ssl
import time
from contextlib import contextmanager
from random import Random
from struct import iter_unpack
from urllib.parse import parse_qs, urlsplit

from cassandra import ConsistencyLevel, protocol
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.concurrent import execute_concurrent_with_args
from cassandra.cqltypes import BytesType
from cassandra.policies import RoundRobinPolicy
from cassandra.query import dict_factory

from tests.process.kit.waiting import HANG_SECONDS

HARD = r"""
CREATE TYPE place (street text, "Zip" int, tags frozen<set<text>>)
CREATE TYPE person (name text, home frozen<place>)
CREATE TABLE kinds (k int PRIMARY KEY, a ascii, t text, b blob, bo boolean, i int, bi bigint, vi varint, f float, d double, de decimal, ts timestamp, da date, ti time, du duration, u uuid, tu timeuuid, ip inet, v vector<float, 3>, vt vector<text, 2>, tp tuple<int, text, double>, fp frozen<person>, fm frozen<map<double, frozen<list<decimal>>>>, "Odd ""Name" text)
INSERT INTO kinds (k, t, f, d, de, ts, da, ti, du, v, vt) VALUES (1, $$a\b ' é 😀$$, NaN, -Infinity, 1.100, -62135596800000, '0001-01-01', '23:59:59.999999999', -1y2mo3d4ns, [1234567.9, -0.0, 1e-40], ['', 'é'])
INSERT INTO kinds (k, ts, da, de, vi, d, f, ip) VALUES (2, 9223372036854775807, 4294967295, 1e-2000000000, -123456789012345678901234567890, blobAsDouble(0x7ff8000000000123), -0.0, '::ffff:1.2.3.4')
INSERT INTO kinds (k, a, t, b, i, bi, bo, d, de, ts, u, vi) VALUES (3, '', '', 0x, blobAsInt(0x), blobAsBigint(0x), blobAsBoolean(0x), blobAsDouble(0x), blobAsDecimal(0x), blobAsTimestamp(0x), blobAsUuid(0x), blobAsVarint(0x))
INSERT INTO kinds (k, tp, fp, fm, "Odd ""Name", tu) VALUES (4, (1, null), {name: null, home: {"Zip": 1}}, {NaN: [1.0, 1.00], -0.0: [], 0.0: [0]}, 'x', now())
INSERT INTO kinds (k, vi, bo, t) VALUES (5, blobAsVarint(0x000001), blobAsBoolean(0x02), blobAsText(0x00090a))
INSERT INTO kinds (k) VALUES (6)
ALTER TYPE person ADD age int
INSERT INTO kinds (k, fp) VALUES (7, {name: 'new', age: 3})
CREATE TABLE times (p int, c int, a text, b text, s text STATIC, ss set<int> STATIC, l list<text>, m map<text, int>, e set<text>, u place, PRIMARY KEY (p, c)) WITH CLUSTERING ORDER BY (c DESC) AND default_time_to_live = 90000 AND comment = 'it''s hard.x; AND x'
INSERT INTO times (p, c, a, l, m, e, u) VALUES (1, 1, 'a', ['x', 'x'], {'a': 1}, {'', 'a'}, {street: 's'}) USING TIMESTAMP 1000 AND TTL 0
UPDATE times USING TIMESTAMP 3000 AND TTL 5000 SET b = 'b', l = l + ['y'], m['b'] = 2, e = e + {'b'}, u.tags = {'t'} WHERE p = 1 AND c = 1
UPDATE times USING TIMESTAMP 2000 AND TTL 7000 SET l = ['first'] + l, m['0'] = blobAsInt(0x) WHERE p = 1 AND c = 1
UPDATE times USING TIMESTAMP 1000 AND TTL 0 SET l = l + ['last'] WHERE p = 1 AND c = 1
INSERT INTO times (p, s, ss) VALUES (2, 'only static', {1, 2}) USING TTL 4000
INSERT INTO times (p, c, s, a) VALUES (3, 1, 'static', 'row')
UPDATE times SET a = 'never inserted', u."Zip" = 7 WHERE p = 3 AND c = 2
INSERT INTO times (p, c, a) VALUES (4, 1, 'before 1970') USING TIMESTAMP -5
INSERT INTO times (p, c, a) VALUES (4, 2, 'in the future') USING TIMESTAMP 4000000000000000
INSERT INTO times (p, c, a) VALUES (4, 3, 'long lived') USING TTL 100000000
INSERT INTO times (p, c, a) VALUES (4, blobAsInt(0x), 'empty key')
CREATE TABLE only_keys (a text, b blob, c decimal, PRIMARY KEY ((a, b), c))
INSERT INTO only_keys (a, b, c) VALUES ('', 0x, 1) USING TTL 6000
INSERT INTO only_keys (a, b, c) VALUES ('é', 0xff80, 2)
CREATE TABLE ordered (p int, t text, u uuid, tu timeuuid, d double, a int, PRIMARY KEY (p, t, u, tu, d)) WITH CLUSTERING ORDER BY (t DESC, u ASC, tu DESC, d ASC)
CREATE TABLE prices (p int, c decimal, t frozen<tuple<int, text>>, s set<decimal>, PRIMARY KEY (p, c, t))
INSERT INTO prices (p, c, t, s) VALUES (1, 19.90, (1, 'a'), {19.90, 100})
INSERT INTO prices (p, c, t, s) VALUES (1, 100, (1), {1})
CREATE TABLE compact (k int PRIMARY KEY, v text) WITH COMPACT STORAGE
INSERT INTO compact (k, v) VALUES (1, 'a')
CREATE TABLE dense (k int, c int, v text, PRIMARY KEY (k, c)) WITH COMPACT STORAGE
INSERT INTO dense (k, c, v) VALUES (1, 1, 'a')
CREATE TABLE dense_keys (k int, c int, PRIMARY KEY (k, c)) WITH COMPACT STORAGE
INSERT INTO dense_keys (k, c) VALUES (1, 1)
CREATE TABLE counts (p int, c int, s counter STATIC, a counter, b counter, PRIMARY KEY (p, c))
UPDATE counts SET a = a + 9223372036854775807, b = b - 5, s = s + 2 WHERE p = 1 AND c = 1
UPDATE counts SET a = a + 0 WHERE p = 1 AND c = 2
UPDATE counts SET s = s + 7 WHERE p = 2
CREATE TABLE "People" (id int PRIMARY KEY, town text, phone text MASKED WITH mask_inner(1, null), tags map<text, text>, v vector<float, 2>) WITH compaction = {'class': 'LeveledCompactionStrategy'}
CREATE INDEX ON "People" (town)
CREATE INDEX ON "People" (KEYS(tags))
CREATE INDEX ON "People" (v) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'}
CREATE MATERIALIZED VIEW by_town AS SELECT id, town FROM "People" WHERE town IS NOT NULL AND id IS NOT NULL PRIMARY KEY (town, id)
INSERT INTO "People" (id, town, phone, tags, v) VALUES (1, 'Porto', '12345', {'a': 'b'}, [1, 2])
""" + "".join(
    f"INSERT INTO ordered (p, t, u, tu, d, a) VALUES (1, '{t}', {u}, {tu}, {d}, 1)\n"
    for t in ("", "a", "é")
    for u in ("ffffffff-0000-1000-8000-000000000000", "00000000-0000-4000-8000-000000000000")
    for tu in ("00000000-0000-1000-8000-000000000000", "00000000-0000-1000-7f00-000000000000")
    for d in ("-0.0", "0.0", "NaN")
)
OF_ANEL = """
CREATE TABLE agreed (p int, c int, a text, l list<int>, PRIMARY KEY (p, c)) WITH serial = true AND change_topic = true
INSERT INTO agreed (p, c, a, l) VALUES (1, 1, 'a', [1, 2]) USING TTL 5000
UPDATE agreed SET l = l + [3] WHERE p = 1 AND c = 1
CREATE TABLE kept (k int PRIMARY KEY, a int) WITH tombstone_gc = {'mode': 'timeout'}
"""
_SCHEMA = {
    "tables": "table_name, default_time_to_live, gc_grace_seconds, comment, flags",
    "columns": "table_name, column_name, kind, position, type, clustering_order",
    "column_masks": "table_name, column_name, function_name, function_argument_values",
    "types": "type_name, field_names, field_types",
    "indexes": "table_name, index_name, kind, options",
    "views": "view_name, base_table_name, where_clause",
}
_RESPELLED = (
    "prices"  # Anel fills the short tuple in its key with nulls, so this table is decoded.
)


class _Blobs(protocol.ResultMessage):
    @classmethod
    def read_type(cls, body, user_types):
        super().read_type(body, user_types)
        return BytesType


class _AllAsBlobs(protocol._ProtocolHandler):
    message_types_by_opcode = protocol._ProtocolHandler.message_types_by_opcode | {8: _Blobs}


@contextmanager
def connect(url):
    """Yield a session, which uses the URL's keyspace if that exists."""
    parts = urlsplit(url)
    (ca,) = parse_qs(parts.query).get("ca", [None])
    profile = ExecutionProfile(
        RoundRobinPolicy(),
        consistency_level=ConsistencyLevel.QUORUM,
        request_timeout=HANG_SECONDS,
        row_factory=dict_factory,
    )
    with Cluster(
        [(parts.hostname, parts.port)],
        protocol_version=4,
        auth_provider=parts.username and PlainTextAuthProvider(parts.username, parts.password),
        ssl_context=ca and ssl.create_default_context(cafile=ca),
        execution_profiles={EXEC_PROFILE_DEFAULT: profile},
        schema_metadata_enabled=False,
        connect_timeout=HANG_SECONDS,
        control_connection_timeout=HANG_SECONDS,
        max_schema_agreement_wait=HANG_SECONDS,
    ) as cluster:
        session = cluster.connect(wait_for_all_pools=True)
        query = "SELECT * FROM system_schema.keyspaces WHERE keyspace_name = %s"
        if session.execute(query, [keyspace_of(url)]).one():
            session.set_keyspace(keyspace_of(url))
        yield session


def keyspace_of(url):
    return urlsplit(url).path.strip("/")


def send(url, statements):
    """Run a statement for each line, and return the last one's rows."""
    with connect(url) as session:
        return [list(session.execute(line)) for line in statements.strip().splitlines()][-1]


def fill(url, statements):
    """Create the keyspace, which has one replica, and run the statements in it."""
    keyspace = keyspace_of(url)
    replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}"
    send(url, f"CREATE KEYSPACE {keyspace} WITH replication = {replication}")
    send(url, statements)


def load(url, text, rows, concurrency=32):
    with connect(url) as session:
        execute_concurrent_with_args(session, session.prepare(text), rows, concurrency)


def fill_large(url, size_bytes):
    send(url, "CREATE TABLE large (k int PRIMARY KEY, b blob, s set<int>)")
    sizes = [size_bytes, *[size_bytes // 10] * 8]
    load(
        url,
        "INSERT INTO large (k, b) VALUES (?, ?)",
        enumerate(map(Random(1).randbytes, sizes)),
        1,
    )
    thirds = ([set(range(start, start + 1000))] for start in (0, 1000, 2000))
    load(url, "UPDATE large SET s = s + ? WHERE k = 100", thirds)


def fill_unrepeatable(url, count):
    """Fill two tables that show whether a row was written twice."""
    send(
        url,
        """
        CREATE TABLE many_counters (p int, c int, n counter, PRIMARY KEY (p, c))
        CREATE TABLE many_lists (p int, c int, l list<int>, PRIMARY KEY (p, c))
        """,
    )
    rows = [(n + 1, n // 4, n) for n in range(count)]
    load(url, "UPDATE many_counters SET n = n + ? WHERE p = ? AND c = ?", rows)
    load(
        url,
        "UPDATE many_lists SET l = l + ? WHERE p = ? AND c = ?",
        (([n, n], p, c) for n, p, c in rows),
    )


def _ttls(value):
    """Split the bytes of `ttl`, which gives a list for a collection or user type."""
    numbers = [number for (number,) in iter_unpack(">i", value or bytes(4))]
    if len(numbers) == 1:
        return numbers
    sizes_and_ttls = iter(numbers[1:])
    return [next(sizes_and_ttls) if size > 0 else 0 for size in sizes_and_ttls]


def _read(url):
    """Return the schema, the rows as bytes, the write times, and the expiries."""
    schema, values, written, expiries = {}, {}, {}, {}
    with connect(url) as session:
        raw = session.cluster.connect(session.keyspace)
        raw.client_protocol_handler = _AllAsBlobs
        for table, columns in _SCHEMA.items():
            query = f"SELECT {columns} FROM system_schema.{table} WHERE keyspace_name = %s"
            schema[table] = list(session.execute(query, [session.keyspace]))
        for table in (row["table_name"] for row in schema["tables"]):
            reader = session if table == _RESPELLED else raw
            result = reader.execute(f'SELECT * FROM "{table}"')
            values[table] = list(result)
            for column in schema["columns"]:
                name = column["column_name"]
                has_times = (
                    column["kind"] in ("regular", "static") and column["type"] != "counter"
                )
                if column["table_name"] == table and name in result.column_names and has_times:
                    quoted = name.replace('"', '""')
                    query = f'SELECT writetime("{quoted}") AS w, ttl("{quoted}") AS t FROM "{table}"'
                    rows, now_s = list(raw.execute(query)), time.time()
                    written[table, name] = [row["w"] for row in rows]
                    ttls = [ttl for row in rows for ttl in _ttls(row["t"])]
                    expiries[table, name] = [now_s + ttl if ttl else 0 for ttl in ttls]
    return schema, values, written, expiries


def assert_same(source, target, *, serial=()):
    """Check two keyspaces. The tables that are serial at the target have new write times."""
    (*wanted, written, expiries), (*found, new_written, new_expiries) = map(
        _read, (source, target)
    )
    for ours, theirs in zip(wanted, found, strict=True):
        assert ours.keys() == theirs.keys()
        for name in ours:
            assert ours[name] == theirs[name], name
    for column in written:
        assert written[column] == new_written[column] or column[0] in serial, column
        # The data's TTLs are a thousand seconds apart.
        pairs = zip(expiries[column], new_expiries[column], strict=True)
        assert all(abs(old - new) < 300 for old, new in pairs), column
