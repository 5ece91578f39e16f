"""The simulated network behaves as the real transport does, and an unused world is freed."""

import gc
import weakref

from anel.env import Address, NodeId
from anel.simulation.bare import Clockless
from anel.simulation.world import MS, Event, SimEnv, World

ONE, OTHER = NodeId(b"one"), NodeId(b"other")


class Recorder(Clockless):
    """A node that records what the world tells it."""

    def __init__(self, world: World, node: NodeId) -> None:
        self.env = SimEnv(world, node, (node.decode(), 1))
        self.env.node = self
        self.events: list[str | bytes] = []
        world.attach(self.env)

    def link_up(self, peer: NodeId, address: Address) -> None:
        self.events.append("up")

    def link_down(self, peer: NodeId) -> None:
        self.events.append("down")

    def receive(self, peer: NodeId, message: bytes) -> None:
        self.events.append(message)


def linked(world: World) -> tuple[Recorder, Recorder]:
    one, other = Recorder(world, ONE), Recorder(world, OTHER)
    one.env.learn(OTHER, other.env.address)
    world.run(100)
    return one, other


def test_a_node_that_stood_still_hears_of_a_broken_link_before_the_next_one() -> None:
    world = World(1)
    one, other = linked(world)
    one.env.stall(1_000 * MS)
    world.detach(other.env)
    world.run(100)
    Recorder(world, OTHER)
    world.run(2_000)
    assert one.events == ["up", "down", "up"]


class Ticking:
    """Something that keeps its timer, as nodes do."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.timer: Event = world.schedule(1, self.tick)

    def tick(self) -> None:
        self.timer = self.world.schedule(1, self.tick)


def test_what_keeps_a_timer_is_collected_with_its_world() -> None:
    ticking = Ticking(World(1))
    watched = weakref.ref(ticking)
    del ticking
    gc.collect()
    assert watched() is None
