"""Groups are led where token-aware clients send their requests, and each node leads its share."""

from collections import Counter

import pytest
from msgspec.structs import replace

from anel.data.replication import simple
from anel.data.schema.schema import REDIS, REDIS_TABLE_ID
from anel.data.token import leaf_end, murmur3_token
from anel.doors.resp.layout import prefix_of_tag
from anel.limits import LEAVES, VNODES_PER_NODE
from anel.raft.ranges.placement import assignments_of, group_of_token
from anel.ring.token_map import TokenMap
from anel.runtime.host.door_backend import DoorBackend
from anel.security.logins import Logins
from anel.simulation.ring import SimulatedRing, view_of
from anel.simulation.world import World
from anel.storage.syncer import ImmediateSyncer

COPIES = simple(3)


def view_per_set(nodes, vnodes):
    return replace(view_of(World(1), nodes, vnodes), has_group_per_set=True)


@pytest.mark.parametrize("nodes", [4, 5, 6, 7, 12, 48])
def test_with_one_token_each_node_leads_the_range_of_which_it_is_the_primary(nodes):
    view = view_per_set(nodes, 1)
    for part in TokenMap(view).ranges(COPIES):
        for token in (part.start + 1, part.end):
            assert group_of_token(view, COPIES, token).members[0] == part.replicas[0]


@pytest.mark.parametrize("nodes", [4, 5, 6, 12, 24, 48])
def test_with_virtual_nodes_a_sets_leader_is_one_of_its_primaries_and_none_leads_much(nodes):
    view, led = view_per_set(nodes, VNODES_PER_NODE), Counter()
    token_map, groups, led_by_a_primary = TokenMap(view), set(), set()
    for first, last, group in assignments_of(0, view, COPIES):
        led[group.members[0]] += last - first + 1
        groups.add(group)
        if token_map.replicas(leaf_end(first), COPIES)[0] == group.members[0]:
            led_by_a_primary.add(group)
    assert groups == led_by_a_primary
    assert max(led.values()) < 1.2 * LEAVES / nodes


@pytest.mark.parametrize("vnodes", [1, VNODES_PER_NODE])
@pytest.mark.parametrize("seed", range(5))
def test_in_a_ring_of_three_redis_shares_the_one_group_of_all_other_data(seed, vnodes):
    view = replace(view_of(World(seed), 3, vnodes), has_group_per_set=True)
    assignments = assignments_of(0, view, COPIES.in_one_group()) + assignments_of(
        1, view, COPIES
    )
    assert len({each.group for each in assignments}) == 1


@pytest.mark.parametrize(
    ("nodes", "layout"), [(3, "per-set"), (5, "per-set"), (4, "per-primary")]
)
def test_every_node_tells_its_doors_who_really_leads(nodes, layout):
    ring = SimulatedRing(World(1), nodes, group_layout=layout, redis_groups="many")
    ring.start_all()
    ring.world.run(3_000)
    for machine in ring.machines:
        node, env = machine.node, machine.env
        backend = DoorBackend(node, env, Logins(env, node.roles, ImmediateSyncer()))
        for key in (b"%d" % number for number in range(50)):
            member = ring.replicas(key)[0].node.groups.owner_of(
                prefix_of_tag(REDIS_TABLE_ID, key)
            )
            named = backend.leaders(node.schema.keyspace(REDIS), murmur3_token(key))
            assert (named[0], named) == (member.leader, member.group.members)
