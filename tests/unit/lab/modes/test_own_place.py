"""What a node knows of its ring by itself: few contacts, and enough to find everything."""

from random import Random

import pytest

from anel.data.replication import simple
from anel.data.token import TOKEN_MAX, TOKEN_MIN
from anel.lab.fingers.lookup import nearest
from anel.lab.modes.own_place import SUCCESSORS, OwnPlace
from anel.ring.ring_view import Change, Location, Member, ring_view
from anel.ring.token_map import TokenMap
from tests.kit.nodes import FixedRing
from tests.unit.coordinator.cluster import members_of, node_id, token_map_of

COPIES = simple(3)


def places(nodes: int, vnodes: int) -> list[OwnPlace]:
    token_map = token_map_of(nodes, vnodes)
    return [OwnPlace(FixedRing(token_map, node)) for node in token_map.nodes]


def test_one_vnode_has_about_log_n_contacts() -> None:
    for place in places(128, 1):
        assert 7 <= len(place.contacts) <= 2 * 7 + SUCCESSORS
        assert place.node not in [contact.node for contact in place.contacts]


def test_a_node_speaks_for_what_it_holds_or_stands_beside_and_for_nothing_else() -> None:
    token_map = token_map_of(9, 2)
    own = OwnPlace(FixedRing(token_map, node_id(4)))
    for part in token_map.ranges(COPIES):
        found = own.own_range(part.end, COPIES)
        before = token_map.replicas(max(part.start, TOKEN_MIN), 1)
        beside = (*token_map.replicas(part.end, 1), *before)
        if node_id(4) not in (*part.replicas, *beside):
            assert found is None
        else:
            assert found is not None
            assert (found.first, found.last) == (part.start + 1, part.end)
            assert found.replicas == part.replicas
            assert found.span[0] <= found.first <= found.last <= found.span[1]


@pytest.mark.parametrize(("nodes", "vnodes"), [(1, 1), (2, 1), (5, 16), (60, 1), (60, 4)])
def test_whoever_asks_finds_every_range_in_log_n_hops(nodes: int, vnodes: int) -> None:
    all_places = {place.node: place for place in places(nodes, vnodes)}
    token_map = token_map_of(nodes, vnodes)
    random = Random(5)
    for _ in range(300):
        token = random.randint(TOKEN_MIN, TOKEN_MAX)
        place = random.choice(list(all_places.values()))
        hops = 0
        while (found := place.own_range(token, COPIES)) is None:
            place = all_places[nearest(place.contacts, token, lambda _: True)[0]]
            hops += 1
        assert found.replicas == token_map.replicas(token, COPIES)
        assert hops <= (nodes * vnodes).bit_length()


def test_a_newcomer_without_a_vnode_finds_its_way_in() -> None:
    members = members_of(6, 1)
    newcomer = Member(node_id(9), ("new", 1), Location(), (TOKEN_MAX,))
    view = ring_view(bytes(16), 1, members[:5])
    token_map = TokenMap(view.begun(Change("one joins", (*members[:5], newcomer))))
    place = OwnPlace(FixedRing(token_map, newcomer.node))
    assert place.members.is_moving
    assert len(place.contacts) >= 3
