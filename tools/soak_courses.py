"""What there is to soak in: courses of storms, each numbered from 0 on without end."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import count

from anel.cli.lab.sim import SimOptions
from anel.simulation.script import Fault
from anel.simulation.scripted import Scripted
from anel.simulation.storm import Verdict
from anel.simulation.storms.bucket_storm import BucketStorm
from anel.simulation.storms.conditional_storm import ConditionalVerdict
from anel.simulation.storms.service_storm import ServiceVerdict
from anel.simulation.storms.services import SERVICES
from anel.simulation.storms.swarm_script import draw_swarm_script
from tests.simulation.deadline_storm import deadline_storm
from tests.simulation.storms.backup_storm import backup_storm
from tests.simulation.storms.disk_storm import BatchStorm, batch_storm, disk_storm
from tests.simulation.storms.ending_storm import ending_storm
from tests.simulation.storms.field_storm import field_storm
from tests.simulation.storms.flush_storm import flush_storm
from tests.simulation.storms.healing_storm import healing_storm
from tests.simulation.storms.health_storm import HealthStorm, health_storm
from tests.simulation.storms.hold_storm import hold_storm
from tests.simulation.storms.link_storm import link_storm
from tests.simulation.storms.outage_storm import outage_storm
from tests.simulation.storms.partition_storm import partition_storm
from tests.simulation.storms.passing_storm import passing_storm
from tests.simulation.storms.redis_groups_storm import redis_groups_storm
from tests.simulation.storms.restore_storm import restore_storm
from tests.simulation.storms.script_storm import script_storm
from tests.simulation.storms.twin_storm import twin_storm
from tests.simulation.storms.version_storm import version_storm
from tests.simulation.storms.wide_storm import wide_storm
from tests.simulation.storms.world_storm import world_storm
from tools.soak_state import Counts

# Mostly small rings: they cost less, and have more of their nodes in trouble.
SIZES = (5, 5, 6, 5, 8, 5, 8, 5, 7, 8)  # At most eight: heartbeats grow with the square.
# A ring that changes has one more, so that a node can leave.
GROUP_SIZES = (3, 3, 4, 3, 3, 5, 3)
GROUP_STORMS = ("conditional writes", "ring changes", "lost disks", "purges")
SEEDS_FOR_A_CHAIN = 1_000  # Dozens of these will do, so no two numbers share one.
UNTOLD = ("no answer", "answered without the current value")


@dataclass(frozen=True, slots=True)
class Course:
    """Storms of one sort.

    Attributes:
        options: Gives what `anel sim` is asked for to play a number.
        count: Counts a play, but for the hours and whether it was bad.
        storm: Sets up the storm of a number, in a course that `anel sim` cannot play.
    """

    options: Callable[[int], SimOptions]
    count: Callable[[SimOptions, Scripted, Verdict], Counts]
    storm: Callable[[int], Scripted] | None = None


def plain(number: int) -> SimOptions:
    """Play each seed twice: with plain clients, and with clients that speak CQL."""
    return SimOptions(seed=number // 2, cql=number % 2 == 1)


def count_plain(options: SimOptions, _: Scripted, verdict: Verdict) -> Counts:
    """Count writes and reads."""
    return {
        "plain": not options.cql,
        "CQL": options.cql,
        "writes acknowledged": verdict.acknowledged,
        "reads": verdict.reads,
    }


def conditional(number: int) -> SimOptions:
    """Write conditionally; clients of odd seeds speak CQL."""
    return SimOptions(seed=number, cql=number % 2 == 1, conditional=True)


def count_conditional(options: SimOptions, _: Scripted, verdict: Verdict) -> Counts:
    """Count requests by their end."""
    assert isinstance(verdict, ConditionalVerdict)
    counts = verdict.counts
    ends = {
        "answered": counts.get("answered", 0),
        "unknown": counts.get("outcome unknown", 0),
        "refused": counts.get("refused, nothing was done", 0),
    }
    return {
        "seeds": 1,
        "by CQL": options.cql,
        "requests": sum(ends.values()) + sum(counts.get(name, 0) for name in UNTOLD),
        **ends,
        "not judged": counts.get("undecided", 0),
    }


def changing(number: int) -> SimOptions:
    """Change a ring of 5 to 8 nodes for 15 seconds, under each kind of clients in turn."""
    seed, kind = divmod(number, 6)
    return SimOptions(
        seed=seed,
        nodes=SIZES[seed % len(SIZES)],
        cql=kind in (1, 3) or (kind == 4 and seed % 2 == 1),
        conditional=kind in (2, 3) or (kind == 4 and seed % 4 >= 2),
        purges=kind == 4,
        routing="chord" if kind == 5 else "one-hop",
        changes=True,
        minutes=0.25,
    )


def count_changing(options: SimOptions, run: Scripted, verdict: Verdict) -> Counts:
    """Count who came and went, and what clients were told."""
    answered = 0
    if isinstance(verdict, ConditionalVerdict):
        answered = verdict.counts.get("answered", 0)
    machines, present = run.ring.machines, run.ring.present
    return {
        "seeds": 1,
        "conditional": options.conditional,
        "with purges": options.purges,
        "by Chord": options.routing == "chord",
        "came": len(machines) - run.options.nodes,
        "went": len(machines) - len(present),
        "writes acknowledged": verdict.acknowledged,
        "conditional answers": answered,
    }


def groups(number: int) -> SimOptions:
    """Play short conditional storms in turn: as drawn, with ring changes, lost disks, and purges.

    Clients take turns by seed: Redis's strings, CQL, Redis's collections.
    """
    seed, kind = divmod(number, len(GROUP_STORMS))
    return SimOptions(
        seed=number,
        nodes=GROUP_SIZES[seed % len(GROUP_SIZES)] + (GROUP_STORMS[kind] == "ring changes"),
        minutes=0.075,
        faults=(Fault.CRASHES, Fault.DISK) if GROUP_STORMS[kind] == "lost disks" else None,
        cql=seed % 3 == 1,
        conditional=True,
        collections=seed % 3 == 2,
        changes=GROUP_STORMS[kind] == "ring changes",
        purges=GROUP_STORMS[kind] == "purges",
    )


def count_groups(options: SimOptions, run: Scripted, verdict: Verdict) -> Counts:
    """Count storms by their kind, and requests by their end."""
    counts = count_conditional(options, run, verdict)
    kept = ("requests", "answered", "unknown", "refused", "not judged")
    return {GROUP_STORMS[options.seed % len(GROUP_STORMS)]: 1} | {k: counts[k] for k in kept}


def buckets(number: int) -> SimOptions:
    """Use buckets for ten seconds; the rings of odd seeds change."""
    return SimOptions(seed=number, minutes=1 / 6, buckets=True, changes=number % 2 == 1)


def count_buckets(options: SimOptions, run: Scripted, verdict: Verdict) -> Counts:
    """Count writes, reads, and how many of these saw a conflict."""
    assert isinstance(run, BucketStorm)
    return {
        "seeds": 1,
        "changing": options.changes,
        "writes acknowledged": verdict.acknowledged,
        "reads": verdict.reads,
        "of several values": run.record.siblings,
        "purged rows": run.removed,
    }


def service(name: str, number: int) -> SimOptions:
    """Play a storm over a door's API; of ten storms, two change their ring and one purges."""
    changes = number % 10 in (4, 7)
    options = SimOptions(
        seed=number,
        nodes=GROUP_SIZES[number % len(GROUP_SIZES)] + changes,
        changes=changes,
        purges=number % 10 == 9,
    )
    setattr(options, name, True)
    return options


def count_service(options: SimOptions, _: Scripted, verdict: Verdict) -> Counts:
    """Count what the requests went through."""
    assert isinstance(verdict, ServiceVerdict)
    kinds = {"seeds": 1, "changing": options.changes, "with purges": options.purges}
    return {**kinds, **verdict.counts}


def swarm(number: int) -> SimOptions:
    """Let the seed draw everything."""
    return SimOptions(seed=number, swarm=True)


def chains(number: int) -> SimOptions:
    """Play a swarm storm whose ring changes, and has a chain of tokens or converts to one.

    In every second one the nodes name their machines.
    """
    scripts = map(draw_swarm_script, count(number * SEEDS_FOR_A_CHAIN))
    changing = (each for each in scripts if each.has_chain and each.changes)
    return swarm(next(each.seed for each in changing if each.machines or number % 2 == 0))


def count_swarm(_options: SimOptions, run: Scripted, verdict: Verdict) -> Counts:
    """Count the work of each workload, and what the ring went through."""
    assert isinstance(verdict, ServiceVerdict)
    return {"changing": run.script.changes, "with purges": run.script.purges, **verdict.counts}


def count_backups(_options: SimOptions, run: Scripted, verdict: Verdict) -> Counts:
    """Count what the backups or restores went through."""
    assert isinstance(verdict, ServiceVerdict)
    return {"changing": run.script.changes, **verdict.counts}


def count_batches(_options: SimOptions, run: Scripted, _verdict: Verdict) -> Counts:
    """Count the logged batches by their end."""
    assert isinstance(run, BatchStorm)
    ends = [batch.outcome for batch in run.cql.batches]
    return {
        "changing": run.script.changes,
        "acknowledged": ends.count([True]),
        "refused": ends.count([False]),
        "unknown": ends.count([]),
    }


def count_health(_options: SimOptions, run: Scripted, _verdict: Verdict) -> Counts:
    """Count the seconds in which the verdicts were put to the test."""
    assert isinstance(run, HealthStorm)
    return {
        "storms with a long outage": run.verdicts.judged > 0,
        "seconds judged": run.verdicts.judged,
        "seconds with a detour": run.verdicts.detours,
    }


def count_healing(_options: SimOptions, _: Scripted, verdict: Verdict) -> Counts:
    """Count the absences, the ring's reactions, and what the clients did meanwhile."""
    assert isinstance(verdict, ServiceVerdict)
    return {**verdict.counts}


COURSES = {
    "swarm": Course(swarm, count_swarm),
    "chains": Course(chains, count_swarm),
    "plain": Course(plain, count_plain),
    "conditional": Course(conditional, count_conditional),
    "changes": Course(changing, count_changing),
    "groups": Course(groups, count_groups),
    "buckets": Course(buckets, count_buckets),
    **{name: Course(partial(service, name), count_service) for name in SERVICES},
    "backups": Course(SimOptions, count_backups, backup_storm),
    "twins": Course(SimOptions, count_backups, twin_storm),
    "disks": Course(SimOptions, count_backups, disk_storm),
    "disk-batches": Course(SimOptions, count_batches, batch_storm),
    "health": Course(SimOptions, count_health, health_storm),
    "healing": Course(SimOptions, count_healing, healing_storm),
    "redis-groups": Course(SimOptions, count_healing, redis_groups_storm),
    "endings": Course(SimOptions, count_healing, ending_storm),
    "passing": Course(SimOptions, count_healing, passing_storm),
    "outages": Course(SimOptions, count_healing, outage_storm),
    "scripts": Course(SimOptions, count_service, script_storm),
    "links": Course(SimOptions, count_service, link_storm),
    "holds": Course(SimOptions, count_service, hold_storm),
    "flushes": Course(SimOptions, count_service, flush_storm),
    "deadlines": Course(SimOptions, count_service, deadline_storm),
    "fields": Course(SimOptions, count_service, field_storm),
    "partitions": Course(SimOptions, count_service, partition_storm),
    "wide": Course(SimOptions, count_service, wide_storm),
    "restores": Course(SimOptions, count_backups, restore_storm),
    "versions": Course(SimOptions, count_backups, version_storm),
    "world": Course(SimOptions, count_plain, world_storm),
}
