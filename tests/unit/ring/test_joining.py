"""Joining: a node founds a ring, or its log lets it in, and a refusal says what to do."""

from dataclasses import replace

import pytest

from anel.data.token import leaf_end
from anel.env import NodeId
from anel.internode.messages import REPLY, MessageType, pack_control, request_of
from anel.node.node import Node
from anel.node.settings import NodeSettings
from anel.ring.joining import FORGOTTEN
from anel.ring.ring import Pulled
from anel.simulation.ring import TIMING, Machine, SimulatedRing, view_of
from anel.simulation.world import World


class Newcomers:
    """Machines that found rings and join them by themselves."""

    def __init__(self) -> None:
        self.world = World(5)
        self.ring = SimulatedRing(self.world, 1, view=view_of(self.world, 1))
        self.ring.machines.clear()

    def add(
        self,
        *seeds: int,
        tokens: tuple[int, ...] = (),
        node: int | None = None,
        port: int | None = None,
    ) -> Machine:
        """Start a machine that knows these others."""
        index = len(self.ring.machines)
        settings = NodeSettings(
            node=NodeId(b"%016d" % (index + 1 if node is None else node)),
            generation=0,
            address=("node", 7000 + (index if port is None else port)),
            seeds=tuple(("node", 7000 + seed) for seed in seeds),
            tokens=tokens,
            timing=TIMING,
        )
        return self.ring.join(settings)

    def stable(self, members: int) -> None:
        """Wait until so many nodes are members, and nothing changes any more."""

        def is_stable() -> bool:
            views = [node.ring.view for node in map(node_of, self.ring.machines) if is_in(node)]
            return all(
                view == views[0] and len(view.members) == members and view.change is None
                for view in views
            ) and len(views) == len(self.ring.machines)

        assert self.world.run(60_000, is_stable)

    def refusal(self, machine: Machine) -> str:
        """Wait until a machine is refused for good; tell why."""
        node = node_of(machine)
        assert self.world.run(60_000, lambda: node.refused is not None)
        assert not node.ring.is_formed
        return str(node.refused)


def node_of(machine: Machine) -> Node:
    assert machine.node is not None
    return machine.node


def is_in(node: Node) -> bool:
    return node.ring.is_formed


@pytest.fixture
def town() -> Newcomers:
    town = Newcomers()
    town.add()
    town.stable(1)
    return town


def test_a_first_node_founds_a_ring_of_one(town: Newcomers) -> None:
    ring = node_of(town.ring.machines[0]).ring
    assert ring.epoch == 1
    assert ring.replicas(5, 3) == (ring.self_id,)


def test_nodes_that_join_one_after_another_share_one_view(town: Newcomers) -> None:
    for count in range(2, 5):
        town.add(0)
        town.stable(count)
    view = node_of(town.ring.machines[3]).ring.view
    assert all(len(member.tokens) == 16 for member in view.members)


def test_an_answer_that_a_newcomer_cannot_read_is_told_and_asked_for_again(
    town: Newcomers,
) -> None:
    first = node_of(town.ring.machines[0])
    serve = first.handlers[MessageType.RING_PULL]

    def answer_as_a_later_release(peer: NodeId, message: bytes) -> None:
        kind = MessageType.RING_PULL | REPLY
        first.env.send(peer, pack_control(kind, request_of(message), Pulled(b"\x7f")))

    first.handlers[MessageType.RING_PULL] = answer_as_a_later_release
    newcomer = node_of(town.add(0)).joining
    assert town.world.run(10_000, lambda: "ring format 127" in newcomer.waiting_for)
    first.handlers[MessageType.RING_PULL] = serve
    town.stable(2)


def test_nodes_that_join_at_once_are_one_change(town: Newcomers) -> None:
    for _ in range(4):
        town.add(0)
    town.stable(5)
    assert node_of(town.ring.machines[0]).ring.epoch == 3


def test_keyspace_redis_has_more_copies_as_the_ring_grows(town: Newcomers) -> None:
    for count in (2, 3, 4):
        town.add(0)
        town.stable(count)
        for machine in town.ring.machines:
            redis = node_of(machine).schema.keyspace("redis")
            assert redis is not None
            assert redis.replication_factor == min(3, count)


def test_a_newcomer_knows_the_tables_before_it_is_asked_for_rows(town: Newcomers) -> None:
    made: list[object] = []
    node_of(town.ring.machines[0]).schema.create_keyspace("shop", 1, done=made.append)
    assert town.world.run(10_000, lambda: made == [None])
    newcomer = node_of(town.add(0))
    known: list[object] = []
    newcomer.ring.listeners.append(lambda _: known.append(newcomer.schema.keyspace("shop")))
    town.stable(2)
    assert known[0] is not None


def test_configured_tokens_are_taken(town: Newcomers) -> None:
    tokens = (leaf_end(1), leaf_end(9_000))
    joined = town.add(0, tokens=tokens)
    town.stable(2)
    member = node_of(joined).ring.view.member(joined.settings.node)
    assert member is not None
    assert member.tokens == tokens


def test_a_token_already_taken_is_refused(town: Newcomers) -> None:
    taken = node_of(town.ring.machines[0]).ring.view.members[0].tokens[:1]
    assert "change `tokens`" in town.refusal(town.add(0, tokens=taken))


def test_a_token_inside_a_leaf_is_refused(town: Newcomers) -> None:
    assert "not the end of a leaf" in town.refusal(town.add(0, tokens=(5,)))


def test_a_copied_data_folder_is_refused(town: Newcomers) -> None:
    town.add(0)
    town.stable(2)
    town.ring.crash(1)
    assert "data folder copied" in town.refusal(town.add(0, node=2))


def test_the_address_of_a_member_is_refused(town: Newcomers) -> None:
    town.add(0)
    town.stable(2)
    town.ring.crash(1)
    assert "another address" in town.refusal(town.add(0, port=1))


def test_an_address_is_free_once_its_member_listens_elsewhere(town: Newcomers) -> None:
    moved = town.add(0)
    town.stable(2)
    town.ring.crash(1)
    moved.settings = replace(moved.settings, address=("node", 7050))
    town.ring.start(1)
    members = node_of(town.ring.machines[0]).membership

    def has_moved() -> bool:
        endpoint = members.endpoint(moved.settings.node)
        return endpoint is not None and endpoint.address == moved.settings.address

    assert town.world.run(60_000, has_moved)
    town.add(0, port=1)
    town.stable(3)


def test_seeds_of_two_rings_are_refused(town: Newcomers) -> None:
    town.add()
    town.world.run(2_000)
    assert "different rings" in town.refusal(town.add(0, 1))


def test_a_joiner_waits_for_a_seed_that_has_a_ring(town: Newcomers) -> None:
    town.ring.crash(0)
    joined = town.add(0)
    town.world.run(5_000)
    assert "no seed answers" in node_of(joined).joining.waiting_for
    assert "check that a seed runs" in node_of(joined).joining.waiting_for
    town.ring.start(0)
    town.stable(2)


def test_a_node_that_lost_its_ring_with_its_disk_waits_to_be_called(town: Newcomers) -> None:
    town.ring.lose_disk(0)
    town.world.run(2_000)
    assert node_of(town.ring.machines[0]).joining.waiting_for == FORGOTTEN
