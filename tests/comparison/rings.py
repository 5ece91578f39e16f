"""Draws a kind of ring from a seed, and starts it as `anel up` does for a user."""

import json
import os
import random
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from tests.acceptance.ring import Ring
from tests.comparison import thresholds
from tests.comparison.launcher import sitecustomize

# Nodes and copies. Seeds take them in turn, so any five in a row have them all, the usual one twice.
SHAPES = ((1, 1), (3, 3), (3, 1), (5, 3), (3, 3))
# Of each ten. Both shapes with more nodes than copies thus take turns in either way.
_SEEDS_WITH_MANY_GROUPS = (2, 8, 9)


@dataclass(frozen=True)
class Kind:
    """The settings of a ring, and the thresholds that are shrunk in its processes."""

    nodes: int
    copies: int
    durability: str
    group_layout: str
    redis_database_0: str
    resp_consistency: str
    has_bundles: bool
    thresholds: Mapping[str, int]
    has_ordered_pipelines: bool = True
    redis_groups: str = "one"

    @property
    def options(self) -> list[str]:
        """The options of `anel up`, apart from the number of nodes."""
        return (
            f"--replication {self.copies} --group-layout {self.group_layout} "
            f"--durability {self.durability} --redis-database-0 {self.redis_database_0} "
            f"--redis-groups {self.redis_groups}"
        ).split()

    @property
    def variables(self) -> dict[str, str]:
        """The settings that have no option."""
        return {
            "ANEL_RESP_CONSISTENCY": self.resp_consistency,
            "ANEL_BUNDLES": str(self.has_bundles).lower(),
        } | ({} if self.has_ordered_pipelines else {"ANEL_RESP_ORDERED_PIPELINES": "false"})

    def __str__(self) -> str:
        variables = " ".join(f"{name}={value}" for name, value in self.variables.items())
        return f"{variables} anel up --nodes {self.nodes} {' '.join(self.options)}"


def draw(seed: int) -> Kind:
    chance = random.Random(f"ring {seed}")
    nodes, copies = SHAPES[seed % len(SHAPES)]
    # Reads below QUORUM may be stale, unless there is only one copy.
    levels = ("QUORUM", "QUORUM", "QUORUM", "ONE" if copies == 1 else "ALL")
    return Kind(
        nodes,
        copies,
        durability=chance.choice(("group", "group", "periodic", "none")),
        group_layout=chance.choice(("per-set", "per-set", "per-primary")),
        redis_database_0=chance.choice(("spread", "spread", "spread", "single")),
        resp_consistency=chance.choice(levels),
        has_bundles=chance.random() < 0.75,
        thresholds=thresholds.draw(seed),
        has_ordered_pipelines=chance.random() < 0.5,
        redis_groups="many" if seed % 10 in _SEEDS_WITH_MANY_GROUPS else "one",
    )


def ring_of(kind: Kind, data: Path, sources: Path) -> Ring:
    """Return a ring that runs `sources`; entering it starts it."""
    launcher = Path(sitecustomize.__file__).parent
    paths = [str(launcher), str(sources), *filter(None, [os.environ.get("PYTHONPATH")])]
    variables = {
        **kind.variables,
        "PYTHONPATH": os.pathsep.join(paths),
        sitecustomize.VARIABLE: json.dumps(thresholds.by_module(kind.thresholds)),
    }
    return Ring(data, kind.nodes, *kind.options, has_roles=False, **variables)
