"""Whom a look-up asks, and what it asks for."""

import msgspec
import pytest

from anel.data.replication import MovingReplication, by_datacenter, simple
from anel.env import NodeId
from anel.lab.fingers.lookup import NEARER_MAX, FindRequest, nearest, question_of
from anel.lab.fingers.neighbourhood import Contact, Placement

CONTACTS = [Contact(10 * number, NodeId(b"%d" % number)) for number in range(8)]


def names(token: int, *dead: int) -> list[int]:
    found = nearest(CONTACTS, token, lambda node: int(node) not in dead)
    return [int(node) for node in found]


def test_the_last_one_before_the_token_comes_first() -> None:
    assert NEARER_MAX == 3
    assert names(35) == [3, 2, 1, 4, 5, 6]
    assert names(40) == [3, 2, 1, 4, 5, 6]
    assert names(41)[0] == 4
    assert names(-1) == [7, 6, 5, 0, 1, 2]


def test_dead_ones_are_left_out_and_nobody_is_named_twice() -> None:
    assert names(35, 3, 4) == [2, 1, 0, 5, 6, 7]
    assert names(35, 0, 1, 2, 3, 4) == [7, 6, 5]


@pytest.mark.parametrize(
    "placement",
    [
        3,
        simple(3),
        by_datacenter({"a": 2, "b": 1}),
        MovingReplication(simple(1).factors, "SimpleStrategy", by_datacenter({"a": 2})),
    ],
)
def test_a_placement_is_the_same_at_the_other_end(placement: Placement) -> None:
    sent = msgspec.msgpack.encode(question_of(-5, placement))
    read = msgspec.msgpack.decode(sent, type=FindRequest)
    assert read.token == -5
    assert read.placement == placement
