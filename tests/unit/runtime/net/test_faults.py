"""Links that deliver late or lose messages when told to, over real sockets."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random

from anel.runtime.env import RuntimeEnv
from anel.runtime.net.faults import Faults, FaultyTransport, read_faults
from tests.unit.runtime.world import Peer, until

MESSAGE = b"\x10" + bytes(8)


class FaultyPeer(Peer):
    """A peer whose links can be told to misbehave."""

    def __init__(self, loop: asyncio.AbstractEventLoop, index: int) -> None:
        super().__init__(loop, index)
        self.faulty = FaultyTransport(loop, lambda: self.hello, Random(index))
        self.transport = self.faulty
        self.env = RuntimeEnv(loop, self.transport)


@asynccontextmanager
async def linked(
    loop: asyncio.AbstractEventLoop,
) -> AsyncIterator[tuple[FaultyPeer, FaultyPeer]]:
    one, two = FaultyPeer(loop, 1), FaultyPeer(loop, 2)
    try:
        for peer in (one, two):
            await peer.start()
        one.env.learn(two.id, two.address)
        await until(lambda: one.up and two.up)
        yield one, two
    finally:
        for peer in (one, two):
            peer.transport.close()
        await asyncio.sleep(0.01)


def test_late_messages_arrive_in_order_also_with_those_sent_after_the_fault(
    loop: asyncio.AbstractEventLoop,
) -> None:
    async def scenario() -> None:
        async with linked(loop) as (one, two):
            began = loop.time()
            one.faulty.delay_ms = 40
            sent = [MESSAGE + b"%d" % number for number in range(20)]
            for number, message in enumerate(sent):
                if number == 10:
                    one.faulty.delay_ms = 0
                assert one.env.send(two.id, message)
            await until(lambda: len(two.received) == len(sent))
            assert [message for _, message in two.received] == sent
            assert loop.time() - began >= 0.04

    loop.run_until_complete(scenario())


def test_lost_messages_are_taken_and_never_arrive(loop: asyncio.AbstractEventLoop) -> None:
    async def scenario() -> None:
        async with linked(loop) as (one, two):
            one.faulty.drop = 0.5
            assert all(one.env.send(two.id, MESSAGE) for _ in range(200))
            one.faulty.drop = 0.0
            assert one.env.send(two.id, MESSAGE + b"last")
            await until(lambda: two.received and two.received[-1][1][9:] == b"last")
            assert 50 < len(two.received) < 150

    loop.run_until_complete(scenario())


def test_faults_are_read_from_json() -> None:
    assert read_faults(b'{"delay_ms": 5, "cut": ["ab"]}') == Faults(cut=("ab",), delay_ms=5)
