"""Storms that trouble one healing, which must end or be rolled back without an operator.

::

    faults -> a node dies -> faults -> liveness phase -> it returns -> faults -> liveness phase

A liveness phase lasts ten minutes, or until the ring is at rest. `ending_rules` then judges it. No
acknowledged write may be lost.

`python -m tools.soak endings --seeds 100` plays many.
"""

from collections import Counter
from collections.abc import Callable
from functools import partial
from random import Random
from typing import Any

from anel.data.token import murmur3_token
from anel.env import NodeId
from anel.node.disk_space import Level
from anel.node.node import Node
from anel.ring.ring_view import Location, RingView
from anel.simulation.checkers.bank import Result
from anel.simulation.ring import Machine, view_of
from anel.simulation.scripted import DDL_MS_MAX
from anel.simulation.storm import Verdict
from anel.simulation.storms.service_storm import ServiceStorm
from anel.simulation.workloads.cql_clients import KEYSPACE, CqlClients
from anel.simulation.workloads.redis_logs import Answered, LogClients, open_scripts
from anel.simulation.world import MS
from tests.simulation.storms.ending_rules import EndingRules, is_healing
from tests.simulation.storms.ending_script import EndingScript, Moment, Trouble, ending_script
from tests.simulation.storms.healing_clients import QUORUM, RowClients
from tests.simulation.storms.healing_storm import node_of

HEAL_AFTER_S = 3
LIVENESS_MS = 600_000
QUIET_MS = 3_000  # Without a new view, before the ring counts as being at rest.
DOUBT_MS = 11_000  # The same after a rollback: a node keeps its judgement for ten seconds.
GOSSIP_MS = 8_000  # Until all nodes know how much each holds.
HANDING_BACK_MS = 90_000  # Until a node has removed what a rolled back change brought it.
HEADROOM = 50_000
LARGE_DISK, SMALL_DISK = 1 << 30, 200_000
LARGE_ROWS, LARGE_ROW_BYTES = 10, 25_000  # More than a small disk holds.


class RefusableLogs(LogClients):
    """Redis clients whose writes may be refused for lack of space."""

    def _end(self, request: Answered, reply: Any) -> bool:
        if isinstance(reply, ConnectionError) and str(reply).startswith("-OOM"):
            request.result, request.ended_ns = Result.REFUSED, self._world.now_ns
            return False
        return super()._end(request, reply)


class EndingStorm(ServiceStorm):
    """One run of an `EndingScript`. The arguments are those of `Scripted`."""

    def __init__(self, script: EndingScript, **setup: Any) -> None:
        self.plan = script
        super().__init__(script, **setup)
        ring = self.ring
        self.rules = EndingRules(ring)
        self.rows, self.logs = RowClients(ring), RefusableLogs(ring, 2)
        self._cql = CqlClients(ring, QUORUM)
        ring.group_layout, ring.own_settings = script.group_layout, self._own_settings
        ring.preparations += open_scripts, self._prepare
        self._disks: dict[bytes, int] = {}  # The size of those that are not large.
        self._filled: list[Machine] = []  # By the storm.
        self._dead: list[Machine] = []
        self._newcomers: list[Machine] = []
        self._troubled_ns = self._busy_until_ns = 0
        self._counts: Counter[str] = Counter()

    # ------------------------------------------------------------------ the ring

    def _locations(self) -> list[Location]:
        sites = enumerate(self.plan.layout)
        return [Location(f"dc{site}") for site, nodes in sites for _ in range(nodes)]

    def _ring_view(self) -> RingView:
        nodes, is_chain = self.options.nodes, self.plan.is_chain
        return view_of(self.world, nodes, 1, locations=self._locations(), is_chain=is_chain)

    def _own_settings(self, machine: Machine) -> dict[str, Any]:
        return {
            "replication": None,
            "heal_after_s": HEAL_AFTER_S,
            "disk_headroom_bytes": HEADROOM,
        }

    def _prepare(self, node: Node) -> None:
        def free_bytes() -> int:
            size = self._disks.get(node.settings.node)
            return LARGE_DISK if size is None else max(0, size - node.store.disk_bytes())

        node.store.free_bytes = free_bytes  # type: ignore[method-assign]
        node.purging.settle_us = 0
        node.joining._newcomer = node.newcomer = node.newcomer._replace(vnodes=1)

    def _place_in_sites(self) -> None:
        settings = [machine.settings for machine in self.ring.machines]
        sites = {each.node: int(each.location.datacenter[-1]) for each in settings}
        if len(self.plan.layout) == 1:
            sites = {node: index for index, node in enumerate(sites)}
        one_way_ms, indexes = self.plan.round_trip_ms / 2, range(len(sites))
        self.world.place(
            sites, tuple(tuple(one_way_ms * (a != b) for a in indexes) for b in indexes)
        )

    def _begin(self) -> None:
        ring = self.ring
        ring.start_all()
        self._until(self._knows_all_peers, DDL_MS_MAX)
        self.rows.create("'class': 'SimpleStrategy', 'replication_factor': 3")
        large = f"CREATE TABLE {KEYSPACE}.large (p text, n int, v text, PRIMARY KEY (p, n))"
        self._ask(large + " WITH serial = true" * self.plan.is_large_serial)
        self.logs.wait(self.logs.prepare)
        self._place_in_sites()
        self.began_ns = self.world.now_ns
        self._send_clients(6)

    def _until(self, holds: Callable[[], object], ms_max: float, every_ms: int = 100) -> bool:
        end_ns = self.world.now_ns + ms_max * MS
        while not holds():
            if self.world.now_ns >= end_ns:
                return False
            self.world.run(every_ms)
        return True

    # ------------------------------------------------------------------ clients

    def _any(self) -> Machine:
        return self._random.choice(
            [it for it in self.ring.living() if it not in self._newcomers]
        )

    def _ask(self, *statements: str, through: Machine | None = None) -> None:
        """Send some statements at once, and wait for their outcomes, whichever these are."""
        outcomes: list[object] = []
        machine = through or self._any()
        for statement in statements:
            self._cql.run(machine, statement, outcomes.append)
        self._until(lambda: len(outcomes) == len(statements), DDL_MS_MAX, 10)

    def _send_clients(self, count: int) -> None:
        for _ in range(count):
            self._later(self._random.random() * 1_000, self._client)

    def _client(self) -> None:
        random = Random(self._random.random())
        if (draw := random.random()) < 0.6:
            self.rows.insert(self._any(), QUORUM, random)
        elif draw < 0.75:
            self.rows.delete(self._any(), QUORUM, random)
        else:
            self.logs.start(partial(self.logs.visit, random))

    # ------------------------------------------------------------------ troubles

    def _tell(self, what: str) -> None:
        self.played.append((self.world.now_ns, what))
        self._troubled_ns, self.rules.rollbacks = self.world.now_ns, 0

    def _trouble_at(self, moment: Moment) -> bool:
        """Play the troubles of a moment; return whether it has any."""
        plays: dict[Trouble, Callable[[], None]] = {
            Trouble.FULL_DISK: self._fill_a_disk,
            Trouble.LARGE_PARTITION: self._write_large_partition,
            Trouble.KEYSPACE: self._create_keyspace,
            Trouble.SUSPENSION: self._suspend,
            Trouble.DEATH: self._kill_one,
            Trouble.RESTART: self._restart_one,
            Trouble.JOIN: self._join,
        }
        troubles = [trouble for at, trouble in self.plan.troubles if at is moment]
        for trouble in troubles:
            self._tell(f"{moment.value}, {trouble.value}")
            self._counts[trouble.name.lower().replace("_", " ")] += 1
            self._counts["troubles during a healing"] += is_healing(self.rules.view)
            plays[trouble]()
        self._send_clients(2)
        return bool(troubles)

    def _fill_a_disk(self) -> None:
        self._filled.append(machine := self._any())
        free_bytes = self._random.choice((0, HEADROOM * 3 // 4))  # Exhausted, or only full.
        self._disks[machine.settings.node] = machine.store.disk_bytes() + free_bytes

    def _write_large_partition(self) -> None:
        node, key = self.rules.informed, f"k{self._random.randrange(1_000)}"
        keyspace = node.schema.keyspace(KEYSPACE)
        assert keyspace is not None
        token, token_map = murmur3_token(key.encode()), node.ring.token_map
        sides = token_map.sides(token, keyspace.replication)
        holders = sides.old if sides else token_map.replicas(token, keyspace.replication)
        for machine in self.ring.machines:
            own = machine.settings.node
            if own not in holders and machine not in self._newcomers:
                self._disks.setdefault(own, machine.store.disk_bytes() + SMALL_DISK)
            elif own in self._disks:
                self._disks[own] += LARGE_ROWS * LARGE_ROW_BYTES
        insert = f"INSERT INTO {KEYSPACE}.large (p, n, v) VALUES ('{key}', "
        rows = (f"{insert}{n}, '{'x' * LARGE_ROW_BYTES}')" for n in range(LARGE_ROWS))
        # The coordinator keeps the hints for a dead replica, so it needs a large disk too.
        large = (it for it in self.ring.living() if it.settings.node not in self._disks)
        self._ask(*rows, through=next(large, None))
        if sides and not is_healing(self.rules.view):  # The change has ended first.
            self._filled += (it for it in self.ring.machines if it.settings.node in sides.new)

    def _create_keyspace(self) -> None:
        random, name = self._random, f"new{len(self.played)}"
        copies = random.choice((1, 1, 2, 3, self.options.nodes))
        replication = f"'class': 'SimpleStrategy', 'replication_factor': {copies}"
        if random.random() < 0.5:
            sites = enumerate(self.plan.layout)
            factors = (f"'dc{site}': {random.randint(1, nodes)}" for site, nodes in sites)
            replication = f"'class': 'NetworkTopologyStrategy', {', '.join(factors)}"
        statements = [f"CREATE KEYSPACE {name} WITH replication = {{{replication}}}"]
        statements += [f"CREATE TABLE {name}.t (p int PRIMARY KEY)"] * (random.random() < 0.8)
        self._tell("; ".join(statements))
        for statement in statements:
            self._ask(statement)

    def _suspend(self) -> None:
        for_ms = self._random.choice((8_000, 86_400_000))
        answers: list[object] = []
        node_of(self._any()).healing.suspend(self.ring.now_ms() + for_ms, answers.append)
        if for_ms < LIVENESS_MS:
            self._busy_until_ns = self.world.now_ns + (for_ms + DOUBT_MS) * MS
        self._until(lambda: answers, DDL_MS_MAX)

    def _kill_one(self, machine: Machine | None = None) -> None:
        if machine is None and len(self.ring.living()) < 4:
            return
        machine = machine or self._any()
        self._tell(f"node {machine.index} dies")
        self._dead.append(machine)
        self.ring.dismiss(machine.index)

    def _restart_one(self) -> None:
        index = self._any().index
        self.ring.crash(index)
        self.ring.start(index)

    def _join(self) -> None:
        index = self.ring.add(location=self._any().settings.location)
        self._newcomers.append(self.ring.machines[index])
        self._place_in_sites()

    def _bring_back(self) -> None:
        self._tell("the dead nodes return")
        while self._dead:
            machine = self._dead.pop()
            machine.is_gone = False
            self.ring.start(machine.index)

    # -------------------------------------------------------- the liveness phase

    def _is_waiting_to_join(self, machine: Machine) -> bool:
        return machine.node is not None and not (machine.serves or machine.node.refused)

    def _is_at_rest(self) -> bool:
        """Return whether nothing is under way, and no node has anything due."""
        rules, view, now_ns = self.rules, self.rules.view, self.world.now_ns
        quiet_ms = DOUBT_MS if rules.rollbacks else QUIET_MS
        if now_ns - max(rules.changed_ns, self._troubled_ns) < quiet_ms * MS:
            return False
        if now_ns < self._busy_until_ns:
            return False
        if not rules.can_decide():
            return True
        if is_healing(view) or any(map(self._is_waiting_to_join, self._newcomers)):
            return False
        if view.change is not None:  # A join may wait for a dead node, or for a full one.
            return now_ns - rules.changed_ns > 40_000 * MS
        dead = {machine.settings.node for machine in self._dead}
        for node in map(node_of, self.ring.living()):
            outlook = node.healing.outlook()
            if node.ring.view != view or {*node.membership.dead} != dead:
                return False
            if outlook.nodes and not outlook.obstacle:
                return False
            if node.settings.node in view.out and not node.healing.obstacle:
                return False
        return True

    def _let_recover(self) -> None:
        """Let the ring come to rest, and complain about what is still under way."""
        self._until(self._is_at_rest, LIVENESS_MS, 500)
        if not self.rules.can_decide():
            self._counts["liveness phases not judged"] += 1
            return
        self._counts["liveness phases judged"] += 1
        self._check_rest()

    def _check_rest(self) -> None:
        view, complaints = self.rules.view, self.ring.complaints
        if view.change is not None and is_healing(view):
            waits = (node_of(each).ring_changes.waiting_for for each in self.ring.living())
            complaints.append(f"healing does not end: {view.change.what}; {''.join(waits)}")
        complaints += (
            f"a new machine waits for good: {node_of(machine).joining.waiting_for}"
            for machine in self._newcomers
            if self._is_waiting_to_join(machine)
        )

    def _overfilled(self) -> list[str]:
        """List the nodes that are full although the storm has left them room."""
        if len(self._dead) > 1:
            return []  # Unowned rows stay until a majority of their replicas has them (CORRECTNESS 31).
        return [
            f"healing has filled the disk of node {machine.index}"
            for machine in self.ring.living()
            if (space := node_of(machine).disk_space.own) and space.level >= Level.FULL
            if machine not in self._filled
        ]

    def _exhausted(self) -> set[NodeId]:
        nodes = map(node_of, self.ring.living())
        return {node.settings.node for node in nodes if node.replica.room.is_exhausted}

    def _into_healing(self) -> None:
        self._until(lambda: is_healing(self.rules.view) or self._is_at_rest(), LIVENESS_MS, 50)

    def _play_loss(self) -> None:
        rules = self.rules
        if self._trouble_at(Moment.BEFORE):
            self._let_recover()
        self.world.run(GOSSIP_MS if self._disks else 1_000)
        victim = self._any()
        lost = victim.settings.node
        is_lone = not self._dead and rules.view.change is None
        forecasts, exhausted = rules.forecasts(lost), self._exhausted() - {lost}
        rules.note_survival()
        self._kill_one(victim)
        self._into_healing()
        # A node that has found room by itself has removed the forecast's reason.
        is_lone &= True in forecasts or exhausted <= self._exhausted()
        is_lone &= not self._trouble_at(Moment.GOING_OUT)
        self._let_recover()
        if is_lone:
            self.ring.complaints += rules.false_forecast(lost, forecasts)
        if self._trouble_at(Moment.OUT):
            self._let_recover()

    def _play_return(self) -> None:
        self._bring_back()
        self._into_healing()
        self._trouble_at(Moment.COMING_IN)
        self._let_recover()
        if self._dead or self.rules.view.change is not None:
            return
        out = [it for it in self.ring.machines if it.settings.node in self.rules.view.out]
        # A node may be too small for its share, and a new one changes what the ring promises.
        if not (out and self._disks) and not self._newcomers:
            self._counts["rings compared"] += 1
            self.ring.complaints += self.rules.lost_survival()

    def _run(self) -> Verdict:
        ring = self.ring
        self._begin()
        self._play_loss()
        if self.plan.returns and not ring.complaints:
            self._play_return()
        if self.plan.waits_in_full:
            self.world.run(LIVENESS_MS)
            if self.rules.can_decide():
                self._check_rest()
        if not self._newcomers and not ring.complaints:
            self._until(lambda: not self._overfilled(), HANDING_BACK_MS, 500)
            ring.complaints += self._overfilled()
        if not ring.complaints:
            ring.complaints += self._lost_writes()
        verdict = Verdict(
            self.seed, self.options, ring.complaints, self.world.digest, 0, 0, 0, 0.0
        )
        return self._counted(verdict)

    def _lost_writes(self) -> list[str]:
        """Mend the disks, and read everything; dead nodes return unless the ring has healed."""
        ring = self.ring
        self._is_storm = False
        self._disks.clear()
        view = self.rules.view
        if view.change is not None or any(
            it.settings.node not in view.out for it in self._dead
        ):
            self._bring_back()

        def is_whole() -> bool:
            nodes = [node_of(machine) for machine in ring.living()]
            return self.logs.is_idle and not any(
                len(node.membership.dead) > len(self._dead)
                or node.replica.room.full
                or node.ring.view.change
                or not node.groups.is_in_place()
                for node in nodes
            )

        if not self._until(is_whole, LIVENESS_MS, 500):
            return [f"the mended ring is not whole: {self.rules.view.change}"]
        return [*self.rows.judge(self._any(), b""), *self.logs.wait(self.logs.audit)]

    def counts(self) -> dict[str, int]:
        counts = self._counts + self.rules.counts
        counts[f"rings with {len(self.plan.layout)} sites"] = 1
        return {**counts, "writes": self.rows.counts()["inserts"], "reads": 0, "refused": 0}


def ending_storm(seed: int) -> EndingStorm:
    return EndingStorm(ending_script(seed))
