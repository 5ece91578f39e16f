"""Rings of the product's own membership in the imagined world, and what they are watched for.

    SwimRing        many nodes that run `Membership` and nothing else, as if for hours
    WithoutGossip   the membership without its anti-entropy
    PlainSwim       the membership without Lifeguard: no doubt of oneself, no word to the
                    suspect; one fixed wait, if its timing has one

Source: SWIM (DSN 2002); Lifeguard (DSN 2018), which says what it adds to which part of SWIM.
"""

from collections.abc import Callable

from anel.env import Address, NodeId
from anel.internode.messages import REPLY, MessageType, request_of
from anel.internode.requests import Requests
from anel.membership.detector import Detector
from anel.membership.endpoint import News
from anel.membership.membership import Membership
from anel.membership.suspicion import LocalHealth
from anel.membership.timing import Timing
from anel.ring.ring_view import Location, Member, RingView
from anel.simulation.bare import Clockless, bare_id
from anel.simulation.world import SimEnv, World


class CountingEnv(SimEnv):
    """An environment that counts what it sends."""

    messages = 0
    bytes_sent = 0

    def send(self, peer: NodeId, message: bytes) -> bool:
        """Count and send."""
        self.messages += 1
        self.bytes_sent += len(message)
        return super().send(peer, message)


class WatchedDetector(Detector):
    """A detector that tells when a probe of a member begins.

    Attributes:
        when_probed: Told the member.
    """

    when_probed: Callable[[NodeId], None] | None = None

    def probe(self, target: NodeId) -> None:
        """Tell, and probe."""
        if self.when_probed is not None:
            self.when_probed(target)
        super().probe(target)


class SwimNode(Clockless):
    """A node that runs membership alone.

    Attributes:
        number: Which.
        membership: Its membership.
        env: Its environment.
        is_silent: It answers no probe.
    """

    is_silent = False

    def __init__(
        self, world: World, number: int, timing: Timing, make: type[Membership]
    ) -> None:
        self.number = number
        address: Address = ("swim", number)
        self.env = CountingEnv(world, bare_id(number), address)
        self.env.node = self
        self.requests = Requests(self.env)
        self.membership = make(
            self.env,
            self.requests,
            node=bare_id(number),
            address=address,
            generation=1,
            timing=timing,
        )
        self.detector = WatchedDetector(self.env, self.requests, self.membership, timing)
        self.membership.detector = self.detector

    def receive(self, peer: NodeId, message: bytes) -> None:
        """Hand one message to whom it is for."""
        kind = message[0]
        if self.is_silent and kind in {MessageType.PING, MessageType.PING_REQUEST}:
            return
        if kind & REPLY:
            self.requests.reply(peer, request_of(message), message)
        elif kind == MessageType.PING:
            self.membership.on_ping(peer, message)
        elif kind == MessageType.PING_REQUEST:
            self.membership.on_ping_request(peer, message)
        else:
            self.membership.on_gossip(peer, message)

    def link_up(self, peer: NodeId, address: Address) -> None:
        """Tell membership."""
        self.membership.link_up(peer, address)

    def link_down(self, peer: NodeId) -> None:
        """Tell what waits, then membership."""
        self.requests.link_down(peer)
        self.membership.link_down(peer)


class SwimRing:
    """Nodes that know each other since long.

    Args:
        count: How many.
        seed: Of all chance.
        timing: Periods and waits.
        make: The membership to run.

    Attributes:
        world: Where they are.
        nodes: By number.
    """

    def __init__(
        self,
        count: int,
        seed: int,
        timing: Timing | None = None,
        make: type[Membership] = Membership,
    ) -> None:
        self.timing = timing or Timing()
        self.world = World(seed)
        self.world.has_old_links = True
        self.nodes = [SwimNode(self.world, n, self.timing, make) for n in range(count)]
        self.world.attach_all(node.env for node in self.nodes)
        members = tuple(Member(bare_id(n), ("swim", n), Location(), (n,)) for n in range(count))
        # Not by `ring_view`: nothing here needs a ring to be within NODES_MAX.
        view = RingView(bytes(16), 1, members)
        for node in self.nodes:
            node.membership.ring_changed(view)
        self._acquaint()
        for node in self.nodes:
            node.membership.start()

    def run(self, duration_ms: float) -> None:
        """Let time pass."""
        self.world.run(duration_ms)

    def sent(self) -> tuple[int, int, int]:
        """Count so far: messages of detectors, of gossip, and bytes."""
        detectors = sum(node.detector.messages for node in self.nodes)
        messages = sum(node.env.messages for node in self.nodes)
        return detectors, messages - detectors, sum(node.env.bytes_sent for node in self.nodes)

    def silence(self, node: NodeId, *, is_silent: bool) -> None:
        """Let a node answer no probe, or again."""
        self.nodes[int(node)].is_silent = is_silent

    def hold(self, number: int, until_ns: int) -> None:
        """Hold all that a node sends and is sent until then; its timers run."""
        own = bare_id(number)
        for other in self.nodes:
            if other.number != number:
                self.world.clog(own, other.env.node_id, until_ns)
                self.world.clog(other.env.node_id, own, until_ns)

    def _acquaint(self) -> None:
        # As after hours: everyone knows everyone's states. A thousand nodes that learn them
        # one from another take a million deltas; here they share one dict each.
        owns = [node.membership.own for node in self.nodes]
        for node in self.nodes:
            for own in owns:
                known = node.membership.endpoint(own.node)
                assert known is not None
                if known is not own:
                    known.generation, known.version = own.generation, own.version
                    known.states, known.versions = own.states, own.versions


class Undoubting(LocalHealth):
    """A node that never doubts itself."""

    def worse(self) -> None:
        """Blame others."""


class WithoutGossip(Membership):
    """Probes, and news that ride on them, and nothing else."""

    def _gossip_with(self, peer: NodeId) -> None:
        """Keep quiet."""


class PlainSwim(Membership):
    """SWIM with suspicion, as before Lifeguard; its timing should have one fixed wait."""

    def start(self) -> None:
        """Begin without doubt of oneself."""
        self.detector.health = Undoubting()
        super().start()

    def news_for(self, peer: NodeId, about: NodeId | None = None) -> list[News]:
        """Choose only what is new: nobody is told what is held against it ("buddy")."""
        del peer, about
        return self._rumours.take(len(self._known))

    def _tell_at_once(self, suspect: NodeId, news: News) -> None:
        """Leave it to the news that rides on probes and gossip."""
