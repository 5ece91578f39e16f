"""How the log reaches nodes that missed it, begins in old rings, and changes its voters."""

import logging
from collections.abc import Iterator
from functools import partial

import msgspec
import pytest

from anel.data.log_entry import Configuration, EntryKind, decode_snapshot
from anel.errors import LogUnavailable
from anel.internode.messages import MessageType, pack_control
from anel.metadata.log_gossip import LogReport
from anel.node.node import Node
from anel.node.settings import NodeSettings
from anel.ring.allocation import initial_tokens
from anel.ring.ring_view import Location, Member, RingView, encode, ring_view
from anel.runtime.host.languages import teach
from anel.simulation.ring import Machine, SimulatedRing
from anel.simulation.world import MS, SimEnv, World
from anel.storage.memory import MemoryStore
from tests.unit.metadata.test_log import SchemaRing, keyspace, table


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def configuration(node: Node) -> Configuration:
    assert node.log.position is not None
    return node.log.position.configuration


def view(count: int, epoch: int) -> RingView:
    members = tuple(
        Member(b"%016d" % k, ("node", 7000 + k), Location(), tuple(tokens))  # type: ignore[arg-type]
        for k, tokens in enumerate(initial_tokens(count, 4))
    )
    return ring_view(bytes(16), epoch, members)


class OldRing(SchemaRing):
    """A ring whose view is older than its log."""

    def __init__(self, count: int, epoch: int = 4) -> None:
        super().__init__(count, view(count, epoch))


def test_an_old_ring_agrees_on_where_its_log_begins_once_all_members_are_up() -> None:
    town = OldRing(3)
    town.world.run(5_000)
    assert len({configuration(town.node(number)) for number in range(3)}) == 1
    assert town.change(1, keyspace("shop")) is None
    assert town.is_one()


def test_an_old_ring_waits_for_a_member_that_may_know_of_a_log() -> None:
    town = OldRing(3)
    town.ring.crash(2)
    town.world.run(500)
    if town.node(0).log.position is None:
        town.world.run(10_000)
        assert town.positions() == [None, None]
    town.ring.start(2)
    town.world.run(10_000)
    assert town.change(0, keyspace("shop")) is None
    assert town.world.run(5_000, town.is_one)


def test_a_lost_pull_is_repeated() -> None:
    town = SchemaRing(3)
    town.change(0, keyspace("shop"))
    away = town.node(2)
    others = [town.node(number).settings.node for number in (0, 1)]
    for other in others:
        town.world.cut(other, away.settings.node)
        town.world.cut(away.settings.node, other)
    town.world.run(8_000)
    town.change(0, table("cart"))
    town.world.heal()
    assert town.world.run(20_000, town.is_one)


def test_what_makes_no_sense_in_the_order_of_things_is_asked_for() -> None:
    town = SchemaRing(3)
    for name in ("a", "b", "c", "d", "e", "f"):
        town.change(0, keyspace(name))
    report = town.node(0).log_gossip.report()
    assert report.first == 3
    assert len(report.entries) == 4
    fresh = LogReport(1, report.snapshot, True, report.entries, report.first)
    before = town.positions()
    town.node(1).receive(
        town.node(0).settings.node, pack_control(MessageType.LOG_TELL, 0, fresh)
    )
    assert town.positions() == before


def test_a_voter_that_lost_its_disk_votes_again_by_another_configuration() -> None:
    town = SchemaRing(3)
    town.change(0, keyspace("shop"))
    before = configuration(town.node(0))
    _lose_disk(town.ring, 2)
    town.world.run(20_000)
    made = configuration(town.node(0))
    assert made.number == before.number + 1
    assert made.nodes == before.nodes
    lost = town.node(2)
    store = made.store_of(lost.settings.node)
    assert store
    assert store == lost.log.store.incarnation
    assert town.is_one()
    town.ring.crash(0)  # Now it is needed.
    outcome = town.change(1, table("cart"), within_ms=30_000)
    assert outcome is None or outcome.code == "X11"
    town.ring.start(0)
    assert town.world.run(20_000, town.is_one)


def test_a_log_that_lost_a_majority_of_its_voters_refuses_at_once_and_does_not_toil() -> None:
    town = SchemaRing(3)
    town.change(0, keyspace("shop"))
    town.ring.crash(0)  # So that the first loss cannot be mended before the second.
    _lose_disk(town.ring, 1)
    town.world.run(5_000)
    _lose_disk(town.ring, 2)
    town.ring.start(0)
    town.world.run(20_000)
    rounds = [town.node(number).proposers.counters.prepares for number in range(3)]
    began_ns = town.world.now_ns
    outcome = town.change(0, table("cart"))
    assert isinstance(outcome, LogUnavailable)
    assert (outcome.required, outcome.alive) == (2, 1)
    assert town.world.now_ns - began_ns < 3_000 * MS
    town.world.run(60_000)
    after = [town.node(number).proposers.counters.prepares for number in range(3)]
    assert sum(after) - sum(rounds) < 200


def _lose_disk(ring: SimulatedRing, index: int) -> None:
    ring.crash(index)
    machine: Machine = ring.machines[index]
    machine.store = MemoryStore(lambda: ring.world.now_ns)
    machine.store.start_recovering("a test took the disk away")
    ring.start(index)


def is_ready(node: Node) -> bool:
    return node.is_ready


def test_a_ring_that_grew_by_joins_has_more_voters() -> None:
    world = World(9)
    first = SimulatedRing(world, 1)
    first.start_all()
    nodes = [first.machines[0].node]
    for number in (1, 2):
        settings = NodeSettings(
            node=b"%016d" % (50 + number),  # type: ignore[arg-type]
            generation=1,
            address=("node", 8000 + number),
            seeds=(first.machines[0].settings.address,),
        )
        env = SimEnv(world, settings.node, settings.address)
        node = Node(env, MemoryStore(lambda: world.now_ns), settings)
        env.node = node
        teach(node.programs.register_evaluator)
        world.attach(env)
        node.start()
        nodes.append(node)
        assert world.run(20_000, partial(is_ready, node))
    assert world.run(
        20_000,
        lambda: all(
            node is not None
            and node.log.position is not None
            and len(configuration(node).voters) == 3
            for node in nodes
        ),
    )
    outcomes: list[object] = []
    assert nodes[2] is not None
    nodes[2].schema.create_keyspace("shop", 1, done=outcomes.append)
    assert world.run(20_000, lambda: bool(outcomes))
    assert outcomes == [None]


def test_who_takes_up_a_place_in_the_log_has_the_ring_of_that_place() -> None:
    """Else it would propose the next view after an old one, and one epoch would have two."""
    town = SchemaRing(3)
    told_by, lacking = town.node(0), town.node(2)
    for number in (0, 1):
        town.world.cut(town.node(number).settings.node, lacking.settings.node)
    following = msgspec.structs.replace(told_by.ring.view, epoch=told_by.ring.epoch + 1)
    told_by.log.propose(EntryKind.RING, lambda _: ("again", encode(following)), lambda _: None)
    assert town.world.run(2_000, lambda: told_by.ring.epoch == following.epoch)
    assert lacking.ring.epoch < following.epoch
    # As one tells it who has come so lately that it has no entries.
    lacking.log_gossip.hear(msgspec.structs.replace(told_by.log_gossip.report(), entries=[]))
    assert lacking.log.position == told_by.log.position
    assert lacking.ring.epoch == following.epoch


def test_who_is_out_of_the_ring_goes_no_further_in_its_log() -> None:
    town = SchemaRing(3)
    leaving = town.node(2)
    others = leaving.ring.view.without(leaving.settings.node)
    leaving.log.propose(EntryKind.RING, lambda _: ("left", encode(others)), lambda _: None)
    assert town.world.run(2_000, lambda: town.node(0).ring.epoch == others.epoch)
    assert leaving.ring.has_left
    position = town.node(0).log.position
    assert position is not None
    report = leaving.log_gossip.report()
    assert decode_snapshot(report.snapshot).position.index < position.index
