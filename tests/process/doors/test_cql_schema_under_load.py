"""The schema changes while clients write and read: none sees an error, no row is lost.

Columns come and go under the load of several cassandra-drivers; and clients of different nodes
make the same keyspace and table in the same moment, then write at once.

Source: CORRECTNESS 12.
"""

import os
import threading
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
from cassandra.cluster import Session

from tests.process.kit.cql_client import driver
from tests.process.kit.cql_pipe import ALL, Answer, CqlPipe, Request, execute, int4, query
from tests.process.kit.evidence import by_length, tell
from tests.process.kit.kills import TIMEOUT_MS
from tests.process.kit.live_ring import all_are_up, cql_address, started
from tests.process.kit.up_process import UpProcess
from tests.process.kit.waiting import wait_until

NODES = 3
CHANGES = int(os.environ.get("ANEL_ALTERS", by_length(6, 100)))
ROUNDS = int(os.environ.get("ANEL_CREATE_ROUNDS", by_length(3, 60)))
CREATORS = 2 * NODES
ROWS_EACH = 20
KEYSPACE = (
    "CREATE KEYSPACE IF NOT EXISTS {} WITH replication = "
    "{{'class': 'SimpleStrategy', 'replication_factor': 3}}"
)


class Application(threading.Thread):
    """Writes rows, changes them and reads them back with prepared statements.

    Attributes:
        turns: How many rows it has been through.
        errors: Whatever it was told but what it asked for.
    """

    def __init__(self, up: UpProcess, number: int) -> None:
        super().__init__(daemon=True)
        self.turns = 0
        self.errors: list[str] = []
        self.is_stopped = threading.Event()
        self._up = up
        self._number = number

    def run(self) -> None:
        """Work until stopped, or an error."""
        try:
            with driver(self._up, self._number % NODES) as session:
                self._work(session)
        except Exception as error:  # noqa: BLE001 - Any error at all is what is looked for.
            self.errors.append(repr(error))

    def _work(self, session: Session) -> None:
        insert = session.prepare("INSERT INTO a.t (k, v, n) VALUES (?, ?, ?)")
        update = session.prepare("UPDATE a.t SET v = ? WHERE k = ?")
        select = session.prepare("SELECT v, n FROM a.t WHERE k = ?")
        whole = session.prepare("SELECT * FROM a.t WHERE k = ?")
        while not self.is_stopped.is_set():
            key = self._number * 1_000_000 + self.turns
            session.execute(insert, (key, "first", key))
            self._expect(tuple(session.execute(select, (key,)).one()), ("first", key))
            session.execute(update, ("second", key))
            row = session.execute(whole, (key,)).one()
            self._expect((row.k, row.v, row.n), (key, "second", key))
            text = session.execute(f"SELECT * FROM a.t WHERE k = {key}").one()
            self._expect((text.k, text.v, text.n), (key, "second", key))
            self.turns += 1

    def _expect(self, found: tuple[object, ...], wanted: tuple[object, ...]) -> None:
        if found != wanted:
            self.errors.append(f"{found} instead of {wanted}")


def test_columns_come_and_go_under_load_and_no_client_sees_an_error(tmp_path: Path) -> None:
    with started(tmp_path / "data", NODES) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        with CqlPipe(cql_address(up, 0)) as pipe:
            pipe.run(KEYSPACE.format("a"))
            pipe.run("CREATE TABLE a.t (k int PRIMARY KEY, v text, n int, gone0 text)")
        applications = [Application(up, number) for number in range(4)]
        for application in applications:
            application.start()
        began = time.monotonic()
        slowest = 0.0
        for change in range(CHANGES):
            if any(application.errors for application in applications):
                break
            enough = [application.turns + 2 for application in applications]
            wait_until(partial(have_gone_on, applications, enough), within_ms=TIMEOUT_MS)
            change_began = time.monotonic()
            with CqlPipe(cql_address(up, change % NODES)) as pipe:
                pipe.run(f"ALTER TABLE a.t ADD (new{change} int, gone{change + 1} text)")
                pipe.run(f"INSERT INTO a.t (k, new{change}) VALUES (-1, {change})")
                pipe.run(f"ALTER TABLE a.t DROP gone{change}")
            slowest = max(slowest, time.monotonic() - change_began)
        seconds = time.monotonic() - began
        for application in applications:
            application.is_stopped.set()
        for application in applications:
            application.join()
        errors = [error for application in applications for error in application.errors]
        assert not errors, errors[:5]
        for node in range(NODES):
            with CqlPipe(cql_address(up, node)) as pipe:
                names = ", ".join(f"new{change}" for change in range(CHANGES))
                row = pipe.run(f"SELECT {names} FROM a.t WHERE k = -1").rows()
            assert row == [[int4(change) for change in range(CHANGES)]]
    turns = sum(application.turns for application in applications)
    tell(
        f"ALTER under load: {CHANGES} columns added and {CHANGES} others dropped in "
        f"{seconds:.1f} s, the slowest ADD, INSERT and DROP together {slowest:.2f} s, "
        f"{len(applications)} clients went through {turns} rows, 5 requests each, no error"
    )


def have_gone_on(applications: list[Application], enough: list[int]) -> bool:
    return any(application.errors for application in applications) or all(
        application.turns >= turns
        for application, turns in zip(applications, enough, strict=True)
    )


class Creator(threading.Thread):
    """Makes a keyspace and a table if they are not there, and writes at once.

    Attributes:
        told: Errors.
    """

    def __init__(
        self, address: tuple[str, int], name: str, number: int, starts: threading.Barrier
    ) -> None:
        super().__init__(daemon=True)
        self.told: list[str] = []
        self._address = address
        self._name = name
        self._number = number
        self._starts = starts

    def run(self) -> None:
        """Work once all others are ready."""
        table = f"{self._name}.t"
        with CqlPipe(self._address) as pipe:
            self._starts.wait(TIMEOUT_MS / 1000)
            self._ask(pipe, query(KEYSPACE.format(self._name)))
            self._ask(pipe, query(f"CREATE TABLE IF NOT EXISTS {table} (k int PRIMARY KEY)"))
            insert = pipe.prepare(f"INSERT INTO {table} (k) VALUES (?)")
            first = self._number * ROWS_EACH
            for k in range(first, first + ROWS_EACH):
                self._ask(pipe, execute(insert, (int4(k),)))

    def _ask(self, pipe: CqlPipe, request: Request) -> Answer:
        answer = pipe.ask(request)
        if answer.is_error:
            self.told.append(f"{self._name}, client {self._number}: {answer.text}")
        return answer


@pytest.fixture
def ring(tmp_path: Path) -> Iterator[UpProcess]:
    with started(tmp_path / "data", NODES) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        yield up


def test_one_table_made_on_all_nodes_in_one_moment_is_one_table(ring: UpProcess) -> None:
    told: list[str] = []
    began = time.monotonic()
    for turn in range(ROUNDS):
        starts = threading.Barrier(CREATORS)
        creators = [
            Creator(cql_address(ring, number % NODES), f"c{turn}", number, starts)
            for number in range(CREATORS)
        ]
        for creator in creators:
            creator.start()
        for creator in creators:
            creator.join()
        told += [text for creator in creators for text in creator.told]
    seconds = time.monotonic() - began
    assert not told, told[:5]
    wanted = [[int4(k)] for k in range(CREATORS * ROWS_EACH)]
    ids: list[list[list[bytes | None]]] = []
    for node in range(NODES):
        with CqlPipe(cql_address(ring, node)) as pipe:
            text = "SELECT keyspace_name, table_name, id FROM system_schema.tables"
            rows = pipe.run(text).rows()
            ids.append(sorted(row for row in rows if row[1] == b"t"))
            for turn in range(ROUNDS):
                found = pipe.run(f"SELECT k FROM c{turn}.t", ALL).rows()
                assert sorted(found) == wanted, (node, turn, len(found))
    assert len(ids[0]) == ROUNDS
    assert ids.count(ids[0]) == NODES
    tell(
        f"CREATE IF NOT EXISTS: {ROUNDS} times one keyspace and one table by {CREATORS} "
        f"clients of {NODES} nodes at once in {seconds:.1f} s: one table each, on all nodes, "
        f"{ROUNDS * CREATORS * ROWS_EACH} rows written right after and all there"
    )
