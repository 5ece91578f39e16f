"""Under test: doors reach the same door of every living node that knows of such calls."""

import logging
from collections.abc import Iterator

import pytest

from anel.env import NodeId
from tests.kit.ring import WholeRing


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


class Choir:
    """Three nodes whose doors note what they hear, and answer it in capitals."""

    def __init__(self) -> None:
        self.town = WholeRing(rows=0, settle_ms=5_000)
        self.nodes = [self.town.node(index) for index in range(3)]
        self.heard: list[bytes] = []
        for node in self.nodes:
            node.door_calls.answerers["echo"] = self._answer

    def _answer(self, peer: NodeId, question: bytes) -> bytes:
        self.heard.append(question)
        return question.upper()

    def ask(self, door: str) -> list[bytes]:
        answers: list[dict[NodeId, bytes]] = []
        self.nodes[0].door_calls.ask(door, b"who", answers.append)
        assert self.town.world.run(5_000, lambda: bool(answers))
        return list(answers[0].values())


def test_all_others_are_asked_and_told() -> None:
    choir = Choir()
    assert choir.ask("echo") == [b"WHO"] * 2
    assert choir.ask("closed") == [b""] * 2
    told = [choir.nodes[at].settings.node for at in (0, 2)]
    choir.nodes[1].door_calls.tell("echo", b"news", told)
    choir.town.world.run(100)
    assert choir.heard == [b"who"] * 2 + [b"news"] * 2


def test_a_dead_node_is_not_asked() -> None:
    choir = Choir()
    choir.town.ring.crash(2)
    assert choir.ask("echo") == [b"WHO"]
    assert choir.nodes[1].malformed == 0
