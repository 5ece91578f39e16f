"""Storms over expiring hash fields, while leaders with different clocks take turns.

Each field is written once, with a short life, and perhaps renewed. Clients read it in every way.

- A field that a client has seen as expired never returns, and none ends much before its time.
- The length of a hash is the number of its fields.
- Two clients never hold the same field as a lock.
- After the liveness phase, no store has an expired field.
"""

from collections import Counter
from dataclasses import dataclass, replace
from functools import partial
from math import inf
from random import Random
from typing import Any, ClassVar

from anel.data.schema.schema import REDIS_TABLE_ID
from anel.derived.due_index import NEVER_MS, by_due_cell, time_in
from anel.doors.resp.element_rows import field_expiries_in
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.groupings import Grouping, grouping_of
from anel.simulation.ring import SimulatedRing
from anel.simulation.script import Fault, Kind, Script, Step, draw_step
from anel.simulation.storms.service_storm import ServiceStorm
from anel.simulation.workloads.redis_logs import Connection, RedisClients
from anel.simulation.world import MS
from anel.storage.summary import after

DURATION_MS = 2_500
SKEW_MS = 400
HASHES = ("lasting", "fleeting")  # The second has no field without an expiry.
_TROUBLE = (Kind.CRASH, Kind.CRASH, Kind.CUT, Kind.CUT_ONE_WAY, Kind.CLOG, Kind.STALL)
_ALL = 1 << 30


@dataclass
class Field:
    """What the clients know of a field whose write was acknowledged, in true milliseconds."""

    written_ms: float
    lasts_until_ms: float
    seen_gone_ms: float = inf


class FieldClients(RedisClients):
    def __init__(self, ring: SimulatedRing) -> None:
        super().__init__(ring)
        self.counts = Counter(writes=0, reads=0, refused=0)
        self._fields: dict[str, dict[str, Field]] = {key: {} for key in HASHES}
        self._leases: list[tuple[str, float, float]] = []

    @property
    def _now_ms(self) -> float:
        return self._world.now_ns / MS

    async def prepare(self) -> None:
        connection = await self.connect(Random(0))
        assert await connection.send(("HSET", "lasting", "forever", "")) == "1"

    async def visit(self, random: Random) -> None:
        connection, key = await self.connect(random), random.choice(HASHES)
        actions = (self._write, self._lock, self._renew, self._read_some, *[self._read_all] * 2)
        try:
            for _ in range(6):
                await random.choice(actions)(connection, random, key)
                await self.sleep(random.random() * 40)
        except ConnectionError as error:
            self.counts["refused"] += 1
            if not str(error).startswith("-UNKNOWN") and " X" not in str(error):
                self._ring.complaints.append(f"a client got {error}")

    async def _ask(self, connection: Connection, *commands: tuple[object, ...]) -> Any:
        reply = await connection.send(*commands)
        for each in reply if isinstance(reply, list) else [reply]:
            if isinstance(each, ConnectionError):
                raise each
        return reply

    async def _write(self, connection: Connection, random: Random, key: str) -> None:
        name, ttl_ms, began_ms = (
            random.randbytes(6).hex(),
            random.randint(20, 900),
            self._now_ms,
        )
        await self._ask(connection, ("HSETEX", key, "PX", ttl_ms, "FIELDS", 1, name, "v"))
        self._fields[key][name] = Field(self._now_ms, began_ms + ttl_ms - SKEW_MS - 2)
        self.counts["writes"] += 1

    async def _lock(self, connection: Connection, random: Random, key: str) -> None:
        command = "HSETEX", key, "FNX", "PX", (ttl_ms := random.randint(100, 600)), "FIELDS", 1
        until_ms = self._now_ms + ttl_ms - 2
        if await self._ask(connection, (*command, "lock", "v")) != "1":
            return
        self.counts["locks"] += 1
        for other, since_ms, ends_ms in self._leases:
            if other == key and max(since_ms, self._now_ms) < min(ends_ms, until_ms):
                self._ring.complaints.append(f"two clients hold the lock of {key}")
        self._leases.append((key, self._now_ms, until_ms))

    async def _renew(self, connection: Connection, random: Random, key: str) -> None:
        name, began_ms = random.choice(self._recent(key)), self._now_ms
        command = "HPEXPIRE", key, random.randint(20, 600), "GT", "FIELDS", 1, name
        self._saw(key, began_ms, {name: await self._ask(connection, command) != ["-2"]})

    async def _read_some(self, connection: Connection, _: Random, key: str) -> None:
        names, began_ms = self._recent(key), self._now_ms
        values = await self._ask(connection, ("HMGET", key, *names))
        self._saw(key, began_ms, dict(zip(names, map(bool, values), strict=True)))

    async def _read_all(self, connection: Connection, random: Random, key: str) -> None:
        """Read alone, in a transaction that writes, or in one that may need locks."""
        writes = random.choice(
            ([], [], [("INCR", f"{{{key}}}n")], [("COPY", key, random.randrange(9))])
        )
        began_ms = self._now_ms
        length, names, *_ = await self._ask(
            connection, ("MULTI",), ("HLEN", key), ("HKEYS", key), *writes, ("EXEC",)
        )
        if int(length) != len(names) or ("forever" in names) != (key == "lasting"):
            self._ring.complaints.append(
                f"{key} has the length {length} and the fields {names}"
            )
        self._saw(key, began_ms, {name: name in names for name in self._fields[key]})

    def _recent(self, key: str) -> list[str]:
        return list(self._fields[key])[-8:] or ["none"]

    def _saw(self, key: str, began_ms: float, seen: dict[str, bool]) -> None:
        self.counts["reads"] += 1
        for name, is_there in seen.items():
            field = self._fields[key].get(name)
            if field is None or field.written_ms > began_ms:
                continue
            if is_there and field.seen_gone_ms < began_ms:
                self._ring.complaints.append(f"field {name} of {key} has returned")
            if not is_there and field.seen_gone_ms == inf:
                self.counts["seen expired"] += 1
                field.seen_gone_ms = self._now_ms
                if self._now_ms < field.lasts_until_ms:
                    self._ring.complaints.append(f"field {name} of {key} has ended early")


class FieldStorm(ServiceStorm):
    """A run with `FieldClients`, of which one in six first makes a node campaign."""

    service, subject = "fields", "hashes"
    key_counts: ClassVar[tuple[int, ...]] = (len(HASHES),)
    quiet_ms = 1_000

    def __init__(self, script: Script) -> None:
        super().__init__(script)
        self.fields = FieldClients(self.ring)

    def _grouping(self) -> Grouping:
        return grouping_of(self.seed)

    def _begin(self) -> None:
        super()._begin()
        self.fields.wait(self.fields.prepare)

    def _client(self) -> None:
        machine = self._random.choice(self.ring.machines)
        if machine.serves and machine.env and machine.node and self._random.randrange(6) == 0:
            machine.env.post(partial(_campaign, machine.node.groups))
        self.fields.start(partial(self.fields.visit, self._random))

    def _play_liveness_phase(self) -> float:
        # The liveness phase sets the clocks right. Setting one back would revive what has just expired.
        self.world.run(2_000, lambda: self.fields.is_idle)
        return super()._play_liveness_phase()

    def _is_at_rest(self) -> bool:
        return self.fields.is_idle and not self._unswept()

    def _unswept(self) -> list[str]:
        return [
            f"node {machine.index} keeps expired fields, or a row that is due"
            for machine in self.ring.present
            for key, raw in machine.store.page(
                REDIS_TABLE_ID, after(REDIS_TABLE_ID), _ALL, _ALL
            ).records
            if ((summary := field_expiries_in(raw)) and summary.count)
            or ((due := by_due_cell(key, raw)) and time_in(due) < NEVER_MS)
        ]

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        return self._unswept()

    def _inspect(self) -> list[str]:
        return []  # The search for leaks takes longer than the storm, and other storms make it.

    def counts(self) -> dict[str, int]:
        return dict(self.fields.counts)


def _campaign(groups: Any) -> None:
    for id_, member in list(groups.members.items()):
        if member.lead is None and member.leader is not None:
            groups.roles[id_].election.campaign()


def field_storm(seed: int) -> FieldStorm:
    """Draw clients and two faults; one ring in five gets another node."""
    random = Random(seed ^ 0xF1E1D)
    faults = (Fault.NETWORK, Fault.CRASHES)
    drawn = FieldStorm.draw_script(seed, nodes=3, duration_ms=DURATION_MS, faults=faults)

    def moment() -> float:
        return round(random.random() * (DURATION_MS - 400), 3)

    steps = [Step(moment(), Kind.CLIENT, number) for number in range(50)]
    for number in (1 << 32, 2 << 32):
        step = draw_step(random, (moment(), number), random.choice(_TROUBLE), 3)
        steps.append(replace(step, ms=random.choice((50, 300, 800))))
    if changes := seed % 5 == 4:
        steps.append(Step(moment() / 4, Kind.JOIN, 3 << 32))
    steps.sort(key=lambda step: (step.at_ms, step.number))
    options = replace(drawn.options, replication=3, skew_ms=SKEW_MS)
    return FieldStorm(
        replace(drawn, options=options, sites=1, steps=tuple(steps), changes=changes)
    )
