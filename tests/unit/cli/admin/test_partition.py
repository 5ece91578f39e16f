"""Under test: anel.doors.http.ring_status.partition tells nodes that are cut off from nodes that are down."""

import copy

import pytest

from anel.cli.admin import status
from anel.supervisors.data_folder import DataFolder
from tests.unit.cli.admin.test_status import contact_of, node, report


def view(own, dead, members):
    """Return the report of a node that takes some others for dead."""
    nodes = [node(it, "dead" if it in dead else "up", is_self=it == own) for it in members]
    names = " and ".join(f"node {it * 8}" for it in dead)
    down = {
        "text": f"{names} {'are' if len(dead) > 1 else 'is'} down",
        "remedy": f"start {names}",
        "absent": [it * 32 for it in dead],
        "splits_ring": False,
        "page": "",
    }
    is_minority = 2 * len(dead) >= len(members)
    health = {
        "state": "failing" if is_minority else "at risk" if dead else "well",
        "effect": "requests fail" if is_minority else "a failure could stop keys" * bool(dead),
        "since_seconds": 5,
        "causes": [down] * bool(dead),
    }
    return report(*nodes) | {"node": own * 32, "health": health, "next_step": f"start {names}"}


def causes(joined):
    return [cause["text"] for cause in joined["health"]["causes"]]


@pytest.fixture
def gathered(monkeypatch, tmp_path):
    def gather(members, contact, *, urgent=(), restarted="", **dead_for):
        views = {f"{own}:1": view(own, dead, members) for own, dead in dead_for.items()}
        for each in views.values():
            each["health"]["causes"][:0] = urgent
        for own in restarted:
            views[f"{own}:1"]["nodes"][members.index(own)]["generation"] += 1
        monkeypatch.setattr(status, "ask_all", lambda *_: views)
        first = copy.deepcopy(views[f"{contact}:1"])
        return status.gather(contact_of(first), DataFolder(str(tmp_path)))

    return gather


@pytest.mark.parametrize("contact", "abc")
def test_the_smaller_side_is_named_whichever_node_is_asked(gathered, contact):
    joined = gathered("abc", contact, a="c", b="c", c="ab")
    problem = "node cccccccc is up, but cut off from the other nodes"
    assert joined["problems"] == causes(joined) == [problem]
    assert joined["health"]["effect"] == (
        "through node cccccccc, requests fail; through the other nodes, a failure could stop keys"
    )
    assert joined["next_step"].startswith("repair the network between node cccccccc and the")


def test_a_node_that_answers_nobody_is_still_down(gathered):
    joined = gathered("abcde", "a", a="de", b="de", c="de", d="abce")
    assert causes(joined) == [
        "node dddddddd is up, but cut off from the other nodes",
        "node eeeeeeee is down",
    ]


@pytest.mark.parametrize(
    "dead_for",
    [{"a": "c", "b": "c"}, {"a": "c", "b": "c", "c": "", "restarted": "c"}],
    ids=["dead", "just restarted"],
)
def test_a_process_that_has_ended_is_no_partition(gathered, dead_for):
    joined = gathered("abc", "a", **dead_for)
    assert not joined["problems"]
    assert causes(joined) == ["node cccccccc is down"]


def test_a_node_is_cut_off_before_it_has_noticed_that_itself(gathered):
    joined = gathered("abcde", "a", a="e", b="a", c="a", d="a", e="a")
    assert causes(joined) == ["node aaaaaaaa is up, but cut off from the other nodes"]


def test_a_node_that_has_answered_is_not_called_down(gathered):
    joined = gathered("abc", "a", a="c", b="", c="a")
    assert not joined["problems"]
    assert causes(joined) == [
        "node cccccccc is up, but node aaaaaaaa gets no answer from there"
    ]


@pytest.mark.parametrize(
    ("splits", "step"), [(True, "see to it"), (False, "repair the network")]
)
def test_only_what_has_split_the_ring_comes_before_the_network(gathered, splits, step):
    other = {
        "text": "more is wrong",
        "remedy": "see to it",
        "absent": [],
        "splits_ring": splits,
        "page": "",
    }
    joined = gathered("abc", "a", urgent=[other], a="c", b="c", c="ab")
    assert joined["next_step"].startswith(step)
    assert set(causes(joined)) == {other["text"], *joined["problems"]}
