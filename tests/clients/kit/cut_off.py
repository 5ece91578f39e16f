"""Cuts one node off from its ring, while its clients still reach it."""

import time
from collections.abc import Callable

from anel.testing.local_ring import LocalRing

TIMEOUT_S = 120


def cut_off(ring: LocalRing, index: int) -> None:
    """Cut a node off, and wait until each side takes the other for dead."""
    lone = ring.nodes[index]
    others = [node for node in ring.nodes if node is not lone]
    ring.partition({index}, {node.index for node in others})
    pairs = [pair for other in others for pair in ((lone, other), (other, lone))]
    assert ring.until(
        lambda: not any(one.server.node.membership.is_alive(two.id) for one, two in pairs),
        TIMEOUT_S,
    )


def eventually(attempt: Callable[[], object], *errors: type[Exception]) -> None:
    """Repeat an attempt until it returns something true; it may raise the errors meanwhile."""
    deadline_s = time.monotonic() + TIMEOUT_S
    while True:
        try:
            if attempt():
                return
            assert time.monotonic() < deadline_s, "it never succeeded"
        except errors:
            if time.monotonic() > deadline_s:
                raise
        time.sleep(0.05)
