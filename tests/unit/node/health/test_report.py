"""The longest health report fits into one gossiped state, which peers would refuse otherwise."""

import msgspec
import pytest

from anel.limits import DATACENTER_NAME_CHARS_MAX
from anel.membership.endpoint import STATE_VALUE_CHARS_MAX
from anel.node.group_watch import GroupReport, Trouble
from anel.node.health.report import OBSTACLE_CHARS_MAX, PEERS_NAMED_MAX, Disk, NodeHealthReport


@pytest.mark.parametrize("char", ["a", "é", '"'])
def test_the_longest_report_fits_and_loses_only_the_end_of_an_escaped_obstacle(char):
    peers = ("f" * 32,) * PEERS_NAMED_MAX
    longest = {
        bool: True,
        int: 99_999,
        float: 0.00001,
        Disk: Disk.STALLED,
        tuple[str, ...]: peers,
        tuple[tuple[str, str], ...]: tuple(zip(peers, peers, strict=True)),
    }
    texts = {"failed_code": "Q99", "drop_obstacle": char * OBSTACLE_CHARS_MAX}
    fields = msgspec.structs.fields(NodeHealthReport)
    report = NodeHealthReport(*(texts.get(each.name) or longest[each.type] for each in fields))
    groups = GroupReport(2**32 - 1, sum(Trouble), 1 / 3000)
    text = report.encode(char * DATACENTER_NAME_CHARS_MAX, groups)
    assert len(text) <= STATE_VALUE_CHARS_MAX
    told = msgspec.json.decode(text, type=NodeHealthReport)
    assert told.drop_obstacle
    assert msgspec.structs.replace(told, **texts) == report
