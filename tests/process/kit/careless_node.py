"""Nodes of `anel up` with planted bugs."""

from types import SimpleNamespace

from anel.supervisors.node_shell import main as run
from tests.kit.planted_bugs import BUGS
from tests.kit.planted_losses import LOSSES


def main() -> None:
    """Run a node that acknowledges some writes and forgets them."""
    for plant in LOSSES:
        plant(setattr)
    run()


def with_bugs_of_the_storms() -> None:
    """Run a node with those of the storms' bugs that need no hard schedule."""
    for plant in BUGS:
        plant(SimpleNamespace(setattr=setattr))
    run()
