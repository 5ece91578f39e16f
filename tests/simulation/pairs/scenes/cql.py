"""Scenes of CQL: one partition, which each write changes in several places."""

import struct

from cassandra.protocol import ProtocolHandler

from tests.simulation.pairs.scene import Allowed, Door, Request, Scene

QUORUM, SERIAL = 4, 8


def _parse(data):
    if len(data) < 9 or len(data) < 9 + int.from_bytes(data[5:9]):
        return None
    reply = ProtocolHandler.decode_message(4, {}, 0, data[1], data[4], data[9:], None, None)
    if data[4] == 0:
        return f"error {reply.code:x} {reply.message}"
    return str(getattr(reply, "parsed_rows", None)).replace(", ", ",")


def _frame(opcode, body):
    return Request(struct.pack(">BBhBi", 4, 0, 0, opcode, len(body)) + body, _parse)


def query(text, level=QUORUM):
    return _frame(
        7, len(text).to_bytes(4) + text.encode() + struct.pack(">hBi", level, 4, 5000)
    )


def batch(*texts):
    return query(f"BEGIN BATCH {'; '.join(texts)}; APPLY BATCH")


DOOR = Door("cql", errors="^error", greeting=[_frame(1, b"\0\1\0\x0bCQL_VERSION\0\x053.0.0")])


def _prepare(stage, *texts):
    copies = min(3, len(stage.servers))
    keyspace = f"{{'class': 'SimpleStrategy', 'replication_factor': {copies}}}"
    stage.prepare(*map(query, (f"CREATE KEYSPACE k WITH replication = {keyspace}", *texts)))
    stage.loop.run(2_000)


def _partition(option, condition, level, stage):
    _prepare(
        stage,
        "CREATE TABLE k.t (p int, c int, s int static, v int, i int, l list<int>, "
        f"PRIMARY KEY (p, c)) {option}",
        "CREATE INDEX ON k.t (i)",
        *(
            f"INSERT INTO k.t (p,c,s,v,i,l) VALUES (1,{c},0,0,{c % 2},[1,2,3])"
            for c in range(1, 8)
        ),
    )
    selects = {
        "row": "v, l FROM k.t WHERE p=1 AND c=1",
        "row and static": "s, v FROM k.t WHERE p=1 AND c=1",
        "partition": "c, s, v FROM k.t WHERE p=1",
        "range and static": "c, s, v FROM k.t WHERE p=1 AND c>=6",
        "reversed": "c, s, v FROM k.t WHERE p=1 ORDER BY c DESC LIMIT 1",
        "in two": "c, v FROM k.t WHERE p=1 AND c IN (1,7)",
        "in five": "c, s, v FROM k.t WHERE p=1 AND c IN (0,1,3,5,7) ORDER BY c DESC",
        "groups": "c, max(v) FROM k.t WHERE p=1 GROUP BY c LIMIT 7",
        "sum": "sum(v), count(*) FROM k.t WHERE p=1",
        "filter": "c, v FROM k.t WHERE p=1 AND v>=0 ALLOW FILTERING",
        "distinct": "DISTINCT p, s FROM k.t WHERE p=1",
        "two partitions": "c, s, v FROM k.t WHERE p IN (1,2) AND c=7",
        "scan": "c, s, v FROM k.t",
        "index": "c, s, v, i FROM k.t WHERE p=1 AND i=1",
    }
    row = "WHERE p=1 AND c="
    static = f"UPDATE k.t SET s=1 WHERE p=1 {condition}"
    writes = {
        "transfer": batch(static, f"UPDATE k.t SET v=-5 {row}1", f"UPDATE k.t SET v=5 {row}7"),
        "move": batch(static, f"DELETE FROM k.t {row}7", f"UPDATE k.t SET v=9, i=1 {row}0"),
        "delete all": batch(static, "DELETE FROM k.t WHERE p=1"),
        "list set": query(f"UPDATE k.t SET l[1]=9, v=3 {row}1 {condition}"),
        "list drop": query(f"DELETE l[0] FROM k.t {row}1 {condition}"),
    }
    reads = {name: query(f"SELECT {text}", level) for name, text in selects.items()}
    stage.ask(*reads.values())
    allowed = (Allowed("table scans and index reads are no snapshots", "^(scan|index) /"),)
    return Scene(reads, writes, [query("SELECT * FROM k.t WHERE p=1", level)], allowed=allowed)


def serial(stage):
    return _partition("WITH serial = true", "", QUORUM, stage)


def conditional(stage):
    scene = _partition("", "IF s != -1", SERIAL, stage)
    del scene.reads["two partitions"]  # SERIAL refuses that.
    return scene


def plain(stage):
    scene = _partition("", "", QUORUM, stage)
    scene.allowed += (
        Allowed(
            "a list is read before it is written by position",
            "^(list|delete).* / list",
            state=True,
        ),
    )
    return scene


def dead_rows(stage):
    """The last rows are deleted in every way, so a first read has nothing to return."""
    scene = serial(stage)
    stage.prepare(
        query(f"DELETE FROM k.t WHERE p=1 AND c IN {tuple(range(10, 60))}"),
        query(f"UPDATE k.t SET v=0 WHERE p=1 AND c IN {tuple(range(60, 70))}"),
        query("DELETE FROM k.t WHERE p=1 AND c>=60"),
        query(f"UPDATE k.t USING TTL 1 SET v=0 WHERE p=1 AND c IN {tuple(range(70, 80))}"),
    )
    stage.loop.run(2_000)
    stage.ask(*scene.reads.values())
    del scene.writes["list set"], scene.writes["list drop"]
    return scene


def counters(stage):
    add = "UPDATE k.n SET s = s + {0}, n = n + {0} WHERE p=1 AND c={1}".format
    table = "CREATE TABLE k.n (p int, c int, s counter static, n counter, PRIMARY KEY (p, c))"
    _prepare(stage, table, *(add(1, c) for c in range(1, 8)))
    reads = {
        "all": query("SELECT * FROM k.n WHERE p=1"),
        "row and static": query("SELECT s, n FROM k.n WHERE p=1 AND c=1"),
        "sum": query("SELECT sum(n) FROM k.n WHERE p=1 AND c IN (1, 4, 7)"),
    }
    writes = {
        "add": query(add(2, 1)),
        "transfer": query(f"BEGIN COUNTER BATCH {add(-5, 1)}; {add(5, 7)}; APPLY BATCH"),
        "delete": query("DELETE FROM k.n WHERE p=1 AND c=1"),
        "delete all": query("DELETE FROM k.n WHERE p=1"),
    }
    return Scene(reads, writes, [reads["all"]])


def views(stage):
    _prepare(
        stage,
        "CREATE TABLE k.t (p int, c int, g int, v int, PRIMARY KEY (p, c))",
        "CREATE MATERIALIZED VIEW k.v AS SELECT * FROM k.t WHERE g IS NOT NULL AND p IS NOT NULL "
        "AND c IS NOT NULL PRIMARY KEY (g, p, c)",
        *(f"INSERT INTO k.t (p, c, g, v) VALUES (1, {c}, 1, 0)" for c in range(1, 8)),
    )
    change = "UPDATE k.t SET {} WHERE p=1 AND c={}".format
    reads = {
        "row": query("SELECT v FROM k.v WHERE g=1 AND p=1 AND c=1"),
        "old key": query("SELECT c, v FROM k.v WHERE g=1"),
        "new key": query("SELECT c, v FROM k.v WHERE g=2"),
    }
    writes = {
        "move": query(change("g=2, v=2", 1)),
        "move elsewhere": query(change("g=3", 1)),
        "leave": query(change("g=null", 1)),
        "delete": query("DELETE FROM k.t WHERE p=1 AND c=1"),
        "transfer": batch(change("v=-5", 1), change("v=5", 7)),
    }
    stage.prepare(*reads.values())
    probes = [query(f"SELECT * FROM k.{each}") for each in ("t", "v WHERE g IN (1, 2, 3)")]
    return Scene(reads, writes, probes)


def schema(stage):
    _prepare(
        stage,
        "CREATE TABLE k.t (p int PRIMARY KEY, v int, w int)",
        "CREATE TYPE k.u (a int)",
        "INSERT INTO k.t (p, v, w) VALUES (1, 1, 1) IF NOT EXISTS",
    )
    texts = {
        "insert if": "INSERT INTO k.t (p, v, w) VALUES (2, 1, 2) IF NOT EXISTS",
        "update": "UPDATE k.t SET v=1, w=3 WHERE p=3",
        "index": "CREATE INDEX IF NOT EXISTS ON k.t (v)",
        "add int": "ALTER TABLE k.t ADD x int",
        "add of type": "ALTER TABLE k.t ADD x frozen<u>",
        "drop type": "DROP TYPE k.u",
        "drop column": "ALTER TABLE k.t DROP v",
        "truncate": "TRUNCATE k.t",
        "create": "CREATE TABLE IF NOT EXISTS k.z (p int PRIMARY KEY)",
        "comment": "ALTER TABLE k.t WITH comment = 'x'",
        "ttl": "ALTER TABLE k.t WITH default_time_to_live = 999",
    }
    probes = [
        "* FROM k.t",
        "p FROM k.t WHERE v=1",
        "table_name, column_name, type FROM system_schema.columns WHERE keyspace_name='k'",
        "comment, default_time_to_live FROM system_schema.tables WHERE keyspace_name='k'",
        "index_name FROM system_schema.indexes WHERE keyspace_name='k'",
    ]
    writes = {name: query(text) for name, text in texts.items()}
    return Scene({}, writes, [query(f"SELECT {text}") for text in probes], settle_ms=300)
