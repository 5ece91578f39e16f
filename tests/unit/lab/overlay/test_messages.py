"""Messages of self-organising nodes: round trips, and what is refused."""

import pytest

from anel.errors import RemoteProtocolError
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
from anel.limits import OVERLAY_MESSAGE_BYTES_MAX

ONE = Peer(7, b"n" * 16, "::1", 7100, 250)
TWO = Peer(1 << 20, b"m" * 16, "bare", 3)


@pytest.mark.parametrize("kind", [Ask, PeerList, Shuffle, Shuffled])
def test_a_message_is_read_as_it_was_written(kind: type[Message]) -> None:
    message = kind(ONE, [TWO, ONE])
    assert decode(encode(message)) == message
    assert message.peers[0].address == ("bare", 3)


def test_what_is_no_message_is_refused() -> None:
    whole = encode(Ask(ONE, [TWO]))
    for cut in range(len(whole)):
        with pytest.raises(RemoteProtocolError):
            decode(whole[:cut])
    with pytest.raises(RemoteProtocolError, match="too long"):
        decode(bytes(OVERLAY_MESSAGE_BYTES_MAX + 1))
