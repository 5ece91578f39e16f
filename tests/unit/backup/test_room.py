"""A restore that cannot fit is refused beforehand, with the figures."""

import pytest

from anel.backup.restoring.layout import Layout, Span, even_placement
from anel.backup.restoring.room import Replacement, Room
from anel.data.schema.schema import Schema
from anel.doors.kit.backups.restore_orders import Disk
from anel.limits import DISK_HEADROOM_BYTES, LEAVES, MIB


def ring(count, room_mib, used_mib=0):
    node = {"share": 1 / count, "disk_bytes": used_mib * MIB}
    space = {"free_bytes": DISK_HEADROOM_BYTES + room_mib * MIB, "reclaimable_bytes": 0}
    return [node | space | {"id": str(at)} for at in range(count)]


def needs_mib(placements, sizes_mib):
    sizes = {
        name: {leaf: mib * MIB for leaf, mib in by_leaf.items()}
        for name, by_leaf in sizes_mib.items()
    }
    needs = Layout([], Schema(), placements).needs(sizes)
    return [round(size / MIB) for size in needs.values()]


def test_a_node_needs_room_for_the_leaves_that_it_holds():
    halves = {"a": [Span(range(LEAVES // 2))], "b": [Span(range(LEAVES // 2, LEAVES))]}
    both = {node: [Span(range(LEAVES))] for node in "ab"}
    sizes = {"logs": {0: 600, LEAVES - 1: 1}, "shop": {7: 100}}
    assert needs_mib({"logs": halves, "shop": both}, sizes) == [700, 101]


@pytest.mark.parametrize(("count", "need_mib"), [(1, 600), (3, 600), (6, 300)])
def test_copies_that_are_spread_evenly_go_by_the_shares(count, need_mib):
    placement = even_placement(3, ring(count, 0))
    assert needs_mib({"shop": placement}, {"shop": {0: 600}}) == [need_mib] * count


def test_the_first_node_without_room_is_named():
    needs = {"0": 200 * MIB, "1": 600 * MIB, "2": 600 * MIB}
    assert not Room(ring(3, 600)).shortage(needs)
    assert (
        Room(ring(3, 299)).shortage(needs)
        == "node 1 would get about 600.0 MiB of data, and has room for 299.0 MiB"
    )


def test_what_a_resumed_restore_has_written_counts_as_room():
    nodes, needs = ring(1, 101, used_mib=500), {"0": 600 * MIB}
    assert Room(nodes).shortage(needs)
    assert not Room(nodes, overlaps=True).shortage(needs)


def test_a_node_that_reports_no_disk_counts_as_having_room():
    assert not Room([{"id": "0", "share": 1.0}]).shortage({"0": 600 * MIB})


def replace_refusal(disks, *, is_whole=True, index_mib=0):
    """Replace 160 MiB on each node, which then needs 74 MiB of headroom and 32 for its log."""
    nodes = ring(len(disks), 100, 160)
    measured = {str(at): each for at, each in enumerate(disks) if each}
    needs = {node["id"]: (160 + index_mib) * MIB for node in nodes}
    return Room(nodes, replacement=Replacement(measured, is_whole)).shortage(needs)


def disk(free_mib, unshared_mib=160, quota_mib=0, headroom_mib=64, name="one", reserve_mib=32):
    sizes = free_mib, 160, unshared_mib, quota_mib, headroom_mib, reserve_mib
    return Disk(name, *(size * MIB for size in sizes))


@pytest.mark.parametrize(
    ("least_mib", "refusal_at", "said"),
    [
        (106, lambda it: replace_refusal([disk(it)]), "node 0"),
        (134, lambda it: replace_refusal([disk(it, reserve_mib=4)]), "node 0"),
        (266, lambda it: replace_refusal([disk(it, unshared_mib=0)]), "a local backup"),
        (276, lambda it: replace_refusal([disk(it)], is_whole=False), "other tables"),
        (123, lambda it: replace_refusal([disk(it)], index_mib=16), "about 176.0 MiB"),
        (142, lambda it: replace_refusal([disk(it, headroom_mib=100)]), "node 0"),
        (266, lambda it: replace_refusal([disk(999, 0, quota_mib=it)]), "within its quota"),
        (138, lambda it: replace_refusal([disk(it), disk(it)]), "the disk of nodes 0, 1"),
        (106, lambda it: replace_refusal([disk(106), disk(it, name="two")]), "node 1"),
    ],
)
def test_replace_counts_only_on_space_that_comes(least_mib, refusal_at, said):
    assert not refusal_at(least_mib)
    assert said in refusal_at(least_mib - 1)


def test_a_node_that_has_not_measured_its_disk_frees_nothing():
    assert "has room for 26.0 MiB (it has not told" in replace_refusal([None])
