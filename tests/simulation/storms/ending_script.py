"""Draws the plan of an ending storm from its seed: the ring, and what troubles its healing."""

from dataclasses import dataclass, fields, replace
from enum import Enum
from random import Random

from anel.config import GroupLayout
from anel.simulation.script import Fault
from anel.simulation.storms.service_storm import ServiceScript
from anel.simulation.storms.transfer_storm import TransferStorm
from tests.simulation.storms.healing_script import weighted

# The number of nodes at each site.
RINGS = ((4,), (4,), (5,), (5,), (5,), (3, 1), (2, 2), (3, 2), (2, 2, 1), (2, 2, 2))


class Moment(Enum):
    BEFORE = "before the loss"
    GOING_OUT = "while the node goes out"
    OUT = "after that"
    COMING_IN = "while the node comes back in"


class Trouble(Enum):
    FULL_DISK = "other files fill a disk for good"
    LARGE_PARTITION = "clients write a partition that only its present replicas have room for"
    KEYSPACE = "a keyspace of any replication is created, with or without a table"
    SUSPENSION = "healing is suspended, for seconds or for a day"
    DEATH = "another node dies"
    RESTART = "a node restarts"
    JOIN = "a machine with a large disk asks to join"


@dataclass(frozen=True, slots=True)
class EndingScript(ServiceScript):
    """The plan of an ending storm.

    Attributes:
        layout: The number of nodes at each site.
        round_trip_ms: Between two sites, or between any two nodes if there is one site.
        is_large_serial: The large partitions are those of a serial table.
        returns: The dead nodes come back.
        waits_in_full: The ten minutes at the end are played even if the ring is at rest.
    """

    layout: tuple[int, ...] = (5,)
    round_trip_ms: int = 0
    is_chain: bool = False
    group_layout: GroupLayout = "per-set"
    troubles: tuple[tuple[Moment, Trouble], ...] = ()
    is_large_serial: bool = False
    returns: bool = True
    waits_in_full: bool = False


def ending_script(seed: int) -> EndingScript:
    random = Random(f"ending {seed}")
    layout = random.choice(RINGS)
    drawn = TransferStorm.draw_script(seed, nodes=sum(layout), faults=(Fault.CLOCKS,))
    # Anti-entropy is a fifth of an idle ring's cost, and no change waits for it.
    options = replace(drawn.options, replication=3, anti_entropy=seed % 4 == 0)
    drawn = replace(drawn, options=options, sites=1, steps=())
    troubles = (
        (weighted(random, Moment, 4, 8, 1, 3), weighted(random, Trouble, 4, 4, 5, 2, 2, 1, 2))
        for _ in range(random.choice((1, 1, 2, 2, 3)))
    )
    return EndingScript(
        **{each.name: getattr(drawn, each.name) for each in fields(drawn)},
        troubles=tuple(dict.fromkeys(troubles)),
        layout=layout,
        round_trip_ms=random.choice((0, 0, 30, 150, 300)),
        is_chain=random.random() < 0.5,
        group_layout=random.choice(("per-set", "per-set", "per-primary")),
        returns=random.random() < 0.7,
        waits_in_full=random.random() < 0.01,
        is_large_serial=seed % 2 == 1,
    )
