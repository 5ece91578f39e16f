"""Swarm storms on chains keep every promise, and bugs planted in the moving of tokens are caught.

`python -m tools.soak chains --seeds 1000` plays more.
"""

from dataclasses import replace
from functools import partial

import msgspec
import pytest

from anel.data.token import leaf_end
from anel.metadata import log_voters
from anel.metadata.change_draft import Draft
from anel.ring import chain
from anel.ring.next_members import Newcomer
from anel.ring.ring_view import RingView
from anel.simulation.checkers.layout import LayoutChecker
from anel.simulation.script import Kind, Step
from anel.simulation.storms.swarm_script import SwarmScript, draw_swarm_script
from tests.simulation.test_chains import town_of
from tests.simulation.test_swarm_storms import play, scripts_where

CAUGHT_WITHIN = 40  # About one seed in six reads a row while it moves.


def has(script, kind):
    return any(step.kind is kind for step in script.steps)


@pytest.mark.parametrize(
    ("holds", "counted"),
    [
        (lambda s: s.machines and s.racks > 1 and has(s, Kind.JOIN), "chain changes"),
        (lambda s: not s.is_chain and has(s, Kind.CONVERT), "conversions"),
    ],
    ids=["machines", "conversion"],
)
def test_a_chain_keeps_every_promise(holds, counted):
    (script,) = scripts_where(lambda s: holds(s) and s.faults and s.duration_ms <= 4_000, 1)
    verdict = play(script)
    assert verdict.complaints == [], script.seed
    assert verdict.counts[counted] > 0


def converting(seed):
    """Make a storm in which plain clients work before and while their ring becomes a chain."""
    drawn = draw_swarm_script(seed, nodes=5, duration_ms=1_500, faults=())
    # Old replicas soon hand over what is left, so only reads during the change can miss rows.
    times_ms = [*range(0, 400, 10), *range(1_100, 1_300, 2)]
    clients = [Step(at_ms, Kind.CLIENT, at_ms, workload="plain") for at_ms in times_ms]
    steps = sorted([*clients, Step(1_000, Kind.CONVERT, 1_000)], key=lambda step: step.at_ms)
    return SwarmScript(
        seed,
        replace(drawn.options, replication=3, keys=16, shared=False, delete=0, range_delete=0),
        (),
        drawn.duration_ms,
        drawn.clients_per_s,
        sites=1,
        first_copy=False,
        cql=False,
        steps=tuple(steps),
        changes=True,
        workloads=("plain",),
    )


def with_tokens_of(view, others):
    tokens = {member.node: member.tokens for member in others}
    return tuple(
        msgspec.structs.replace(member, tokens=tokens.get(member.node) or member.tokens)
        for member in view.members
    )


def tokens_move_before_their_rows(patch):
    begun = RingView.begun

    def at_once(view, change):
        moved = with_tokens_of(view, change.members)
        return begun(msgspec.structs.replace(view, members=moved), change)

    patch.setattr(RingView, "begun", at_once)


def tokens_are_spaced_anew_when_the_change_ends(patch):
    ended = RingView.ended

    def respaced(view):
        after = ended(view)
        return msgspec.structs.replace(after, members=chain.chained(after.members[::-1])[::-1])

    patch.setattr(RingView, "ended", respaced)


@pytest.mark.parametrize(
    "plant", [tokens_move_before_their_rows, tokens_are_spaced_anew_when_the_change_ends]
)
def test_a_storm_catches_rows_that_do_not_follow_their_tokens(monkeypatch, plant):
    plant(monkeypatch)
    assert any(play(converting(seed)).complaints for seed in range(CAUGHT_WITHIN))


def test_the_same_storm_passes_without_a_bug():
    verdict = play(converting(0))
    assert (verdict.complaints, verdict.counts["conversions"]) == ([], 1)


def complaints_after(town, act, *members):
    checker = LayoutChecker(town.ring)
    act()
    town.becomes(*members)
    town.world.run(3_000)
    return " ".join(town.ring.complaints + checker.judge_voters())


def test_an_order_that_ignores_machines_is_caught(monkeypatch):
    town = town_of("abc")
    monkeypatch.setattr(chain, "_spacing", lambda *_: 1)
    monkeypatch.setattr(Draft, "newly_exposed", lambda *_: None)
    join = partial(town.ring.add, machine="a")
    assert "copies on machines" in complaints_after(town, join, 0, 1, 2, 3)


def test_voters_that_share_a_machine_are_caught(monkeypatch):
    town = town_of("aabb")
    checker = LayoutChecker(town.ring)
    assert checker.judge_voters() == []
    voters = [log_voters.Voter(node, b"") for node in town.ids[:3]]
    monkeypatch.setattr("anel.metadata.log_gossip.first_voters", lambda _: voters)
    monkeypatch.setattr("anel.metadata.log_gossip.next_voters", lambda *_, **__: None)
    assert LayoutChecker(town_of("aabb").ring).judge_voters()


def test_a_chain_that_moves_the_tokens_of_a_setting_is_caught(monkeypatch):
    town = town_of("...")
    member = Newcomer.member
    monkeypatch.setattr(
        Newcomer, "member", lambda self, tokens, **_: member(self, tokens, is_chain=False)
    )
    join = partial(town.ring.add, tokens=(leaf_end(77),))
    assert "moved unasked" in complaints_after(town, join, 0, 1, 2, 3)
