"""A figure's ring: real nodes at its identifiers, keys where the book has them."""

from anel.data.token import TOKEN_MAX, is_leaf_end
from anel.lab.scenarios.figure_ring import FigureRing, node_of_identifier, token_of_identifier
from anel.ring.preference_list import preference_list, successor_index

NODES = [1, 4, 9, 11, 14, 18, 20, 21, 28]


def test_identifiers_lie_on_the_ring_in_their_order_each_at_the_end_of_a_leaf() -> None:
    tokens = [token_of_identifier(each) for each in range(32)]
    assert tokens == sorted(tokens)
    assert all(map(is_leaf_end, tokens))
    assert tokens[-1] == TOKEN_MAX


def test_the_real_nodes_place_every_key_where_the_figure_does() -> None:
    ring = FigureRing(NODES, replication=2)
    assert ring.copies(25) == [28, 1]
    assert ring.copies(31) == [1, 4]
    for key in range(32):
        real = ring.node(1).ring.replicas(token_of_identifier(key), 2)
        assert list(real) == [node_of_identifier(each) for each in ring.copies(key)]
        first = successor_index(NODES, key)
        assert ring.copies(key) == list(preference_list(NODES, first, 2))


def test_a_loss_of_power_takes_back_what_was_not_synced_and_a_killed_process_does_not() -> None:
    for forgets in (True, False):
        ring = FigureRing(NODES, replication=1)
        store = ring.machine(9).store
        ring.sync_ms[ring.machine(9).index] = 1e6
        store.put_meta(b"declared", b"late")
        ring.kill(9, forgets=forgets)
        assert (ring.machine(9).store.get_meta(b"declared") is None) == forgets
