"""What self-organising nodes say to each other, and how it is written.

    Ask, Answer       of discovery: a question, and those one is told of
    Shuffle, Shuffled of peer sampling

Each begins with its sender. A `Peer` says where a node is in the shape, how to reach it, and
how old the news of it is: ages add up on the way from node to node, so that whoever died is
nowhere spoken of after `Manner.age_ms_max`, without anybody's clock being right.

MessagePack arrays, written and checked by msgspec.

Source: ages of descriptors, from Cyclon.
"""

from typing import TypeAlias

import msgspec

from anel.env import Address, NodeId
from anel.errors import RemoteProtocolError
from anel.lab.overlay.shapes import Position
from anel.limits import OVERLAY_MESSAGE_BYTES_MAX


class Peer(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One node, as others speak of it."""

    position: Position
    node: bytes
    host: str
    port: int
    age_ms: int = 0

    @property
    def name(self) -> NodeId:
        """Give its node id."""
        return NodeId(self.node)

    @property
    def address(self) -> Address:
        """Tell where it listens."""
        return self.host, self.port


class Ask(msgspec.Struct, frozen=True, array_like=True, tag="ask"):
    """Whom do you know?"""

    sender: Peer
    peers: list[Peer]


class PeerList(msgspec.Struct, frozen=True, array_like=True, tag="answer"):
    """These."""

    sender: Peer
    peers: list[Peer]


class Shuffle(msgspec.Struct, frozen=True, array_like=True, tag="shuffle"):
    """Take some of mine."""

    sender: Peer
    peers: list[Peer]


class Shuffled(msgspec.Struct, frozen=True, array_like=True, tag="shuffled"):
    """And some of mine for them."""

    sender: Peer
    peers: list[Peer]


Message: TypeAlias = Ask | PeerList | Shuffle | Shuffled

_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(Message)


def encode(message: Message) -> bytes:
    """Write a message."""
    return _encoder.encode(message)


def decode(message: bytes) -> Message:
    """Read a message.

    Raises:
        RemoteProtocolError: It is none, or longer than any that is ever sent.
    """
    if len(message) > OVERLAY_MESSAGE_BYTES_MAX:
        raise RemoteProtocolError(f"an overlay message of {len(message)} bytes is too long")
    try:
        heard: Message = _decoder.decode(message)
    except msgspec.DecodeError as error:
        raise RemoteProtocolError(f"not an overlay message: {error}") from error
    return heard
