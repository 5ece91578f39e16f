"""Calls between the Redis doors of the ring's nodes: by name, with arguments, answered at once."""

from collections.abc import Callable, Iterable
from typing import Any, Protocol

import msgspec

from anel.env import NodeId

_DOOR = "resp"
SELF = NodeId(b"")  # Who calls its own functions.


class DoorCalls(Protocol):
    """What carries them (`anel.node.door_calls.DoorCalls`)."""

    @property
    def answerers(self) -> dict[str, Callable[[NodeId, bytes], bytes]]:
        """What answers calls, by the door's name."""

    def ask(
        self, door: str, question: bytes, done: Callable[[dict[NodeId, bytes]], None]
    ) -> None:
        """Ask every living node."""

    def tell(self, door: str, news: bytes, peers: Iterable[NodeId]) -> None:
        """Send a message to some nodes."""

    def reach_all(self) -> bool:
        """Return whether every living node knows of such calls."""

    def count_peers(self) -> int:
        """Count the other members, dead or alive."""


class RingCalls:
    """What one node's door asks the others, and answers them.

    Attributes:
        functions: What another node may call, by name: they take its id, then the arguments. A
            name or a form that a release has sent keeps its meaning; a node answers nothing to a
            name that it does not know.
        reach_all: Returns whether every living node knows of such calls.
        count_peers: Counts the other members, dead or alive.
    """

    def __init__(self, calls: DoorCalls) -> None:
        self._calls = calls
        self.functions: dict[str, Callable[..., Any]] = {}
        self.reach_all = calls.reach_all
        self.count_peers = calls.count_peers
        calls.answerers[_DOOR] = self._answer

    def ask(
        self, done: Callable[[dict[NodeId, Any]], None], name: str, *arguments: object
    ) -> None:
        """Call a function here and on every living node; `done` takes all results, ours first.

        Who does not answer in time is missing. This node's own id is `SELF` in all of this.
        """
        own = self.functions[name](SELF, *arguments)

        def take(answers: dict[NodeId, bytes]) -> None:
            results = {SELF: own}
            for peer, answer in answers.items():
                if answer:
                    results[peer] = msgspec.msgpack.decode(answer)
            done(results)

        self._calls.ask(_DOOR, msgspec.msgpack.encode((name, *arguments)), take)

    def tell(self, peers: Iterable[NodeId], name: str, *arguments: object) -> None:
        """Call a function on some nodes, without learning whether they heard."""
        self._calls.tell(_DOOR, msgspec.msgpack.encode((name, *arguments)), peers)

    def _answer(self, peer: NodeId, question: bytes) -> bytes:
        name, *arguments = msgspec.msgpack.decode(question)
        function = self.functions.get(name)
        return b"" if function is None else msgspec.msgpack.encode(function(peer, *arguments))
