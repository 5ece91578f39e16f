"""Protocol machines in the world without a node around them: no store, no clock, no greetings.

For overlays, searches and gossip whose rules one wants to try at ten thousand machines before
any of it is built into nodes. Weather, cuts, clogging, slow machines and the digest are those of
the world.
"""

from anel.data.timestamp import FrameClock
from anel.env import Address, NodeId


class Clockless:
    """What the world asks of a node; a machine adds `receive`."""

    __slots__ = ()

    def link_up(self, peer: NodeId, address: Address) -> None:
        """Ignore it: machines ask for links themselves."""

    def link_down(self, peer: NodeId) -> None:
        """Ignore it: silence tells of a death."""

    def merge_clock(self, peer: FrameClock) -> bool:
        """Take any frame."""
        return True

    def frame_clock(self) -> FrameClock:
        """Return no time."""
        return 0, 0


def bare_id(index: int) -> NodeId:
    """Return the id of the machine with this number."""
    return NodeId(b"%016d" % index)
