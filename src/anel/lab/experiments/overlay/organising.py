"""Simulated networks of `Organiser` nodes, with real messages, loss and churn.

`Network` creates the nodes, advances time, and adds and removes nodes. `learn` opens a link
immediately, and the receiver of a message can always reply. Nodes leave without notice.
"""

from collections.abc import Sequence
from random import Random

from anel.data.timestamp import FrameClock
from anel.env import Address, NodeId
from anel.lab.overlay.messages import Peer
from anel.lab.overlay.organiser import Manner, Organiser
from anel.lab.overlay.selection import ideal
from anel.lab.overlay.shapes import Position, Shape
from anel.simulation.bare import Clockless
from anel.simulation.world import SimEnv, Weather, World, uncollected

START_LINKS = 4  # The number of random nodes that each node knows at first.


class OpenEnv(SimEnv):
    """An environment whose links open immediately. It counts opened and closed links."""

    opened = 0
    closed = 0

    def learn(self, peer: NodeId, address: Address) -> None:
        """Open a link unless it exists."""
        if peer in self.links or peer == self.node_id:
            return
        other = self.world.env_of(peer)
        self.known[peer] = address
        if other is not None:
            self.links[peer] = other
            self.opened += 1

    def forget(self, peer: NodeId) -> None:
        """Close a link."""
        if self.links.pop(peer, None) is not None:
            self.closed += 1
        self.known.pop(peer, None)

    def take(self, peer: NodeId, message: bytes, clock: FrameClock, link_number: int) -> None:
        """Accept a message from any node, because the sender has opened the link."""
        self.known.setdefault(peer, ("", 0))
        super().take(peer, message, clock, link_number)


class Machine(Clockless):
    """Adapts an `Organiser` to be a simulated node."""

    __slots__ = ("_is_told", "organiser")

    def __init__(self, organiser: Organiser, *, is_told: bool) -> None:
        self.organiser = organiser
        self._is_told = is_told

    def receive(self, peer: NodeId, message: bytes) -> None:
        self.organiser.take(peer, message)

    def link_down(self, peer: NodeId) -> None:
        """Report a broken link, if this network reports deaths."""
        if self._is_told:
            self.organiser.lost(peer)


class Network:
    """A simulated network of `Organiser` nodes.

    Args:
        shape: The target topology.
        members: The initial positions. Each node knows some random others.
        weather: The network's delays and losses.
        deaths_are_told: A node's links break when it dies. Otherwise its peers are not told.

    Attributes:
        living: The organiser and environment of each live node, by position.
    """

    def __init__(
        self,
        shape: Shape,
        members: Sequence[Position],
        manner: Manner,
        *,
        seed: int,
        weather: Weather,
        deaths_are_told: bool = False,
    ) -> None:
        self.shape = shape
        self.manner = manner
        self._deaths_are_told = deaths_are_told
        self.random = Random(f"network/{seed}")
        self.world = World(seed)
        self.world.weather = weather
        self.living: dict[Position, tuple[Organiser, OpenEnv]] = {}
        self._born = 0
        self._opened = self._closed = 0
        peers = [self._make(position) for position in members]
        for peer in peers:
            contacts = self.random.sample(peers, START_LINKS + 1)
            others = [each for each in contacts if each is not peer]
            self.living[peer.position][0].start(others[:START_LINKS])

    def join(self, position: Position) -> None:
        """Start a new node that knows one random node."""
        contact = self.random.choice(list(self.living))
        env = self.living[contact][1]
        self._make(position)
        self.living[position][0].start([Peer(contact, env.node_id, *env.address)])

    def leave(self, position: Position) -> None:
        """Kill a node without a graceful leave."""
        _, env = self.living.pop(position)
        self._opened += env.opened
        self._closed += env.closed
        self.world.detach(env)

    def run(self, periods: float = 1) -> None:
        """Advance simulated time."""
        with uncollected():
            self.world.run(periods * self.manner.period_ms)

    def wrong(self) -> list[Position]:
        """Return the live nodes whose neighbours are not the ideal ones among live nodes."""
        wanted = ideal(self.shape, self.manner.rule, list(self.living))
        return [
            position
            for position, (organiser, _) in self.living.items()
            if sorted(organiser.neighbours()) != wanted[position]
        ]

    def periods_until_exact(self, periods_max: int) -> int | None:
        """Run until the topology is exact. Return the periods taken, or None on timeout."""
        for period in range(1, periods_max + 1):
            self.run()
            if not self.wrong():
                return period
        return None

    def connections(self) -> tuple[int, int]:
        """Return how many links were opened and closed, counted at the initiating end."""
        envs = [env for _, env in self.living.values()]
        return (
            self._opened + sum(env.opened for env in envs),
            self._closed + sum(env.closed for env in envs),
        )

    def _make(self, position: Position) -> Peer:
        self._born += 1
        env = OpenEnv(self.world, NodeId(b"%016d" % self._born), ("bare", self._born))
        host, port = env.address
        me = Peer(position, env.node_id, host, port)
        organiser = Organiser(env, me, self.shape, self.manner)
        env.node = Machine(organiser, is_told=self._deaths_are_told)
        self.world.attach_all([env])
        self.living[position] = organiser, env
        return me
