"""A node of an overlay without structure: who its neighbours are follows from how it came.

    by entry       keep the neighbours of the node it first met, and nobody else, as printed
    by discovery   ask neighbours for their neighbours until there are enough, and pick some

Objects are kept by the first node with room that is met; copies go to its surroundings, or
after a random walk each.

Source: the chapter's unstructured networks.
"""

from collections.abc import Callable, Collection
from enum import Enum

from anel.env import Address, Env, NodeId
from anel.lab.overlay.search import Searcher
from anel.lab.overlay.unstructured_messages import (
    Ask,
    Link,
    Linked,
    Message,
    NeighboursReply,
    Store,
    Stored,
    decode,
    encode,
)

LINKS_WANTED = 4
KNOWN_MAX = 64
STORE_HOPS_MAX = 1_000


class Joining(Enum):
    """How a newcomer chooses its neighbours."""

    ENTRY = "the entry's neighbours"
    DISCOVERY = "neighbours of neighbours"


class UnstructuredNode:
    """One node.

    Args:
        env: Its environment.
        name: Its id.
        address_of: Where a node listens.
        joining: How it chooses neighbours.
        room: How many objects it keeps.

    Attributes:
        links: Its neighbours, in order of their coming.
        objects: What it keeps.
        searcher: Its part in searches.
        sent: How many messages it sent.
    """

    def __init__(
        self,
        env: Env,
        name: NodeId,
        address_of: Callable[[NodeId], Address],
        *,
        joining: Joining = Joining.DISCOVERY,
        room: int = 1_000_000,
    ) -> None:
        self.env = env
        self.name = name
        self.links: dict[NodeId, None] = {}
        self.objects: set[bytes] = set()
        self.room = room
        self.sent = 0
        self.searcher = Searcher(env, name, self)
        self._address_of = address_of
        self._joining = joining
        self._known: dict[NodeId, None] = {}
        self._asked: dict[NodeId, None] = {}
        self._is_settled = False
        self._stored: dict[int, Callable[[NodeId, int], None]] = {}
        self._number = 0

    # What its user calls.

    def start(self) -> None:
        """Nothing happens by itself."""

    def join(self, entry: NodeId) -> None:
        """Enter at a node."""
        self._is_settled = False
        self._known[entry] = None
        self._ask(entry)

    def store(
        self, key: bytes, copies: int, apart: int, done: Callable[[NodeId, int], None]
    ) -> None:
        """Insert an object; `done` is told of each copy: who keeps it, after how many hops.

        Fewer copies are kept than asked for when `STORE_HOPS_MAX` hops met no more room.
        """
        self._number += 1
        self._stored[self._number] = done
        self._keep(Store(key, copies, apart, 0, self.name, self._number))

    def holds(self, key: bytes) -> bool:
        """Tell whether it keeps an object."""
        return key in self.objects

    def tell(self, peer: NodeId, message: Message) -> None:
        """Send to anyone, itself too."""
        if peer == self.name:
            self._take(self.name, message)
            return
        self._send(peer, encode(message))

    def tell_all(self, peers: Collection[NodeId], message: Message) -> None:
        """Send the same to several others."""
        frame = encode(message)
        for peer in peers:
            self._send(peer, frame)

    def _send(self, peer: NodeId, frame: bytes) -> None:
        self.sent += 1
        self.env.learn(peer, self._address_of(peer))
        self.env.send(peer, frame)

    # What its environment calls.

    def take(self, peer: NodeId, message: bytes) -> None:
        """Take one message."""
        self._take(peer, decode(message))

    def lost(self, peer: NodeId) -> None:
        """A neighbour died."""
        self.links.pop(peer, None)

    def _take(self, peer: NodeId, said: Message) -> None:
        if isinstance(said, Ask):
            self.tell(peer, NeighboursReply(list(self.links)))
        elif isinstance(said, NeighboursReply):
            self._answered(peer, [NodeId(node) for node in said.neighbours])
        elif isinstance(said, Link):
            self.links[peer] = None
            self.tell(peer, Linked())
        elif isinstance(said, Linked):
            self.links[peer] = None
        elif isinstance(said, Store):
            self._keep(said)
        elif isinstance(said, Stored):
            self._stored[said.number](peer, said.hops)
        else:
            self.searcher.take(peer, said)

    # Neighbours.

    def _ask(self, node: NodeId) -> None:
        self._asked[node] = None
        self.tell(node, Ask())

    def _answered(self, peer: NodeId, neighbours: list[NodeId]) -> None:
        if self._is_settled:
            return
        others = [node for node in neighbours if node != self.name]
        if self._joining is Joining.ENTRY:
            self._settle(others or [peer])
            return
        for node in others[: KNOWN_MAX - len(self._known)]:
            self._known[node] = None
        unasked = [node for node in self._known if node not in self._asked]
        if len(self._known) < 4 * LINKS_WANTED and unasked:
            self._ask(unasked[self.env.random.randrange(len(unasked))])
            return
        known = list(self._known)
        self._settle(self.env.random.sample(known, min(LINKS_WANTED, len(known))))

    def _settle(self, nodes: list[NodeId]) -> None:
        self._is_settled = True
        self._known.clear()
        self._asked.clear()
        for node in nodes:
            self.tell(node, Link())

    # Objects.

    def _keep(self, said: Store) -> None:
        """Keep a copy if this is its place and there is room; send on what is left."""
        is_place = said.steps == 0 and len(self.objects) < self.room
        if is_place and said.key not in self.objects:
            self.objects.add(said.key)
            self.tell(NodeId(said.asker), Stored(said.number, said.hops))
            said.copies -= 1
            said.steps = said.apart
        links = list(self.links)
        if said.copies == 0 or not links or said.hops >= STORE_HOPS_MAX:
            return
        said.steps = max(0, said.steps - 1)
        said.hops += 1
        self.tell(links[self.env.random.randrange(len(links))], said)
