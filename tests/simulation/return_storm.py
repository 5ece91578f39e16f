"""A storm in which one node is away while the schema and the rights change, and then returns.

Whole nodes run with their listeners. Each episode takes one node away, and makes the `CHANGES`
through another. Once those are acknowledged, clients send requests to the absent node: before its
return, so that they wait there, and afterwards. None may be served by what has been changed.

Only a cut that drops packets excuses anything: until the failure detectors have seen it heal, the
node may serve reads and plain writes by what it knows (CORRECTNESS 13).
"""

from collections import Counter
from collections.abc import Callable
from enum import Enum
from functools import partial
from itertools import count
from random import Random
from typing import NamedTuple
from unittest import mock

from anel.data.consistency import ConsistencyLevel
from anel.runtime.host import running_node
from anel.security import changes
from anel.security.logins import Logins
from anel.security.password import SALT_SIZE, Cost, digest_of, hashed
from anel.security.role import Role
from anel.simulation.world import uncollected
from anel.storage.syncer import ImmediateSyncer
from tests.kit.streams.ring import StreamRing
from tests.kit.streams.statements import Answer, Statements

ONE, QUORUM = ConsistencyLevel.ONE, ConsistencyLevel.QUORUM
EPISODES = 2
TIMEOUT_MS = 30_000
PASSWORD = "a-password"
CHEAP = Cost(log2_n=4, r=1)
OLD = (7).to_bytes(4)  # The value of `v` in the row 0, which each table has before its change.


class Away(Enum):
    """How a node is taken away."""

    PAUSED = "paused"
    SUSPENDED = "paused for so long that its links break"
    CUT_OFF = "behind a cut that drops packets"
    KILLED = "killed"


class Change(NamedTuple):
    """One change that the absent node misses, and how a request shows the state before it.

    Attributes:
        options: Of the table that the change is about.
        statements: They make the change; `{table}` and `{create}` are filled in.
        role: Sends the requests.
        is_stale_write: Judges a write by the TTL of its row, as a list of rows.
    """

    name: str
    options: str
    statements: tuple[str, ...]
    role: str
    is_stale_write: Callable[[list[list[bytes | None]]], bool]
    shows_old_value: bool = True


CHANGES = (
    Change("anew", "", ("DROP TABLE {table}", "{create}"), "root", lambda rows: not rows),
    Change(
        "ttl",
        " AND default_time_to_live = 3600",
        ("ALTER TABLE {table} WITH default_time_to_live = 0",),
        "root",
        lambda rows: rows != [[None]],
        shows_old_value=False,
    ),
    Change(
        "column",
        "",
        ("ALTER TABLE {table} DROP v", "ALTER TABLE {table} ADD v int"),
        "root",
        lambda rows: not rows,
    ),
    Change("revoked", "", ("REVOKE ALL ON TABLE {table} FROM clerk",), "clerk", bool),
)
# Nothing changes here. Its writes are under way all the time, so that some of them are retried.
STEADY = Change("steady", "", (), "root", lambda rows: not rows, shows_old_value=False)


class Table(NamedTuple):
    name: str
    change: Change
    is_serial: bool

    @property
    def create(self):
        options = f"serial = {str(self.is_serial).lower()}{self.change.options}"
        return f"CREATE TABLE {self.name} (k int PRIMARY KEY, v int) WITH {options}"


class Request(NamedTuple):
    """A write of the row `key`, or with the key 0 a read of that row."""

    table: Table
    key: int
    is_excused: bool
    answer: Answer


def _quick_logins(env, roles, _threads, **options):
    options |= {"passwords": "required", "cost": CHEAP}
    return Logins(env, roles, ImmediateSyncer(), **options)


class ReturnStorm:
    """One run; `run` returns the promises that were broken.

    Attributes:
        seen: Counts the kinds of absence and the outcomes of the requests.
    """

    def __init__(self, seed, ways=tuple(Away)):
        self._random = random = Random(f"return {seed}")
        self._ways = ways
        self.ring = StreamRing(seed, random.choice((3, 3, 3, 5)))
        self._run = self.ring.loop.run
        self._clients = {}
        self._keys = count(1)
        self.seen = Counter()

    def run(self):
        with uncollected(), mock.patch.object(running_node, "Logins", _quick_logins):
            try:
                self._set_up()
                wrong = [line for number in range(EPISODES) for line in self._episode(number)]
                return wrong + self.ring.complaints()
            finally:
                self.ring.close()

    def _set_up(self):
        ring, random = self.ring, self._random
        for machine in ring.machines:
            machine.skew_us = random.randrange(200_000)
        ring.start_all()
        roles, outcomes = ring.servers[0].node.roles, []
        stored = (hashed(digest_of(PASSWORD), bytes(SALT_SIZE), CHEAP),)
        for name in ("root", "clerk"):
            role = Role(name, is_superuser=name == "root", can_login=True, passwords=stored)
            roles.change(name, partial(changes.create, roles, role), outcomes.append)
        assert self._run(TIMEOUT_MS, lambda: outcomes == [None, None])
        copies = "{'class': 'SimpleStrategy', 'replication_factor': 3}"
        self._insist(0, f"CREATE KEYSPACE shop WITH replication = {copies}")

    # ------------------------------------------------------------------ one episode

    def _episode(self, number):
        random = self._random
        late, other = random.sample(range(len(self.ring.servers)), 2)
        way = random.choice(self._ways)
        self.seen[way] += 1
        steady = Table(f"shop.steady{number}", STEADY, is_serial=True)
        tables = [
            Table(f"shop.{change.name}{number}", change, random.random() < 0.6)
            for change in CHANGES
        ]
        for table in (steady, *tables):
            self._prepare(table, late, other)

        requests = self._send(late, [steady] * 4)
        self._run(random.uniform(0, 3))
        self._leave(late, way)
        requests += self._send(late, [steady] * 4)
        if random.random() < 0.7:  # Otherwise the first changes precede the verdict.
            self._wait_until_dead(late)
        self._change(tables, other)
        self._wait_until_dead(late)

        def send_after(pause_ms):
            self._run(pause_ms)
            is_cut_off = way is Away.CUT_OFF and not self._are_all_alive()
            requests.extend(self._send(late, [steady, *tables], is_cut_off=is_cut_off))

        send_after(0)
        send_after(random.uniform(0, 500))
        self._run(random.uniform(1, 300))
        self._come_back(late, way)
        for pause_ms in (0, 1, 2, 10):
            send_after(random.uniform(0, pause_ms))
        assert self._run(TIMEOUT_MS, self._are_all_alive)
        for pause_ms in (0, 1, 200):
            send_after(random.uniform(0, pause_ms))
        clients = self._clients.values()
        assert self._run(TIMEOUT_MS, lambda: not any(each.waiting for each in clients))
        self._insist(late, f"INSERT INTO {steady.name} (k, v) VALUES (0, 1)")
        faults = (self._judge(request, other) for request in requests)
        return [f"node {late}, {way.value}: {fault}" for fault in faults if fault]

    def _prepare(self, table, late, other):
        self._insist(other, table.create)
        self._insist(other, f"GRANT ALL ON TABLE {table.name} TO clerk")
        # The absent node then has a session of that role, and has planned for the table.
        self._insist(late, f"INSERT INTO {table.name} (k, v) VALUES (0, 7)", table.change.role)

    def _change(self, tables, other):
        for table in self._random.sample(tables, len(tables)):
            for text in table.change.statements:
                self._insist(other, text.format(table=table.name, create=table.create))

    def _send(self, late, tables, *, is_cut_off=False):
        requests = []
        for table in tables:
            ask, key = self._client(late, table.change.role).ask, next(self._keys)
            is_conditional = self._random.random() < 0.3
            write = f"INSERT INTO {table.name} (k, v) VALUES ({key}, 1)"
            answer = ask(write + " IF NOT EXISTS" * is_conditional)
            is_plain = not (table.is_serial or is_conditional)
            requests.append(Request(table, key, is_cut_off and is_plain, answer))
            if table.change.shows_old_value:
                level = self._random.choice((ONE, QUORUM))
                answer = ask(f"SELECT v FROM {table.name} WHERE k = 0", level)
                requests.append(Request(table, 0, is_cut_off, answer))
        return requests

    def _judge(self, request, other):
        table, key, is_excused, answer = request
        outcome = "done" if answer.is_done else "refused" if answer.is_refused else "unknown"
        self.seen[outcome] += 1
        if not key:
            is_stale = answer.rows == [[OLD]] and not is_excused
            return is_stale and f"a read of {table.name} was served by the old rules"
        # The clerk's connection is closed with its replies unsent, but its writes leave rows.
        if outcome == "unknown" and table.change.role != "clerk":
            return None
        rows = self._insist(other, f"SELECT TTL(v) FROM {table.name} WHERE k = {key}").rows
        if outcome == "refused":
            return rows and f"a write to {table.name} took effect after error {answer.error:#x}"
        is_stale = table.change.is_stale_write(rows) and not is_excused
        return is_stale and f"a write to {table.name} was served by the old rules"

    # ------------------------------------------------------------------ the absence

    def _leave(self, late, way):
        ring = self.ring
        if way is Away.KILLED:
            ring.kill(late)
        elif way is Away.CUT_OFF:
            own = ring.machines[late].host
            for machine in ring.machines:
                ring.network.cut(own, machine.host)
                ring.network.cut(machine.host, own)
        else:
            ring.servers[late].pause()

    def _come_back(self, late, way):
        ring = self.ring
        if way is Away.KILLED:
            ring.start(late)
        elif way is Away.CUT_OFF:
            ring.network.heal()
        else:
            if way is Away.SUSPENDED:
                hosts = [machine.host for machine in ring.machines]
                for end in ring.network.ends_of(hosts[late]):
                    if end.peer[0] in hosts:
                        end.other.abort()
            ring.servers[late].resume()

    def _wait_until_dead(self, late):
        servers = self.ring.servers
        others = [each.node.membership for each in servers if each is not servers[late]]
        assert self._run(TIMEOUT_MS, lambda: all(each.dead for each in others))

    def _are_all_alive(self):
        servers = self.ring.servers
        return all(each.is_serving and not each.node.membership.dead for each in servers)

    # ------------------------------------------------------------------ clients

    def _client(self, node, role):
        if (node, role) not in self._clients:
            host, server = f"10.9.0.{len(self._clients) + 1}", self.ring.address(node, "cql")
            login = role, PASSWORD
            self._clients[node, role] = Statements(self.ring.network, host, server, login)
        return self._clients[node, role]

    def _insist(self, node, text, role="root"):
        """Run a statement until it succeeds; the first attempts may meet an election."""
        client, deadline_ns = self._client(node, role), self.ring.loop.now_ns + 30 * 10**9
        while True:
            answer = client.ask(text)
            self._run(TIMEOUT_MS, lambda: not client.waiting)
            if answer.is_done:
                return answer
            assert self.ring.loop.now_ns < deadline_ns, (text, answer)
            self._run(50)
