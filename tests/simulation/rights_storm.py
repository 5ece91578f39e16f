"""A storm in which a role loses its rights while its reads are in flight at a paused node.

Two roles send the same `READS` to one node, through every door. The node pauses before it has
answered. The clerk then loses its rights, `LATER` is written everywhere, and the node resumes. The
clerk must never see that value. The auditor only gains a right, and must get all its answers.
"""

from base64 import b64encode
from collections import Counter
from enum import Enum
from functools import partial
from random import Random
from typing import NamedTuple
from unittest import mock

from anel.data.consistency import ConsistencyLevel
from anel.errors import LoginFailed
from anel.runtime.host import running_node
from anel.security.logins import Logins
from tests.kit.kafka import batch, first_partition, on_partition, request_frame
from tests.kit.streams.statements import Statements
from tests.simulation.pairs.aws import http, json_call
from tests.simulation.pairs.scenes.kafka import _APIS
from tests.simulation.return_storm import PASSWORD
from tests.simulation.tuned_ring import Wire, kafka, tuned_ring
from tests.unit.doors.resp.fake_lua import Interpreters

EARLIER, LATER = "an-apple", "the-lamp"
WITHDRAWALS = (
    "DROP ROLE IF EXISTS clerk",
    "REVOKE readers FROM clerk",
    "REVOKE ALL ON ALL KEYSPACES FROM readers",
)
_KEY = {"k": {"S": "cart"}}
_QUEUE = "http://localhost/000000000000/orders"


class Held(Enum):
    """What keeps the reads in flight until the node pauses."""

    BY_CHANCE = "the pause follows within a round trip or two"
    BY_LOSS = "the node's packets are lost until after the later writes"
    BY_PAUSE = "they wait for the log after an earlier pause"


class Plan(NamedTuple):
    """The course of one run.

    Attributes:
        roles_lag_ms: The node applies the news about roles so much later than other news.
        pauses_again: It pauses once more while it catches up.
    """

    withdrawal: str
    held: Held = Held.BY_LOSS
    roles_lag_ms: int = 300
    breaks_links: bool = False
    pauses_again: bool = False

    @classmethod
    def draw(cls, random):
        return cls(
            random.choice(WITHDRAWALS),
            random.choice(tuple(Held)),
            random.choice((0, 0, 5, 300)),
            random.random() < 0.3,
            random.random() < 0.3,
        )


def _signed(request, role):
    return request[0].replace(b"Credential=any/", f"Credential={role}/".encode())


def _dynamodb(role, operation, **members):
    request = json_call(
        "dynamodb", "DynamoDB_20120810", operation, TableName="carts", **members
    )
    return _signed(request, role)


def _sqs(role, operation, **members):
    return _signed(json_call("sqs", "AmazonSQS", operation, QueueUrl=_QUEUE, **members), role)


def _s3(role, line, body=""):
    return _signed(http("s3", line, body), role)


def _bucket(role, method, body="", connection="keep-alive"):
    login = b64encode(f"{role}:{PASSWORD}".encode()).decode()
    return (
        f"{method} /kv/carts/1 HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic {login}\r\n"
        f"Connection: {connection}\r\nContent-Length: {len(body)}\r\n\r\n{body}"
    ).encode()


def _frame(name, **request):
    return request_frame(_APIS[name], _APIS[name].usual_version, request)


def _fetch(_role):
    topics = on_partition("orders", fetch_offset=0, max_bytes=9_999)
    return _frame("Fetch", min_bytes=1, max_bytes=9_999, max_wait_ms=500, topics=topics)


def _kafka_login(role):
    token = f"\0{role}\0{PASSWORD}".encode()
    return _frame("SaslHandshake", mechanism="PLAIN"), _frame("SaslAuthenticate", token=token)


# By name: the door, and the bytes that a role sends. The Python client uses Redis's door.
READS = {
    "GET": ("resp", lambda _: "GET cart"),
    "a pipeline": ("resp", lambda _: "GET other\r\nPING\r\nGET cart"),
    "MULTI": ("resp", lambda _: "GET other\r\nMULTI\r\nGET cart\r\nEXEC"),
    "a script": (
        "resp",
        lambda _: "GET other\r\nEVAL \"return redis.call('GET',KEYS[1])\" 1 cart",
    ),
    "GET and RESET": ("resp", lambda _: "GET cart\r\nRESET"),
    "GET and QUIT": ("resp", lambda _: "GET cart\r\nQUIT"),
    "GetItem": ("aws", lambda role: _dynamodb(role, "GetItem", Key=_KEY, ConsistentRead=True)),
    "GetObject": ("aws", lambda role: _s3(role, "GET /photos/cart")),
    "ReceiveMessage": (
        "aws",
        lambda role: _sqs(role, "ReceiveMessage", MaxNumberOfMessages=9, VisibilityTimeout=0),
    ),
    "Fetch": ("kafka", _fetch),
    "Fetch and a login": (
        "kafka",
        lambda role: b"".join((_fetch(role), *_kafka_login("nobody"))),
    ),
    "a bucket": ("http", lambda role: _bucket(role, "GET")),
    "a bucket and a close": ("http", lambda role: _bucket(role, "GET", connection="close")),
}
SELECTS = {"SELECT": "shop.plain", "a serial SELECT": "shop.serial"}
_CLOSING = ("GET and QUIT", "a bucket and a close")


def _trust_key(logins, _identify, key_id, _origin, done):
    """Take the id of an access key for a role's name, in place of checking a signature."""
    name = key_id()
    done(logins.roles.principal(name) if logins.roles.get(name) else LoginFailed("no such key"))


class _Lua(Interpreters):
    """Real Lua in this process."""

    def __init__(self, *_):
        super().__init__()

    def close(self):
        pass


class RightsStorm:
    """One run; `run` returns the promises that were broken.

    Attributes:
        leaks: The names of the reads by which the clerk has got the later value.
        seen: Counts the clerk's connections that were closed, and the auditor's later values.
    """

    def __init__(self, seed, plan=None):
        self._seed, self._random = seed, Random(f"rights {seed}")
        self.plan = plan or Plan.draw(self._random)
        self.leaks = []
        self.seen = Counter()

    def run(self):
        with (
            mock.patch.object(Logins, "check_key", _trust_key),
            mock.patch.object(running_node, "LuaProcesses", _Lua),
            tuned_ring(seed=self._seed, passwords="required") as self._ring,
        ):
            self._late = self._random.choice((1, 2))  # The operator uses node 0.
            self._set_up()
            return self._play()

    def _set_up(self):
        ring = self._ring
        for role in ("clerk", "auditor", "readers", "nobody"):
            ring.add_role(role)
        for text in (
            "GRANT ALL ON ALL KEYSPACES TO readers",
            "GRANT ALL ON ALL KEYSPACES TO auditor",
            "GRANT readers TO clerk",
            "CREATE TABLE shop.plain (k int PRIMARY KEY, v text)",
            "CREATE TABLE shop.serial (k int PRIMARY KEY, v text) WITH serial = true",
        ):
            ring.insist(0, text)
        self._writers = {door: self._connect(0, door, "root") for door, _ in READS.values()}
        schema = {
            "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
        }
        self._insist("aws", _dynamodb("root", "CreateTable", **schema))
        self._insist("aws", _sqs("root", "CreateQueue", QueueName="orders"))
        self._insist("aws", _s3("root", "PUT /photos"))
        topic = {"name": "orders", "wanted_partitions": 1, "wanted_replication_factor": -1}
        kafka(self._writers["kafka"], "CreateTopics", topics=[topic], timeout_ms=5_000)
        self._write(EARLIER)

    def _play(self):
        ring, random, plan = self._ring, self._random, self.plan
        server = ring.servers[self._late]
        clerk, auditor = _Reader(self, "clerk"), _Reader(self, "auditor")
        for reader in (clerk, auditor):
            reader.warm_up()
        self._send_and_pause(server, (clerk, auditor))
        ring.run(random.uniform(1_001, 1_500))
        ring.insist(0, plan.withdrawal)
        ring.insist(0, "GRANT SELECT ON TABLE shop.t TO auditor")
        self._write(LATER)
        ring.network.heal()
        ring.run(random.uniform(1_000, 2_000))
        self._resume(server)
        ring.run(12_000)  # Longer than any request's timeout.

        self.leaks = clerk.shown(LATER)
        self.seen["closed"] += sum(wire.is_closed for wire in clerk.wires.values())
        self.seen["later"] += len(auditor.shown(LATER))
        wrong = [f"the clerk got the later value by {name}" for name in self.leaks]
        return wrong + [f"the auditor's {name} was cut off" for name in auditor.cut_off()]

    def _send_and_pause(self, server, readers):
        ring, held = self._ring, self.plan.held
        if held is Held.BY_LOSS:
            ring.cut([self._late])
        elif held is Held.BY_PAUSE:
            server.pause()
        for reader in readers:
            reader.send()
        if held is Held.BY_PAUSE:
            ring.run(1_100)
            server.resume()
        else:
            ring.until(lambda: any(server.listeners["resp"].unanswered()))
        ring.run(20 if held is Held.BY_LOSS else self._random.uniform(0, 2))
        server.pause()

    def _resume(self, server):
        ring, plan, node = self._ring, self.plan, server.node
        if plan.roles_lag_ms:
            delay_news_of_roles(node, plan.roles_lag_ms)
        if plan.breaks_links:
            hosts = [machine.host for machine in ring.machines]
            for end in ring.network.ends_of(hosts[self._late]):
                if end.peer[0] in hosts:
                    end.other.abort()
        server.resume()
        if plan.pauses_again:
            ring.run(self._random.uniform(0, 5))
            server.pause()
            ring.run(1_100)
            server.resume()

    def _write(self, value):
        for table in SELECTS.values():
            text = f"INSERT INTO {table} (k, v) VALUES (1, '{value}')"
            self._ring.insist(0, text, ConsistencyLevel.QUORUM)
        self._insist("resp", f"SET cart {value}")
        self._insist("aws", _dynamodb("root", "PutItem", Item=_KEY | {"v": {"S": value}}))
        self._insist("aws", _sqs("root", "SendMessage", MessageBody=value))
        self._insist("aws", _s3("root", "PUT /photos/cart", value))
        self._insist("http", _bucket("root", "PUT", value))
        topics = on_partition("orders", records=batch(value.encode()))
        produce = partial(kafka, self._writers["kafka"], "Produce", acks=-1, timeout_ms=5_000)
        self._repeat(lambda: first_partition(produce(topics=topics))["error_code"])

    def _insist(self, door, request):
        def failure():
            reply = self._writers[door].ask(request)
            return not reply.startswith((b"+OK", b"HTTP/1.1 20")) and reply

        self._repeat(failure)

    def _repeat(self, attempt):
        """Repeat until an attempt returns no failure; the first ones may meet an election."""
        for _ in range(50):
            if not (failure := attempt()):
                return
            self._ring.run(200)
        raise AssertionError(failure)

    def _connect(self, node, door, role):
        wire = Wire(self._ring, node, door)
        if door == "resp":
            assert wire.ask(f"AUTH {role} {PASSWORD}") == b"+OK\r\n"
        elif door == "kafka":
            for frame in _kafka_login(role):
                wire.ask(frame)
        return wire


def delay_news_of_roles(node, delay_ms):
    """Make a node apply changes of roles, and end its reads of the log, later than other news."""
    calls = (node.roles, "take"), (node.roles, "replace_all"), (node.schema, "catch_up")
    for owner, name in calls:
        setattr(owner, name, _delayed(node.env, delay_ms, getattr(owner, name)))


def _delayed(env, delay_ms, call):
    return lambda *arguments: env.set_timer(delay_ms, partial(call, *arguments))


class _Reader:
    """One role's clients at the node that pauses, with a connection for each read."""

    def __init__(self, storm, role):
        self._ring, self._role, node = storm._ring, role, storm._late
        self._connect = lambda door: storm._connect(node, door, role)
        address = self._ring.address(node, "cql")
        self._cql = Statements(self._ring.network, "client", address, (role, PASSWORD))
        self.wires, self._answers = {}, {}

    def warm_up(self):
        """Read once, so that the node has all that it caches, and connect anew."""
        self._open()
        self.send()
        self._ring.until(lambda: len(self.shown(EARLIER)) == len(READS) + len(SELECTS))
        self._open()

    def _open(self):
        self.wires = {name: self._connect(door) for name, (door, _) in READS.items()}

    def send(self):
        for name, (_, request) in READS.items():
            self.wires[name].send(request(self._role))
        for name, table in SELECTS.items():
            self._answers[name] = self._cql.ask(f"SELECT v FROM {table} WHERE k = 1")

    def shown(self, value):
        """List the reads that have returned a value."""
        names = [name for name, wire in self.wires.items() if value.encode() in wire.heard]
        return names + [
            name for name, it in self._answers.items() if it.rows == [[value.encode()]]
        ]

    def cut_off(self):
        """List the reads without an answer, or whose connection has not ended as they asked."""
        names = [name for name, answer in self._answers.items() if not answer.has_come]
        for name, wire in self.wires.items():
            if not wire.heard or wire.is_closed != (name in _CLOSING):
                names.append(name)
        return names
