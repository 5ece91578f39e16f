"""A token map seen as Chord positions: the figure's routes, and every vnode's."""

from random import Random

import pytest

from anel.data.token import leaf_end
from anel.env import NodeId
from anel.errors import ConfigurationError
from anel.lab.chord.positions import Positions
from anel.lab.chord.rules import Rule
from anel.ring.partitioner import arc_end
from anel.ring.ring_view import Location, Member, ring_view
from anel.ring.token_map import TokenMap
from tests.unit.lab.chord.golden import BITS, NODES, OWNER, PAIRS, PATHS, PATHS_BEYOND


def node_at(index: int) -> NodeId:
    return NodeId(index.to_bytes(16, "big"))


def token_map(tokens_of: dict[int, tuple[int, ...]]) -> TokenMap:
    place = Location("dc1", "rack1")
    return TokenMap(
        ring_view(
            b"ring",
            1,
            tuple(
                Member(node_at(node), ("127.0.0.1", 7000 + node), place, tokens)
                for node, tokens in tokens_of.items()
            ),
        )
    )


FIGURE_MAP = token_map({node: (arc_end(node, BITS),) for node in NODES})
VNODES_MAP = token_map(
    {
        node: tuple(Random(node).sample([leaf_end(at) for at in range(node, 16_384, 5)], 8))
        for node in range(5)
    }
)


@pytest.mark.parametrize(
    ("rule", "paths"), [(Rule.AT_OR_BEYOND, PATHS), (Rule.BEYOND, PATHS_BEYOND)]
)
def test_the_figures_look_ups_come_out_of_a_token_map(
    rule: Rule, paths: dict[tuple[int, int], tuple[int, ...]]
) -> None:
    view = Positions.of(FIGURE_MAP, BITS)
    for source, key in PAIRS:
        hops = view.route(source, key, rule)
        path = tuple(hop.position for hop in hops if hop.entry)
        assert (source, *path) == paths[source, key]
        assert [hop.is_owner for hop in hops] == [False] * (len(hops) - 1) + [True]
        assert hops[-1].node == node_at(OWNER[key])


def test_64_bits_and_5_bits_find_the_same_owners_over_the_same_nodes() -> None:
    few, many = Positions.of(FIGURE_MAP, BITS), Positions.of(FIGURE_MAP)
    for source, key in PAIRS:
        wide = many.route(
            many.identifier_of(arc_end(source, BITS)), many.identifier_of(arc_end(key, BITS))
        )
        narrow = few.route(source, key)
        assert [hop.node for hop in wide] == [hop.node for hop in narrow]


def test_every_vnode_is_a_position_and_finds_the_token_maps_replica() -> None:
    view, random = Positions.of(VNODES_MAP), Random(5)
    for _ in range(200):
        token = random.randrange(-(1 << 63), 1 << 63)
        source, key = random.choice(view.identifiers), view.identifier_of(token)
        assert view.route(source, key)[-1].node == VNODES_MAP.replicas(token, 1)[0]


def test_a_node_starts_from_its_last_position_before_the_key() -> None:
    view = Positions.of(VNODES_MAP)
    mine = view.of_node(node_at(2))
    assert len(mine) == 8
    assert view.entry_of(node_at(2), mine[3] + 1) in {mine[3], view.owner_of(mine[3] + 1)}
    assert view.entry_of(node_at(2), mine[3]) == mine[3]
    assert view.entry_of(node_at(77), 0) is None


def test_what_is_no_position_has_no_node() -> None:
    view = Positions.of(FIGURE_MAP, BITS)
    assert view.node_at(4) == node_at(4)
    assert view.node_at(5) is None
    assert view.predecessor(1) == 28


def test_a_vnode_inside_an_arc_is_refused_since_owners_would_differ() -> None:
    with pytest.raises(ConfigurationError, match="does not end an arc of 5 bits"):
        Positions.of(VNODES_MAP, BITS)
