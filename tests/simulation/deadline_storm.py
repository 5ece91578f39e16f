"""Storms in which writes time out, and their clients write the same key again through the same node.

A client keeps writing one key, until a write has failed and a later one has been acknowledged. It then
takes a new key, so that nothing covers up a failed write that acts late. All keys are read at the end.
Large values travel in a lane of their own, which is clogged at times, so that small ones pass them.

Source: CORRECTNESS 18; docs/design/raft.md#deadlines.
"""

from collections import Counter
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import partial
from random import Random

from anel.data.consistency import ConsistencyLevel
from anel.errors import AnelError
from anel.flow import Signal
from anel.internode.lanes import BULK_BYTES
from anel.simulation.groupings import MANY_LEADERS, ONE_GROUP
from anel.simulation.script import Fault, Kind, Step
from anel.simulation.scripted import DDL_MS_MAX
from anel.simulation.storms.service_storm import ServiceStorm
from anel.simulation.workloads.aws_sdk import Sdk
from anel.simulation.workloads.client_flows import ClientFlows, Try
from anel.simulation.workloads.cql_clients import CqlClients, decode_rows
from anel.simulation.workloads.redis_logs import RedisClients
from anel.simulation.world import MS

DURATION_MS = 6_000
CLIENTS = 8
FAULTS = (Kind.STALL, Kind.STALL, Kind.CLOG, Kind.CUT_ONE_WAY, Kind.CRASH, Kind.CLOCK_JUMP)


class Outcome(Enum):
    ACKNOWLEDGED = auto()
    REFUSED = auto()
    TIMED_OUT = auto()
    CLOSED = auto()  # Its client has given up early, and its node has seen that.
    GIVEN_UP = auto()  # Its client has given up after ten seconds, perhaps unnoticed.
    UNANSWERED = auto()  # Its node has died, so nothing is promised.


@dataclass(frozen=True)
class Write:
    value: str | None  # None for a deletion.
    outcome: Outcome


def allowed_values(writes):
    """Return what a key may hold after these writes, each sent once the one before had ended."""
    allowed = [None]
    for write in writes:
        if write.outcome is Outcome.ACKNOWLEDGED:
            allowed = [write.value]
        elif write.outcome is not Outcome.REFUSED:
            allowed.append(write.value)
    return allowed


def outcome_of(reply):
    if reply is None:
        return Outcome.UNANSWERED
    if not isinstance(reply, Exception):
        return Outcome.ACKNOWLEDGED
    return Outcome.REFUSED if "nothing was done" in str(reply) else Outcome.TIMED_OUT


class RedisKeys(RedisClients):
    async def prepare(self):
        """Redis needs no table."""

    async def write(self, random, through, key, value):
        if value is None:
            command = ("DEL", key)
        else:
            plain = ("SET", key, value)
            across_tags = ("MSET", key, value, f"beside-{key}", 1)
            command = random.choice((plain, (*plain, "EX", 3_600), across_tags))
        connection = await self.connect(random, through)
        reply = await connection.send(command)
        return reply if connection.is_answered else None

    async def read(self, key):
        connection = await self.connect(Random(0))
        reply = await connection.send(("GET", key))
        assert not isinstance(reply, Exception), reply
        return reply


class DynamoDbItems(Sdk):
    async def prepare(self):
        table = {
            "TableName": "items",
            "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
        }
        await self.insist("CreateTable", table)

    async def write(self, random, through, key, value):
        put = {"TableName": "items", "Item": {"k": {"S": key}, "v": {"S": value}}}
        if value is None:
            operation, request = "DeleteItem", self._named(key)
        elif random.random() < 0.7:
            operation, request = "PutItem", put
        else:
            items = [{"Put": put}, {"Delete": self._named(f"beside-{key}")}]
            operation, request = "TransactWriteItems", {"TransactItems": items}
        (response,) = await self.call(operation, request, [Try(through)], [])
        return response

    async def read(self, key):
        found = await self.insist("GetItem", self._named(key) | {"ConsistentRead": True})
        return found["Item"]["v"]["S"] if "Item" in found else None

    def _named(self, key):
        return {"TableName": "items", "Key": {"k": {"S": key}}}


class SerialRows(ClientFlows):
    def __init__(self, ring):
        super().__init__(ring)
        self._cql = CqlClients(ring, ConsistencyLevel.QUORUM)

    async def prepare(self):
        copies = f"'class': 'SimpleStrategy', 'replication_factor': {self._ring.replication}"
        await self._insist(f"CREATE KEYSPACE a WITH replication = {{{copies}}}")
        await self._insist("CREATE TABLE a.t (k text PRIMARY KEY, v text) WITH serial = true")

    async def write(self, random, through, key, value):
        change = "DELETE FROM a.t" if value is None else f"UPDATE a.t SET v = '{value}'"
        condition = random.choice(("", " IF v != 'never'"))
        return await self._ask(through, f"{change} WHERE k = '{key}'{condition}")

    async def read(self, key):
        rows = decode_rows(await self._insist(f"SELECT v FROM a.t WHERE k = '{key}'"))
        return rows[0]["v"].decode() if rows else None

    async def _insist(self, text):
        answer = await self._ask(0, text)
        assert not isinstance(answer, AnelError), answer
        return answer

    async def _ask(self, through, text):
        machine, answered = self._ring.machines[through], Signal()
        env = machine.env
        env.post(partial(self._cql.run, machine, text, answered.fire))

        def watch():
            if not env.is_alive:
                answered.fire(None)
            elif not answered.is_fired:
                self._world.schedule(200 * MS, watch)

        watch()
        return await answered


PROTOCOLS = (RedisKeys, DynamoDbItems, SerialRows)


class DeadlineStorm(ServiceStorm):
    """A run whose seed also chooses the protocol."""

    service, subject = "deadlines", "clients"
    key_counts = (CLIENTS,)
    quiet_ms = 0
    clog_ms = (2_000, 5_000)

    def __init__(self, script):
        super().__init__(script)
        self._door = PROTOCOLS[script.seed % len(PROTOCOLS)](self.ring)
        self._writes = {}  # By key.

    def _grouping(self):
        return MANY_LEADERS if self.seed % 2 else ONE_GROUP

    def _begin(self):
        super()._begin()
        self._door.wait(self._door.prepare)
        assert self.world.run(DDL_MS_MAX, self.ring.has_one_schema)
        for _ in range(2):
            self._later(self._random.random() * DURATION_MS / 2, self._clog_bulk_lanes)
            self._later(self._random.random() * DURATION_MS, self._campaign)

    def _clog_bulk_lanes(self):
        nodes = [machine.settings.node for machine in self.ring.machines]
        source = self._random.choice(nodes)
        until_ns = self.world.now_ns + self._random.randint(*self.clog_ms) * MS
        self._held_until_ns = max(self._held_until_ns, until_ns)
        for peer in nodes:
            self.world.clog_bulk_lane(source, peer, until_ns)

    def _campaign(self):
        if living := self.ring.living():
            machine = self._random.choice(living)
            groups = machine.node.groups
            for id_, member in groups.members.items():
                if member.lead is None:
                    groups.roles[id_].election.campaign()

    def _client(self):
        self._door.start(partial(self._visit, self._random))

    async def _visit(self, random):
        while self._is_storm:
            await self._write_new_key(random, random.choice(self.ring.machines))
            await self._door.sleep(100)

    async def _write_new_key(self, random, machine):
        key, has_failed = f"key{len(self._writes)}", False
        writes = self._writes[key] = []
        while machine.serves and (self._is_storm or has_failed):
            value = sent = None
            if random.random() < 0.8:
                value = str(len(writes))
                is_large = not has_failed and random.random() < 0.5
                sent = value + " " * BULK_BYTES if is_large else value
            outcome = outcome_of(await self._door.write(random, machine.index, key, sent))
            writes.append(Write(value, outcome))
            if outcome is Outcome.UNANSWERED or (
                has_failed and outcome is Outcome.ACKNOWLEDGED
            ):
                return
            has_failed = outcome is not Outcome.ACKNOWLEDGED
            await self._door.sleep(1 if outcome is Outcome.TIMED_OUT else random.random() * 800)

    def _is_at_rest(self):
        return self._door.is_idle

    def judge_history(self, checker):
        complaints = [] if self._door.is_idle else ["a client's write never succeeded"]
        for key, writes in self._writes.items():
            found = self._door.wait(partial(self._door.read, key))
            value = found and found.rstrip()
            if value not in allowed_values(writes):
                complaints.append(f"{key} holds {value} after {writes[-3:]}")
        return complaints

    def counts(self):
        outcomes = Counter(each.outcome for some in self._writes.values() for each in some)
        return {
            "writes": outcomes[Outcome.ACKNOWLEDGED],
            "reads": len(self._writes),
            "refused": outcomes[Outcome.REFUSED],
            "timeouts": outcomes[Outcome.TIMED_OUT],
        }


def deadline_storm(seed):
    """Set up a seed's storm, most of whose faults outlast a write's timeout."""
    random = Random(seed ^ 0xDEAD1)
    script = DeadlineStorm.draw_script(seed, faults=(Fault.CLOCKS, Fault.NETWORK))
    nodes = range(script.options.nodes)
    steps = [Step(0, Kind.CLIENT, number) for number in range(CLIENTS)]
    for at_ms in sorted(random.sample(range(DURATION_MS - 2_000), 3)):
        kind, victim = random.choice(FAULTS), random.choice(nodes)
        others = tuple(node for node in nodes if node != victim)
        amounts_ms = (-2_000, -400, 400) if kind is Kind.CLOCK_JUMP else (700, 2_200, 3_500)
        steps.append(Step(at_ms, kind, len(steps), victim, others, random.choice(amounts_ms)))
    options = replace(script.options, skew_ms=random.choice((0, 450, 450)))
    return DeadlineStorm(
        replace(script, options=options, steps=tuple(steps), duration_ms=DURATION_MS)
    )
