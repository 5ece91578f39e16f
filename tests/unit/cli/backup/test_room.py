"""A restore that cannot fit is refused beforehand, with the figures."""

import pytest

from anel.cli.backup.room import require_room
from anel.cli.failures import CommandFailed
from anel.limits import DISK_HEADROOM_BYTES, MIB


def ring(count, room_mib, used_mib=0):
    node = {"id": "ab" * 16, "share": 1 / count, "disk_bytes": used_mib * MIB}
    space = {"free_bytes": DISK_HEADROOM_BYTES + room_mib * MIB, "reclaimable_bytes": 0}
    return [node | space] * count


def refusal(nodes, stored_mib=600, live_mib=600, *, overlaps=False):
    try:
        require_room(nodes, stored_mib * MIB, lambda: live_mib * MIB, overlaps=overlaps)
    except CommandFailed as error:
        return str(error)
    return ""


@pytest.mark.parametrize(("count", "need_mib"), [(1, 600), (3, 600), (6, 300)])
def test_each_node_needs_room_for_its_share(count, need_mib):
    assert not refusal(ring(count, need_mib + 1))
    assert f"{need_mib}.0 MiB of data, and has room for 299.0 MiB" in refusal(ring(count, 299))


def test_garbage_takes_no_room_and_compression_saves_some():
    assert not refusal(ring(3, 101), live_mib=100)
    assert not refusal(ring(3, 101), stored_mib=100)


def test_what_a_resumed_restore_has_written_counts_as_room():
    assert refusal(ring(3, 101, used_mib=500))
    assert not refusal(ring(3, 101, used_mib=500), overlaps=True)


def test_a_node_of_an_earlier_release_counts_as_having_room():
    assert not refusal([{"share": 1.0}])
