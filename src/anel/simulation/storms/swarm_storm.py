"""Swarm storms: the clients of several other storms share one ring (`swarm_script`).

Each workload is a separate storm that is given the swarm's ring. The swarm plays the faults and
the liveness phase, and the workloads supply their tables, clients and checkers.
"""

from collections import Counter
from dataclasses import asdict, fields, replace
from random import Random
from typing import Any, Unpack

from anel.data.token import leaf_end
from anel.limits import LEAVES
from anel.node.node import Node
from anel.ring.ring_view import Location, RingView
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.checkers.inspection import strays
from anel.simulation.checkers.layout import LayoutChecker
from anel.simulation.ring import Machine, SimulatedRing, view_of
from anel.simulation.script import CHANGES, Kind, Script, Step
from anel.simulation.scripted import DDL_MS_MAX, Progress, Scripted, ScriptedCql, Setup
from anel.simulation.storms.bucket_storm import BucketClients
from anel.simulation.storms.conditional_script import ConditionalScript
from anel.simulation.storms.conditional_storm import ScriptedConditional, any_scripted
from anel.simulation.storms.cql_variants import CollectionStorm, TableStorm
from anel.simulation.storms.purge_storm import PURGED_MS_MAX, Purged
from anel.simulation.storms.search_storms import IndexStorm, ViewStorm
from anel.simulation.storms.service_storm import ServiceStorm, transaction_counters
from anel.simulation.storms.services import SERVICES
from anel.simulation.storms.swarm_script import MACHINE_NAMES, SETTINGS, SwarmScript
from anel.simulation.storms.transfer_storm import TransferStorm
from anel.simulation.workloads.conditional_clients import Workload, partition_of


class ScriptedCollections(Scripted, CollectionStorm):
    """A script's run with CQL's sets and lists."""


class ScriptedTables(Scripted, TableStorm):
    """A script's run in which tables are truncated, dropped and created again."""


class ScriptedIndexes(Scripted, IndexStorm):
    """A script's run with secondary indexes."""


class ScriptedViews(Scripted, ViewStorm):
    """A script's run with materialized views."""


STORMS: dict[str, type[Scripted]] = {
    "plain": Scripted,
    "cql": ScriptedCql,
    "collections": ScriptedCollections,
    "tables": ScriptedTables,
    "indexes": ScriptedIndexes,
    "views": ScriptedViews,
    "conditional": ScriptedConditional,
    "transfers": TransferStorm,
    "buckets": BucketClients,
    **{name: storms.plain for name, storms in SERVICES.items()},
}


class SwarmStorm(ServiceStorm):
    """A run with several workloads. The arguments are those of `Scripted`.

    Attributes:
        workloads: The storms that supply the clients, by name.
    """

    def __init__(self, script: SwarmScript, **setup: Unpack[Setup]) -> None:
        self._drawn = script
        super().__init__(script, **setup)
        self.workloads = {name: _workload(name, script, self.ring) for name in script.workloads}
        for workload in self.workloads.values():
            workload.played = self.played
        if "plain" in self.workloads:  # Ring changes check these clients' acknowledged writes.
            self.clients = self.workloads["plain"].clients
        self.ring.own_settings = self._draw_settings
        self.ring.group_layout, self.ring.bundles = script.group_layout, True
        self.ring.redis_groups = script.redis_groups
        if script.guesses_wrong:
            self.ring.preparations.append(_guess_one_group)
        self._trouble_of[Kind.REGROUP] = self._regroup
        self._trouble_of[Kind.CONVERT] = self._convert
        self._wants_chain = script.is_chain
        self._layout = LayoutChecker(self.ring)
        if script.has_chain:
            self._changing.draw_newcomer = self._draw_newcomer
        self._changing.spared = 0
        self.quiet_ms = self.quiet_ms if script.is_inspected else 0
        self._counters = transaction_counters(self.ring)
        self._members = {machine.settings.node: True for machine in self.ring.machines}
        self.ring.watchers.append(self._note_members)

    def _note_members(self, node: Node) -> None:
        self._members |= {each.node: True for each in node.ring.view.members if each.tokens}

    def _ring_view(self) -> RingView:
        script = self._drawn
        return view_of(
            self.world,
            self.options.nodes,
            script.vnodes,
            locations=[*map(self._location_of, script.machines)] or self._locations(),
            machines=script.machines,
            is_chain=script.is_chain,
        )

    def _location_of(self, machine: str) -> Location:
        places = self.script.locations()
        return places[MACHINE_NAMES.index(machine) % len(places)]

    def _draw_newcomer(self, random: Random) -> dict[str, Any]:
        settings: dict[str, Any] = {"capacity": random.choice((1, 1, 1, 1, 2))}
        if self._drawn.machines:
            name = random.choice(MACHINE_NAMES)
            return settings | {"machine": name, "location": self._location_of(name)}
        if random.random() < 0.15:
            settings["tokens"] = (leaf_end(random.randrange(LEAVES)),)
        return settings | {"location": random.choice(self.script.locations())}

    def _convert(self, _: Step) -> None:
        self._wants_chain = not self._wants_chain
        self._changing.convert(self._wants_chain)

    def _draw_settings(self, machine: Machine) -> dict[str, Any]:
        random = Random(self.seed << 20 ^ machine.index << 10 ^ machine.generation)
        chosen = (SETTINGS[name] for name in self._drawn.settings if random.random() < 0.5)
        return {name: value for settings in chosen for name, value in settings.items()}

    def _regroup(self, step: Step) -> None:
        """Ask a node once to switch to the other group layout; it may refuse."""
        nodes = [each.node for each in self.ring.living() if each.node and each.serves]
        if nodes:
            node = nodes[step.number % len(nodes)]
            is_per_set = node.ring.view.has_group_per_set
            node.change_group_layout("per-primary" if is_per_set else "per-set", lambda _: None)

    def _begin(self) -> None:
        super()._begin()
        for workload in self.workloads.values():
            workload._begin()
        self.world.run(DDL_MS_MAX, self.ring.has_one_schema)

    def _play(self, step: Step) -> None:
        if step.kind is Kind.CLIENT:
            self.workloads[step.workload]._play(step)
        elif step.kind in (*CHANGES, Kind.SHRINK):
            super()._play(step)
        else:  # Faults strike the machines that are present now, including new ones.
            present = [machine.index for machine in self.ring.present]
            node, *others = dict.fromkeys(
                present[each % len(present)] for each in (step.node, *step.others)
            )
            super()._play(replace(step, node=node, others=tuple(others)))

    # ------------------------------------------------------------------ afterwards

    def _play_liveness_phase(self) -> float:
        for workload in self.workloads.values():
            workload.liveness_ns = self.world.now_ns
        return super()._play_liveness_phase()

    def _is_at_rest(self) -> bool:
        return all(workload._is_at_rest() for workload in self.workloads.values())

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        del checker  # Each workload has its own history.
        return self._layout.judge_voters() + [
            f"{name}: {complaint}"
            for name, workload in self.workloads.items()
            for complaint in workload.judge_history(HistoryChecker(workload.clients.history))
        ]

    def _inspect(self) -> list[str]:
        return super()._inspect() if self._drawn.is_inspected else strays(self.ring)

    def counts(self) -> dict[str, int]:
        counts = Counter({"writes": 0, "reads": 0, "refused": 0})
        for name, workload in self.workloads.items():
            own = workload.counts()
            counts.update({key: own[key] for key in ("writes", "reads", "refused")})
            counts[f"done by {name}"] = own["writes"] + own["reads"]
            counts.update({key: own[key] for key in ("collided", "undecided") if key in own})
        for counters in self._counters:
            counts.update(asdict(counters))
        gone = [machine.settings.node for machine in self.ring.machines if machine.is_gone]
        counts["joined"] = len(self._members) - self.options.nodes
        counts["left"] = sum(node in self._members for node in gone)
        return dict(counts) | self._layout.counts


class SwarmPurgeStorm(Purged, SwarmStorm):
    """A swarm run with purges, the last of which runs between the liveness phase and the checkers.

    The liveness phase has already compared the replicas, and the checkers see the data after that
    purge.
    """

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        nodes = [machine.node for machine in self.ring.living() if machine.node is not None]
        liveness_us = (
            self.ring.now_ms() - (self.world.now_ns - self.liveness_ns) // 1_000_000
        ) * 1000

        def has_passed() -> bool:
            return all(node.replica.bounds.dropped_to >= liveness_us for node in nodes)

        self._let_purge(1)
        is_purged = self.world.run(PURGED_MS_MAX, self._now_and_then(has_passed))
        self._let_purge(0)
        stuck = (
            [] if is_purged else [f"no purge ends: {[n.purging.waiting_for for n in nodes]}"]
        )
        return stuck + super().judge_history(checker)

    def _purged_tables(self, machine: Machine) -> list[bytes]:
        """Return no tables: the checkers write, and many rows expire long after the run."""
        return []

    def counts(self) -> dict[str, int]:
        nodes = [machine.node for machine in self.ring.living() if machine.node is not None]
        return super().counts() | {
            "purges": max((node.purging.rounds for node in nodes), default=0),
            "purged rows": sum(n.purging.removed + n.serial_purging.removed for n in nodes),
        }


def storm_of(script: Script, *, progress: Progress | None = None) -> Scripted:
    """Set up and return the storm that plays a script of any type."""
    if not isinstance(script, SwarmScript):
        return any_scripted(script, progress=progress)
    return (SwarmPurgeStorm if script.purges else SwarmStorm)(script, progress=progress)


def _guess_one_group(node: Node) -> None:
    node.groups.group_of = lambda _: 1  # type: ignore[method-assign, assignment]
    node.groups.has_one_owner = lambda _: True  # type: ignore[method-assign, assignment]


def _workload(name: str, script: SwarmScript, ring: SimulatedRing) -> Scripted:
    """Set up the storm that supplies a workload, and draw its number of keys."""
    kind, random = STORMS[name], Random(f"{script.seed} {name}")
    options = script.options
    if issubclass(kind, ServiceStorm):
        options = replace(options, keys=random.choice(kind.key_counts))
    if name == "plain" and not options.shared:
        options = replace(options, range_delete=0.0)
    common = {each.name: getattr(script, each.name) for each in fields(Script)}
    common["options"] = options
    if kind is not ScriptedConditional:
        return kind(Script(**common), ring=ring)
    chosen = random.choices(list(Workload), k=random.randint(1, 3))
    partitions = tuple(partition_of(*each) for each in enumerate(chosen))
    return kind(ConditionalScript(**common, partitions=partitions), ring=ring)
