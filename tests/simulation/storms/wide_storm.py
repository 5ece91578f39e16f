"""Short storms of wide reads and of conditions on wide rows, through Redis, DynamoDB and CQL.

    python -m tools.soak wide --seeds 1000

Each write adds its number to two sets of one *pair*, atomically. Each read must find the two sets
equal, with every number that was acknowledged or read before it began, and none that was refused.
Logs are tiny, so that members catch up by snapshots, and repairs bring single rows ahead of the log.
The verdict counts how often each path was taken, and under which circumstances.

Source: CORRECTNESS 11, 16, 19 and 23; docs/design/storage.md#large-rows and
docs/design/write-and-read.md#reading-only-the-local-replica.
"""

from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from functools import partial
from random import Random
from typing import Any, ClassVar

import pytest

from anel.coordinator.page import OwnReplicaPage
from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import prefix_of_key
from anel.data.row_patterns import Patterns
from anel.doors.cql.call import Rows
from anel.doors.resp.programs.types import hashes
from anel.errors import AnelError, RequestRefused
from anel.flow import Signal
from anel.programs import rows
from anel.raft import log
from anel.raft.leading.long_program import LongProgram
from anel.raft.local_reads import LocalReads
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.groupings import LOCKS, ONE_GROUP, Grouping
from anel.simulation.ring import SimulatedRing
from anel.simulation.script import Fault, Kind, Script, Step, draw_step
from anel.simulation.scripted import DDL_MS_MAX
from anel.simulation.storm import Verdict
from anel.simulation.storms.service_storm import ServiceStorm
from anel.simulation.workloads.aws_sdk import Sdk
from anel.simulation.workloads.client_flows import TIMEOUT_MS, Try
from anel.simulation.workloads.conditional_collections import REFUSED
from anel.simulation.workloads.cql_clients import CqlClients, decode_rows
from anel.simulation.workloads.redis_logs import Connection, RedisClients
from anel.simulation.world import MS
from anel.storage.summary import after

DURATION_MS = 2_400
BURSTS_MS = (0, 600, 1_200, 1_800)
PAIRS = ("strings", "keys", "hash", "items", "plain_row", "serial_row", "slice")
_TROUBLE = (Kind.CRASH, Kind.CRASH, Kind.CUT, Kind.CUT, Kind.CUT_ONE_WAY, Kind.CLOG, Kind.STALL)
_STRINGS = ("string1", "string2")
_FILLING = dict.fromkeys(range(-150, 0), 0)  # Makes a row wide.
_ALL = 1 << 30
KEYSPACE = (
    "CREATE KEYSPACE w WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"
)
_CQL = (
    KEYSPACE,
    "CREATE TABLE w.plain_row (k int PRIMARY KEY, v int, m map<int, int>, s set<int>)",
    "CREATE TABLE w.serial_row (k int PRIMARY KEY, v int, m map<int, int>, s set<int>) "
    "WITH serial = true",
    "CREATE TABLE w.slice (k int, side int, n int, v int, PRIMARY KEY (k, side, n)) "
    "WITH serial = true",
    f"INSERT INTO w.plain_row (k, v, m) VALUES (0, 0, {_FILLING}) IF NOT EXISTS",
    f"INSERT INTO w.serial_row (k, v, m) VALUES (0, 0, {_FILLING})",
)
_TABLE = {
    "TableName": "items",
    "KeySchema": [
        {"AttributeName": "p", "KeyType": "HASH"},
        {"AttributeName": "s", "KeyType": "RANGE"},
    ],
    "AttributeDefinitions": [{"AttributeName": name, "AttributeType": "S"} for name in "ps"],
    "BillingMode": "PAY_PER_REQUEST",
}

Sets = list[set[int]]


@dataclass
class Pair:
    """What the clients know of one pair of sets.

    Attributes:
        known: The numbers that were acknowledged or read.
        possible: Those that were sent and not refused.
    """

    known: set[int] = field(default_factory=set)
    possible: set[int] = field(default_factory=set)


class WideClients(RedisClients):
    """The clients of one ring. A write returns True, False if nothing was done, or else None."""

    names: ClassVar[tuple[str, ...]] = PAIRS

    def __init__(self, ring: SimulatedRing) -> None:
        super().__init__(ring)
        self.sdk = Sdk(ring)
        self._cql = CqlClients(ring, ConsistencyLevel.QUORUM)
        self._pairs = {name: Pair() for name in self.names}
        self._numbers = 0
        self.counts: Counter[str] = Counter(writes=0, reads=0, refused=0, unknown=0)

    async def prepare(self) -> None:
        await self.sdk.insist("CreateTable", _TABLE)
        for text in _CQL:
            outcome = await self._statement(0, text)
            assert not isinstance(outcome, AnelError), (text, outcome)

    async def visit(self, random: Random, name: str) -> None:
        """Write or read one pair a few times, through one node."""
        connection = await self.connect(random)
        is_writer = random.random() < 0.4
        for _ in range(4):
            if not await (self._write if is_writer else self.read)(connection, name, random):
                return

    async def _write(self, connection: Connection, name: str, random: Random) -> bool:
        pair, self._numbers = self._pairs[name], (number := self._numbers + 1)
        pair.possible.add(number)
        is_done = await self._add(connection, name, number)
        self.counts[{True: "writes", False: "refused", None: "unknown"}[is_done]] += 1
        if is_done:
            pair.known.add(number)
        elif is_done is False:
            pair.possible.remove(number)
            if number in pair.known:
                self._ring.complaints.append(f"{name}: {number} was read, and then refused")
        return bool(is_done)

    async def read(self, connection: Connection, name: str, random: Random) -> bool:
        """Read a pair and judge the answer; return whether there was one."""
        pair = self._pairs[name]
        earlier = set(pair.known)
        if (sets := await self._find(connection, name, random)) is None:
            return False
        self.counts["reads"] += 1
        found, who = sets[0], f"{name} through node {connection.through}"
        if any(each != found for each in sets):
            self._ring.complaints.append(f"{who} is torn: {sets}")
        elif earlier - found:
            self._ring.complaints.append(f"{who} is stale: it lacks {sorted(earlier - found)}")
        elif found - pair.possible:
            self._ring.complaints.append(f"{who} has {sorted(found - pair.possible)} wrongly")
        else:
            pair.known |= found
        return True

    async def _add(self, connection: Connection, name: str, number: int) -> bool | None:
        commands: list[tuple[object, ...]]
        match name:
            case "strings":
                appends = [("APPEND", key, f"{number} ") for key in _STRINGS]
                locks = [("SINTER", "no", "members")] * (number % 2)
                commands = [("MULTI",), *appends, *locks, ("EXEC",)]
            case "keys":
                commands = [("MSET", f"{{k}}:0:{number}", 1, f"{{k}}:1:{number}", 1)]
            case "hash":
                commands = [("HSET", "hash", f"h:0:{number}", 1, f"h:1:{number}", 1)]
            case "items":
                return await self._put_items(connection.through, number)
            case _:
                return await self._update(connection.through, name, number)
        reply = await connection.send(*commands)
        if isinstance(reply, ConnectionError):
            return False if str(reply).encode().startswith(REFUSED) else None
        return True

    async def _put_items(self, through: int, number: int) -> bool | None:
        keys = [("pair", f"i:0:{number}"), ("pair", f"i:1:{number}"), (str(number), "other")]
        items = [{"p": {"S": p}, "s": {"S": s}} for p, s in keys]
        puts = [{"Put": {"TableName": "items", "Item": item}} for item in items]
        request = {"TransactItems": puts}
        [response] = await self.sdk.call("TransactWriteItems", request, [Try(through)], [])
        return isinstance(response, dict) or None

    async def _update(self, through: int, name: str, number: int) -> bool | None:
        if name == "slice":
            inserts = (
                f"INSERT INTO w.slice (k, side, n, v) VALUES (0, {side}, {number}, null) "
                "USING TTL 86400;"
                for side in (0, 1)
            )
            text = f"BEGIN BATCH {' '.join(inserts)} APPLY BATCH"
        else:
            text = (
                f"UPDATE w.{name} SET v = {number}, m[{number}] = 1, m[{-number}] = null, "
                f"s = s + {{{number}}} WHERE k = 0 IF v >= 0"
            )
        outcome = await self._statement(through, text)
        if isinstance(outcome, Rows) and decode_rows(outcome)[0]["[applied]"] != b"\1":
            self._ring.complaints.append(f"{name}: a true condition has failed")
        if isinstance(outcome, AnelError):
            return (
                False if isinstance(outcome, RequestRefused) and name != "plain_row" else None
            )
        return True

    async def _find(self, connection: Connection, name: str, random: Random) -> Sets | None:
        match name:
            case "strings":
                reply = await connection.send(("MGET", *_STRINGS))
                if isinstance(reply, ConnectionError):
                    return None
                return [set(map(int, (each or "").split())) for each in reply]
            case "keys" | "hash":
                command = ("KEYS", "{k}*") if name == "keys" else ("HGETALL", "hash")
                reply = await connection.send(command)
                return None if isinstance(reply, ConnectionError) else _sets_in(reply)
            case "items":
                return await self._find_items(connection.through, random)
            case _:
                return await self._select(connection.through, name, random)

    async def _find_items(self, through: int, random: Random) -> Sets | None:
        operation, request = "Scan", {"TableName": "items", "ConsistentRead": True}
        if random.random() < 0.6:
            operation = "Query"
            request |= {
                "KeyConditionExpression": "p = :p",
                "ExpressionAttributeValues": {":p": {"S": "pair"}},
                "ScanIndexForward": random.random() < 0.5,
            }
        [response] = await self.sdk.call(operation, request, [Try(through)], [])
        if not isinstance(response, dict):
            return None
        return _sets_in([item["s"]["S"] for item in response["Items"]])

    async def _select(self, through: int, name: str, random: Random) -> Sets | None:
        columns = "side, n" if name == "slice" else random.choice(("s", "m, s"))
        text = f"SELECT {columns} FROM w.{name} WHERE k = 0"
        outcome = await self._statement(through, text, ConsistencyLevel.SERIAL)
        if not isinstance(outcome, Rows):
            return None
        found = decode_rows(outcome)
        if name == "slice":
            pairs = [
                [int.from_bytes(value or b"") for value in each.values()] for each in found
            ]
            return [{n for side, n in pairs if side == wanted} for wanted in (0, 1)]
        return [numbers_in(value, 16 if key == "m" else 8) for key, value in found[0].items()]

    def _statement(
        self, through: int, text: str, level: ConsistencyLevel | None = None
    ) -> Awaitable[Any]:
        answered: Signal[Any] = Signal()
        machine, silence = self._ring.machines[through], AnelError("no answer")
        self._world.schedule(TIMEOUT_MS * MS * machine.serves, partial(answered.fire, silence))
        if machine.serves and machine.env is not None:
            machine.env.post(partial(self._cql.run, machine, text, answered.fire, level=level))
        return answered


def _sets_in(names: list[str]) -> Sets:
    parts = [name.split(":") for name in names if ":" in name]
    return [{int(number) for _, side, number in parts if side == wanted} for wanted in "01"]


def numbers_in(collection: bytes | None, step: int) -> set[int]:
    """Return the positive keys of an encoded set or map of ints."""
    data = collection or b""
    keys = (int.from_bytes(data[at : at + 4], signed=True) for at in range(8, len(data), step))
    return {key for key in keys if key > 0}


_expect = rows.Rows.expect


def _expect_few(self: rows.Rows, count: int, row_bytes_min: int) -> None:
    """Let a read of a few elements run in slices, while the short writes beside it do not."""
    if count > 8 and self.pause is rows.too_long:
        raise rows.TooLongError
    _expect(self, count, row_bytes_min)


class WideStorm(ServiceStorm):
    """A run with `WideClients`, each burst of which contends for two pairs."""

    service, subject = "wide", "pair of each kind"
    key_counts: ClassVar[tuple[int, ...]] = (1,)
    quiet_ms = 2_000

    def __init__(self, script: Script) -> None:
        super().__init__(script)
        self.wide = WideClients(self.ring)
        self._reached = self.wide.counts
        self._repairs = Random(script.seed)

    def _grouping(self) -> Grouping:
        return ONE_GROUP if self.seed % 4 else LOCKS

    def run(self) -> Verdict:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(log, "GROUP_LOG_BYTES_MAX", 2_048)
            patch.setattr(hashes, "_PACKED_FIELDS_MAX", 0)
            patch.setattr(rows.Rows, "expect", _expect_few)
            patch.setattr(rows, "PROGRAM_SLICE_STEPS", 8)
            self._watch_paths(patch)
            return super().run()

    def _begin(self) -> None:
        super()._begin()
        self.wide.wait(self.wide.prepare)
        self.world.run(DDL_MS_MAX, self.ring.has_one_schema)

    def _burst(self) -> int:
        return (self.world.now_ns - self.began_ns + 100 * MS) // (BURSTS_MS[1] * MS)

    def _client(self) -> None:
        random = Random(self.script.seed << 8 | self._burst())
        names = random.sample((*PAIRS, *PAIRS[:2], "items"), 2)
        self.wide.start(partial(self.wide.visit, self._random, self._random.choice(names)))

    def _is_at_rest(self) -> bool:
        return self.wide.sdk.is_idle and self.wide.is_idle

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        async def read_all() -> list[str]:
            connection = await self.wide.connect(self._random)
            read = partial(self.wide.read, connection, random=self._random)
            return [
                f"{name} cannot be read"
                for name in self.wide.names
                if not await read(name=name)
            ]

        before = len(self.ring.complaints)
        return self.wide.wait(read_all) + self.ring.complaints[before:]

    def _inspect(self) -> list[str]:
        return []  # The search for leaks takes longer than the storm, and other storms make it.

    def counts(self) -> dict[str, int]:
        return dict(self._reached)

    # ------------------------------------------------------------------ paths

    def _watch_paths(self, patch: pytest.MonkeyPatch) -> None:
        def after_call(owner: Any, name: str, note: Callable[..., object]) -> None:
            real = getattr(owner, name)

            def watched(*arguments: Any, **named: Any) -> Any:
                note(result := real(*arguments, **named), *arguments)
                return result

            patch.setattr(owner, name, watched)

        def merged(result: bytes | None, old: bytes, new: bytes) -> None:
            if result is not None:
                self._note("merges in blocks")
                assert result == row.merged((old, new))

        def paged(_: None, page: OwnReplicaPage, *arguments: Any) -> None:
            is_served = page._ended and bool(page._replies)
            self._note("own pages" if is_served else "own pages given up")

        def mget(found: list[bytes] | None, *_: Any) -> None:
            self._note("own MGETs" if found else "own MGETs given up")

        def recognised(shape: bytes | None, _: Patterns, raw: bytes, *now_ms: int) -> None:
            if shape is not None and raw[1] != row.SIMPLE:
                self._note("rows read by pattern")

        def long(_: None, program: LongProgram, *arguments: Any) -> None:
            if not program.request.program.writes:
                self._note("reads in slices")

        after_call(row, "_merge_in_blocks", merged)
        after_call(row, "_flatten_columns", lambda *_: self._note("wide rows read in part"))
        after_call(Patterns, "simple_shape", recognised)
        after_call(OwnReplicaPage, "_on_own_page", paged)
        after_call(LocalReads, "_rows", mget)
        after_call(LongProgram, "_on_result", long)
        after_call(LocalReads, "_on_point", lambda _, reads, *__: self._repair(reads))

    def _note(self, path: str) -> None:
        """Count a path, also for each circumstance under which it is taken."""
        nodes = [machine.node for machine in self.ring.living() if machine.node is not None]
        members = [member for node in nodes for member in node.groups.members.values()]
        circumstances = {
            "": True,
            ", during a cut": any(self.world.cuts.values()),
            ", after an election": any(member.log.term > 1 for member in members),
            ", after a snapshot": any(node.groups.counters.copies for node in nodes),
            ", during or after a move": any(node.ring.epoch > 1 for node in nodes),
            ", beside a lock": any(node.replica.locked for node in nodes),
        }
        self._reached.update(path + name for name, holds in circumstances.items() if holds)

    def _repair(self, reads: LocalReads) -> None:
        """Give a reader's store one row that a peer has ahead of it, as anti-entropy may."""
        host, random = reads._host, self._repairs
        if not self._is_storm or self.script.changes or random.random() < 0.5:
            return
        peer = random.choice(self.ring.machines)
        ahead = [
            (key, value)
            for table in (peer.store.tables() if peer.serves else ())
            if host.is_serial(table)
            for key, value in peer.store.page(table, after(table), _ALL, _ALL).records
            if row.stamp_of(value) > row.stamp_of(host.store.get(key) or bytes(row.HEADER_SIZE))
        ]
        if ahead:
            key, value = random.choice(ahead)
            prefix = prefix_of_key(key)
            host.store.apply_with(prefix, [(key[len(prefix) :], value)], ())
            self._reached["rows repaired ahead of the log"] += 1


def wide_storm(seed: int) -> WideStorm:
    return WideStorm(wide_script(seed))


def wide_script(seed: int) -> Script:
    """Draw four bursts of clients, of which two meet a fault; one ring in five changes."""
    random = Random(seed ^ 0x31DE)
    faults = (Fault.NETWORK, Fault.CRASHES, Fault.CLOCKS)[: random.choice((2, 3))]
    changes = seed % 5 == 4
    nodes = random.choice((3, 3, 5)) if changes else 3
    drawn = WideStorm.draw_script(seed, nodes=nodes, duration_ms=DURATION_MS, faults=faults)
    clients = [at_ms + random.random() * 40 for at_ms in BURSTS_MS for _ in range(8)]
    steps = [Step(round(at_ms, 3), Kind.CLIENT, n) for n, at_ms in enumerate(clients)]
    for number, at_ms in enumerate(random.sample(BURSTS_MS, 2), 1 << 32):
        when = round(at_ms + random.random() * 40, 3), number
        step = draw_step(random, when, random.choice(_TROUBLE), nodes)
        steps.append(replace(step, ms=random.choice((50, 500, 1_100))))
    if changes:
        kind = Kind.JOIN if nodes == 3 else Kind.LEAVE
        steps.append(Step(round(random.random() * 500, 3), kind, 2 << 32))
    steps.sort(key=lambda step: (step.at_ms, step.number))
    options = replace(drawn.options, replication=3)
    return replace(drawn, options=options, sites=1, steps=tuple(steps), changes=changes)
