"""The simulated network behaves as the real transport does, and an unused world is freed."""

import gc
import weakref

from anel.env import Address, NodeId
from anel.simulation.bare import Clockless
from anel.simulation.world import MS, Event, SimEnv, Weather, World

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


def test_a_clogged_link_releases_its_messages_late_and_in_order() -> None:
    world = World(1)
    one, other = linked(world)
    world.weather = Weather(delay_ms_max=20.0, reorder=0.5)
    world.clog(ONE, OTHER, world.now_ns + 3_000 * MS)
    held = [b"%d" % number for number in range(299)]
    for message in held:
        one.env.send(OTHER, message)
        world.run(10)
    other.env.send(ONE, b"back")
    world.heal()
    assert other.events == ["up"]
    world.run(11)
    one.env.send(OTHER, b"after")
    world.run(100)
    assert other.events == ["up", *held, b"after"]
    assert one.events == ["up", b"back"]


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
