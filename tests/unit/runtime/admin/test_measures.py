"""Under test: anel.runtime.admin.measures: how a change of the ring goes, for whoever scrapes."""

from anel.errors import AnelError
from anel.node.node import Node
from anel.runtime.admin.measures import node_measures
from anel.runtime.admin.ring_orders import change_ring
from tests.kit.ring import WholeRing


def progress(node: Node) -> tuple[float, float]:
    told = {name: value for name, _, value in node_measures(node)}
    return told["anel_ring_changing"], told["anel_ring_change_percent"]


def test_a_change_of_the_ring_is_seen_from_its_begin_to_its_end() -> None:
    town = WholeRing(4)
    assert progress(town.node(0)) == (0, 100)
    answers: list[AnelError | None] = []
    change_ring(town.node(0), "leave", town.node(3).settings.node.hex(), answers.append)
    seen = []

    def is_over() -> bool:
        seen.append(progress(town.node(0)))
        return bool(answers) and seen[-1][0] == 0

    assert town.world.run(60_000, is_over)
    percents = [percent for changing, percent in seen if changing]
    assert percents == sorted(percents)
    assert (percents[0], percents[-1]) == (0, 100)
    assert len(set(percents)) > 3
    assert progress(town.node(0)) == (0, 100)
