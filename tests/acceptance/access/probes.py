"""Clients that stay connected while their access is withdrawn. None of them reconnects.

A probe is a generator. It connects, and starts to wait. After its first `yield` it makes happen
what it has waited for, and yields whether it was served. It raises one of `HANG_UPS` if the node
has closed its connection.
"""

import hmac
import json
import socket
from base64 import b64decode, b64encode
from contextlib import closing
from functools import partial
from hashlib import pbkdf2_hmac, sha256
from http.client import HTTPConnection, IncompleteRead
from itertools import count
from urllib.parse import urlencode

from botocore.auth import S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from anel.doors.cql.protocol import wire as cql
from anel.doors.kafka.apis.sasl import SASL_AUTHENTICATE, SASL_HANDSHAKE
from anel.doors.kafka.errors import Code
from anel.limits import MIB, S3_BUFFERED_BYTES_MAX
from tests.acceptance.clients import TIMEOUT_S
from tests.kit.kafka import Wire, checked, records_in
from tests.kit.kafka_groups import Member
from tests.process.kit.cql_frames import startup
from tests.process.kit.waiting import wait_until

HANG_UPS = (ConnectionError, IncompleteRead)
LARGE = bytes(12 * MIB)  # More than the buffers between a node and a client that does not read.
FOLDERS = {"aws": "/bucket/", "http": "/files/"}
_numbers = count()


def new_name():
    return f"name{next(_numbers)}"


class User:
    """A role at one node. Its connections are closed with `clients`."""

    def __init__(self, clients, key):
        self.clients = clients
        self.key = key

    def connect(self, door):
        link = socket.create_connection(self.clients.address(door), TIMEOUT_S)
        return self.clients.enter_context(link)

    def kafka(self, how="password"):
        login = self.clients.login if how == "password" else None
        wire = self.clients.enter_context(Wire(self.clients.address("kafka"), login))
        if how == "key":
            _scram(wire, *self.key)
        return wire


def _scram(wire, key_id, secret):
    checked(wire.ask(SASL_HANDSHAKE, mechanism="SCRAM-SHA-256"))
    first = f"n={key_id},r=nonce".encode()
    challenge = bytes(checked(wire.ask(SASL_AUTHENTICATE, token=b"n,," + first))["reply"])
    nonce, salt, iterations = (field[2:] for field in challenge.split(b","))
    salted = pbkdf2_hmac("sha256", secret.encode(), b64decode(salt), int(iterations))
    client_key, last = hmac.digest(salted, b"Client Key", "sha256"), b"c=biws,r=" + nonce
    mask = hmac.digest(
        sha256(client_key).digest(), b",".join((first, challenge, last)), "sha256"
    )
    proof = bytes(left ^ right for left, right in zip(client_key, mask, strict=True))
    checked(wire.ask(SASL_AUTHENTICATE, token=last + b",p=" + b64encode(proof)))


class Redis:
    def __init__(self, user):
        self._socket = user.connect("resp")
        self._lines = user.clients.enter_context(self._socket.makefile("rb"))
        self.send('HELLO 3 AUTH {} "{}"\r\nPING'.format(*user.clients.login))
        assert self.hears("PONG")

    def send(self, command):
        self._socket.sendall(command.encode() + b"\r\n")

    def hears(self, text):
        """Read until a text comes, or a refusal."""
        for line in self._lines:
            if line.startswith(b"-NOPERM"):
                return False
            if text.encode() in line:
                return True
        raise ConnectionError


class Cql:
    def __init__(self, user):
        self._socket = user.connect("cql")
        self._input = user.clients.enter_context(self._socket.makefile("rb"))
        self._socket.sendall(startup(4))
        assert self._answer()[0] == cql.AUTHENTICATE
        token = _sized("\0".join(("", *user.clients.login)))
        assert self.ask(cql.AUTH_RESPONSE, token)[0] == cql.AUTH_SUCCESS

    def ask(self, opcode, body):
        self._socket.sendall(cql.HEADER.pack(4, 0, 0, opcode, len(body)) + body)
        return self._answer()

    def may(self, statement):
        opcode, body = self.ask(cql.QUERY, _sized(statement) + b"\0\4\0")
        assert opcode == cql.RESULT or body[:4] == cql.U32.pack(0x2100), body
        return opcode == cql.RESULT

    def _answer(self):
        """Return the next response, but neither an event nor the error that precedes a close."""
        while header := self._input.read(cql.HEADER_SIZE):
            *_, opcode, size = cql.HEADER.unpack(header)
            body = self._input.read(size)
            is_last = opcode == cql.ERROR and body[:4] == cql.U32.pack(0x0100)
            if opcode != cql.EVENT and not is_last:
                return opcode, body
        raise ConnectionError


def _sized(text):
    return cql.U32.pack(len(text)) + text.encode()


class Http:
    """Sends requests with a "key", a "password" or a "cookie"."""

    def __init__(self, user, door, how="key"):
        self._user, self._how = user, how
        self.link = HTTPConnection(*user.clients.address(door))
        user.clients.enter_context(closing(self.link))
        self.link.sock, self.link.auto_open = user.connect(door), False
        self.link.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, MIB // 4)
        name, password = user.clients.login
        self._headers = {}
        if how == "password":
            basic = b64encode(f"{name}:{password}".encode()).decode()
            self._headers = {"Authorization": f"Basic {basic}"}
        elif how == "cookie":
            form = urlencode({"user": name, "password": password})
            self.link.request(
                "POST", "/login", form, {"Content-Type": "application/x-www-form-urlencoded"}
            )
            with self.link.getresponse() as response:
                self._headers = {"Cookie": response.headers["Set-Cookie"].partition(";")[0]}

    def send(self, method, path, body=b"", headers=(), *, with_body=True):
        headers = {**self._headers, **dict(headers), "Content-Length": str(len(body))}
        if self._how == "key":
            request = AWSRequest(
                method, f"http://{self.link.host}:{self.link.port}{path}", headers, body
            )
            signer, service = (SigV4Auth, "sqs") if path == "/" else (S3SigV4Auth, "s3")
            signer(Credentials(*self._user.key), service, "us-east-1").add_auth(request)
            headers = dict(request.headers)
        self.link.request(method, path, body if with_body else None, headers)
        return self

    def sqs(self, operation, **request):
        headers = {
            "X-Amz-Target": f"AmazonSQS.{operation}",
            "Content-Type": "application/x-amz-json-1.0",
        }
        return self.send("POST", "/", json.dumps(request).encode(), headers)

    def is_served(self):
        with self.link.getresponse() as response:
            body = response.read()
        if b"the connection is closed" in body:
            raise ConnectionError
        is_refused = response.status in (401, 403) or b"AccessDenied" in body
        assert is_refused or response.status < 300, body
        return not is_refused


def redis_idle(user, root):
    link, key = Redis(user), new_name()
    root.clients.redis().set(key, "secret")
    yield
    link.send(f"GET {key}")
    yield link.hears("secret")


def redis_blocked(wait, wake, user, root):
    link, key, other = Redis(user), new_name(), root.clients.redis()
    link.send(f"CLIENT SETNAME {key}\r\n{wait.format(key)}\r\nSET {key}:behind 1")
    wait_until(
        lambda: any(it["name"] == key and "b" in it["flags"] for it in other.client_list())
    )
    yield
    other.execute_command(*wake.format(key).split())
    try:
        yield link.hears("secret")
    except ConnectionError:
        assert other.exists(key), "an element was popped for a closed connection"
        assert not other.exists(f"{key}:behind"), "a closed connection's pipeline went on"
        raise


def redis_listening(listen, wake, user, root):
    link, name = Redis(user), new_name()
    link.send(listen.format(name) + "\r\nPING")
    assert link.hears("PONG")
    yield
    root.clients.redis().execute_command(*wake.format(name).split())
    yield link.hears(name)


def cql_idle(events, user, _):
    link = Cql(user)
    if events:
        assert link.ask(cql.REGISTER, cql.string_list(events))[0] == cql.READY
    yield
    yield link.may("SELECT key FROM redis.data LIMIT 1")


def _has_records(fetched):
    if fetched["error_code"] == Code.TOPIC_AUTHORIZATION_FAILED:
        return False
    assert records_in(checked(fetched)["records"])
    return True


def kafka_idle(how, user, _):
    wire = user.kafka(how)
    yield
    yield _has_records(wire.fetch("topic", 0))


def kafka_fetching(how, user, root):
    other = root.kafka()
    _, end = other.bounds("topic")
    fetched = user.kafka(how).send_fetch("topic", end, max_wait_ms=600_000)
    yield
    other.append("topic", b"secret")
    yield _has_records(fetched())


def kafka_joining(how, user, root):
    leader = Member(root.kafka(), new_name()).join_alone()
    joined = Member(user.kafka(how), leader.group).send_join()
    wait_until(lambda: leader.heartbeat() == Code.REBALANCE_IN_PROGRESS)
    yield
    leader.leave()
    code = joined()["error_code"]
    assert code in (Code.NONE, Code.GROUP_AUTHORIZATION_FAILED)
    yield code == Code.NONE


def sqs_polling(user, root):
    link, other, queue = Http(user, "aws"), Http(root, "aws"), new_name()
    assert other.sqs("CreateQueue", QueueName=queue).is_served()
    link.sqs("ReceiveMessage", QueueUrl=queue, WaitTimeSeconds=20)
    # This one queues behind it, so the poll has begun when it returns.
    assert other.sqs("ReceiveMessage", QueueUrl=queue).is_served()
    yield
    assert other.sqs("SendMessage", QueueUrl=queue, MessageBody="secret").is_served()
    yield link.is_served()


def uploading(door, how, user, _):
    link, body = Http(user, door, how), bytes(S3_BUFFERED_BYTES_MAX + 1 if door == "aws" else 1)
    link.send(
        "PUT", FOLDERS[door] + new_name(), body, {"Expect": "100-continue"}, with_body=False
    )
    assert link.link.sock.recv(100) == b"HTTP/1.1 100 Continue\r\n\r\n"
    yield
    link.link.send(body)
    yield link.is_served()


def downloading(door, how, user, _):
    response = Http(user, door, how).send("GET", FOLDERS[door] + "large").link.getresponse()
    assert response.status == 200
    yield
    yield response.read() == LARGE


def next_request(door, how, user, _):
    link = Http(user, door, how)
    assert link.send("HEAD", FOLDERS[door] + "large").is_served()
    yield
    yield link.send("HEAD", FOLDERS[door] + "large").is_served()


_WITH_KEY = (("aws", "key"), ("http", "key"))
_WITH_PASSWORD = (("http", "password"), ("http", "cookie"))


def _each(probes, logins):
    return [partial(probe, *login) for probe in probes for login in logins]


# By the rows of the manual's table. The waits that end by themselves come last.
PROBES = {
    "Redis: idle, or blocked on a list or stream": [
        redis_idle,
        partial(redis_blocked, "BLPOP {} 0", "RPUSH {} secret"),
        partial(redis_blocked, "XREAD BLOCK 0 STREAMS {} 0", "XADD {} * a secret"),
    ],
    "Redis: subscribed, tracking or monitoring": [
        partial(redis_listening, "SUBSCRIBE {}", "PUBLISH {} secret"),
        partial(redis_listening, "CLIENT TRACKING ON BCAST", "SET {} secret"),
        partial(redis_listening, "MONITOR", "ECHO {}"),
    ],
    "CQL: idle, or registered for events": [
        partial(cql_idle, []),
        partial(cql_idle, ["SCHEMA_CHANGE"]),
    ],
    "AWS or HTTP with a key: the next request": _each([next_request], _WITH_KEY),
    "HTTP with a password or a console login: the next request": _each(
        [next_request], _WITH_PASSWORD
    ),
    "S3 or HTTP with a key: a running upload or download": _each(
        [uploading, downloading], _WITH_KEY
    ),
    "HTTP with a password or a console login: a running upload or download": _each(
        [uploading, downloading], _WITH_PASSWORD
    ),
    "Kafka with a password: idle, or waiting for records or a rebalance": _each(
        [kafka_idle, kafka_joining, kafka_fetching], [["password"]]
    ),
    "Kafka with a key: the same": _each([kafka_idle, kafka_joining, kafka_fetching], [["key"]]),
    "SQS: a long poll": [sqs_polling],
}


def begin(probe, user, root):
    running = probe(user, root)
    next(running)
    return running


def outcome(running):
    try:
        return "goes on" if next(running) else "refused"
    except HANG_UPS:
        return "closed"
