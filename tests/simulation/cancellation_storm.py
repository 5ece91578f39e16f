"""A storm in which a role loses its rights while its writes are under way at a paused node.

It is the rights storm with `WRITES`, each of which leaves a trace if it runs on the later value. The
clerk's must leave none. The auditor loses no right, and must get all its answers.
"""

from collections.abc import Callable
from typing import NamedTuple

from anel.data.consistency import ConsistencyLevel
from tests.kit.kafka import batch, on_partition
from tests.kit.streams.statements import Statements
from tests.simulation.pairs.aws import http, json_call
from tests.simulation.return_storm import PASSWORD
from tests.simulation.rights_storm import (
    EARLIER,
    LATER,
    RightsStorm,
    _dynamodb,
    _fetch,
    _frame,
    _s3,
    _signed,
)

_ROLES = ("clerk", "auditor")
_IF_LATER = {"ConditionExpression": "v = :v", "ExpressionAttributeValues": {":v": {"S": LATER}}}


class Write(NamedTuple):
    """The bytes that a role sends to a door, and those by which root then looks for their trace."""

    door: str
    request: Callable[[str], str | bytes]
    look: Callable[[str], str | bytes]


def _redis(request, look):
    return Write(
        "resp",
        lambda role: request.replace("ROLE", role),
        lambda role: look.replace("ROLE", role),
    )


def _item(key):
    return {"k": {"S": key}}


def _queue(role, operation, owner, **members):
    url = f"http://localhost/000000000000/{owner}"
    return _signed(json_call("sqs", "AmazonSQS", operation, QueueUrl=url, **members), role)


def _copy_object(role):
    request = _signed(http("s3", f"PUT /photos/{role}", ""), role)
    return request.replace(b"\r\n", b"\r\nx-amz-copy-source: /photos/cart\r\n", 1)


def _transact(role):
    check = {"TableName": "carts", "Key": _item("cart"), **_IF_LATER}
    put = {"TableName": "carts", "Item": _item(role) | {"v": {"S": LATER}}}
    items = [{"ConditionCheck": check}, {"Put": put}]
    return _dynamodb(role, "TransactWriteItems", TransactItems=items)


def _update(role):
    expression = f"SET by_{role} = v"
    return _dynamodb(role, "UpdateItem", Key=_item("cart"), UpdateExpression=expression)


def _get_item(key, attribute):
    members = {"ConsistentRead": True, "ProjectionExpression": attribute}
    return _dynamodb("root", "GetItem", Key=_item(key), **members)


def _produce(role):
    topics = on_partition("orders", records=batch(f"by the {role}".encode()))
    return _frame("Produce", acks=-1, timeout_ms=5_000, topics=topics)


_COPYING = "\"return redis.call('SET',KEYS[2],redis.call('GET',KEYS[1]))\""
_PUBLISHING = "\"return redis.call('PUBLISH','ROLE',redis.call('GET',KEYS[1]))\""
WRITES = {
    "COPY": _redis("COPY {ROLE} {ROLE}copy", "GET {ROLE}copy"),
    "COPY to another tag": _redis("COPY cart ROLE-copy", "GET ROLE-copy"),
    "COPY to a database": _redis("COPY cart ROLE DB 1", "SELECT 1\r\nGET ROLE\r\nSELECT 0"),
    "MULTI": _redis("MULTI\r\nCOPY cart ROLE-multi\r\nEXEC", "GET ROLE-multi"),
    "a script": _redis(f"EVAL {_COPYING} 2 cart ROLE-script", "GET ROLE-script"),
    "a script's message": _redis(f"EVAL {_PUBLISHING} 1 cart", ""),
    "a pop": _redis("LMOVE {ROLE}jobs {ROLE}taken LEFT LEFT", "LINDEX {ROLE}taken 0"),
    "a closed client": _redis(
        "PING\r\nSET ROLE-first 1\r\nSELECT 0\r\nCOPY cart ROLE-closed", "GET ROLE-closed"
    ),
    "CopyObject": Write("aws", _copy_object, lambda role: _s3("root", f"GET /photos/{role}")),
    "UpdateItem": Write("aws", _update, lambda role: _get_item("cart", f"by_{role}")),
    "TransactWriteItems": Write("aws", _transact, lambda role: _get_item(role, "v")),
    "ReceiveMessage": Write(
        "aws",
        lambda role: _queue(role, "ReceiveMessage", role, VisibilityTimeout=600),
        lambda role: _queue("root", "ReceiveMessage", role),
    ),
    "Produce": Write("kafka", _produce, _fetch),
}
CONDITIONAL = "a conditional UPDATE"


class CancellationStorm(RightsStorm):
    """One run; `run` returns the promises that were broken.

    Attributes:
        leaks: The names of the clerk's writes that have run on the later value, or after it.
        audited: The same of the auditor.
    """

    def __init__(self, seed, plan=None, pause_ms=None):
        super().__init__(seed, plan)
        # Only Redis's writes outlast two seconds.
        self._pause_ms = pause_ms or self._random.choice((1_050, 1_050, 1_400, 4_000))
        self.audited = []

    def _set_up(self):
        super()._set_up()
        for role in _ROLES:
            self._ring.insist(0, f"ALTER TABLE shop.serial ADD by_{role} text")
            self._insist("aws", _queue("root", "CreateQueue", role, QueueName=role))
            self._insist("resp", f"SET {{{role}}} {EARLIER}")
        self._subscribers = {role: self._connect(0, "resp", "root") for role in _ROLES}
        for role, subscriber in self._subscribers.items():
            subscriber.ask(f"SUBSCRIBE {role}")
        # So that the node has all that it caches.
        self._connect(self._late, "kafka", "root").ask(_produce("root"))

    def _play(self):
        ring, server = self._ring, self._ring.servers[self._late]
        clerk, auditor = (_Writer(self, role) for role in _ROLES)
        self._send_and_pause(server, (clerk, auditor))
        paused_ns = server.node.env.now_ns()
        ring.insist(0, self.plan.withdrawal)
        self._write_later()
        ring.network.heal()
        ring.run(max(self._pause_ms - (server.node.env.now_ns() - paused_ns) / 1e6, 50))
        self._resume(server)
        ring.run(12_000)  # Longer than any request's timeout.

        self.leaks, self.audited = (self._traces(role) for role in _ROLES)
        wrong = [f"the clerk has used the later value by {name}" for name in self.leaks]
        return wrong + [f"the auditor's {name} was cut off" for name in auditor.cut_off()]

    def _write_later(self):
        self._write(LATER)
        for role in _ROLES:
            self._insist("resp", f"SET {{{role}}} {LATER}")
            self._repeat(lambda role=role: self._push(role))
            self._insist("aws", _queue("root", "SendMessage", role, MessageBody=LATER))

    def _push(self, role):
        reply = self._writers["resp"].ask(f"RPUSH {{{role}}}jobs {LATER}")
        return not reply.startswith(b":") and reply

    def _traces(self, role):
        names = [name for name in WRITES if self._has_trace(name, role)]
        text = f"SELECT by_{role} FROM shop.serial WHERE k = 1"
        rows = self._ring.insist(0, text, ConsistencyLevel.QUORUM).rows
        return names + [CONDITIONAL] * (rows == [[LATER.encode()]])

    def _has_trace(self, name, role):
        later = LATER.encode()
        if name == "a script's message":
            return later in self._subscribers[role].heard
        wire = self._writers[WRITES[name].door]
        wire.ask(WRITES[name].look(role))
        self._ring.run(100)
        if name == "Produce":
            return f"by the {role}".encode() in wire.heard.partition(later)[2]
        return (later in wire.heard) != (name == "ReceiveMessage")  # That one hides it.


class _Writer:
    """One role's clients at the node that pauses, with a connection for each write."""

    def __init__(self, storm, role):
        ring, node, self._role = storm._ring, storm._late, role
        self.wires = {name: storm._connect(node, it.door, role) for name, it in WRITES.items()}
        self._cql = Statements(
            ring.network, "client", ring.address(node, "cql"), (role, PASSWORD)
        )
        self._answer = self._cql.ask("SELECT v FROM shop.serial WHERE k = 1")
        ring.until(lambda: self._answer.has_come)

    def send(self):
        for name, write in WRITES.items():
            self.wires[name].send(write.request(self._role))
        self.wires["a closed client"].close()
        self._answer = self._cql.ask(
            f"UPDATE shop.serial SET by_{self._role} = '{LATER}' WHERE k = 1 IF v = '{LATER}'"
        )

    def cut_off(self):
        """List the writes without an answer, or whose connection has ended."""
        names = [name for name, it in self.wires.items() if it.is_closed or not it.heard]
        names.remove("a closed client")
        return names + [CONDITIONAL] * (not self._answer.has_come)
