"""A harmless message between nodes, such as any later change may add."""

from random import Random

import pytest

from anel.env import NodeId
from anel.internode.messages import REPLY, MessageType
from anel.simulation.world import SimEnv

SHARE = 0.2  # Of all messages, so many are followed by the harmless one.
# The reply to request 0, for which nobody waits.
HARMLESS = bytes([MessageType.PING | REPLY]) + bytes(8)


def add_harmless_message(patch: pytest.MonkeyPatch, variant: int) -> None:
    """Make nodes send a message that changes nothing, and draw a random number for it.

    That shifts the delay and the loss of every later message, and every random choice of a node.
    """
    send, random = SimEnv.send, Random(variant)

    def send_more(env: SimEnv, peer: NodeId, message: bytes) -> bool:
        is_sent = send(env, peer, message)
        if random.random() < SHARE:
            env.random.random()
            send(env, peer, HARMLESS)
        return is_sent

    patch.setattr(SimEnv, "send", send_more)
