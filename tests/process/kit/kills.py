"""Nodes that are killed with -9 or stand still, and return, and what their clients may meet because of it."""

import signal
import time
from typing import NamedTuple

from tests.process.kit.live_ring import all_are_up, is_dead_for_all
from tests.process.kit.load import LOST, TIMED_OUT, Trouble
from tests.process.kit.up_process import UpProcess, anel
from tests.process.kit.waiting import wait_until

TIMEOUT_MS = 120_000  # Far above what is needed: machines that test are slow and shared.


class Kill(NamedTuple):
    """One node's absence, in monotonic seconds."""

    node: int
    killed: float
    dead: float
    up: float

    def explains(self, trouble: Trouble) -> bool:
        """Tell whether a client may have met this because of the kill."""
        if trouble.code == LOST:
            return trouble.node == self.node and trouble.began <= self.up
        in_doubt = trouble.began <= self.dead and trouble.ended >= self.killed
        return trouble.code in TIMED_OUT and in_doubt


def kill_and_return(up: UpProcess, node: int, *, by_command: bool) -> Kill:
    """Kill a node with -9, wait until the others know, start it, wait until all know."""
    where = ("--data", str(up.data))
    killed = time.monotonic()
    if by_command:
        assert anel("kill", str(node), *where).returncode == 0
    else:
        up.signal(node, signal.SIGKILL)
    wait_until(lambda: is_dead_for_all(up, node), within_ms=TIMEOUT_MS)
    dead = time.monotonic()
    back = anel("start", str(node), *where)
    assert back.returncode == 0, back.stderr
    wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
    return Kill(node, killed, dead, time.monotonic())


def stand_still(up: UpProcess, node: int) -> None:
    """Stop a node's process for a while, and wait until all are up again."""
    up.signal(node, signal.SIGSTOP)
    try:
        time.sleep(1)
    finally:
        up.signal(node, signal.SIGCONT)
    wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
