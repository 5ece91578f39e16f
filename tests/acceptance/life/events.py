"""The events of ordinary life, none of which may lose anything."""

import shutil
import time

from tests.acceptance.life import actions
from tests.process.kit.waiting import wait_until

_RETURN_METRICS = "anel_nodes_passed", "anel_serial_rows_lacking"
_PURGED_MS = 300_000  # The first purge waits until the ring has been at rest for a minute.


def restart(life):
    life.start()


def kill(life):
    """Kill all nodes at once."""
    life.ring.kill(*life.ring.members)
    life.ring.start(*life.ring.members)


def refill(life, node=None):
    node = life.ring.members[0] if node is None else node
    life.ring.kill(node)
    shutil.rmtree(life.store(node))
    life.ring.start(node)


def lose_each_disk(life):
    """Afterwards no copy is left that a client's write has made."""
    for node in life.ring.members:
        refill(life, node)


def join(life):
    actions.add(life)


def leave(life):
    life.succeed("leave", life.ring.members.pop(0))


def replace(life):
    life.ring.kill(dead := life.ring.members[0])
    life.succeed("replace", dead)
    life.settle()


def pass_node(life):
    """Kill the last node, and purge without it, so that it drops its serial rows when it returns."""
    ring = life.ring
    ring.kill(ring.members.pop())
    ring.anel("ring", "--resume-healing")
    ring.anel("reclaim")
    wait_until(lambda: ring.metric(ring.members[0], "anel_nodes_passed"))
    ring.anel("ring", "--suspend-healing", "1d")


def heal(life):
    """Kill a node, and wait until the others have copied its rows by themselves."""
    life.ring.anel("ring", "--resume-healing")
    life.ring.lose(life.ring.members[1])
    life.ring.anel("ring", "--suspend-healing", "1d")


def come_back(life):
    ring = life.ring
    (node,) = set(life.nodes) - set(ring.members)
    ring.get_back(node)
    wait_until(
        lambda: not any(ring.metric(node, name) for name in _RETURN_METRICS),
        within_ms=ring.timeout_ms,
    )


def purge(life):
    """Wait until all that was written so far has met a purge; the ring must purge often."""
    ring, changed_s = life.ring, time.time()

    def is_purged():
        time.sleep(0.5)  # Rendering the metrics more often would slow the nodes down.
        return all(
            ring.metric(node, "anel_purged_to_seconds") > changed_s for node in ring.members
        )

    wait_until(is_purged, within_ms=_PURGED_MS)
    assert all(ring.metric(node, "anel_purge_removed_total") for node in ring.members)
