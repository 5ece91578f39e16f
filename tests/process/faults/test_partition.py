"""Two nodes' links while the network between them takes nothing, and after.

In a network of their own, whose only interface goes down: no socket is told, as when a switch
fails. Faults in the process (`Transport.block`) close connections, and so cannot show this.
"""

import asyncio
import subprocess
import sys
import time

from anel.runtime.loop import new_event_loop
from tests.process.kit.waiting import HANG_SECONDS
from tests.unit.runtime.world import Peer, until

MESSAGE = b"\x10" + bytes(8)
PARTED_S = 14.0
OWN_NETWORK = ["unshare", "--net"]


def bring(state: str) -> None:
    subprocess.run(["ip", "link", "set", "lo", state], check=True)


async def scenario() -> float:
    """Part two peers; tell how long after the partition a message arrives."""
    loop = asyncio.get_running_loop()
    one, two = Peer(loop, 1), Peer(loop, 2)
    for peer in (one, two):
        await peer.start()
    one.env.learn(two.id, two.address)
    two.env.learn(one.id, one.address)
    await until(lambda: one.up and two.up)
    bring("down")
    end_s = time.monotonic() + PARTED_S
    while time.monotonic() < end_s:
        one.env.send(two.id, MESSAGE)
        await asyncio.sleep(0.1)
    bring("up")
    healed_s = time.monotonic()
    while not two.received:
        one.env.send(two.id, MESSAGE)
        await asyncio.sleep(0.01)
    took_s = time.monotonic() - healed_s
    for peer in (one, two):
        peer.transport.close()
    await asyncio.sleep(0.01)
    return took_s


def apart_s() -> float:
    """Play the scenario in a network of its own; tell how long the nodes stayed apart after it."""
    done = subprocess.run(
        [*OWN_NETWORK, sys.executable, "-m", __name__],
        check=True,
        capture_output=True,
        text=True,
        timeout=HANG_SECONDS,
    )
    return float(done.stdout)


def test_a_link_is_back_soon_after_the_network_is() -> None:
    # The kernel alone would take nearly as long again. A busy machine has a second try.
    assert any(apart_s() < PARTED_S / 2 for _ in range(2))


if __name__ == "__main__":
    bring("up")
    sys.stdout.write(str(new_event_loop().run_until_complete(scenario())))
