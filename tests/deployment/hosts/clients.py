"""Clients as an application has them: redis-py and cassandra-driver, with TLS and a password.

Each key belongs to one thread. What was acknowledged last must be read; a write without an answer
may be there or not, until a later one is acknowledged. Every error is kept, by its first words.
"""

import re
import ssl
import threading
import time
from collections import Counter
from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import Any, NamedTuple, Self

import redis
from cassandra import ConsistencyLevel
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.policies import DCAwareRoundRobinPolicy, TokenAwarePolicy

from tests.deployment.hosts.machines import PASSWORD, USER, Machine
from tests.process.kit.load import Promise

KEYS = 50
PAUSE_S = 0.005  # Some hundred requests a second in all: the machine has other things to do.
TIMEOUT_S = 20.0
# Connections break with their node; else an error has a code of docs/reference/errors.md, or is
# one of CQL's own for a ring that lacks replicas.
DOCUMENTED = re.compile(
    r"^(ConnectionError|TimeoutError|OperationTimedOut|Unavailable|ReadTimeout|WriteTimeout)|X\d+"
)

type Ask = Callable[[str, bytes | None], bytes | None]
"""Takes a key, and a value or None to read; gives what was read."""


class Access(NamedTuple):
    """How clients come in.

    Attributes:
        has_password: They log in.
        authority: Whose certificates they trust; None: they use no TLS.
    """

    has_password: bool = True
    authority: Path | None = None


class Load:
    """One thread a machine over Redis, and as many over CQL that know all machines.

    Attributes:
        errors: How often clients met each.
        wrong: Reads of what must not be there, in words.
        acknowledged: How many writes were.

    Args:
        machines: Whom they ask.
        access: How.
        name: Tells the keys from those of other loads.
    """

    def __init__(self, machines: list[Machine], access: Access, name: str = "load") -> None:
        self.errors: Counter[str] = Counter()
        self.wrong: list[str] = []
        self.acknowledged = 0
        self._is_stopped = threading.Event()
        self._cluster = _cluster(machines, access)
        over_cql = _over_cql(self._cluster.connect())
        asks = [_over_redis(machine, access) for machine in machines]
        asks += [over_cql] * len(machines)
        self._workers = [
            (ask, {f"{name}-{number}-{key}": Promise() for key in range(KEYS)})
            for number, ask in enumerate(asks)
        ]
        self._count_redis = len(machines)
        self._threads = [
            threading.Thread(target=self._work, args=worker, daemon=True)
            for worker in self._workers
        ]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_stopped.set()
        for thread in self._threads:
            thread.join()
        self._cluster.shutdown()

    def go_on(self, writes: int = 300) -> None:
        """Wait until so many more writes were acknowledged."""
        enough = self.acknowledged + writes
        until = time.monotonic() + 120
        while self.acknowledged < enough:
            assert time.monotonic() < until, f"the load stands still: {self.errors}"
            time.sleep(0.05)

    def _work(self, ask: Ask, promises: dict[str, Promise]) -> None:
        keys = list(promises)
        for turn in count():
            if self._is_stopped.wait(PAUSE_S):
                return
            key, value = keys[turn // 2 % KEYS], b"%d" % turn if turn % 2 else None
            promise = promises[key]
            if value is not None:
                promise.unknown.append(value)
            try:
                found = ask(key, value)
            except Exception as error:  # noqa: BLE001 - Whatever a client would meet counts.
                self.errors[f"{type(error).__name__}: {str(error)[:70]}"] += 1
                continue
            if value is None:
                self._check(key, promise, found)
            else:
                promise.acknowledged = value
                promise.unknown.clear()
                self.acknowledged += 1

    def _check(self, key: str, promise: Promise, found: bytes | None) -> None:
        if not promise.allows(found):
            self.wrong.append(f"{key} is {found!r}, promised was {promise}")

    def judge(self, machine: Machine, access: Access) -> None:
        """Once the load has ended, read every key through one machine, and judge the errors."""
        with _cluster([machine], access) as cluster:
            over_redis, over_cql = _over_redis(machine, access), _over_cql(cluster.connect())
            for number, (_, promises) in enumerate(self._workers):
                ask = over_redis if number < self._count_redis else over_cql
                for key, promise in promises.items():
                    self._check(key, promise, _read_with_retries(ask, key))
        print(f"{self.acknowledged} writes acknowledged; clients met {dict(self.errors)}")
        assert not self.wrong, self.wrong[:5]
        undocumented = [text for text in self.errors if not DOCUMENTED.search(text)]
        assert not undocumented, undocumented


def _read_with_retries(ask: Ask, key: str) -> bytes | None:
    """Read a key; on a busy machine a read may time out, and is tried again."""
    until = time.monotonic() + TIMEOUT_S
    while True:
        try:
            return ask(key, None)
        except Exception:
            if time.monotonic() > until:
                raise


def _over_redis(machine: Machine, access: Access) -> Ask:
    host, port = machine.addresses["resp"]
    client = redis.Redis(
        host=host,
        port=port,
        username=USER if access.has_password else None,
        password=PASSWORD if access.has_password else None,
        ssl=access.authority is not None,
        ssl_ca_certs=str(access.authority) if access.authority else None,
        socket_timeout=TIMEOUT_S,
    )

    def ask(key: str, value: bytes | None) -> bytes | None:
        found: Any = client.get(key) if value is None else client.set(key, value)
        return found if value is None else None

    return ask


def _cluster(machines: list[Machine], access: Access) -> Cluster:
    profile = ExecutionProfile(
        TokenAwarePolicy(DCAwareRoundRobinPolicy("datacenter1")),
        consistency_level=ConsistencyLevel.QUORUM,
        request_timeout=TIMEOUT_S,
    )
    context = None
    if access.authority is not None:
        context = ssl.create_default_context(cafile=str(access.authority))
    return Cluster(
        [machine.addresses["cql"] for machine in machines],
        protocol_version=5,
        auth_provider=PlainTextAuthProvider(USER, PASSWORD) if access.has_password else None,
        ssl_context=context,
        ssl_options={"check_hostname": True} if context else None,
        execution_profiles={EXEC_PROFILE_DEFAULT: profile},
        connect_timeout=TIMEOUT_S,
    )


def _over_cql(session: Any) -> Ask:
    session.execute(
        "CREATE KEYSPACE IF NOT EXISTS hosts WITH replication = "
        "{'class': 'SimpleStrategy', 'replication_factor': 3}"
    )
    session.execute("CREATE TABLE IF NOT EXISTS hosts.kept (k text PRIMARY KEY, v blob)")
    insert = session.prepare("INSERT INTO hosts.kept (k, v) VALUES (?, ?)")
    select = session.prepare("SELECT v FROM hosts.kept WHERE k = ?")
    insert.is_idempotent = select.is_idempotent = True

    def ask(key: str, value: bytes | None) -> bytes | None:
        if value is not None:
            session.execute(insert, (key, value))
            return None
        row = session.execute(select, (key,)).one()
        return None if row is None else bytes(row.v)

    return ask
