"""Storms without an operator, in which a ring must heal by itself and give nothing up.

A storm is a few *episodes*. In each, some machines die or are cut off, the ring reacts for a
while, and the machines then stay away, return, flap, or return with empty disks. Episodes wait for
states of the ring rather than for times, so that their faults hit the middle of changes.

Where `healing_rules` sees an obstacle to healing, the storm watches that nothing begins, and then
brings machines back until the obstacle is gone. So every storm ends with a ring that has healed.

`python -m tools.soak healing --seeds 100` plays many.

A write at QUORUM is never lost, and a weaker one is missing only while a disk that is away has it.
No row returns from a truncation or a dropped table, no purge passes a node that is out, and no two
members have one place. Redis's history is strictly serializable, and a backup has every earlier
write at QUORUM.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any

import msgspec

from anel.errors import AnelError
from anel.node.node import Node
from anel.ring.ring_view import Location, Member, RingView
from anel.simulation.checkers.bank import Result
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.checkers.inspection import disagreements, strays
from anel.simulation.ring import Machine, view_of
from anel.simulation.scripted import DDL_MS_MAX
from anel.simulation.storm import LOOK_MS, Verdict
from anel.simulation.storms.redis_storm import unfinished
from anel.simulation.storms.service_storm import ServiceStorm
from anel.simulation.workloads.redis_logs import LogClients, open_scripts
from anel.simulation.world import MS, NO_FAULTS
from tests.simulation.storms.backup_storm import BackedUpTransfers
from tests.simulation.storms.healing_clients import (
    LASTING,
    ONE,
    QUORUM,
    CartClients,
    Row,
    RowClients,
    bytes_on,
    row_flaws,
)
from tests.simulation.storms.healing_rules import NOTICED_MS, HealingRules
from tests.simulation.storms.healing_script import (
    Beside,
    Episode,
    Fate,
    HealingScript,
    Shape,
    Until,
    Victims,
    healing_script,
)

SITES_MS = ((0.0, 4.0, 12.0), (4.0, 0.0, 9.0), (12.0, 9.0, 0.0))  # One way.
TIMEOUT_MS = 120_000  # Longer than a rollback, and than the wait of a node that has flapped.
PURGE_MS_MAX = 35_000  # One purge ends and the next takes effect, if nobody holds them up.
VNODES_OF_NEWCOMERS = 2  # Idle groups would otherwise be most of a storm's cost.


def node_of(machine: Machine) -> Node:
    assert machine.node is not None
    return machine.node


def _names(machines: list[Machine]) -> set[str | int]:
    """Return the names of the physical machines on which some nodes run."""
    return {each.settings.machine or each.index for each in machines}


class StuckError(Exception):
    """The ring has not reached a state that it must reach by itself."""


class BackedUpBank(BackedUpTransfers):
    """The transfers and the backup of a healing storm, whose rows the backup must hold too."""

    rows: RowClients

    def begin_backup(self) -> None:
        self._look()

    def judge_restored(self, original: Any) -> list[str]:
        span = original.backup_span
        rows = [
            Row(
                row.table,
                row.insert.as_of_backup(*span),
                row.deletion and row.deletion.as_of_backup(*span),
            )
            for row in original.rows.rows
        ]
        assert self.backup is not None
        table = next(each for each in self.backup.tables() if each.name == LASTING)
        there = RowClients(self.ring).read(self.ring.machines[0], LASTING)
        return [*super().judge_restored(original), *row_flaws(rows, table.id, there, [], b"")]


class HealingStorm(ServiceStorm):
    """One run of a `HealingScript`. The arguments are those of `Scripted`."""

    def __init__(self, script: HealingScript, **setup: Any) -> None:
        self.plan = script
        super().__init__(script, **setup)
        ring = self.ring
        self.rules = HealingRules(
            ring, script.heal_after_s, may_forget=script.forget_after_s > 0
        )
        self.rows, self.carts = RowClients(ring), CartClients(ring)
        self.logs = LogClients(ring, 2)
        self.bank = self._make_bank()
        self.bank.rows = self.rows
        for machine in ring.machines:
            machine.settings = replace(machine.settings, place=f"place{machine.index}")
        ring.group_layout, ring.own_settings = script.group_layout, self._own_settings
        ring.purge_interval_s = int(script.purges)
        ring.hints_bytes_max *= script.keeps_hints
        ring.preparations += open_scripts, self._prepare
        self.rules.listeners.append(self._ring_changed)
        self._away: list[Machine] = []  # Those that may still return with their disks.
        self._watched: list[Machine] = []  # Those that were away at the last obstacle.
        self._islands: list[list[Machine]] = []
        self._backup_at = script.backup_at
        self._counts: Counter[str] = Counter()

    def _make_bank(self) -> BackedUpBank:
        return BackedUpBank(self.plan, ring=self.ring)

    # ------------------------------------------------------------------ the ring

    def _locations(self) -> list[Location]:
        indexes, shape = range(self.options.nodes), self.plan.shape
        if shape in (Shape.SITES, Shape.LOCAL_COPIES):
            return [Location(f"dc{index % 3}") for index in indexes]
        return [
            Location(rack=f"rack{index % 3 if shape is Shape.RACKS else 1}")
            for index in indexes
        ]

    def _ring_view(self) -> RingView:
        script, nodes = self.plan, self.options.nodes
        machines = [f"m{index % max(4, (nodes + 1) // 2)}" for index in range(nodes)]
        view = view_of(
            self.world,
            nodes,
            script.vnodes,
            locations=self._locations(),
            machines=machines if script.shape is Shape.MACHINES else (),
            is_chain=script.is_chain,
        )
        members = (
            msgspec.structs.replace(member, place=f"place{index}")
            for index, member in enumerate(view.members)
        )
        return msgspec.structs.replace(view, members=tuple(members))

    def _own_settings(self, _: Machine) -> dict[str, Any]:
        return {
            "replication": None,
            "heal_after_s": self.plan.heal_after_s,
            "forget_after_s": self.plan.forget_after_s,
        }

    def _prepare(self, node: Node) -> None:
        node.purging.settle_us = 0
        node.newcomer = node.newcomer._replace(vnodes=VNODES_OF_NEWCOMERS)
        node.joining._newcomer = node.newcomer

    def _begin(self) -> None:
        ring = self.ring
        self._place_in_sites()
        for machine in ring.machines:
            skew_us = self.options.skew_ms * 500
            ring.skew(machine.index, self._random.randint(-skew_us, skew_us))
        ring.start_all()
        self._until(self._knows_all_peers, DDL_MS_MAX)
        self.rules.follow(node_of(ring.machines[0]))
        self.rows.create(self._replication())
        self.logs.wait(self.logs.prepare)
        self.carts.visit(ring.machines[0], self._random)
        self.world.weather = self.options.weather
        self.began_ns = self.world.now_ns

    def _replication(self) -> str:
        by_site = "'class': 'NetworkTopologyStrategy', "
        return {
            Shape.RACKS: by_site + "'datacenter1': 3",
            Shape.LOCAL_COPIES: by_site + "'dc0': 1, 'dc1': 1, 'dc2': 1",
        }.get(self.plan.shape, "'class': 'SimpleStrategy', 'replication_factor': 3")

    def _place_in_sites(self) -> None:
        if self.plan.shape in (Shape.SITES, Shape.LOCAL_COPIES):
            settings = [machine.settings for machine in self.ring.machines]
            sites = {each.node: int(each.location.datacenter[-1]) for each in settings}
            self.world.place(sites, SITES_MS)

    def _tell(self, what: str, machines: Sequence[Machine] = ()) -> None:
        self.played.append((self.world.now_ns, f"{what} {[each.index for each in machines]}"))

    def _ring_changed(self, view: RingView) -> None:
        what = view.change.what if view.change else f"stable, out: {view.out}"
        self.played.append((self.world.now_ns, f"epoch {view.epoch}: {what}"))
        self._burst(4, 400)
        if 0 < self._backup_at <= view.epoch:
            self._back_up()

    def _back_up(self) -> None:
        self._backup_at = 0
        self.world.schedule(int(self._random.random() * 400 * MS), self.bank.begin_backup)

    # ------------------------------------------------------------------ clients

    def _burst(
        self, count: int, within_ms: float, client: Callable[[], None] | None = None
    ) -> None:
        for _ in range(count):
            self._later(self._random.random() * within_ms, client or self._client)

    def _client(self) -> None:
        random = Random(self._random.random())
        machines = [each for each in self.ring.living() if each not in self._away]
        if not machines:
            return
        machine, rows = random.choice(machines), self.rows
        level = random.choice((QUORUM, QUORUM, ONE))
        clients: dict[Callable[[], None], float] = {
            partial(rows.insert, machine, level, random): 7,
            partial(rows.delete, machine, QUORUM, random): 3,
            partial(rows.truncate, machine): 1,
            partial(rows.drop_or_create, machine): 0.5,
            partial(self.carts.visit, machine, random): 2,
            partial(self.logs.start, partial(self.logs.visit, random)): 2,
            partial(self.bank.bank.start, partial(self.bank.bank.visit, random)): 2,
        }
        random.choices(list(clients), list(clients.values()))[0]()

    def _lonely_client(self, machine: Machine) -> None:
        """Write through a node that is cut off, at a level that needs no other node."""
        random = Random(self._random.random())
        if machine.serves:
            if (draw := random.random()) < 0.5:
                self.rows.insert(machine, ONE, random)
            elif draw < 0.7:
                self.rows.delete(machine, ONE, random)
            else:
                self.carts.visit(machine, random)

    # ------------------------------------------------------------------ faults

    def _holders(self) -> list[Machine]:
        """List the machines that are not away, and that hold rows or are about to."""
        view = self.rules.view
        nodes = [each.node for each in (*view.members, *view.next_members) if each.tokens]
        present = (each for each in self.ring.living() if each not in self._away)
        return [each for each in present if each.settings.node in nodes]

    def _choose(self, victims: Victims) -> list[Machine]:
        random, holders = self._random, self._holders()
        if (
            random.random() < 0.8
        ):  # A ring waits half a minute for a newcomer, which costs time.
            members = [member.node for member in self.rules.view.members if member.tokens]
            holders = [each for each in holders if each.settings.node in members]
        if not holders:
            return []
        chosen = [first := random.choice(holders)]
        if victims is Victims.NODE:
            return chosen
        if victims is Victims.NEIGHBOURS:
            token = random.randrange(-(1 << 62), 1 << 62)
            replicas = node_of(first).ring.token_map.replicas(token, 3)[:2]
            chosen = [each for each in holders if each.settings.node in replicas]
        elif victims is Victims.ANY_TWO:
            chosen.append(random.choice(holders))
        elif victims is Victims.CROWD:
            site = first.settings.location.datacenter
            chosen = [each for each in holders if each.settings.location.datacenter == site]
            if len(chosen) == len(holders):
                chosen = random.sample(holders, len(_names(holders)) // 3 + 1)
        names = [each.settings.machine for each in chosen if each.settings.machine]
        return [each for each in holders if each in chosen or each.settings.machine in names]

    def _go(self, machines: list[Machine], *, is_cut_off: bool = False) -> None:
        for machine in machines:
            self.rules.went(machine, is_cut_off=is_cut_off)
            self._away += [machine] * (machine not in self._away)

    def _crash(self, machines: list[Machine]) -> None:
        self._tell("die", machines)
        self._go(machines)
        for machine in machines:
            self.ring.dismiss(machine.index)

    def _cut_off(self, machines: list[Machine]) -> None:
        self._tell("are cut off", machines)
        self._go(machines, is_cut_off=True)
        self._islands.append(list(machines))
        self._cut_islands()
        for machine in machines:
            self._burst(10 // len(machines), 5_000, partial(self._lonely_client, machine))

    def _cut_islands(self) -> None:
        self.world.heal()
        for island in self._islands:
            for machine in island:
                for other in self.ring.machines:
                    if other not in island:
                        self.world.cut(machine.settings.node, other.settings.node)
                        self.world.cut(other.settings.node, machine.settings.node)

    def _bring_back(self, machines: list[Machine]) -> None:
        self._tell("return", machines)
        self._count_sole_copies(machines)
        view = self.rules.view
        for machine in machines:
            self._counts["returns during a change"] += view.change is not None
            self._away.remove(machine)
            self.rules.came(machine)
            for island in self._islands:
                if machine in island:
                    island.remove(machine)
            if machine.node is None:
                machine.is_gone = False
                self.ring.start(machine.index)
        self._cut_islands()
        self._burst(3, 1_500)

    def _count_sole_copies(self, machines: list[Machine]) -> None:
        out = [each for each in machines if each.settings.node in self.rules.view.out]
        if out:
            theirs = bytes_on(out)
            others = bytes_on(each for each in self.ring.machines if each not in out)
            marks = [row.insert.mark for row in self.rows.rows if row.insert.is_owed(b"")]
            marks += (put.value for put in self.carts.puts if put.value and put.is_acknowledged)
            sole = sum(mark in theirs and mark not in others for mark in marks)
            self._counts["writes that only a returning out node had"] += sole

    def _add(self, like: Machine, *, takes_place: bool) -> Machine:
        """Start an empty machine at another one's location, and perhaps in its place."""
        settings, index = like.settings, len(self.ring.machines)
        place = settings.place if takes_place else f"place{index}"
        name = settings.machine and (settings.machine if takes_place else f"m{index}")
        self.ring.add(location=settings.location, machine=name, place=place)
        self._place_in_sites()
        self._cut_islands()
        self._tell(f"starts empty in {place}", self.ring.machines[index:])
        return self.ring.machines[index]

    def _join(self) -> None:
        self._counts["joins"] += 1
        self._add(self._random.choice(self.ring.machines), takes_place=False)

    def _leave(self) -> None:
        def answered(outcome: AnelError | None) -> None:
            self._counts["leaves"] += outcome is None

        holders = self._holders()
        leaver = self._random.choice(holders)
        others = [each for each in holders if each is not leaver]
        if len(_names(others)) > 3 and any(
            each.settings.location == leaver.settings.location for each in others
        ):
            self._tell("is told to leave", [leaver])
            node_of(leaver).change_requests.leave(leaver.settings.node, answered)

    # ------------------------------------------------------------------ episodes

    def _pause(self, ms_max: float) -> None:
        self.world.run(self._random.random() * ms_max)

    def _until(self, holds: Callable[[], object], ms_max: float, every_ms: int = 100) -> bool:
        """Run until a condition holds, for a limited time; looking at each event costs too much."""
        end_ns = self.world.now_ns + ms_max * MS
        while not holds():
            if self.world.now_ns >= end_ns:
                return False
            self.world.run(every_ms)
        return True

    def _into_change(self, ms_max: float) -> None:
        """Run until some moment of the next ring change, if one begins in time."""
        if self._until(lambda: self.rules.view.change, ms_max):
            self._pause(200)

    def _await(self, what: str, holds: Callable[[], bool]) -> bool:
        """Run until the ring reaches a state; return False if it meets an obstacle instead."""
        is_hindered = self._now_and_then(lambda: bool(self.rules.obstacle()))
        if not self._until(lambda: holds() or is_hindered(), TIMEOUT_MS):
            raise StuckError(f"{what}: {self._unrest()}")
        if not self.rules.obstacle():
            return True
        if self._watched == self._away:
            return False
        self._watched = list(self._away)
        self._counts[f"obstacles: {self.rules.obstacle()}"] += 1
        self._tell(f"obstacle: {self.rules.obstacle()}")
        self._burst(3, 5_000)
        # Healing that ignores the obstacle would begin within this time.
        return self._until(holds, NOTICED_MS / 2 + self.plan.heal_after_s * 1000)

    def _play_episodes(self) -> None:
        for episode in self.plan.episodes:
            self._play_episode(episode)

    def _play_episode(self, episode: Episode) -> None:
        self._burst(8, 600)
        self._pause(1_000)
        if episode.beside in (Beside.JOIN, Beside.LEAVE) and self._holders():
            (self._join if episode.beside is Beside.JOIN else self._leave)()
            self._into_change(3_000)
        victims = self._choose(episode.victims)
        if not victims:
            return
        self._counts["absences during a change"] += self.rules.view.change is not None
        # A majority that is cut off would be the ring, and the others would be away.
        is_cut_off = episode.is_cut_off and 2 * len(victims) <= len(self._holders())
        (self._cut_off if is_cut_off else self._crash)(victims)
        self._burst(6, 5_000)
        if episode.beside is Beside.LATE_JOIN:
            self._pause(6_000)
            self._join()
        self._stay_away(episode, victims)
        self._end_absence(episode.fate, [each for each in victims if each in self._away])
        if episode.settles:
            self._settle()

    def _stay_away(self, episode: Episode, victims: list[Machine]) -> None:
        nodes, rules = [each.settings.node for each in victims], self.rules

        def hold_nothing(members: Sequence[Member]) -> bool:
            return not any(each.tokens and each.node in nodes for each in members)

        if episode.until is Until.SOON:
            self._pause(self.plan.heal_after_s * 1000)
            return
        if not self._await("no healing", lambda: hold_nothing(rules.view.next_members)):
            return
        self._pause(200)
        if episode.beside is Beside.DEATH:
            self._counts["absences during a change"] += rules.view.change is not None
            self._crash(self._choose(Victims.ONE))
        if episode.until is Until.GOING_OUT:
            return
        if self._await("healing does not end", lambda: hold_nothing(rules.view.members)):
            self._burst(4, 1_000)
            self._pause(2_000)
            if episode.until is Until.PURGE and self._await_purge("purged", PURGE_MS_MAX):
                self.ring.complaints += (
                    f"a purge has not waited for node {each.index}"
                    for each in victims
                    if each.settings.node in rules.view.out
                )

    def _await_purge(self, bound: str, ms_max: int) -> bool:
        """Run until one of some node's `PurgeBounds` has passed the present, for a limited time."""
        now_us = self.ring.now_ms() * 1000

        def has_passed() -> bool:
            nodes = map(node_of, self._holders())
            return any(getattr(node.replica.bounds, bound) > now_us for node in nodes)

        return self._until(has_passed, ms_max, LOOK_MS)

    def _end_absence(self, fate: Fate, victims: list[Machine]) -> None:
        if fate in (Fate.EMPTY, Fate.OLD_DISK) and self._may_lose_disks(victims):
            self._return_empty(victims, turn_up=fate is Fate.OLD_DISK)
            return
        if fate is Fate.GONE:
            self._crash(victims)
            return
        if self._random.random() < 0.3:
            self._crash(victims)
        self._bring_back(victims)
        for _ in range({Fate.RELAPSE: 1, Fate.FLAP: 3}.get(fate, 0)):
            if fate is Fate.RELAPSE:
                self._into_change(4_000)
            else:
                self._counts["flaps"] += 1
                self._pause(4_000)
            victims = [each for each in victims if not each.is_gone]
            self._counts["absences during a change"] += self.rules.view.change is not None
            self._crash(victims)
            if fate is Fate.FLAP:
                self._pause(self.plan.heal_after_s * 1000)
                self._bring_back(victims)

    def _may_lose_disks(self, victims: list[Machine]) -> bool:
        """Return whether the ring can do without some disks once all other machines are back."""
        view = self.rules.view
        lost = [
            each
            for each in self.ring.machines
            if each in victims or (each.is_gone and each not in self._away)
        ]
        members = [each for each in lost if view.concerns(each.settings.node)]
        # The ring soon goes on without a joining node that is away.
        gone = [node for node in self.rules.away() if view.member(node) is None]
        return (
            len(_names(members)) == 1
            and not self.rules.strands_a_range([*gone, *(each.settings.node for each in lost)])
            and self.plan.shape is not Shape.LOCAL_COPIES
        )

    def _return_empty(self, victims: list[Machine], *, turn_up: bool) -> None:
        self._crash(victims)
        self._counts["empty returns"] += len(victims)
        heirs = [self._add(each, takes_place=True) for each in victims]
        for machine in victims:
            self._away.remove(machine)
        if turn_up:
            nodes = [each.settings.node for each in heirs]
            if self._until(lambda: all(map(self.rules.view.concerns, nodes)), 10_000):
                self._pause(1_000)
                self._counts["old disks that turned up"] += len(victims)
                self._away += victims
                self._bring_back(victims)

    # ------------------------------------------------------------------ the end

    def _unrest(self) -> list[str]:
        """List what the ring has yet to do."""
        ring, view = self.ring, self.rules.view
        if view.change is not None:
            waits = [node_of(each).ring_changes.waiting_for for each in ring.living()]
            return [f"the ring is changing: {view.change.what}", *filter(None, waits)]
        holders = [member.node for member in view.members if member.tokens]
        found = [
            f"node {each.index} " + ("is away with tokens" if each.is_gone else "has no share")
            for each in ring.machines
            if (each.settings.node in holders) == each.is_gone
        ]
        found += (
            f"node {each.index} does not serve" for each in ring.present if not each.serves
        )
        found = found or disagreements(ring)
        found = found or [
            f"node {each.index} has unowned rows and waits for {node_of(each).unowned_rows.waiting_for}"
            for each in ring.present
            if not node_of(each).unowned_rows.is_clean
        ]
        return found or [f"{ring.hints()} hints are kept"] * (ring.hints() > 0)

    def _settle(self) -> None:
        """Run until the ring is at rest; machines return for as long as healing is hindered."""
        is_at_rest = self._now_and_then(lambda: not self._unrest())
        while not self._await("no rest", is_at_rest):
            members = [member.node for member in self.rules.view.everyone]
            while self.rules.obstacle() and (
                missed := [each for each in self._away if each.settings.node in members]
            ):
                self._bring_back([self._random.choice(missed)])
            if self.rules.obstacle():  # Only nodes that are being replaced are away.
                if not self._until(is_at_rest, TIMEOUT_MS):
                    raise StuckError(f"no rest: {self._unrest()}")
                return

    def _run(self) -> Verdict:
        ring = self.ring
        self._begin()
        try:
            self._play_episodes()
            if self._backup_at:
                self._back_up()
            self._settle()
            self._end_clients()
            complaints = self._flaws()
        except StuckError as stuck:
            complaints = [str(stuck)]
        complaints = [*ring.complaints, *complaints]
        verdict = Verdict(self.seed, self.options, complaints, self.world.digest, 0, 0, 0, 0.0)
        return self._counted(verdict)

    def _end_clients(self) -> None:
        ring, bank = self.ring, self.bank
        self._is_storm = bank._is_storm = False
        self.world.weather = NO_FAULTS
        self.liveness_ns = bank.liveness_ns = self.world.now_ns

        def unfinished_work() -> list[str]:
            if not (self.logs.is_idle and bank.bank.is_idle and self._serves_nobody()):
                return ["clients are waiting"]
            if self.plan.backup_at and bank.backup is None:
                return ["no backup succeeds"]
            return self._unrest() or unfinished(ring) or ring.differences()

        if not self._until(lambda: not unfinished_work(), TIMEOUT_MS, LOOK_MS):
            raise StuckError(f"no rest in the liveness phase: {unfinished_work()}")

    def _flaws(self) -> list[str]:
        ring, bank = self.ring, self.bank
        places = Counter(each.settings.place for each in ring.living())
        flaws = [f"two live nodes have the place {name}" for name in places if places[name] > 1]
        flaws += self.rules.missing_copies() + strays(ring) + self._plain_flaws()
        flaws += self.logs.wait(self.logs.audit)
        if self.plan.backup_at:
            flaws += bank.judge_history(HistoryChecker(self.clients.history))
        else:
            flaws += bank.bank.wait(bank.bank.audit)
        flaws += (
            f"node {each.index} dropped malformed messages"
            for each in ring.living()
            if node_of(each).malformed
        )
        if self.plan.purges and len(ring.living()) == len(self.rules.view.members):
            if not self._await_purge("dropped_to", TIMEOUT_MS):
                flaws.append("no purge ends although all members are back")
            self._counts["purges after healing"] += 1
            self.world.run(2_000)
            flaws += (f"after the purge, {flaw}" for flaw in self._plain_flaws())
        return flaws

    def _absent(self) -> bytes:
        """Return what the disks hold that the ring is without."""
        return bytes_on(each for each in self.ring.machines if each.is_gone)

    def _plain_flaws(self) -> list[str]:
        absent, reader = self._absent(), self._random.choice(self.ring.living())
        return [*self.rows.judge(reader, absent), *self.carts.judge(reader, absent)]

    def counts(self) -> dict[str, int]:
        results = [request.result for request in self.logs.requests]
        results += (request.result for request in self.bank.bank.requests)
        done = results.count(Result.DONE)
        counts = self._counts + self.rules.counts + self.rows.counts()
        puts = sum(put.is_acknowledged for put in self.carts.puts)
        return {
            **counts,
            "writes": counts["inserts"] + counts["deletions"] + puts,
            "reads": 0,
            "refused": len(results) - done,
            "Redis requests": done,
            "cart writes": puts,
            "backups": self.bank.backup is not None,
            "nodes gone for good": len(self._away),
        }


def healing_storm(seed: int) -> HealingStorm:
    return HealingStorm(healing_script(seed))
