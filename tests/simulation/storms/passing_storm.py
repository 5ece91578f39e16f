"""Storms in which serial tables are purged without a node, which then returns (CORRECTNESS 33).

They are healing storms on small rings, with further clients (`passing_clients`) and with episodes
of their own (`passing_script`). Like those, they wait for states of the ring rather than for times.

`python -m tools.soak passing --seeds 100` plays many.

No read may miss an acknowledged item or show one that has ended, and no purged item may return to a
backup or to a node that is not passed. Only a node that has yet to hear of its mark may answer
reads at ONE from its old rows. The stored records must shrink to what the live items need. In the
end no node is passed, and a purge of all tables completes.
"""

from collections.abc import Callable, Iterator
from functools import partial
from math import inf
from random import Random
from typing import Any

from anel.backup.reading.copies import Copies
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.node import passed_node
from anel.node.node import Node
from anel.repair.purging import LAG_US, Phase
from anel.ring.ring_view import RingView
from anel.simulation.ring import Machine
from anel.simulation.storm import LOOK_MS
from anel.simulation.workloads.cql_clients import KEYSPACE
from anel.simulation.world import EPOCH_US, MS, NO_FAULTS
from anel.storage.memory import MemoryStore
from anel.storage.store import Record
from anel.storage.summary import after
from tests.simulation.storms.healing_clients import LASTING, bytes_on
from tests.simulation.storms.healing_storm import (
    TIMEOUT_MS,
    BackedUpBank,
    HealingStorm,
    StuckError,
    node_of,
)
from tests.simulation.storms.outage_checkers import DropChecker
from tests.simulation.storms.passing_clients import (
    LIVE,
    RECORDS_PER_ITEM_MAX,
    TABLE,
    ItemClients,
    flaws,
    marks_in,
)
from tests.simulation.storms.passing_script import (
    LOSSES,
    Absence,
    Leaving,
    Meanwhile,
    PassingScript,
    Return,
    Stay,
    passing_script,
)

FIRST_ITEMS = LIVE + 2
GROWTH = 10
TURN_MS, SWEEP_TURN_MS = 400, 20  # Of anti-entropy. A storm costs as much as it lasts.
STEP_MS_MAX = 8_000  # A step of a return that has not come by then is waiting for another node.
_ALL = 1 << 30


class BackedUpItems(BackedUpBank):
    """Takes many backups, each of which is searched for items; the last may be restored."""

    items: ItemClients
    judge_copies: Callable[[Copies], None]
    _is_begun = False

    def begin_backup(self) -> None:
        if self.backup is not None or not self._is_begun:
            self.backup, self._is_begun = None, True
            super().begin_backup()

    def finish_backup(self, stores: dict[str, Any]) -> None:
        super().finish_backup(stores)
        if self.backup is not None:
            self.judge_copies(self.backup)

    def judge_restored(self, original: Any) -> list[str]:
        clients, items = ItemClients(self.ring), original.items.items
        there = clients.wait(partial(clients.found, self.ring.machines[0], items))
        owed = [item for item in items if item.number in there or not item.expires]
        return [*super().judge_restored(original), *flaws(owed, there, original.backup_span)]


class PassingStorm(HealingStorm):
    """One run of a `PassingScript`."""

    def __init__(self, script: PassingScript, **setup: Any) -> None:
        self._absences = script.absences
        super().__init__(script, **setup)
        self._wanted_us: float = (
            0  # Nodes ask for a purge up to then; if infinite, for ever more.
        )
        self._tables = [REDIS_TABLE_ID]
        self._lasting = b""  # The id of the plain table that is never truncated.
        self._marked_at = 0  # The epoch of the latest mark.
        self._purged_ns = 0  # Some node has purged what ended before this time.
        self._vanished: dict[int, int] = {}  # Since when only passed nodes have had each item.
        self._swapped: list[Machine] = []  # They have had an empty disk, or an old image.
        self._imaged: Machine | None = None  # It runs on an old image, and has yet to notice.
        self._lost = b""  # What the lost disks held.
        self.drops = DropChecker(self.ring, self._is_live)

    def _make_bank(self) -> BackedUpItems:
        bank = BackedUpItems(self.plan, ring=self.ring)
        self.items = bank.items = ItemClients(self.ring, self.options.skew_ms)
        bank.judge_copies = self._judge_backup
        return bank

    def _prepare(self, node: Node) -> None:
        """Have a node ask for purges as it would with a full disk, and compare without pauses."""

        def wanted_purge() -> int:
            return int(
                node.env.wall_us() - LAG_US if self._wanted_us == inf else self._wanted_us
            )

        super()._prepare(node)
        node.disk_space.wanted_purge = wanted_purge  # type: ignore[method-assign]
        repair = node.anti_entropy
        repair._pause_ms = lambda: TURN_MS if repair._swept is None else SWEEP_TURN_MS  # type: ignore[method-assign]

    def _begin(self) -> None:
        weather = self.options.weather
        super()._begin()
        self.world.weather = NO_FAULTS
        self.items.wait(self.items.create)
        schema = node_of(self.ring.machines[0]).schema
        table, lasting = schema.table(KEYSPACE, TABLE), schema.table(KEYSPACE, LASTING)
        assert table is not None
        assert lasting is not None
        self._lasting = lasting.id
        self._tables.append(table.id)
        self._until(self.ring.has_one_schema, TIMEOUT_MS)
        self._write_items(FIRST_ITEMS)
        self.world.weather = weather
        self._watch()

    def _ring_changed(self, view: RingView) -> None:
        marks = [epoch for _, epoch in view.passed or ()]
        self._counts["marks"] += max(marks, default=0) > self._marked_at
        self._marked_at = max([self._marked_at, *marks])
        self._tell("passed:", [each for each in self.ring.machines if self._is_passed(each)])
        super()._ring_changed(view)
        self._look_into_stores()

    def _is_passed(self, machine: Machine) -> bool:
        return machine.settings.node in dict(self.rules.view.passed or ())

    def _here(self) -> list[Machine]:
        return [each for each in self.ring.living() if each not in self._away]

    def _reach(self, what: str, holds: Callable[[], object], every_ms: int = 100) -> None:
        if not self._until(holds, TIMEOUT_MS, every_ms):
            raise StuckError(f"{what}: {self._waits()}")

    def _waits(self) -> list[str]:
        waits = [
            f"node {each.index}: {text}"
            for each in self._here()
            for node in (node_of(each),)
            for text in (
                node.passed_node.obstacle,
                node.serial_purging.waiting_for,
                node.purging.waiting_for,
                *map(node.passing.obstacle, node.membership.dead),
            )
            if text
        ]
        return waits + self._unrest()

    # ------------------------------------------------------------------ clients

    def _client(self) -> None:
        random = Random(self._random.random())
        if random.random() < 0.4:
            super()._client()
        elif machines := self._here():
            self._visit(random.choice(machines), random)

    def _lonely_client(self, machine: Machine) -> None:
        if self._random.random() < 0.7:
            super()._lonely_client(machine)
        elif machine.serves:
            self._visit(machine, Random(self._random.random()))

    def _visit(self, machine: Machine, random: Random) -> None:
        items, draw = self.items, random.random()
        if draw < 0.3:
            items.start(partial(items.replace, machine, random))
        elif draw < 0.6:
            some = [
                *random.sample(items.items[:FIRST_ITEMS], 3),
                *random.sample(items.items, 2),
            ]
            items.start(partial(items.read, machine, some))
        elif draw < 0.75:
            items.start(partial(items.scan, machine))
        else:
            # A replica that knows neither of its mark nor of its old image may lag at will.
            is_informed = node_of(machine).ring.epoch >= self._marked_at and not self._imaged
            items.start(partial(items.scan, machine, self._purged_ns * is_informed))

    def _visit_often(self, machine: Machine, count: int, within_ms: float) -> None:
        def visit() -> None:
            if machine.serves:
                self._visit(machine, Random(self._random.random()))

        self._burst(count, within_ms, visit)

    def _write_items(self, count: int) -> None:
        for _ in range(count):
            machine, random = self._random.choice(self._here()), Random(self._random.random())
            self.items.wait(partial(self.items.replace, machine, random))

    # ------------------------------------------------------------------ stores and backups

    def _watch(self) -> None:
        self._look_into_stores()
        self.world.schedule(500 * MS, self._watch)

    def _records(self) -> Iterator[tuple[Machine, list[Record]]]:
        """Yield the serial records of each member whose rows count."""
        for machine in self.ring.machines:
            is_member = self.rules.view.concerns(machine.settings.node)
            if is_member and not self._is_passed(machine) and machine is not self._imaged:
                pages = (machine.store.page(it, after(it), _ALL, _ALL) for it in self._tables)
                yield machine, [record for page in pages for record in page.records]

    def _is_live(self, record: Record) -> bool:
        """Return whether a record holds a write that neither expires nor is being deleted."""
        if numbers := marks_in([record]):
            return all(self.items.items[number].ending_ns == inf for number in numbers)
        inserts = (row.insert for row in self.rows.rows if row.deletion is None)
        return record[0].startswith(self._lasting) and any(
            it.mark in record[1] for it in inserts
        )

    def _look_into_stores(self) -> None:
        if self._imaged and (self._imaged.store.recovering or is_dropping(self._imaged)):
            self._imaged = None
        for machine in self.ring.living():
            bounds = node_of(machine).replica.bounds
            instant_us = max(bounds.dropped_to, bounds.serial.dropped_to)
            purged_ns = (instant_us - EPOCH_US) * 1_000 - 2 * self.options.skew_ms * MS
            self._purged_ns = max(self._purged_ns, purged_ns)
        stored: set[int] = set()
        for machine, records in self._records():
            marks = marks_in(records)
            stored |= marks
            self._complain_of(
                marks & self._vanished.keys(), f"the store of node {machine.index}"
            )
        ended = {item.number for item in self.items.items if item.ended_ns < self._purged_ns}
        now_ns, before = self.world.now_ns, self._vanished
        vanished = sorted((ended | before.keys()) - stored)
        self._vanished = {item: before.get(item, now_ns) for item in vanished}
        for machine in self.ring.machines:
            if machine.store.recovering and machine not in self._swapped:
                self._swapped.append(machine)
                self.ring.complaints.append(f"node {machine.index} has set a sound store aside")

    def _complain_of(self, returned: set[int], where: str) -> None:
        items = (self.items.items[number] for number in sorted(returned))
        self.ring.complaints += (f"{item} was purged, and is in {where}" for item in items)

    def _judge_backup(self, backup: Copies) -> None:
        self._counts["backups searched"] += 1
        self._counts["backups with a passed node"] += any(
            copy.node in dict(self.rules.view.passed or ()) for copy in backup.copies
        )
        tables = [table for table in backup.tables() if table.id in self._tables]
        there = marks_in(record for table in tables for record in backup.records(table))
        began_ns = self.bank.backup_began_ns
        vanished = {item for item, since_ns in self._vanished.items() if since_ns < began_ns}
        self._complain_of(there & vanished, "a backup")
        missing = [item for item in self.items.items if item.number not in there]
        found = flaws(missing, (), self.bank.backup_span)
        self.ring.complaints += (f"in a backup, {flaw}" for flaw in found)

    def _back_up_soon(self, chance: float, within_ms: float) -> None:
        if self._random.random() < chance:
            self._burst(1, within_ms, self.bank.begin_backup)

    def _is_level(self, since_ns: int) -> bool:
        """Return whether the stores hold no more than the items that outlasted a time need."""
        keys = {
            key
            for _, records in self._records()
            for key, _ in records
            if b"item" in key or not key.startswith(REDIS_TABLE_ID)
        }
        return len(keys) <= RECORDS_PER_ITEM_MAX * len([*self.items.unended(since_ns)])

    # ------------------------------------------------------------------ faults

    def _freeze(self, machine: Machine) -> None:
        def go_on() -> None:
            if machine in self._away and env is not None and env.is_alive:
                env.stall(20 * MS)
                self.world.schedule(15 * MS, go_on)

        self._tell("is paused", [machine])
        self._visit(machine, Random(self._random.random()))
        self._pause(3)
        self._go([machine], is_cut_off=True)
        env = machine.env
        go_on()

    def _bounce(self, machine: Machine, down_ms_max: float) -> None:
        self._crash([machine])
        self._pause(down_ms_max)
        self._bring_back([machine])

    def _swap_disk(self, machine: Machine, image: MemoryStore | None) -> None:
        """Bring a node back with an empty disk, or with an old image."""
        self._crash([machine])
        self._tell("has an empty disk" if image is None else "has an old image", [machine])
        self._lost += bytes_on([machine])
        self._swapped.append(machine)
        if image is None:
            machine.is_gone = False
            self.ring.lose_disk(machine.index)
        else:
            machine.store, machine.stamp_us, self._imaged = image, 0, machine
        self._bring_back([machine])

    def _strike(self, meanwhile: Meanwhile, victim: Machine) -> None:
        other = self._random.choice([each for each in self._holders() if each is not victim])
        self._counts[f"meanwhile {meanwhile.name.lower()}"] += 1
        match meanwhile:
            case Meanwhile.JOIN:
                self._join()
            case Meanwhile.LEAVE:
                self._leave()
            case Meanwhile.RESTART:
                self._bounce(other, 1_500)
            case Meanwhile.DEATH:
                self._crash([other])
            case Meanwhile.LOST_DISK if self._may_lose_a_disk():
                self._swap_disk(other, None)
        self._pause(self._random.choice((5, 300, 3_000)))

    def _may_lose_a_disk(self) -> bool:
        """Return whether the groups and the ring's log can do without any one disk."""
        is_refilling = any(each.store.recovering for each in self.ring.machines)
        return not (is_refilling or self.ring.lost_voters())

    # ------------------------------------------------------------------ an absence

    def _play_episodes(self) -> None:
        for absence in self._absences:
            self._play_absence(absence)

    def _play_absence(self, absence: Absence) -> None:
        victim = self._random.choice(self._holders())
        image = victim.store.copy()
        self._wanted_us = inf if absence.amid_purge else 0
        self._burst(6, 600)
        self._pause(4_000 if absence.amid_purge else 600)
        if absence.leaving is Leaving.PAUSE:
            self._freeze(victim)
        else:
            (self._crash if absence.leaving is Leaving.CRASH else self._cut_off)([victim])
        self._burst(4, 4_000)
        self._stay(absence.stay, victim)
        if not absence.is_late:
            self._strike(absence.meanwhile, victim)
        self._come_back(absence, victim, image)
        self._settle()

    def _stay(self, stay: Stay, victim: Machine) -> None:
        if stay not in (Stay.PROPOSAL, Stay.MARK):
            self._write_items(LIVE)
        written_ns = self.world.now_ns
        if len(self._holders()) > 2 and self._random.random() < 0.5:
            self._reach("no healing", lambda: victim.settings.node in self.rules.view.out)
        if stay is Stay.PURGE:
            self._want_purge(written_ns)
        elif not self.plan.purges or victim.settings.node not in self.rules.view.out:
            self._wanted_us = inf
        if stay is Stay.PROPOSAL:
            passings = [node_of(each).passing for each in self._here()]
            self._step(TIMEOUT_MS, lambda: any(each._is_proposing for each in passings))
            return
        if stay is Stay.MARK:
            self._step(TIMEOUT_MS, partial(self._is_passed, victim))
            return
        self._reach("no mark", partial(self._is_passed, victim))
        self._back_up_soon(0.3, 5_000)
        if stay is Stay.MID_PURGE:
            phase = self._random.choice(list(Phase))
            purges = [node_of(each).serial_purging for each in self._here()]
            self._step(STEP_MS_MAX, lambda: any(it.progress.phase == phase for it in purges))
        elif stay is Stay.PURGE:
            self._reach("no purge of serial tables", lambda: self._purged_ns > written_ns)
        else:
            self._grow_history()
        self._counts["absences while out"] += victim.settings.node in self.rules.view.out
        self._counts["purges without a node"] += max(
            node_of(each).serial_purging.rounds for each in self._here()
        )

    def _want_purge(self, to_ns: int) -> None:
        self._wanted_us = EPOCH_US + to_ns // 1_000 + 2_000 * self.options.skew_ms + 1_000

    def _grow_history(self) -> None:
        goal = self.items.counts["items"] + (GROWTH - 1) * FIRST_ITEMS - LIVE
        for _ in range(TIMEOUT_MS // 600):
            if self.items.counts["items"] >= goal:
                break
            self._write_items(6)
            self._pause(600)
        is_level = partial(self._is_level, self.world.now_ns)
        self._reach("serial records pile up", is_level, LOOK_MS)
        self._counts["tenfold histories"] += 1

    def _step(self, ms_max: float, holds: Callable[[], bool]) -> bool:
        """Run until the very event at which a condition holds, and perhaps a moment longer."""
        has_held = self.world.run(ms_max, holds)
        self._pause(self._random.choice((0, 0, 2, 20)))
        return has_held

    def _into_return(self, machine: Machine) -> None:
        """Run until a node reaches some step of its return."""

        def bounds() -> Any:
            return machine.node and machine.node.replica.bounds

        def has_no_mark() -> bool:
            return is_dropping(machine) and not self._is_passed(machine)

        steps: dict[str, Callable[[], bool]] = {
            "hearing of the mark": lambda: bounds() and bounds().is_passed,
            "dropping": partial(is_dropping, machine),
            "having dropped": lambda: (
                is_dropping(machine)
                and not machine.store.page(REDIS_TABLE_ID, after(REDIS_TABLE_ID), 1, 1).records
            ),
            "the end of the mark": has_no_mark,
            "refilling": lambda: (
                has_no_mark()
                and bool(
                    machine.store.page(REDIS_TABLE_ID, after(REDIS_TABLE_ID), 1, 1).records
                )
            ),
        }
        name = self._random.choice(list(steps))
        self._counts[f"faults at {name}"] += bool(self._step(STEP_MS_MAX, steps[name]))

    def _come_back(self, absence: Absence, victim: Machine, image: MemoryStore) -> None:
        returning = absence.returning
        self._counts[f"returns {returning.name.lower()}"] += 1
        if returning is Return.OLD_IMAGE or (
            returning is Return.EMPTY and self._may_lose_a_disk()
        ):
            self._swap_disk(victim, image if returning is Return.OLD_IMAGE else None)
        else:
            self._bring_back([victim])
        self._visit_often(victim, 6, 2_500)
        self._back_up_soon(0.6, self._random.choice((100, 1_000, 3_000)))
        if absence.is_late:
            self._into_return(victim)
            self._strike(absence.meanwhile, victim)
        if returning is Return.CRASHES:
            for _ in range(self._random.randint(1, 3)):
                self._into_return(victim)
                self._bounce(victim, 500)
                self._visit_often(victim, 2, 1_500)
        elif returning is Return.RELAPSE:
            self._into_return(victim)
            self._crash([victim])
            if others := [each for each in self._away if each is not victim]:
                self._bring_back(others)
            self._burst(6, 5_000)
            self._want_purge(died_ns := self.world.now_ns)
            self._until(
                lambda: self._purged_ns > died_ns, 15_000
            )  # The ring may be too damaged.
            self._bring_back([victim])
        if (
            absence.stay in (Stay.PURGE, Stay.HISTORY)
            and absence.meanwhile in (Meanwhile.NOTHING, Meanwhile.DEATH)
            and returning not in LOSSES
        ):
            self._serves_with_one_other(victim)
        if returning is Return.LATE_IMAGE:
            self._settle()
            self._swap_disk(victim, image)
            self._visit_often(victim, 6, 2_500)
            self._reach("an old image goes unnoticed", lambda: self._imaged is None)

    def _serves_with_one_other(self, victim: Machine) -> None:
        """See a returned node serve, in a ring of three with one of the others dead."""
        if len(self.ring.machines) > 3:
            return
        items, self._wanted_us = self.items, 0
        if not self._away:
            self._reach("the mark does not end", lambda: not self._is_passed(victim))
            self._crash([self._random.choice([it for it in self._here() if it is not victim])])

        async def serves() -> bool:
            return (
                await items.replace(victim, Random(self._random.random()))
                and await items.scan(victim)
                and await items.read(victim, items.items[: 2 * FIRST_ITEMS])
            )

        self._reach(
            "the node does not refill",
            lambda: not is_dropping(victim) and not self._is_passed(victim),
        )
        self._reach("two nodes do not serve", partial(items.wait, serves), LOOK_MS)
        self._counts["returns to one other node"] += 1

    # ------------------------------------------------------------------ the end

    def _unrest(self) -> list[str]:
        return [
            f"node {each.index} " + ("is passed" if self._is_passed(each) else "is refilling")
            for each in self.ring.present
            if self._is_passed(each) or is_dropping(each) or each.store.recovering
        ] or super()._unrest()

    def _settle(self) -> None:
        self._wanted_us = 0
        if self._away:
            self._bring_back(list(self._away))
        self._reach("no rest", lambda: not self._unrest(), LOOK_MS)

    def _last_purge_us(self) -> int:
        """Return the time up to which all tables must be purged in the end."""
        return self.ring.now_ms() * 1_000 - LAG_US

    def _end_clients(self) -> None:
        self._wanted_us = self._last_purge_us()
        super()._end_clients()
        self._reach("clients are waiting", lambda: self.items.is_idle)

    def _flaws(self) -> list[str]:
        def has_purged() -> bool:
            nodes = map(node_of, self.ring.living())
            return all(node.replica.bounds.dropped_to >= self._wanted_us for node in nodes)

        self._reach("no purge of all tables", has_purged)
        self._look_into_stores()
        items, began_ns = self.items, self.world.now_ns
        reader = self._random.choice(self.ring.living())
        there = items.wait(partial(items.found, reader, items.items))
        found = flaws(items.items, there, (began_ns, self.world.now_ns))
        return found + super()._flaws()

    def _absent(self) -> bytes:
        return super()._absent() + self._lost

    def counts(self) -> dict[str, int]:
        return {**super().counts(), **self.items.counts, **self.drops.counts}


def is_dropping(machine: Machine) -> bool:
    """Return whether a node has begun to drop its serial rows, and does not have them again."""
    return machine.store.get_meta(passed_node.META) is not None


def passing_storm(seed: int) -> PassingStorm:
    return PassingStorm(passing_script(seed))
