"""Storms in which the next fault strikes before the ring has recovered from the last one.

They are passing storms whose transfers outlast `heal_after_s`, and whose outages overlap, hit ring
changes and take whole sites. No disk is lost and nobody accepts a loss, so the ring must serve every
key once all nodes are back (`outage_checkers`).

`python -m tools.soak outages --seeds 100` plays many.

Source: CORRECTNESS 32 and 33.
"""

from dataclasses import dataclass, fields, replace
from enum import Enum
from functools import partial
from math import inf
from random import Random
from typing import Any

from anel.env import NodeId
from anel.internode.messages import MessageType
from anel.limits import GROUP_LOG_MS
from anel.node.node import Node
from anel.ring.ring_view import Location, RingView
from anel.simulation.ring import Machine
from anel.simulation.world import SimEnv
from anel.storage.store import Record
from tests.simulation.storms.healing_script import weighted
from tests.simulation.storms.healing_storm import SITES_MS, TIMEOUT_MS, StuckError, node_of
from tests.simulation.storms.outage_checkers import COUNTER, Counters
from tests.simulation.storms.passing_script import PassingScript, passing_script
from tests.simulation.storms.passing_storm import PassingStorm, is_dropping

OUTAGE_MS = 10_000  # The ring has noticed an absence by then, and `heal_after_s` is over.
ROLLBACK_MS = 60_000  # A ring has given up a blocked change by then.
SNAPSHOTS, COMPARISONS = MessageType.GROUP_SNAPSHOT, MessageType.LEAVES


class Plot(Enum):
    REFILL = "a node goes while a passed one still copies its rows"
    CATCH_UP = "a node goes while another still gets the writes that it has missed"
    OVERLAP = "nodes go and return in any order"
    RETURN = "a cut strikes while a node that was out takes its share again"
    JOIN = "a cut strikes while a node joins"
    SITE = "the smaller of two sites is cut off, at once or node by node"


_SIZES = {Plot.RETURN: (5,), Plot.JOIN: (3, 4, 4), Plot.SITE: (5,), Plot.OVERLAP: (3, 3, 4, 5)}


@dataclass(frozen=True, slots=True)
class OutageScript(PassingScript):
    """The plan of an outage storm.

    Attributes:
        has_careless_judges: Nodes are passed by the token map alone. Stored ring views may
            hold such marks.
        has_wide_keyspace: A keyspace has four copies, so that no healing leaves three nodes.
    """

    plot: Plot = Plot.OVERLAP
    has_careless_judges: bool = False
    has_wide_keyspace: bool = False


def outage_script(seed: int) -> OutageScript:
    random, script = Random(f"outage {seed}"), passing_script(seed)
    plot = weighted(random, Plot, 5, 2, 5, 3, 3, 2)
    nodes = random.choice(_SIZES.get(plot, (3,) * 7 + (4,)))
    return replace(
        OutageScript(**{each.name: getattr(script, each.name) for each in fields(script)}),
        options=replace(script.options, nodes=nodes),
        vnodes=1,
        group_layout=random.choice(("per-set",) * 5 + ("per-primary",)),
        purges=False,
        backup_at=0,
        absences=(),
        plot=plot,
        has_careless_judges=random.random() < 0.3,
        has_wide_keyspace=nodes > 3 and random.random() < 0.6,
    )


def pass_carelessly(node: Node) -> None:
    """Make a node pass others by the token map alone, whatever groups or sites that strands."""
    membership = node.membership

    def may_pass(dead: NodeId) -> bool:
        token_map = node.ring.token_map
        recovering = filter(membership.is_recovering, token_map.nodes)
        absent = {*membership.dead, *token_map.passed, *recovering}
        return (
            dead in membership.dead
            and dead not in token_map.passed
            and 2 * len(membership.dead) < len(node.ring.members)
            and (endpoint := membership.endpoint(dead)) is not None
            and membership.down_ms(endpoint) > 1_000 * (node.settings.heal_after_s + 2)
            and node.ring.view.change is None
            and node.passing.is_purge_wanted()
            and all(
                2 * len(absent.intersection(part.replicas)) < len(part.replicas)
                for replication in node.groups.replications().values()
                for part in token_map.ranges_of(dead, replication)
            )
        )

    node.passing._may_pass = may_pass  # type: ignore[method-assign]


class OutageStorm(PassingStorm):
    """One run of an `OutageScript`."""

    def __init__(self, script: OutageScript, **setup: Any) -> None:
        self._outage = script
        super().__init__(script, **setup)
        self.counters = Counters(self.ring)
        self._stalled: tuple[
            int, ...
        ] = ()  # The kinds of message that stand for long transfers.
        transmit = self.world.transmit

        def unless_stalled(source: SimEnv, peer: NodeId, message: bytes) -> None:
            if message[0] not in self._stalled:
                transmit(source, peer, message)

        self.world.transmit = unless_stalled  # type: ignore[method-assign]

    # ------------------------------------------------------------------ the ring

    def _locations(self) -> list[Location]:
        if self._outage.plot is Plot.SITE:
            return [Location(f"dc{index // 3}") for index in range(self.options.nodes)]
        return super()._locations()

    def _place_in_sites(self) -> None:
        if self._outage.plot is Plot.SITE:
            self.world.place(
                {it.settings.node: it.index // 3 for it in self.ring.machines}, SITES_MS
            )

    def _own_settings(self, machine: Machine) -> dict[str, Any]:
        copies = 5 if self._outage.plot is Plot.SITE else None
        return super()._own_settings(machine) | {"replication": copies}

    def _replication(self) -> str:
        if self._outage.plot is Plot.SITE:
            return "'class': 'NetworkTopologyStrategy', 'dc0': 3, 'dc1': 2"
        return super()._replication()

    def _prepare(self, node: Node) -> None:
        super()._prepare(node)
        if self._outage.has_careless_judges:
            pass_carelessly(node)

    def _begin(self) -> None:
        super()._begin()
        first = self.ring.machines[0]
        if self._outage.has_wide_keyspace:
            replication = {"class": "SimpleStrategy", "replication_factor": 4}
            self.rows._ask(first, f"CREATE KEYSPACE wide WITH replication = {replication}")
            self.rows._ask(first, "CREATE TABLE wide.t (k int PRIMARY KEY)")
        self.counters.are_served(first)

    def _ring_changed(self, view: RingView) -> None:
        super()._ring_changed(view)
        self.rules.allow_rollback()
        self._counts["returns with the rows"] += any(
            (each.settings.node, view.epoch) in view.returned and not is_dropping(each)
            for each in self.ring.machines
        )
        is_site_passed = all(map(self._is_passed, self.ring.machines[3:]))
        if (
            self._outage.plot is Plot.SITE
            and is_site_passed
            and not self._outage.has_careless_judges
        ):
            self.ring.complaints.append("all nodes of a site are passed")

    def _is_live(self, record: Record) -> bool:
        return COUNTER in record[0] or super()._is_live(record)

    # ------------------------------------------------------------------ faults

    def _increment_through(self, machine: Machine) -> None:
        for key in self._random.sample(self.counters.keys, 5) if machine.serves else ():
            self.counters.start(partial(self.counters.increment, machine, key))

    def _take_away(self, machines: list[Machine]) -> None:
        """Cut some nodes off or kill them, often while a transaction holds a lock on one."""
        random, bank = self._random, self.bank.bank
        self._increment_through(random.choice(self._here()))
        if random.random() < 0.6:
            for _ in range(2):
                bank.start(partial(bank.visit, Random(random.random())))
            is_locked = partial(node_of(machines[0]).indexes.locked.has_older, 1 << 62)
            self._counts["outages amid a transaction"] += self.world.run(300, is_locked)
        self._counts["overlapping outages"] += bool(self._away)
        self._counts["outages amid a transfer"] += bool(self._stalled)
        if random.random() < 0.3 * len(machines) + 0.2:
            self._cut_off(machines)
            self._later(3_000, partial(self._increment_through, machines[0]))
        else:
            self._crash(machines)

    def _hold_up(self, *kinds: int) -> None:
        self._tell(f"stalled: {[MessageType(kind).name for kind in kinds]}")
        self._stalled = kinds

    def _tempt(self) -> None:
        """Ask for a purge, and give the ring the time to pass the nodes that are away."""
        self._write_items(2)
        self._want_purge(asked_ns := self.world.now_ns)
        are_passed = self._until(lambda: all(map(self._is_passed, self._away)), OUTAGE_MS)
        if are_passed and self._random.random() < 0.4:
            self._until(lambda: self._purged_ns > asked_ns, 2 * OUTAGE_MS)
        self._pause(1_000)

    def _other_than(self, machine: Machine) -> Machine:
        return self._random.choice([each for each in self._here() if each is not machine])

    # ------------------------------------------------------------------ the plots

    def _play_episodes(self) -> None:
        plot, victim = self._outage.plot, self._random.choice(self._here())
        self._counts[f"plots {plot.name.lower()}"] += 1
        self._burst(4, 400)
        self._pause(600)
        match plot:
            case Plot.REFILL | Plot.CATCH_UP:
                self._strike_during_a_copy(victim)
            case Plot.OVERLAP:
                self._overlap()
            case Plot.RETURN | Plot.JOIN:
                self._strike_during_a_change(victim)
            case Plot.SITE:
                self._lose_a_site()
        self._recover()

    def _strike_during_a_copy(self, victim: Machine) -> None:
        self._take_away([victim])
        if self._outage.plot is Plot.REFILL:
            self._tempt()
        else:
            self._write_items(3)
            self.world.run(GROUP_LOG_MS + 1_000)  # The entries that it lacks are compacted.
        self._hold_up(SNAPSHOTS, COMPARISONS)
        self._bring_back([victim])
        self._until(lambda: victim.serves and not self._is_passed(victim), OUTAGE_MS)
        self._pause(2_000)
        self._take_away([self._other_than(victim)])
        self._tempt()

    def _overlap(self) -> None:
        random = self._random
        for _ in range(random.randint(3, 5)):
            if len(self._away) == 2 or (self._away and random.random() < 0.5):
                self._hold_up(*random.choice(((), (SNAPSHOTS,), (SNAPSHOTS, COMPARISONS))))
                self._bring_back([random.choice(self._away)])
                self.world.run(100 + random.random() * 4_000)
            else:
                self._take_away([random.choice(self._here())])
                if 2 * len(self._away) < len(self.ring.machines):
                    self._tempt()
                else:
                    self._pause(3_000)

    def _strike_during_a_change(self, victim: Machine) -> None:
        random, rules = self._random, self.rules
        if self._outage.plot is Plot.RETURN:
            self._wanted_us = inf if random.random() < 0.2 else 0
            self._take_away([victim])
            self._reach("no healing", lambda: rules.view.out)
            self._bring_back([victim])
        else:
            victim = self._add(victim, takes_place=False)
        self._reach("no change begins", lambda: rules.view.change and victim.serves, 2)
        self._hold_up(*random.choice(((COMPARISONS,),) * 4 + ((SNAPSHOTS,),)))
        self.world.run(random.choice((100, 400, 1_500, 1_500, 4_000)))
        if is_rolling_back := random.random() < 0.3:
            self._hold_up(*random.choice(((), (SNAPSHOTS,))))
            self._give_up()
            self._pause(300)
        self._counts[
            "outages amid a rollback" if is_rolling_back else "outages amid a change"
        ] += 1
        pair = [victim, self._other_than(victim)]
        count = 2 if len(self.ring.machines) > 4 and random.random() < 0.85 else 1
        self._take_away([it for it in random.sample(pair, count) if it.serves] or pair[1:])
        self._hold_up()
        # The ring's own rollback takes long, so an operator's stands in for most.
        if random.random() < 0.1:
            self._until(lambda: not rules.view.change, ROLLBACK_MS)
        elif not is_rolling_back:
            self._pause(1_000)
            self._give_up()
        self._tempt()

    def _give_up(self) -> None:
        answers: list[object] = []
        node_of(self._here()[0]).ring_changes.give_up(answers.append)
        self._until(lambda: answers, 3_000, 5)

    def _lose_a_site(self) -> None:
        site = self.ring.machines[3:]
        for machines in [site] if self._random.random() < 0.6 else [site[:1], site[1:]]:
            self._take_away(machines)
            self._tempt()
        self._hold_up(SNAPSHOTS)

    # ------------------------------------------------------------------ the end

    def _recover(self) -> None:
        """Bring all nodes back, some with a crash, and see every key served without a command."""
        random = self._random
        for machine in random.sample(self._away, len(self._away)):
            self._bring_back([machine])
            self._pause(random.choice((0, 3_000)))
            if self._is_passed(machine) and random.random() < 0.3:
                self._step(4_000, lambda it=machine: not self._is_passed(it))  # type: ignore[misc]
                self._bounce(machine, 500)
        if self._stalled:
            self._until(lambda: not self.rules.view.passed, 4_000)
            self._hold_up()
        self._wanted_us = 0
        if not self._until(self._serves_all_keys, TIMEOUT_MS, 1_000):
            raise StuckError(f"some keys are not served with all nodes back: {self._waits()}")

    def _serves_all_keys(self) -> bool:
        machine, items = self._random.choice(self.ring.living()), self.items
        return (
            self.counters.are_served(machine)
            and items.wait(partial(items.scan, machine))
            and items.wait(partial(items.read, machine, items.items))
        )

    def _end_clients(self) -> None:
        super()._end_clients()
        if not self._serves_all_keys():
            self.ring.complaints.append("some keys are not served in the liveness phase")

    def _last_purge_us(self) -> int:
        return super()._last_purge_us() if self._random.random() < 0.1 else 0  # It takes long.

    def counts(self) -> dict[str, int]:
        has_dropped = bool(self.drops.counts["live rows dropped by passing"])
        return {**super().counts(), "storms with a passed node's drop": has_dropped}


def outage_storm(seed: int) -> OutageStorm:
    return OutageStorm(outage_script(seed))
