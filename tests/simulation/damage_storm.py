"""Storms in which part files are damaged unnoticed, and the ring then changes (CORRECTNESS 21, 33, 35).

A storm is a few episodes on a small ring. Each begins at rest with some damage. Then the ring
shrinks, grows, changes its number of copies or passes a node, while nodes restart and clients read.

    no sound last copy is deleted       a part that had one after the damage has one at the next rest
    no store is set aside               except one whose disk the storm has taken
    nothing waits for a lost part       every change ends, and Redis's keys are served
    what can return does                in the end every part with a sound copy is readable
"""

import errno
from collections import Counter
from contextlib import suppress
from enum import Enum
from functools import partial
from random import Random
from typing import NamedTuple

from anel.data.replication import simple
from anel.data.schema.schema import S3
from anel.data.schema.schema_state import TableDefinition
from anel.doors.kit.objects.store import ObjectStore
from anel.doors.resp.programs.payload import one_command
from anel.errors import AnelError, CorruptData
from anel.files.rows import PARTS
from anel.repair.unowned_rows import LOOK_MS
from anel.simulation.doors import backend_of
from anel.simulation.groupings import LOCKS
from anel.simulation.ring import SimulatedRing, table_of
from anel.simulation.workloads.client_flows import ClientFlows
from anel.simulation.workloads.conditional_clients import (
    ConditionalClients,
    Partition,
    Workload,
)
from anel.simulation.world import MS, NO_FAULTS, Weather, World, uncollected
from anel.storage.summary import after
from tests.kit.links import Links
from tests.kit.ring import WholeRing
from tests.simulation.storms.healing_script import weighted

SHAPES = (1, 1), (2, 1), (2, 2), (2, 2), (3, 1), (3, 2), (3, 3), (3, 3), (3, 3), (3, 3), (4, 3)
"""Nodes and copies."""
FEW, MANY = 8, 104  # Even over a hundred lost parts must not set a store aside.
PART_BYTES = 5_000
HEAL_S = 6  # Longer than a restart.
TIMEOUT_MS = 150_000
LOSSY = Weather(drop=0.005, duplicate=0.005, delay_ms_max=5, reorder=0.02)
_ALL = 1 << 30


class Damage(Enum):
    ROT = "all copies but one of some parts rot"
    EVERY_COPY = "every copy of a part rots"
    FOLDER = "a node loses its folder of parts"
    ERRORS = "part files cannot be read for a while"


class Change(Enum):
    LEAVE = "nodes leave"
    JOIN = "a node joins"
    COPIES = "the number of copies changes"
    PASSING = "a node is passed, and returns"


class Plan(NamedTuple):
    """What a seed draws first; a scenario sets it.

    Attributes:
        has_lone_keyspace: There is a keyspace of one copy, so no refill ends by itself.
        inline: The index of a machine that keeps its parts in rows, as if it had no inodes.
        loses_a_disk: Another node loses its disk while one is passed.
        is_disturbed: Nodes may restart during changes, and their databases may fail to read.
        errors_ms: How long part files cannot be read; None is drawn.
        episodes: A `Damage` and a `Change` for each; None is drawn when its time has come.
    """

    nodes: int = 2
    copies: int = 2
    parts: int = FEW
    has_lone_keyspace: bool = False
    inline: int | None = None
    loses_a_disk: bool = False
    is_disturbed: bool = False
    errors_ms: int | None = None
    episodes: tuple = ((Damage.ROT, Change.LEAVE),)


def draw_plan(random):
    nodes, copies = random.choice(SHAPES)
    return Plan(
        nodes,
        copies,
        parts=MANY if random.random() < 0.1 else FEW,
        has_lone_keyspace=random.random() < 0.5,
        inline=random.randrange(nodes) if random.random() < 0.25 else None,
        loses_a_disk=random.random() < 0.5,
        is_disturbed=True,
        episodes=(None,) * random.randint(1, 2),
    )


class StuckError(Exception):
    """The ring has not reached a state that it must reach by itself."""


def bytes_of(number):
    return (b"part %d." % number).ljust(PART_BYTES, b"-")


class DamageStorm(WholeRing):
    """One storm; the seed draws all that the plan leaves open.

    Attributes:
        played: What has happened, in words.
        counts: How often each kind of damage and change was played.
    """

    def __init__(self, seed, plan=None):
        self._random = Random(f"damage {seed}")
        self.plan = plan = plan or draw_plan(self._random)
        self._copies = plan.copies
        self._owed = list(range(plan.parts))
        self._failing, self._emptied = [], []  # The indexes of machines.
        self._wanted_us = 0
        self.played, self.counts, self.complaints = [], Counter(), []
        Links.__init__(self, World(seed))  # A `WholeRing` would start without these settings.
        self.ring = SimulatedRing(self.world, plan.nodes, replication=self._copies, **LOCKS)
        self.ring.own_settings = lambda _: {"heal_after_s": HEAL_S}
        self.ring.preparations.append(self._prepare)
        self._flows, self._redis = ClientFlows(self.ring), ConditionalClients(self.ring)
        self._tell(plan)

    def _prepare(self, node):
        index = self.ids.index(node.settings.node)
        disk, read = node.store.disk, node.store.disk.read

        def read_or_fail(file):
            if index in self._failing:
                raise CorruptData("a part file cannot be read") from OSError(errno.EIO, "")
            return read(file)

        disk.read = read_or_fail
        node.store.parts.bytes_min = _ALL if index == self.plan.inline else PART_BYTES
        node.disk_space.wanted_purge = lambda: self._wanted_us
        node.newcomer = node.joining._newcomer = node.newcomer._replace(vnodes=2)

    def run(self):
        """Play the storm, and return the complaints about it."""
        with uncollected():
            try:
                self._begin()
                for episode in self.plan.episodes:
                    self._play_episode(*episode or self._draw_episode())
                self._end()
            except StuckError as stuck:
                self.complaints.append(str(stuck))
            self._look_at_stores()
        return self.complaints + self.ring.complaints

    def _tell(self, what):
        self.played.append(f"{self.world.now_ns / 1e9:.1f} s: {what}")

    def _reach(self, what, holds, every_ms=200):
        for _ in range(TIMEOUT_MS // every_ms):
            if holds():
                return
            self.world.run(every_ms)
            self._look_at_stores()
        waits = [
            (each.index, text)
            for each in self.ring.living()
            for part in (each.node.ring_changes, each.node.unowned_rows, each.node.refill)
            if (text := part.waiting_for)
        ]
        raise StuckError(f"{what}: {waits}")

    def _any_node(self):
        return self._random.choice(self.ring.living()).node

    def _restart(self, index):
        self.ring.crash(index)
        self.ring.start(index)

    # ------------------------------------------------------------------ clients

    def _objects(self):
        node = self._any_node()
        return ObjectStore(backend_of(node), node.env.random.randbytes)

    def _begin(self):
        self.ring.start_all()
        self._settle()
        objects = self._objects()

        async def upload():
            await objects.create_bucket("b")
            for number in self._owed:
                await objects.put(
                    "b", str(number), await objects.write(bytes_of(number)), "tag"
                )

        self._flows.wait(upload)
        self._table = self.node(0).schema.table(S3, PARTS).id
        self._reach("Redis's keys are not served", self._serves_redis)
        if self.plan.has_lone_keyspace:
            schema, columns = (
                self.node(0).schema,
                TableDefinition(table_of(self.node(0)).columns),
            )
            self.ask(lambda done: schema.create_keyspace("alone", 1, done=done))
            self.ask(
                partial(
                    schema.change,
                    "t",
                    lambda it, at: it.create_table("alone", "t", columns, at),
                )
            )
        self._reach("replicas differ", lambda: not self.ring.differences())

    async def _read(self, number):
        """Return whether an object is readable."""
        objects = self._objects()
        with suppress(AnelError):
            found = await objects.read(await objects.get("b", str(number))).next_piece()
            if found != bytes_of(number):
                self.complaints.append(f"object {number} was read with other bytes")
            return True
        return False

    def _serves_redis(self):
        replies, keys = [], [b"k%d" % number for number in range(6)]
        for key in keys:
            self._redis.submit(
                self._random.choice(self.ring.living()),
                Partition(key, Workload.COUNT, (key,)),
                one_command((b"incr", key), protocol=2, is_read=False),
                replies.append,
                writes=True,
            )
        self.world.run(8_000, lambda: len(replies) == len(keys))
        return sum(isinstance(each, bytes) for each in replies) == len(keys)

    # ------------------------------------------------------------------ the checks

    def _sound(self, machines):
        """Return those owed parts of which some machines have a sound copy, in any form."""
        values = []
        for store in (each.store for each in machines):
            rows = store.scan(self._table, after(self._table), _ALL, _ALL).records
            values += *store.disk.files.values(), *(value[-PART_BYTES:] for _, value in rows)
        held = set(values)
        return [number for number in self._owed if bytes_of(number) in held]

    def _check_copies(self):
        """Complain of parts that have lost their last sound copy."""
        kept = self._sound(self.ring.present)
        if gone := [number for number in self._owed if number not in kept]:
            self.complaints.append(f"the last sound copies of parts {gone} were deleted")
        self._owed = kept

    def _look_at_stores(self):
        for machine in self.ring.machines:
            is_given_up = machine.store.recovering or machine.store.found_corrupt
            if is_given_up and machine.index not in self._emptied:
                self._emptied.append(machine.index)
                self.complaints.append(f"node {machine.index} has set a sound store aside")

    def _is_stable(self):
        present = self.ring.present
        if not all(each.serves for each in present):
            return False
        view = present[0].node.ring.view
        is_whole = all(member.tokens for member in view.members) and not view.passed
        return is_whole and self.members() == {each.index for each in present}

    def _settle(self):
        def is_at_rest():
            nodes = [each.node for each in self.ring.present]
            return self._is_stable() and all(
                node.unowned_rows.is_clean
                and node.groups.is_in_place()
                and node.store.is_synced
                for node in nodes
            )

        self._reach("no rest", lambda: is_at_rest() and not self.ring.hints())

    def _end(self):
        unread = list(self._owed)

        def are_readable():
            unread[:] = [it for it in unread if not self._flows.wait(partial(self._read, it))]
            return not unread

        self._reach("parts with a sound copy stay unreadable", are_readable, 3_000)
        self._reach("Redis's keys are not served", self._serves_redis, 3_000)
        self._check_copies()

    # ------------------------------------------------------------------ an episode

    def _draw_episode(self):
        random, nodes = self._random, len(self.ring.present)
        may_pass = nodes >= 3 and self._copies == self.ring.replication == 3
        damage = weighted(random, Damage, 5, 2, 2, 2)
        change = weighted(random, Change, 4 * (nodes > 1), 1, 2 * (nodes > 1), 6 * may_pass)
        return damage, change

    def _play_episode(self, damage, change):
        random = self._random
        self.world.run(LOOK_MS)  # The nodes note their numbers of copies.
        self._tell(f"{damage.value}, and {change.value}")
        self.counts.update([damage.name, change.name])
        self._damage(damage)
        self._owed = self._sound(self.ring.present)
        for number in random.sample(self._owed, min(len(self._owed), random.choice((0, 0, 3)))):
            self._flows.start(partial(self._read, number))
        self.world.weather = random.choice((NO_FAULTS, NO_FAULTS, LOSSY))
        self._change(change)
        self._reach("the change does not end", self._is_stable)
        self.world.weather = NO_FAULTS
        self._reach("errors do not pass", lambda: not self._failing)
        self._settle()
        self._check_copies()

    def _damage(self, damage):
        random, machines = self._random, self.ring.present
        if damage is Damage.ERRORS:
            some = random.sample(machines, random.randint(1, len(machines)))
            self._failing += [each.index for each in some]
            duration_ms = self.plan.errors_ms or random.randint(500, 12_000)
            self.world.schedule(duration_ms * MS, self._failing.clear)
        elif damage is Damage.FOLDER:
            victim = random.choice(machines)
            victim.store.disk.files.clear()
            if random.random() < 0.7:
                self._restart(victim.index)
                self._reach("a node does not start", lambda: victim.serves)
        elif self._owed:
            count = 1 if damage is Damage.EVERY_COPY else random.randint(1, len(self._owed))
            for number in random.sample(self._owed, count):
                self._rot(number, spared=damage is Damage.ROT)

    def _rot(self, number, *, spared):
        """Damage a part's files, except `spared` many. The simulated scrub takes hours."""
        disks, data = [each.store.disk.files for each in self.ring.present], bytes_of(number)
        copies = [(files, name) for files in disks for name in files if files[name] == data]
        self._random.shuffle(copies)
        for files, name in copies[spared:]:
            files[name] = b"rotten"

    def _change(self, change):
        random, present = self._random, self.ring.present
        if change is Change.PASSING:
            self._pass(random.choice(present))
            return
        if change is Change.JOIN:
            self.ring.add()
        elif change is Change.LEAVE:
            leavers = random.sample(present, random.randint(1, min(2, len(present) - 1)))
            self._tell(f"{[each.index for each in leavers]} are told to leave")
            for leaver in leavers:
                self._insist(partial(self._leave, leaver))
        else:
            counts = [it for it in (1, 2, 3) if it != self._copies and it <= len(present)]
            self._copies = random.choice(counts)
            self._tell(f"{self._copies} copies are wanted")
            self._insist(self._alter)
        self._disturb()

    def _disturb(self):
        """Perhaps restart a node, or let the reads of some databases fail for a while."""
        random = self._random
        if not self.plan.is_disturbed or random.random() < 0.4:
            return
        self.world.run(random.random() * 4_000)
        present = self.ring.present
        some = random.sample(present, random.randint(1, len(present)))
        if random.random() < 0.5:
            self._tell(f"node {some[0].index} restarts")
            self._restart(some[0].index)
            return
        self._tell(f"the databases of {[each.index for each in some]} fail to read")
        self.counts["failing databases"] += 1
        for machine in some:
            if random.random() < 0.5:
                machine.store.fail_reads(is_down=True)
            else:
                machine.store.glitch(random.randint(1, 5), has_bad_bytes=random.random() < 0.5)
        self.world.run(random.choice((400, 3_000, 8_000)))
        for machine in some:
            machine.store.fail_reads(is_down=False)

    def _leave(self, leaver, done):
        leaver.node.change_requests.leave(leaver.settings.node, done)

    def _alter(self, done):
        self._any_node().schema.alter_keyspace(S3, simple(self._copies), done=done)

    def _insist(self, request):
        self._reach("a request is refused", lambda: self.outcome(request) is None, 1_000)

    def _pass(self, victim):
        """Have a node passed. Another may lose its disk before it returns."""
        random, others = self._random, [it for it in self.ring.present if it is not victim]
        self.ring.crash(victim.index)
        self._wanted_us = (self.ring.now_ms() + 2_000) * 1_000

        def has_purged():
            bounds = (each.node.replica.bounds for each in others)
            return all(each.serial_dropped_to >= self._wanted_us for each in bounds)

        self._reach("no purge without the dead node", has_purged)
        self._check_copies()
        self._wanted_us, emptied = 0, random.choice(others)
        if has_lost_a_disk := self.plan.loses_a_disk and not self._emptied:
            self._tell(f"node {emptied.index} loses its disk")
            self.counts["lost disks"] += 1
            self._emptied.append(emptied.index)
            self.ring.lose_disk(emptied.index)
            self._owed = self._sound(self.ring.present)
            self.world.run(random.random() * 5_000)
        self.ring.start(victim.index)
        self._disturb()
        self._reach("the passed node does not return", self._is_stable)
        self._reach("Redis's keys are not served", self._serves_redis, 3_000)
        if has_lost_a_disk and self.plan.has_lone_keyspace:
            self._reach(
                "a refill does not say that it cannot end",
                lambda: emptied.node.refill.lacks_source,
            )
            emptied.node.refill.accept_loss()
            emptied.node.groups.accept_loss()
        self._reach("a refill does not end", lambda: not emptied.store.recovering)
