"""A link's second connection over real sockets: what takes it, and what its failures do."""

from anel.internode.handshake import Lane
from anel.internode.lanes import BULK_BYTES, Bulk
from anel.internode.messages import MessageType
from anel.limits import MIB
from anel.runtime.net import transport
from tests.unit.runtime.net.test_transport import MESSAGE, linked
from tests.unit.runtime.world import until

LARGE = bytes((MessageType.MUTATE,)) + bytes(MIB)


def lanes_into(peer):
    return {each.hello.lane: each for each in peer.transport.accepted if each.hello}


def test_only_bulk_data_opens_the_lane_and_keeps_its_order(loop, make_peer):
    async def scenario():
        one, two = await linked(make_peer)
        entry = bytes((MessageType.GROUP_APPEND,)) + bytes(2 * BULK_BYTES)
        assert one.env.send(two.id, entry)
        await until(lambda: two.received)
        assert list(lanes_into(two)) == [Lane.MAIN]
        sent = [LARGE, Bulk(MESSAGE + b"1"), LARGE + b"2", Bulk(MESSAGE + b"3")]
        assert all(one.env.send(two.id, message) for message in sent)
        await until(lambda: len(two.received) == 5)
        assert [message for _, message in two.received[1:]] == sent
        assert list(lanes_into(two)) == [Lane.MAIN, Lane.BULK]

    loop.run_until_complete(scenario())


def test_small_messages_pass_a_lane_whose_buffers_and_queue_are_full(loop, make_peer):
    async def scenario():
        one, two = await linked(make_peer)
        one.env.send(two.id, LARGE)
        await until(lambda: two.received)
        lanes_into(two)[Lane.BULK].transport.pause_reading()
        while one.env.send(two.id, LARGE):
            one.env.flush()
        assert one.env.send(two.id, MESSAGE)
        await until(lambda: (one.id, MESSAGE) in two.received)
        assert len(two.received) == 2

    loop.run_until_complete(scenario())


def test_a_broken_lane_is_reported_as_a_lost_link_and_dialled_anew(loop, make_peer):
    async def scenario():
        one, two = await linked(make_peer)
        one.env.send(two.id, LARGE)
        await until(lambda: two.received)
        lanes_into(two)[Lane.BULK].abort()
        await until(lambda: len(one.up) == 2)
        assert one.down == [two.id]
        assert one.env.send(two.id, LARGE)
        await until(lambda: len(two.received) == 2)

    loop.run_until_complete(scenario())


def test_bulk_data_takes_the_main_connection_if_the_lane_cannot_be_opened(
    loop, make_peer, monkeypatch
):
    async def scenario():
        one, two = await linked(make_peer)
        monkeypatch.setattr(transport, "ACCEPTED_MAX", 1)
        assert one.env.send(two.id, LARGE)
        await until(lambda: two.received)
        assert list(lanes_into(two)) == [Lane.MAIN]
        assert one.down == []

    loop.run_until_complete(scenario())


def test_nothing_is_written_to_a_lane_that_has_just_closed(loop, make_peer):
    async def scenario():
        one, two = await linked(make_peer)
        one.env.send(two.id, LARGE)
        await until(lambda: two.received)
        lane = list(one.transport.dialled)[-1]
        one.env.send(two.id, LARGE)
        lane.abandon()
        sent_bytes = one.transport.bytes_sent
        one.env.flush()
        assert one.transport.bytes_sent == sent_bytes
        await until(lambda: one.down)

    loop.run_until_complete(scenario())
