"""Under test: anel.cli.screen."""

from anel.cli.screen import nodes_text


def test_one_node_is_counted_in_the_singular():
    assert [nodes_text(count) for count in (0, 1, 2)] == ["0 nodes", "1 node", "2 nodes"]
