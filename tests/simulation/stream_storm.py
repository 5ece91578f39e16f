"""A storm that enables streams and change topics while nodes are cut off, restart or join.

Each round has a DynamoDB table and a serial CQL table, which clients write to through all nodes.
Some nodes are away while the streams are enabled, and hear of no schema for a while after they are
back. Every write that began after its stream was reported as enabled, and was acknowledged, must be
in that stream. No write may be there twice.

A second storm deletes tables amid their writes, while nodes die. Their streams must lack nothing.

Source: CORRECTNESS 36; docs/design/aws.md#streams.
"""

import re
from collections import Counter
from contextlib import suppress
from functools import partial
from itertools import count
from random import Random

from anel.data.consistency import ConsistencyLevel
from anel.data.dynamodb_rows import KEYSPACE, stored_name
from anel.doors.aws.dynamodb.deletion import TableDeleter
from anel.doors.aws.errors import AwsError
from anel.doors.kit.changes.dropped import DroppedStreams
from anel.doors.kit.changes.enabling import StreamEnabler
from anel.doors.kit.changes.outliving import outliving_streams
from anel.doors.kit.changes.shards import read_shard
from anel.doors.kit.changes.tables import streams_of
from anel.doors.kit.ring import Ring, spawn
from anel.errors import AnelError
from anel.flow import Signal
from anel.internode.messages import REPLY, MessageType
from anel.simulation.doors import backend_of
from anel.simulation.workloads.aws_sdk import Sdk
from anel.simulation.workloads.client_flows import Try
from anel.simulation.workloads.cql_clients import CqlClients
from anel.simulation.world import MS
from tests.kit.aws import definition
from tests.kit.ring import WAIT_MS, WholeRing

_NEWS = (
    MessageType.SCHEMA_PUSH,
    MessageType.SCHEMA_PUSH | REPLY,
    MessageType.SCHEMA_PULL | REPLY,
    MessageType.LOG_TELL,
    MessageType.LOG_PULL | REPLY,
)
_ROUNDS = 2
_WRITE_MS = 40
_TIMEOUT_MS = 12_000
_KEY = re.compile(rb"w\d+")


class Streamed:
    """A table, and the keys of the acknowledged writes that its stream must have."""

    def __init__(self, keyspace, name):
        self.keyspace, self.name = keyspace, name
        self.is_enabled = False
        self.promised = []


class StreamRing(WholeRing):
    """A ring with clients of DynamoDB and CQL.

    Attributes:
        deaf: The nodes that hear of no change of the schema, unless they read the ring's log.
        apart: The nodes that reach only each other.
    """

    def __init__(self, nodes=3, *, seed=11, copies=3):
        super().__init__(nodes, seed=seed, replication=copies, rows=0)
        self.sdk = Sdk(self.ring)
        self.sessions = CqlClients(self.ring, ConsistencyLevel.QUORUM)
        self.deaf, self.apart, self.tables = set(), set(), []
        self.loses = lambda source, peer, message: (
            (source in self.apart) != (peer in self.apart)
            or (peer in self.deaf and message[0] in _NEWS)
        )
        self._keys = (f"w{number}" for number in count())
        for index in range(nodes):
            self.start_enabler(index)
        self.insist(
            "CREATE KEYSPACE app WITH replication = "
            f"{{'class': 'SimpleStrategy', 'replication_factor': {copies}}}"
        )

    def start_enabler(self, index):
        node = self.node(index)
        node.when_ready(lambda: node.jobs.start(StreamEnabler(backend_of(node))))

    def restart(self, index):
        self.ring.start(index)
        self.start_enabler(index)

    def create_tables(self):
        """Return a new DynamoDB table and a new serial one, whose Raft groups exist."""
        name = f"table{len(self.tables)}"
        self.sdk.succeed("CreateTable", definition(name))
        self.insist(f"CREATE TABLE app.{name} (p text PRIMARY KEY) WITH serial = true")
        made = [Streamed(KEYSPACE, name), Streamed("app", name)]
        for table in made:
            assert self.sdk.wait(partial(self.put, table, 0, form=1))
        self.tables += made
        return made

    async def cql(self, through, text):
        """Return a statement's outcome, or None if its node has not answered."""
        answered, machine = Signal(), self.ring.machines[through]
        if not machine.serves:
            return None
        timeout = self.world.schedule(_TIMEOUT_MS * MS, partial(answered.fire, None))
        machine.env.post(partial(self.sessions.run, machine, text, answered.fire))
        outcome = await answered
        timeout.cancel()
        return outcome

    async def aws(self, through, operation, **request):
        return (await self.sdk.call(operation, request, [Try(through, _TIMEOUT_MS)], []))[-1]

    def insist(self, text):
        assert _has_succeeded(self.sdk.wait(partial(self.cql, 0, text)))

    async def put(self, table, through, form=0):
        """Write new keys in one of several ways, and return whether that was acknowledged."""
        keys, is_promised = [next(self._keys)], table.is_enabled
        if table.keyspace != KEYSPACE:
            text = f"INSERT INTO app.{table.name} (p) VALUES ('{keys[0]}')"
            outcome = await self.cql(through, text + " IF NOT EXISTS" * (form % 2))
        elif form % 2:
            keys.append(next(self._keys))
            puts = [{"Put": {"TableName": table.name, "Item": {"p": {"S": it}}}} for it in keys]
            outcome = await self.aws(through, "TransactWriteItems", TransactItems=puts)
        else:
            item = {"p": {"S": keys[0]}}
            outcome = await self.aws(through, "PutItem", TableName=table.name, Item=item)
        if is_promised and _has_succeeded(outcome):
            table.promised += keys
        return _has_succeeded(outcome)

    async def enable(self, table, through):
        """Ask for a table's stream once, and note it if the stream is reported as enabled."""
        if table.keyspace != KEYSPACE:
            text = f"ALTER TABLE app.{table.name} WITH change_topic = true"
            table.is_enabled |= _has_succeeded(await self.cql(through, text))
            return
        wanted = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
        await self.aws(through, "UpdateTable", TableName=table.name, StreamSpecification=wanted)
        table.is_enabled |= await self.status(table, through) == "ENABLED"

    async def status(self, table, through):
        listed = await self.aws(through, "ListStreams", TableName=table.name)
        if not (_has_succeeded(listed) and listed["Streams"]):
            return None
        arn = listed["Streams"][0]["StreamArn"]
        # Without its shards, whose leaders may be away.
        found = await self.aws(
            through, "DescribeStream", StreamArn=arn, ExclusiveStartShardId="z" * 28
        )
        return found["StreamDescription"]["StreamStatus"] if _has_succeeded(found) else None

    def complaints(self):
        """End all faults, and name the writes that a stream lacks or has twice."""
        self.deaf, self.apart = set(), set()
        assert self.world.run(WAIT_MS, lambda: self.sdk.is_idle and self.ring.has_one_schema())
        for _ in range(10):  # The sweeper relays what the writers have left.
            if not (found := [it for table in self.tables for it in self._faults_of(table)]):
                break
            self.world.run(2_000)
        return self.ring.complaints + found

    def _faults_of(self, table):
        answers = self.begin(partial(spawn, partial(self._read, table)))
        assert self.world.run(WAIT_MS, lambda: bool(answers))
        name, keys = f"{table.keyspace}.{table.name}", answers[0]
        if isinstance(keys, AnelError):
            return [f"the stream of {name} cannot be read: {keys}"]
        return [
            *(f"the stream of {name} lacks {it}" for it in table.promised if it not in keys),
            *(f"the stream of {name} has {it} twice" for it in keys if keys[it] > 1),
        ]

    async def _read(self, table):
        node, keys = self.node(0), Counter()
        for stream in await self._streams_of(table):
            for shard in map(stream.shard, range(stream.shards)):
                start = 0
                while (
                    page := await read_shard(Ring(backend_of(node)), shard, start, 100)
                ).changes:
                    keys.update(
                        _KEY.search(it.feed.key.json)[0].decode() for it in page.changes
                    )
                    start = page.first + len(page.changes)
        return keys

    async def _streams_of(self, table):
        name = stored_name(table.name) if table.keyspace == KEYSPACE else table.name
        return streams_of(self.node(0).schema.table(table.keyspace, name))


class StreamStorm(StreamRing):
    def __init__(self, seed):
        self._random = random = Random(seed)
        nodes, copies = random.choice(((3, 3), (3, 3), (3, 1), (4, 3), (5, 3), (5, 5), (6, 3)))
        super().__init__(nodes, seed=seed, copies=copies)
        self._is_writing = False

    def run(self):
        """Play the storm, and return its complaints."""
        for tables in [self.create_tables() for _ in range(_ROUNDS)]:
            self._play(tables)
        return self.complaints()

    def _play(self, tables):
        random, nodes = self._random, range(len(self.ring.machines))
        away = random.sample(nodes, random.randint(1, len(nodes) // 2))
        self._is_writing = True
        self.sdk.start(partial(self._keep_writing, tables, away))
        if random.random() < 0.2:
            self.start_enabler(self.ring.add())
        self._pause(300)
        self.deaf = set(away)
        stopped = [index for index in away if random.random() < 0.4]
        for index in stopped:
            self.ring.crash(index)
        self.apart = set(away) if random.random() < 0.8 else set()
        self._pause(3_000)
        for table in tables:
            others = [index for index in nodes if index not in away]
            self.sdk.start(partial(self._keep_enabling, table, others))
        self.world.run(random.choice((50, 7_000, 7_000)), partial(_are_enabled, tables))
        for index in stopped:
            self.restart(index)
        self._pause(500)
        # Those that were away come back as others go, so they may win elections.
        gone = random.sample(others, random.random() < 0.7)
        self.apart = set()
        for index in gone:
            self.lose_power(index)
        self._pause(2_500)
        self.deaf = set()
        for index in gone:
            self.restart(index)
        assert self.world.run(WAIT_MS, partial(_are_enabled, tables)), "a stream stays ENABLING"
        self._pause(500)
        self._is_writing = False
        self.world.run(2 * _WRITE_MS)

    def _pause(self, most_ms):
        self.world.run(self._random.uniform(most_ms / 4, most_ms))

    async def _keep_writing(self, tables, away):
        random = self._random
        while self._is_writing:
            table = random.choice(tables)
            if table.is_enabled or random.random() < 0.2:
                through = random.choice((*away, *away, *range(len(self.ring.machines))))
                self.sdk.start(partial(self.put, table, through, random.randrange(2)))
            await self.sdk.sleep(_WRITE_MS)

    async def _keep_enabling(self, table, nodes):
        while not table.is_enabled:
            await self.enable(table, self._random.choice(nodes))
            await self.sdk.sleep(100)


class DeletionStorm(StreamRing):
    def __init__(self, seed):
        self._random = random = Random(seed)
        nodes, copies = random.choice(((3, 3), (3, 3), (3, 1), (5, 3), (6, 3)))
        super().__init__(nodes, seed=seed, copies=copies)

    def start_enabler(self, index):
        """Start the jobs that a deletion meets."""
        node = self.node(index)

        def start():
            backend = backend_of(node)
            node.jobs.start(DroppedStreams(backend), TableDeleter(Ring(backend)))

        node.when_ready(start)

    def run(self):
        """Play the storm, and return its complaints."""
        stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
        for number in range(_ROUNDS):
            table = Streamed(KEYSPACE, f"table{number}")
            with suppress(
                AwsError
            ):  # After the last round's faults, a retry may find it there.
                self.sdk.succeed(
                    "CreateTable", definition(table.name, StreamSpecification=stream)
                )
            table.is_enabled = True
            self.tables.append(table)
            assert self.sdk.wait(partial(self.put, table, 0, form=1))
            self._play(table)
        return self.complaints()

    def _play(self, table):
        random, nodes = self._random, range(len(self.ring.machines))
        self.sdk.start(partial(self._keep_writing, table))
        self.world.run(random.uniform(50, 300))
        victim, is_early = random.choice(nodes), random.random() < 0.4
        self.deaf = set(random.sample(nodes, random.random() < 0.3))
        if (
            is_early
        ):  # Outboxes wait for the leaders of shards, and locks for their coordinator.
            self.lose_power(victim)
        self.sdk.start(partial(self._keep_deleting, table))
        self.world.run(random.choice((5, 20, 60, 600)) * random.random())
        if not is_early:
            self.lose_power(victim)
        self.world.run(random.uniform(500, 4_000))
        self.deaf = set()
        self.restart(victim)
        assert self.world.run(WAIT_MS, partial(self._is_gone, table)), "a table stays DELETING"

    def _is_gone(self, table):
        nodes = (each.node for each in self.ring.living())
        return not any(it.schema.table(KEYSPACE, stored_name(table.name)) for it in nodes)

    async def _keep_writing(self, table):
        random = self._random
        for _ in range(50):
            through = random.randrange(len(self.ring.machines))
            self.sdk.start(partial(self.put, table, through, random.randrange(2)))
            await self.sdk.sleep(random.choice((1, 3, _WRITE_MS)))

    async def _keep_deleting(self, table):
        while not self._is_gone(table):
            through = self._random.randrange(len(self.ring.machines))
            if _has_succeeded(await self.aws(through, "DeleteTable", TableName=table.name)):
                return
            await self.sdk.sleep(100)

    async def _streams_of(self, table):
        found = await outliving_streams(Ring(backend_of(self.node(0))), f"{table.name}/")
        return [each.stream for each in found]


def _has_succeeded(outcome):
    return outcome is not None and not isinstance(outcome, Exception)


def _are_enabled(tables):
    return all(table.is_enabled for table in tables)
