"""A node that organises itself into a topology by discovery, selection and peer sampling.

Once per period, at its own random offset, a node does this::

    forget      drop the nodes that have not been heard of for too long
    sample      shuffle the random view with its oldest entry      (peer_sampling)
    discover    ask each partner for the nodes that it keeps       (discovery)
    select      offer every node heard of to the rule              (selection)

It stays linked only to the nodes that it keeps or is exchanging messages with. Nodes need no
agreement, shared rounds or ordering. A message only carries descriptors, so it may be lost,
delayed or duplicated.

Selection rules are path independent, so a node is correct once it has been offered its true
neighbours, for as long as they live. With peer sampling every live node is eventually offered
to every other, so the exact topology is reached with probability 1 and then stays. Discovery
determines how soon. Without sampling, discovery can stall, as it does with `as_printed`.

Source: the chapter's "De não estruturada a estruturada"; Voulgaris and van Steen, "Vicinity"
(Middleware 2013), for running a random and a selective layer side by side.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

import msgspec

from anel.env import Env, NodeId
from anel.lab.overlay.discovery import Asking, Discovery
from anel.lab.overlay.messages import (
    Ask,
    Message,
    Peer,
    PeerList,
    Shuffle,
    Shuffled,
    decode,
    encode,
)
from anel.lab.overlay.peer_sampling import Entry, SampleView, SamplingSize
from anel.lab.overlay.selection import Closest, PerDirection, Rule
from anel.lab.overlay.shapes import Position, Shape
from anel.limits import NS_PER_MS


@dataclass(frozen=True, slots=True)
class Manner:
    """The settings of a self-organising overlay.

    Attributes:
        rule: The selection module.
        discovery: The discovery module.
        sampling: The sizes for peer sampling, or None to disable it.
        period_ms: The interval between a node's rounds.
        age_ms_max: Descriptors older than this are dropped and not passed on.
    """

    rule: Rule = PerDirection
    discovery: Discovery = field(default_factory=Asking)
    sampling: SamplingSize | None = field(default_factory=SamplingSize)
    period_ms: int = 1_000
    age_ms_max: int = 15_000  # With 20 % of messages lost, a live neighbour is silent
    # for 15 periods once in a million times.


def as_printed() -> Manner:
    """Return the textbook's literal protocol: ask the neighbours, and keep the nearest."""
    never_ms = 1 << 40
    return Manner(Closest, Asking(is_introduced=False), sampling=None, age_ms_max=never_ms)


@dataclass(slots=True)
class _News:
    """A node's latest descriptor, and when the node was last known to be alive."""

    peer: Peer
    moment_ns: int


class Organiser:
    """A node that finds its neighbours in `shape`. All nodes must use the same `manner`."""

    __slots__ = ("_book", "_gone", "_kept", "_manner", "_me", "_sent", "_shape", "_view", "env")

    def __init__(self, env: Env, me: Peer, shape: Shape, manner: Manner) -> None:
        self.env = env
        self._me = me
        self._shape = shape
        self._manner = manner
        self._kept = manner.rule(shape, me.position)
        self._view = (
            None if manner.sampling is None else SampleView(me.position, manner.sampling)
        )
        self._sent: list[Entry] = []  # The entries of the shuffle in progress.
        self._book: dict[Position, _News] = {}
        self._gone: dict[Position, int] = {}  # When links broke; older news is ignored.

    def start(self, contacts: Sequence[Peer]) -> None:
        """Start the node's rounds, knowing `contacts`. One is enough, and some may be dead."""
        self._offer(contacts)
        if self._view is not None:
            self._view.merge(self._entries(contacts), [])
        self.env.set_timer(self.env.random.randrange(self._manner.period_ms), self._round)

    def neighbours(self) -> list[Position]:
        """Return the current neighbours."""
        return self._kept.neighbours()

    def sampled(self) -> list[Position]:
        """Return the nodes in the random view."""
        return [] if self._view is None else list(self._view.entries)

    def peer(self, position: Position) -> Peer | None:
        """Return the descriptor of a neighbour or a sampled node."""
        news = self._book.get(position)
        return None if news is None else news.peer

    def take(self, peer: NodeId, message: bytes) -> None:
        """Handle a message. Raises `RemoteProtocolError` if it is not an overlay message."""
        del peer  # The message names its sender, with position and address.
        heard = decode(message)
        sender = replace_age(heard.sender, 0)
        if sender.position == self._me.position:
            return  # Nodes at the same position ignore each other; others keep the newest.
        match heard:
            case Ask(_, peers):
                self._answer(sender)
                if self._manner.discovery.is_introduced:
                    self._offer([sender, *peers])
            case PeerList(_, peers):
                self._offer([sender, *peers])
            case Shuffle(_, peers):
                self._shuffled(sender, peers)
            case Shuffled(_, peers):
                self._merge([sender, *peers], self._sent, self._entries(peers))

    def lost(self, peer: NodeId) -> None:
        """Drop a peer whose link broke, and ignore any older news that it is alive."""
        for position in [at for at, news in self._book.items() if news.peer.name == peer]:
            self._gone[position] = self.env.now_ns()
            self._drop(position)

    # ------------------------------------------------------------------------- a round

    def _round(self) -> None:
        self._forget()
        self._shuffle()
        discovery, sampled = self._manner.discovery, self.sampled()
        for position in discovery.partners(self._kept, self.env.random):
            told = discovery.question(self._shape, self._kept, sampled, position)
            self._send(position, Ask(self._me, self._peers(told, position)))
        self.env.set_timer(self._manner.period_ms, self._round)

    def _forget(self) -> None:
        oldest_ns = self.env.now_ns() - self._manner.age_ms_max * NS_PER_MS
        self._gone = {at: ns for at, ns in self._gone.items() if ns >= oldest_ns}
        wanted = dict.fromkeys(self._kept.positions() + self.sampled())
        for position, news in list(self._book.items()):
            if news.moment_ns < oldest_ns:
                self._drop(position)
            elif position not in wanted:
                self.env.forget(self._book.pop(position).peer.name)

    def _drop(self, position: Position) -> None:
        self._kept.drop(position)
        if self._view is not None:
            self._view.drop(position)
        self.env.forget(self._book.pop(position).peer.name)

    # ------------------------------------------------------------------------- sampling

    def _shuffle(self) -> None:
        if self._view is None:
            return
        begun = self._view.begin(self.env.random)
        if begun is not None:
            partner, self._sent = begun
            told = [position for position, _ in self._sent]
            self._send(partner, Shuffle(self._me, self._peers(told, partner)))

    def _shuffled(self, asker: Peer, peers: list[Peer]) -> None:
        if self._view is None:
            return
        answer = self._view.answer(self.env.random)
        told = [position for position, _ in answer]
        heard = [asker, *peers]
        self._hear(heard)
        self._send(asker.position, Shuffled(self._me, self._peers(told, asker.position)))
        self._merge(heard, answer, self._entries(heard))

    def _merge(self, heard: list[Peer], sent: list[Entry], entries: list[Entry]) -> None:
        if self._view is not None:
            self._offer(heard)
            self._view.merge(entries, sent)
            self._sent = []

    def _entries(self, peers: Iterable[Peer]) -> list[Entry]:
        now_ns = self.env.now_ns()
        return [
            (peer.position, now_ns - peer.age_ms * NS_PER_MS)
            for peer in peers
            if self._fresh(peer)
        ]

    # ------------------------------------------------------------------------- news

    def _answer(self, asker: Peer) -> None:
        told = self._manner.discovery.answer(
            self._shape, self._kept, self.sampled(), asker.position
        )
        self._hear([asker])
        self._send(asker.position, PeerList(self._me, self._peers(told, asker.position)))

    def _offer(self, peers: Sequence[Peer]) -> None:
        self._kept.offer(self._hear(peers))

    def _hear(self, peers: Iterable[Peer]) -> list[Position]:
        """Record the newer descriptors, and return the positions that are valid candidates."""
        book, now_ns, candidates = self._book, self.env.now_ns(), []
        for peer in peers:
            moment_ns = now_ns - peer.age_ms * NS_PER_MS
            if not self._fresh(peer) or moment_ns <= self._gone.get(
                peer.position, moment_ns - 1
            ):
                continue
            known = book.get(peer.position)
            if known is None:
                book[peer.position] = _News(peer, moment_ns)
            elif known.moment_ns < moment_ns:
                known.moment_ns = moment_ns
                known.peer = peer  # Another node may have taken the position since.
            candidates.append(peer.position)
        return candidates

    def _fresh(self, peer: Peer) -> bool:
        return peer.age_ms <= self._manner.age_ms_max and peer.position != self._me.position

    def _peers(self, positions: Iterable[Position], other: Position) -> list[Peer]:
        now_ns, book = self.env.now_ns(), self._book
        return [
            replace_age(news.peer, (now_ns - news.moment_ns) // NS_PER_MS)
            for position in positions
            if position != other and (news := book.get(position)) is not None
        ]

    def _send(self, position: Position, message: Message) -> None:
        news = self._book.get(position)
        if news is not None:
            self.env.learn(news.peer.name, news.peer.address)
            self.env.send(news.peer.name, encode(message))


def replace_age(peer: Peer, age_ms: int) -> Peer:
    """Return a copy of a descriptor with another age."""
    return msgspec.structs.replace(peer, age_ms=age_ms)
