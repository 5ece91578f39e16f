"""CQL's plain, serial and counter tables through cassandra-driver, compared with `cql_model`.

The protocol does not order the requests of a connection. So the statements that are sent together
write to different partitions, and read only others.
"""

import logging
import operator
import time
from collections import Counter, defaultdict
from collections.abc import Callable
from functools import partial
from itertools import count, groupby, product
from typing import NamedTuple
from unittest.mock import patch

import cassandra
from cassandra import ConsistencyLevel as Level
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, NoHostAvailable
from cassandra.metadata import Murmur3Token
from cassandra.policies import FallthroughRetryPolicy, RoundRobinPolicy
from cassandra.query import BatchStatement, BatchType, SimpleStatement, tuple_factory
from cassandra.util import OrderedMap, SortedSet

from anel.limits import CQL_BATCH_BYTES_MAX
from tests.comparison.cql_model import COLUMNS, Partition
from tests.comparison.modelled import TIMEOUT_S, ModelledClient, compare_clients
from tests.comparison.run import Disturbed, Run

_PARTITIONS, _CS, _DS, _NUMBERS = range(6), range(-2, 6), ("", "a", "b"), range(6)
_KEYS = [(c, d) for c in _CS for d in _DS]
_NAMES = ("p", "c", "d", "s", *COLUMNS)
_SIGNS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
_FAILURES = (
    cassandra.Timeout,
    cassandra.Unavailable,
    cassandra.OperationTimedOut,
    cassandra.protocol.OverloadedErrorMessage,
    NoHostAvailable,
)
_REFUSALS = (
    cassandra.RequestValidationException,
    cassandra.CoordinationFailure,
    cassandra.protocol.RequestValidationException,
    cassandra.protocol.ProtocolException,
    cassandra.protocol.ServerError,
)


def compare(run: Run) -> int:
    # The driver logs the server's advice against large batches, and aggregates of whole tables.
    with patch.object(logging.getLogger("cassandra.protocol"), "disabled", new=True):
        return compare_clients(run, Table, pipelines=64)


class Clause(NamedTuple):
    """A part of a statement with the values of its markers, and what it means for the model."""

    text: str
    values: tuple = ()
    meaning: Callable | None = None


def _joined(separator, clauses, meaning=None):
    texts = separator.join(clause.text for clause in clauses)
    return Clause(texts, tuple(value for clause in clauses for value in clause.values), meaning)


def _all_of(clauses):
    return _joined(" AND ", clauses, lambda each: all(c.meaning(each) for c in clauses))


class Request(NamedTuple):
    """A statement, or several in a BATCH message."""

    statements: list[Clause]
    level: int
    is_prepared: bool
    batch_type: BatchType | None = None
    page_size: int | None = None
    paging_state: bytes | None = None

    def __repr__(self):
        how = Level.value_to_name[self.level], *self[2:5]
        return f"{[each[:2] for each in self.statements]} {how}"


def _plain(value):
    if isinstance(value, SortedSet):
        return set(value)
    return dict(value) if isinstance(value, OrderedMap) else value


def _token(p):
    return Murmur3Token.hash_fn(p.to_bytes(4, "big"))


class Table(ModelledClient):
    def create(self):
        self._connect()
        self._partitions = defaultdict(Partition)
        self._counters = Counter()
        self._table = f"{self.name}.rows"
        # Conditional statements must not be mixed with others on a plain table.
        self._mode = self.pick(
            ("plain", "plain", "timestamps", "serial", "serial", "conditional")
        )
        self._levels = (Level.QUORUM, Level.QUORUM)
        if self._mode in ("plain", "timestamps"):
            self._levels = self.pick(
                (self._levels, (Level.ALL, Level.ONE), (Level.ONE, Level.ALL))
            )
        self._timestamps, self._used = count(time.time_ns() // 2_000 * 2, 200), set()
        self._is_descending = [self.chance(0.4) for _ in "cd"]
        self._has_index, self._has_view = self.chance(0.35), self.chance(0.25)
        for text in self._definitions():
            yield Request([Clause(text)], Level.QUORUM, is_prepared=False)

    def _connect(self):
        profile = ExecutionProfile(
            RoundRobinPolicy(),
            retry_policy=FallthroughRetryPolicy(),
            request_timeout=TIMEOUT_S,
            row_factory=tuple_factory,
        )
        addresses = [self.run.address("cql", node) for node in range(self.run.kind.nodes)]
        cluster = Cluster(
            addresses,
            execution_profiles={EXEC_PROFILE_DEFAULT: profile},
            protocol_version=self.pick((3, 4, 5, 5)),
            compression=self.chance(0.5),
            connect_timeout=TIMEOUT_S,
            control_connection_timeout=TIMEOUT_S,
            max_schema_agreement_wait=TIMEOUT_S,
            prepare_on_all_hosts=False,
            schema_metadata_enabled=False,
            token_metadata_enabled=False,
        )
        self.callback(cluster.shutdown)
        try:
            self._session = cluster.connect(wait_for_all_pools=True)
        except _FAILURES as error:
            raise Disturbed(f"the driver did not connect: {error!r}") from error
        self._session.use_client_timestamp = self.chance(0.5)
        by_port = {host.endpoint.port: host for host in cluster.metadata.all_hosts()}
        self._hosts = [by_port[port] for _, port in addresses]
        self._prepared = {}

    def _definitions(self):
        replication = {"class": "SimpleStrategy", "replication_factor": self.run.kind.copies}
        yield f"CREATE KEYSPACE {self.name} WITH replication = {replication}"
        columns = ", ".join(f"{name} {kind}" for name, kind in COLUMNS.items())
        c, d = ("DESC" if each else "ASC" for each in self._is_descending)
        yield (
            f"CREATE TABLE {self._table} (p int, c int, d text, s int STATIC, {columns}, "
            f"PRIMARY KEY (p, c, d)) WITH CLUSTERING ORDER BY (c {c}, d {d})"
            + " AND serial = true" * (self._mode == "serial")
            # Only late writes need a grace. Without one, a purge removes the tombstones too.
            + " AND gc_grace_seconds = 0" * (self._mode != "timestamps")
        )
        yield f"CREATE TABLE {self.name}.counts (p int, c int, n counter, PRIMARY KEY (p, c))"
        if self._has_index:
            using = self.pick(("", " USING 'sai'"))
            yield f"CREATE INDEX ON {self._table} (v){using}"
            yield f"CREATE INDEX ON {self._table} (e){using}"
        if self._has_view:
            known = " AND ".join(f"{name} IS NOT NULL" for name in "vpcd")
            yield (
                f"CREATE MATERIALIZED VIEW {self.name}.by_v AS SELECT v, p, c, d, t "
                f"FROM {self._table} WHERE {known} PRIMARY KEY (v, p, c, d)"
            )

    def exchange(self, node, requests):
        try:
            futures = [self._send(node, request) for request in requests]
            for request, future in zip(requests, futures, strict=True):
                try:
                    result = future.result()
                except _REFUSALS as error:
                    raise self.difference(f"{error!r} for {request!r}") from error
                rows = [tuple(map(_plain, row)) for row in result.current_rows or ()]
                yield rows, result.paging_state
        except _FAILURES as error:
            raise Disturbed(f"a statement has failed: {error!r}") from error

    def _send(self, node, request):
        statements = [self._statement(each, request.is_prepared) for each in request.statements]
        statement, values = statements[0]
        if request.batch_type is not None:
            statement, values = BatchStatement(request.batch_type), None
            statement.add_all(*zip(*statements, strict=True))
        elif request.is_prepared:
            statement, values = statement.bind(values), None
        statement.consistency_level, statement.fetch_size = request.level, request.page_size
        return self._session.execute_async(
            statement, values, paging_state=request.paging_state, host=self._hosts[node]
        )

    def _statement(self, clause, is_prepared):
        if not is_prepared:
            return SimpleStatement(clause.text.replace("?", "%s")), clause.values
        if clause.text not in self._prepared:
            self._prepared[clause.text] = self._session.prepare(clause.text)
        return self._prepared[clause.text], clause.values

    def draw_pipeline(self, depth):
        actions = []
        partitions = [self.often_again("p", _PARTITIONS), *self.some(_PARTITIONS, 6)]
        for p in list(dict.fromkeys(partitions))[:depth]:
            if self.chance(0.6):
                actions.append(
                    self.weighted({self._write: 8, self._batch: 2, self._count: 1})(p)
                )
            else:
                reads = {self._read_row: 5, self._read_counts: 1, self._read_unpaged: 3}
                actions += [self.weighted(reads)(p) for _ in range(depth // 4 + 1)]
        return actions

    def play(self, pipelines):
        for _ in range(pipelines // 4):
            super().play(4)
            for _ in range(3):
                self.perform(self.weighted(self.long_actions())())

    def long_actions(self):
        return {
            self._read_partitions: 10,
            self._grow: 2 * (self._mode != "conditional"),
            self._truncate: 0.1,
            self._scan: 3,
            self._aggregate: 2,
            self._search: 3,
            self._read_view: 3 * self._has_view,
            self._batch_across: 3 * (self._mode in ("plain", "timestamps")),
        }

    def check_all(self):
        yield from self._scan(filters=False)
        for p in _PARTITIONS:
            yield from self._read_counts(p)

    def _request(self, clause, level, **more):
        return Request([clause], level, self.chance(0.6), **more)

    # Writes. The meaning of each is a function of a partition and a timestamp.

    def _value(self, column):
        numbers = self.some(range(60), self.pick((3, 3, 3, 50)))
        makers = {
            "v": lambda: self.pick(_NUMBERS),
            "t": lambda: self.text(30_000),
            "e": lambda: set(numbers),
            "m": lambda: {number: self.random.randbytes(6).hex() for number in numbers},
            "l": lambda: numbers,
        }
        return makers[column]()

    def _assignment(self, column):
        """Its meaning is a function of a row's cells, the row's deletion, and a timestamp."""
        value = self._value(column)
        form = self.pick(("=", "+", "+", "+", "-", "front")) if column in "eml" else "="
        if form == "=":
            value = None if self.chance(0.15) else value
            return Clause(
                f"{column} = ?", (value,), lambda c, _, at: c.assign(column, value, at)
            )
        if form == "-":
            removed = value if column == "l" else set(value)

            def remove(cells, deleted_at, at):
                listed = cells.live("l", deleted_at).items()
                places = [place for place, each in listed if each in removed]
                for element in places if column == "l" else removed:
                    cells.put(column, element, None, at)

            if column != "l" or self._levels[0] != Level.ONE:  # It reads at the write's level.
                return Clause(f"{column} = {column} - ?", (removed,), remove)
        is_front = form == "front" and column == "l"
        text = "l = ? + l" if is_front else f"{column} = {column} + ?"
        return Clause(
            text, (value,), lambda cells, _, at: cells.add(column, value, at, is_front)
        )

    def _columns(self):
        """Often only plain cells, which have fast paths."""
        return self.some("vt" if self.chance(0.5) else COLUMNS, 3)

    def _where_row(self, p, key):
        return Clause("WHERE p = ? AND c = ? AND d = ?", (p, *key))

    def _insert(self, p, key, using, condition):
        values = {column: self._value(column) for column in self._columns()}
        names, markers = ", ".join(values), ", ?" * len(values)
        text = f"INSERT INTO {self._table} (p, c, d, {names}) VALUES (?, ?, ?{markers})"

        def apply(partition, at):
            partition.cells[key].mark(at)
            for column, value in values.items():
                partition.cells[key].assign(column, value, at)

        return _joined(
            " ", [Clause(text, (p, *key, *values.values())), condition, using], apply
        )

    def _update(self, p, key, using, condition):
        assignments = [self._assignment(column) for column in self._columns()]

        def apply(partition, at):
            for each in assignments:
                each.meaning(partition.cells[key], partition.deleted_at(key), at)

        head = [
            Clause(f"UPDATE {self._table}"),
            using,
            Clause("SET"),
            _joined(", ", assignments),
        ]
        return _joined(" ", [*head, self._where_row(p, key), condition], apply)

    def _delete(self, p, key, using, condition):
        column = self.pick(("", "", *COLUMNS))

        def apply(partition, at):
            if column:
                partition.cells[key].clear(column, at)
            else:
                partition.delete(at, partial(operator.eq, key))

        head = Clause(f"DELETE {column} FROM {self._table}")
        return _joined(" ", [head, using, self._where_row(p, key), condition], apply)

    def _delete_range(self, p, using, may_list=True):
        covered = self._clustering(may_list) if self.chance(0.85) else None
        where = _joined(" AND ", [Clause("WHERE p = ?", (p,)), *[covered] * bool(covered)])
        return _joined(
            " ",
            [Clause(f"DELETE FROM {self._table}"), using, where],
            lambda partition, at: partition.delete(at, covered and covered.meaning),
        )

    def _update_static(self, p, using):
        value = self.pick((None, *_NUMBERS))
        return _joined(
            " ",
            [
                Clause(f"UPDATE {self._table}"),
                using,
                Clause("SET s = ? WHERE p = ?", (value, p)),
            ],
            lambda partition, at: partition.static_cells.assign("s", value, at),
        )

    def _condition(self, is_insert):
        """Its meaning is a function of a row, which is None if it does not exist."""
        number = self.pick(_NUMBERS)
        if is_insert:
            return Clause("IF NOT EXISTS", (), lambda row: row is None)
        if self.chance(0.3):
            return Clause("IF EXISTS", (), lambda row: row is not None)
        if self.chance(0.7):
            return Clause("IF v != ?", (number,), lambda row: not row or row["v"] != number)
        return Clause(
            "IF v >= ?", (number,), lambda r: r and r["v"] is not None and r["v"] >= number
        )

    def _timestamp(self):
        """Return a new timestamp; a client that chooses them also sends some out of order."""
        timestamp = next(self._timestamps)
        if self._mode == "timestamps" and self.chance(0.3):
            timestamp -= 2 * self.random.randrange(1, 10_000)
        while timestamp in self._used:
            timestamp -= 2
        self._used.add(timestamp)
        return timestamp

    def _using(self, timestamp, may_expire=False):
        options = [Clause("TIMESTAMP ?", (timestamp,))] * (self._mode == "timestamps")
        options += [Clause("TTL 86400")] * (may_expire and self.chance(0.1))
        joined = _joined(" AND ", options)
        return joined._replace(text=f"USING {joined.text}") if options else joined

    def _row_write(self, p, key, timestamp, is_conditional):
        """Return a statement, and whether its condition holds for a partition."""
        draw = self.weighted({self._insert: 4, self._update: 5, self._delete: 1.5})
        condition = Clause("", (), lambda _: True)
        if is_conditional:
            condition = self._condition(draw == self._insert)
        using = self._using(timestamp, may_expire=draw != self._delete)
        return draw(p, key, using, condition), lambda part: condition.meaning(part.row(key))

    def _is_conditional(self):
        return self._mode == "conditional" or (self._mode == "serial" and self.chance(0.3))

    def _write(self, p):
        at, is_conditional = self._timestamp(), self._is_conditional()
        key = self.often_again("key", _KEYS)
        statement, holds = self._row_write(p, key, at, is_conditional)
        if not is_conditional and self.chance(0.2):
            statement = self.pick((self._delete_range, self._update_static))(p, self._using(at))
        rows, _ = yield self._request(statement, self._levels[0])
        is_applied = bool(holds(self._partitions[p]))
        self.expect("[applied]", [row[0] for row in rows], [is_applied] * is_conditional)
        if is_applied:
            statement.meaning(self._partitions[p], at)

    def _grow(self):
        """Small changes of a large row are stored beside it, until somebody reads it."""
        p, key = self.pick(_PARTITIONS), self.often_again("key", _KEYS)
        for size in (100, *[2] * self.pick((2, 12))):
            at, numbers = self._timestamp(), set(self.random.sample(range(200), size))
            sign = "+" if size > 2 or self.chance(0.7) else "-"
            head = [Clause(f"UPDATE {self._table}"), self._using(at)]
            change = Clause(f"SET e = e {sign} ?", (numbers,))
            statement = _joined(" ", [*head, change, self._where_row(p, key)])
            yield self._request(statement, self._levels[0])
            for number in numbers:
                self._partitions[p].cells[key].put(
                    "e", number, number if sign == "+" else None, at
                )
        if self.chance(0.5):
            yield from self._read_partitions([p])

    def _truncate(self):
        yield Request([Clause(f"TRUNCATE {self._table}")], Level.ALL, is_prepared=False)
        self._partitions.clear()

    def _batch_request(self, statements, kind):
        if self.chance(0.5):
            return Request(statements, self._levels[0], self.chance(0.6), kind)
        begin = Clause("BEGIN UNLOGGED BATCH" if kind is BatchType.UNLOGGED else "BEGIN BATCH")
        whole = _joined(" ", [begin, _joined("; ", statements), Clause("APPLY BATCH")])
        return Request([whole], self._levels[0], self.chance(0.2))

    def _batch(self, p):
        """Its statements have one timestamp, so each is for another row."""
        at, is_conditional = self._timestamp(), self._is_conditional()
        keys = self.some(_KEYS, self.pick((3, 20)))
        writes = [
            self._row_write(p, key, at, is_conditional and key in keys[:2]) for key in keys
        ]
        statements = [statement for statement, _ in writes]
        if self.chance(0.2):
            # Where replicas agree on a batch, its own writes survive its range deletions.
            is_agreed = self._mode in ("serial", "conditional")
            delete = self._delete_range(p, self._using(at), may_list=not is_conditional)
            earlier = delete._replace(meaning=lambda part, at: delete.meaning(part, at - 1))
            statements.insert(self.pick(range(len(keys))), earlier if is_agreed else delete)
        rows, _ = yield self._batch_request(statements, BatchType.LOGGED)
        is_applied = all(holds(self._partitions[p]) for _, holds in writes)
        self.expect(
            "[applied]", {row[0] for row in rows}, {is_applied} if is_conditional else set()
        )
        for statement in statements * is_applied:
            statement.meaning(self._partitions[p], at)

    def _batch_across(self):
        at, rows = self._timestamp(), self.some(product(_PARTITIONS, _KEYS), 8)
        statements = [self._row_write(p, key, at, False)[0] for p, key in rows]
        while len(repr([each.values for each in statements])) > CQL_BATCH_BYTES_MAX // 4:
            statements = [self._row_write(p, key, at, False)[0] for p, key in rows]
        yield self._batch_request(statements, self.pick((BatchType.LOGGED, BatchType.UNLOGGED)))
        for (p, _), statement in zip(rows, statements, strict=True):
            statement.meaning(self._partitions[p], at)

    def _count(self, p):
        cs, step = self.some(_CS, 4), self.random.randint(-5, 50)
        text = f"UPDATE {self.name}.counts SET n = n + ? WHERE p = ? AND c IN {_list(cs)}"
        yield self._request(Clause(text, (step, p)), Level.QUORUM)
        self._counters.update({(p, c): step for c in cs})

    # Reads.

    def _clustering(self, may_list=True):
        """Draw a restriction, whose meaning is a function of a clustering key."""

        def bound(text, part, value, signs):
            sign = self.pick(signs)
            values = value if isinstance(value, tuple) else (value,)
            return Clause(text.format(sign), values, lambda key: _SIGNS[sign](part(key), value))

        low, high = sorted(self.random.choices(_KEYS, k=2))
        form = self.pick(("c", "c", "d", "both", *["in"] * may_list))
        if form == "in":
            cs = self.some(_CS, 4)
            return Clause(f"c IN {_list(cs)}", (), lambda key: key[0] in cs)
        text, part = {
            "c": ("c {} ?", operator.itemgetter(0)),
            "d": ("d {} ?", operator.itemgetter(1)),
            "both": ("(c, d) {} (?, ?)", tuple),
        }[form]
        bounds = [
            bound(text, part, part(low), (">", ">=")),
            bound(text, part, part(high), ("<", "<=")),
        ]
        same_c = Clause("c = ?", low[:1], lambda key: key[0] == low[0])
        return _all_of([same_c] * (form == "d") + self.some(bounds, 2))

    def _rows(self, p, clustering=None, is_reversed=False):
        """Return a partition's rows as a SELECT has them, each as a dictionary."""
        partition = self._partitions[p]
        rows = partition.rows()
        keys = [key for key in rows if clustering is None or clustering.meaning(key)]
        for at in (1, 0):
            keys.sort(
                key=operator.itemgetter(at), reverse=self._is_descending[at] != is_reversed
            )
        shared = {"p": p, "s": partition.static}
        if not rows and clustering is None and partition.static is not None:
            return [dict.fromkeys(_NAMES) | shared]
        return [shared | {"c": c, "d": d} | rows[c, d] for c, d in keys]

    def _all_rows(self):
        return [row for p in sorted(_PARTITIONS, key=_token) for row in self._rows(p)]

    def _select(self, statement, *, is_paged=True, is_local=False):
        """Return the rows of all pages."""
        level = self._levels[1]
        if is_local and self._mode in ("serial", "conditional") and self.chance(0.4):
            level = Level.SERIAL
        size = self.pick((1, 3, 10, 5_000)) if is_paged else None
        request, found = self._request(statement, level, page_size=size), []
        while True:
            rows, state = yield request
            self.require(len(rows) <= (size or len(rows)), "a page keeps its size", rows)
            found += rows
            if state is None:
                return found
            self.require(is_paged and state != request.paging_state, "paging moves on", state)
            request = request._replace(paging_state=state)

    def _compare_rows(self, where, expected, **options):
        """`expected` returns the model's rows, once the earlier statements are answered."""
        names = self.pick((_NAMES, _NAMES, ("p", "c", "d", "v", "t"), ("t", "v")))
        head = Clause(f"SELECT {', '.join(names)} FROM {self._table}")
        found = yield from self._select(_joined(" ", [head, where]), **options)
        rows = [tuple(row[name] for name in names) for row in expected()]
        for number, pair in enumerate(zip(found, rows, strict=False)):
            self.expect(f"row {number}", *pair)
        self.expect("the last rows", found[len(rows) :], rows[len(found) :])

    def _read_row(self, p):
        key = self.often_again("key", _KEYS)
        rows = partial(self._rows, p, Clause("", (), partial(operator.eq, key)))
        return self._compare_rows(self._where_row(p, key), rows, is_paged=False, is_local=True)

    def _read_unpaged(self, p):
        return self._read_partitions([p], is_paged=False)

    def _read_partitions(self, partitions=None, is_paged=True):
        partitions = partitions or sorted(self.some(_PARTITIONS, self.pick((1, 1, 4))))
        clustering = self._clustering() if self.chance(0.6) else None
        is_local = len(partitions) == 1
        where = Clause("WHERE p = ?", tuple(partitions))
        if not is_local:
            where = Clause(f"WHERE p IN {_list(partitions)}")
        clauses = [_joined(" AND ", [where, *[clustering] * bool(clustering)])]
        is_reversed = is_local and self.chance(0.5)
        if is_reversed:
            clauses.append(Clause(f"ORDER BY c {'ASC' if self._is_descending[0] else 'DESC'}"))
        each_max, all_max = (self.pick((None, None, None, 1, 4)) for _ in range(2))
        clauses += [Clause("PER PARTITION LIMIT ?", (each_max,))] * bool(each_max)
        clauses += [Clause("LIMIT ?", (all_max,))] * bool(all_max)

        def expected():
            rows = (self._rows(p, clustering, is_reversed)[:each_max] for p in partitions)
            return [row for some in rows for row in some][:all_max]

        where = _joined(" ", clauses)
        return self._compare_rows(where, expected, is_paged=is_paged, is_local=is_local)

    def _scan(self, filters=True):
        where, holds = Clause(""), lambda _: True
        if filters and self.chance(0.5):
            token = _token(self.pick(_PARTITIONS))
            where, holds = (
                Clause("WHERE token(p) > ?", (token,)),
                lambda r: _token(r["p"]) > token,
            )
        return self._compare_rows(where, lambda: list(filter(holds, self._all_rows())))

    def _search(self):
        """Find rows by a value: with the table's indexes if it has them."""
        number, p = self.pick(_NUMBERS), self.pick(_PARTITIONS)
        conditions = self.some(
            [
                Clause("v = ?", (number,), lambda row: row["v"] == number),
                Clause("e CONTAINS ?", (number,), lambda row: number in (row["e"] or ())),
            ],
            2,
        )
        conditions += [Clause("p = ?", (p,), lambda row: row["p"] == p)] * self.chance(0.3)
        wanted = _all_of(conditions)
        where = wanted._replace(text=f"WHERE {wanted.text} ALLOW FILTERING")
        return self._compare_rows(where, lambda: list(filter(wanted.meaning, self._all_rows())))

    def _aggregate(self):
        rows = self._all_rows()
        if self.chance(0.3):
            text = f"SELECT DISTINCT p, s FROM {self._table}"
            expected = list(dict.fromkeys((row["p"], row["s"]) for row in rows))
        else:
            text = f"SELECT p, count(*), sum(v) FROM {self._table} GROUP BY p"
            groups = [
                (p, [r["v"] or 0 for r in some]) for p, some in groupby(rows, lambda r: r["p"])
            ]
            expected = [(p, len(values), sum(values)) for p, values in groups]
        self.expect("the groups", (yield from self._select(Clause(text))), expected)

    def _read_view(self):
        v = self.pick(_NUMBERS)
        text = f"SELECT p, c, d, t FROM {self.name}.by_v WHERE v = ?"
        found = yield from self._select(Clause(text, (v,)))
        expected = [tuple(row[n] for n in "pcdt") for row in self._all_rows() if row["v"] == v]
        self.expect("the view", sorted(found), sorted(expected))

    def _read_counts(self, p):
        text = f"SELECT c, n FROM {self.name}.counts WHERE p = ?"
        found, _ = yield self._request(Clause(text, (p,)), Level.QUORUM)
        expected = sorted((c, n) for (of, c), n in self._counters.items() if of == p)
        self.expect("the counters", found, expected)


def _list(numbers):
    return f"({', '.join(map(str, numbers))})"
