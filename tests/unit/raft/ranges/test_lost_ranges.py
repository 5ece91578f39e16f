"""Under test: anel.raft.ranges.lost_ranges. What is lost: tests/simulation/test_groups_accepted_loss."""

from msgspec.structs import replace

from anel.env import NodeId
from anel.internode.messages import MessageType
from anel.raft.ranges.lost_ranges import POLLS
from tests.kit.groups import GroupRing


def test_a_search_ends_where_all_ranges_are_found() -> None:
    town = GroupRing()
    asked = []

    def loses(_: int, __: int, message: bytes) -> bool:
        if message[0] == MessageType.GROUP_RANGES:
            asked.append(message)
        return False

    town.loses = loses
    node = town.node(0)
    assert node.log.position is not None
    before = node.log.position.index
    view = node.ring.view
    gone = NodeId(b"g" * 16)
    node.ring.adopt(replace(view, epoch=view.epoch + 1, accepted_losses=((gone, 0),)))
    town.world.run(10_000)
    assert len(asked) == 2 * POLLS
    assert node.log.position.index == before
