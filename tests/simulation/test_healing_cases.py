"""The smallest forms of faults that the healing storms have found."""

from anel.data.consistency import ConsistencyLevel
from anel.internode.messages import REPLY, MessageType, body_of, pack_control
from anel.ring.change_messages import Join, Joined, Verdict
from anel.ring.ring_view import Location
from tests.kit.ring import WAIT_MS, WholeRing, hold_up_changes


def test_a_write_at_any_is_answered_when_only_a_new_replica_has_it_and_no_hint_fits(
    monkeypatch,
):
    town = WholeRing(5, rows=20)
    town.ring.hints_bytes_max = 0
    hold_up_changes(monkeypatch)
    new = town.ring.add()
    assert town.world.run(WAIT_MS, lambda: town.ring.machines[new].serves)
    node = town.node(new)
    for index in range(new):
        town.ring.crash(index)
    assert town.world.run(WAIT_MS, lambda: not node.membership.live_peers())
    for key in town.keys:
        town.clients.write(town.ring.machines[new], key, ConsistencyLevel.ANY)
    assert town.world.run(WAIT_MS, lambda: not node.coordinator.in_flight)


def test_a_node_that_was_removed_sends_a_newcomer_to_other_members(monkeypatch):
    town = WholeRing(4, rows=0)
    town.ring.crash(0)
    assert town.world.run(WAIT_MS, lambda: not town.node(1).membership.is_alive(town.ids[0]))
    town.ask(lambda done: town.node(1).change_requests.remove(town.ids[0], done))
    town.becomes(1, 2, 3)
    town.ring.start(0)
    removed, newcomer, verdicts = town.node(0), b"%016d" % 9, []
    assert town.world.run(WAIT_MS, lambda: removed.ring.has_left)

    def send(_, message):
        if message[0] == MessageType.RING_JOIN | REPLY:
            verdicts.append(body_of(message, Joined).verdict)

    monkeypatch.setattr(removed.env, "send", send)
    wish = Join(removed.ring.view.ring_id, newcomer, ("node", 7009), *Location(), (), 1)
    removed.receive(newcomer, pack_control(MessageType.RING_JOIN, 1, wish))
    assert town.world.run(WAIT_MS, lambda: bool(verdicts))
    assert verdicts == [Verdict.BUSY]
