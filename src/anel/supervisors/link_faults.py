"""Slows and cuts the links of a node of `anel up --faults`, at the console's request.

The faults live in the node's process (`anel.runtime.net.faults`), so they end with it.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any

from anel.runtime.net.fault_socket import tell_faults
from anel.runtime.net.faults import Faults
from anel.supervisors.data_folder import DataFolder
from anel.supervisors.failures import NodeFailed
from anel.supervisors.member import SERVING, Member


def change_links(
    member: Member, order: dict[str, Any], members: Sequence[Member], folder: DataFolder
) -> str:
    """Execute `slow`, `cut`, `unlink` or `heal`, and return a line that says what happened.

    Raises:
        NodeFailed: A node is not running, or did not accept the faults.
    """
    _check_is_serving(member)
    others = [each for each in members if each is not member]
    tell = partial(_tell, members=members, folder=folder)
    if order["do"] == "slow":
        tell(member, order["delay_ms"], member.is_cut, member.cut_links)
        return f"{member.name} sends its messages {member.delay_ms} ms late"
    if order["do"] == "cut":
        tell(member, member.delay_ms, True, member.cut_links)
        return f"{member.name} is cut off from the other nodes"
    if order["do"] == "unlink":
        other = next((each for each in others if each.number == order.get("other")), None)
        if other is None:
            raise NodeFailed(f"`other` must be the number of a node other than {member.name}")
        _check_is_serving(other)
        for end, far in ((member, other), (other, member)):
            tell(end, end.delay_ms, end.is_cut, sorted({*end.cut_links, far.number}))
        return f"the link between {member.name} and {other.name} is cut"
    tell(member, 0, False, [])
    for other in others:
        if member.number in other.cut_links and other.state == SERVING:
            rest = [number for number in other.cut_links if number != member.number]
            tell(other, other.delay_ms, other.is_cut, rest)
    return f"{member.name} is healed"


def _check_is_serving(member: Member) -> None:
    if member.state != SERVING:
        raise NodeFailed(f"{member.name} is {member.state}, so its links cannot be changed")


def _tell(
    member: Member,
    delay_ms: int,
    is_cut: bool,
    cut_links: list[int],
    *,
    members: Sequence[Member],
    folder: DataFolder,
) -> None:
    peers = {each.number: each.facts["node_id"] for each in members if each is not member}
    faults = Faults(
        cut=tuple(peers.values()) if is_cut else (),
        cut_links=tuple(peers[number] for number in cut_links if number in peers),
        delay_ms=delay_ms,
    )
    try:
        tell_faults(folder.node_folder(member.number), faults)
    except OSError as error:
        raise NodeFailed(f"{member.name} did not accept the fault: {error}") from error
    member.delay_ms, member.is_cut, member.cut_links = delay_ms, is_cut, cut_links
