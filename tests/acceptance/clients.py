"""Real clients of one node, logged in as one role. None of them retries or asks another node."""

import base64
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing
from functools import cached_property
from http.client import HTTPConnection, HTTPMessage
from typing import NamedTuple

import redis
from cassandra import ConsistencyLevel
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, Session
from cassandra.policies import FallthroughRetryPolicy, HostFilterPolicy, RoundRobinPolicy
from redis.backoff import NoBackoff
from redis.retry import Retry

TIMEOUT_S = 60.0  # Far above what is needed: machines that test are slow and shared.


class Login(NamedTuple):
    name: str
    password: str


ROOT = Login("root", "root's password")
NO_LOGIN = Login("", "")


class HttpError(Exception):
    """An answer of 400 or above."""

    def __init__(self, status: int, body: bytes) -> None:
        super().__init__(status, body)
        self.status = status


class HttpAnswer(NamedTuple):
    status: int
    headers: HTTPMessage
    body: bytes


class Clients(ExitStack):
    """Connects each client when it is first used, and closes all on exit.

    The samples of another door make their client from `address`, and register it with `callback`.

    Attributes:
        anel: Runs a command on the ring's folder, as its owner, and returns the output.
        needs_login: The ring has `passwords = "required"`.
    """

    def __init__(
        self,
        ports: Mapping[str, int],
        login: Login,
        anel: Callable[..., str],
        *,
        needs_login: bool,
    ) -> None:
        super().__init__()
        self._ports = ports
        self._redis: dict[int, redis.Redis] = {}
        self.login = login
        self.anel = anel
        self.needs_login = needs_login

    def address(self, door: str) -> tuple[str, int]:
        return "127.0.0.1", self._ports[door]

    def logged_in_as(self, login: Login) -> Clients:
        """Return other clients of the same node."""
        return Clients(self._ports, login, self.anel, needs_login=self.needs_login)

    def redis(self, database: int = 0) -> redis.Redis:
        if database not in self._redis:
            client = redis.Redis(
                *self.address("resp"),
                database,
                username=self.login.name,
                password=self.login.password,
                socket_timeout=TIMEOUT_S,
                retry=Retry(NoBackoff(), 0),
            )
            self._redis[database] = client
            self.callback(client.close)
        return self._redis[database]

    @cached_property
    def cql(self) -> Session:
        """A session at QUORUM."""
        port = self._ports["cql"]
        profile = ExecutionProfile(
            HostFilterPolicy(RoundRobinPolicy(), lambda host: host.endpoint.port == port),
            retry_policy=FallthroughRetryPolicy(),
            consistency_level=ConsistencyLevel.QUORUM,
            request_timeout=TIMEOUT_S,
        )
        cluster = Cluster(
            [self.address("cql")],
            execution_profiles={EXEC_PROFILE_DEFAULT: profile},
            auth_provider=PlainTextAuthProvider(*self.login) if self.needs_login else None,
            connect_timeout=TIMEOUT_S,
            control_connection_timeout=TIMEOUT_S,
            schema_metadata_enabled=False,
            token_metadata_enabled=False,
        )
        self.callback(cluster.shutdown)
        return cluster.connect()

    def http(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        *,
        missing_ok: bool = False,
    ) -> HttpAnswer:
        """Send one request to the HTTP door; raise `HttpError` unless it succeeds."""
        basic = base64.b64encode(":".join(self.login).encode()).decode()
        with closing(HTTPConnection(*self.address("http"), timeout=TIMEOUT_S)) as connection:
            connection.request(
                method, path, body, {"Authorization": f"Basic {basic}", **(headers or {})}
            )
            response = connection.getresponse()
            answer = HttpAnswer(response.status, response.headers, response.read())
        if answer.status >= 400 and not (missing_ok and answer.status == 404):
            raise HttpError(answer.status, answer.body)
        return answer
