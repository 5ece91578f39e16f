"""The links of a simulated ring, on which a test loses, holds and delivers chosen messages."""

from collections.abc import Callable

from anel.env import NodeId
from anel.internode.messages import MessageType, body_of
from anel.simulation.world import SimEnv, World

Choice = Callable[[int, int, bytes], bool]
"""Chooses messages by their source, their receiver and their bytes."""


def nothing(_source: int, _peer: int, _message: bytes) -> bool:
    """Choose no message."""
    return False


def of_kind(*kinds: int, source: int | None = None, to: int | None = None) -> Choice:
    """Choose messages by type, such as `MessageType.MUTATE | REPLY`, on one link or on all."""
    return lambda sender, peer, message: (
        message[0] in kinds and source in (None, sender) and to in (None, peer)
    )


class Links:
    """The base of a ring whose nodes are numbered by their place in `ids`.

    Attributes:
        loses: Chooses the messages that are lost.
        delays: Chooses the messages that are held back until `deliver`.
        delayed: Those messages, each after its sender and its receiver.
    """

    ids: list[NodeId]

    def __init__(self, world: World) -> None:
        self.world = world
        self.loses: Choice = nothing
        self.delays: Choice = nothing
        self.delayed: list[tuple[SimEnv, NodeId, bytes]] = []
        self._transmit = world.transmit
        world.transmit = self._pass_on  # type: ignore[method-assign]

    def _pass_on(self, source: SimEnv, peer: NodeId, message: bytes) -> None:
        if self.loses is nothing and self.delays is nothing:
            self._transmit(source, peer, message)
            return
        if message[0] == MessageType.GROUP_APPENDS:  # A choice sees each entry by itself.
            for append in body_of(message, list[bytes]):
                self._pass_on(source, peer, append)
            return
        link = self.ids.index(source.node_id), self.ids.index(peer)
        if self.delays(*link, message):
            self.delayed.append((source, peer, message))
        elif not self.loses(*link, message):
            self._transmit(source, peer, message)

    def deliver(self) -> None:
        """Deliver what was held back, in its order, and hold back nothing more.

        A message reaches its receiver even if either node has restarted since.
        """
        self.delays = nothing
        delayed, self.delayed = self.delayed, []
        for source, peer, message in delayed:
            self._pass_on(source, peer, message)
            self.world.run(2)

    def cut_off(self, *alone: int) -> None:
        """Lose everything between some nodes and the others."""
        self.loses = lambda source, peer, _: (source in alone) != (peer in alone)

    def heal(self) -> None:
        """Undo `loses` and `cut_off`."""
        self.loses = nothing
