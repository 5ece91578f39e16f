"""What a door's comparison is given, and how it reports.

Each module in `doors` is one comparison, named after its file. It has

    compare(run: Run) -> int       plays one seed, and returns how many answers it compared

`compare` has a new ring to itself, apart from the data of `bystanders`. It should take some seconds
of CPU, spread its requests over the nodes, and draw all that it does from `run.random`.
"""

import random
import time
from collections.abc import Iterable
from dataclasses import dataclass
from importlib import import_module

from tests.acceptance.clients import Clients
from tests.acceptance.ring import Ring
from tests.comparison.rings import Kind

IDLE_S = 2.5  # Groups go quiet after two seconds, and `periodic` syncs after one.


class Difference(Exception):  # noqa: N818 - It is a verdict.
    """The ring answered differently from the reference.

    Args:
        what: The request and both answers.
        scenario: The few requests before it that explain it, the oldest first.
    """

    def __init__(self, what: str, scenario: Iterable[str] = ()) -> None:
        super().__init__("\n".join([*scenario, what]))


class Disturbed(Exception):  # noqa: N818 - It is a verdict.
    """A request timed out or met an election, so the seed is played again on a new ring."""


@dataclass(frozen=True)
class Run:
    """One seed of one door, on a running ring without passwords."""

    seed: int
    kind: Kind
    ring: Ring
    random: random.Random

    def address(self, port: str, node: int) -> tuple[str, int]:
        """Return a node's address for "resp", "cql", "aws", "kafka" or "http"."""
        return "127.0.0.1", self.ring.up.port(node % self.kind.nodes, port)

    def clients(self, node: int) -> Clients:
        """Return real clients of a node, to be used in a `with` block."""
        return self.ring.clients(node % self.kind.nodes)

    def threshold(self, name: str) -> int:
        """Return the value that a row of `THRESHOLDS` has in this ring."""
        module, _, constant = name.partition(":")
        usual = getattr(import_module(f"anel.{module}"), constant)
        return self.kind.thresholds.get(name, usual)

    def idle(self) -> None:
        """Leave the ring alone until its groups have gone quiet."""
        time.sleep(IDLE_S)
