"""Under test: anel.metadata.change_requests: everybody who asks for a change hears of it."""

from functools import partial

from anel.data.replication import simple
from anel.env import NodeId
from anel.errors import AnelError, Overloaded
from anel.metadata.change_requests import ASKERS_MAX
from anel.ring.next_members import Newcomer
from anel.ring.ring_view import Location
from anel.simulation.ring import PLAIN
from tests.kit.ring import WAIT_MS, WholeRing


def test_two_who_ask_for_the_same_both_get_an_answer() -> None:
    town = WholeRing(3, rows=1)
    place = town.node(0).change_requests.place
    answers: list[AnelError | None] = []
    place(PLAIN, simple(2), answers.append)
    place(PLAIN, simple(1), answers.append)
    assert town.world.run(WAIT_MS, lambda: len(answers) == 2)
    assert answers == [None, None]
    town.becomes(0, 1, 2)
    assert town.replication(1, PLAIN) == simple(1)


def test_what_is_asked_for_without_end_is_bounded() -> None:
    town = WholeRing(3, rows=1)
    answers: dict[int, AnelError | None] = {}
    for number in range(ASKERS_MAX + 2):
        town.node(0).change_requests.place(
            PLAIN, simple(2), partial(answers.__setitem__, number)
        )
    assert sorted(answers) == [0, 1]
    assert isinstance(answers[0], Overloaded)
    assert town.world.run(WAIT_MS, lambda: len(answers) == ASKERS_MAX + 2)
    assert answers[ASKERS_MAX + 1] is None


def test_a_newcomer_that_asked_two_hears_that_it_was_let_in_before_the_rows_have_moved() -> (
    None
):
    town = WholeRing(3, rows=1)
    newcomer = Newcomer(NodeId(b"n" * 16), ("127.0.0.1", 1), Location())
    answers: list[AnelError | None] = []
    one, two = town.node(0), town.node(1)
    one.change_requests.join(newcomer, answers.append)
    assert town.world.run(WAIT_MS, lambda: two.ring.view.change is not None)
    two.change_requests.join(newcomer, answers.append)
    assert town.world.run(100, lambda: len(answers) == 2)
    assert answers == [None, None]
    assert two.ring.view.change is not None
