"""Rings whose requests find their replicas by Chord's fingers, in every kind of storm.

Eight nodes and more, so that most hold no copy of most keys and have to ask. More seeds:
`anel sim --seed 7 --nodes 8 --routing chord`, with `--conditional`, `--cql` or `--changes`.
"""

import logging
from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest

from anel.simulation.script import Script, draw_script, with_changes
from anel.simulation.storms.conditional_script import draw_conditional_script
from anel.simulation.storms.conditional_storm import any_scripted
from tests.simulation.scenarios.bugs.of_chord_routing import a_range_is_used_in_another_epoch

NODES = 8
SEEDS = 2  # Of each kind.
BUG_SEEDS = 5

KINDS: dict[str, Callable[[int], Script]] = {
    "plain": lambda seed: draw_script(seed, nodes=NODES),
    "conditional": lambda seed: draw_conditional_script(seed, nodes=NODES),
    "changing": lambda seed: with_changes(draw_script(seed, nodes=NODES)),
    "conditional, changing": lambda seed: with_changes(
        draw_conditional_script(seed, nodes=NODES)
    ),
}


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def played(kind: str, seed: int) -> tuple[list[str], int]:
    """Give what is wrong, and how many look-ups the nodes' last lives made."""
    run = any_scripted(replace(KINDS[kind](seed), routing="chord"))
    complaints = run.run().complaints
    nodes = [machine.node for machine in run.ring.machines if machine.node is not None]
    return complaints, sum(node.chord.router.lookups for node in nodes)


@pytest.mark.parametrize("kind", KINDS)
def test_a_ring_routed_by_chord_keeps_every_promise(kind: str) -> None:
    storms = {seed: played(kind, seed) for seed in range(SEEDS)}
    assert {seed: bad for seed, (bad, _) in storms.items() if bad} == {}
    assert sum(lookups for _, lookups in storms.values()) > SEEDS


def test_a_range_used_in_another_epoch_would_be_noticed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    a_range_is_used_in_another_epoch(monkeypatch)
    assert any(played("changing", seed)[0] for seed in range(BUG_SEEDS))
