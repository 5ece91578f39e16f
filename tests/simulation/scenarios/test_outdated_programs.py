"""Raft groups refuse the programs that a node planned while it missed a change (CORRECTNESS 13)."""

from functools import partial

import pytest

from anel.internode.messages import MessageType
from anel.limits import HARMLESS_PAUSE_MS, NS_PER_MS
from anel.node.returning.catch_up import LogCatchUp
from anel.raft import member
from anel.raft.groups import Groups
from anel.request_context import under
from anel.security import changes
from anel.security.role import Role
from anel.security.roles import RoleContext
from anel.simulation.checkers.sequential import Add
from anel.simulation.workloads.conditional_clients import Result
from tests.kit.groups import WAIT_MS, GroupRing
from tests.kit.links import of_kind

LATE = 2


@pytest.fixture
def ring():
    ring = GroupRing()
    ring.add(LATE)
    return ring


def change_roles(ring):
    roles, outcomes = ring.node(0).roles, []
    roles.change("a change", partial(changes.create, roles, Role("ana")), outcomes.append)
    assert ring.world.run(WAIT_MS, lambda: outcomes == [None])


def mark_as_outdated(ring):
    for index in (0, 1):
        ring.groups(index).outdated_until[ring.ids[LATE]] = ring.node(LATE).clock.now()


def result_of(ring, request):
    assert ring.world.run(WAIT_MS, lambda: request.result is not Result.NOTHING)
    ring.heal()
    ring.get(0)
    assert ring.complaints() == []
    return request.result


def test_a_first_attempt_is_refused_and_a_later_program_runs(ring):
    request = ring.ask(LATE, Add(1))
    mark_as_outdated(ring)
    assert result_of(ring, request) is Result.REFUSED
    ring.add(LATE)


def test_a_retry_whose_first_attempt_has_run_gets_its_result(ring):
    ring.loses = of_kind(MessageType.GROUP_RESPONSE)
    request = ring.ask(LATE, Add(1))
    ring.world.run(50)
    mark_as_outdated(ring)
    ring.heal()
    assert result_of(ring, request) is Result.ANSWER


def test_a_retry_whose_first_attempt_may_have_run_is_not_said_to_have_done_nothing(ring):
    ring.loses = of_kind(MessageType.GROUP_REQUEST)
    request = ring.ask(LATE, Add(1))
    ring.world.run(50)
    mark_as_outdated(ring)
    ring.heal()
    assert result_of(ring, request) is Result.UNKNOWN


@pytest.mark.parametrize("has_change", [False, True])
def test_a_dead_peer_is_outdated_only_if_it_has_missed_a_change(ring, has_change):
    ring.world.run(3_000)
    ring.cut_off(LATE)
    if has_change:
        change_roles(ring)  # Before the verdict.
    membership = ring.node(0).membership
    assert ring.world.run(30_000, lambda: bool(membership.dead))
    assert (ring.ids[LATE] in ring.groups(0).outdated_until) == has_change
    ring.heal()
    assert ring.world.run(60_000, lambda: not ring.groups(0).outdated_until)


@pytest.mark.parametrize("has_bug", [False, True])
def test_a_node_that_leads_again_refuses_its_own_outdated_programs(ring, monkeypatch, has_bug):
    if has_bug:
        monkeypatch.setattr(Groups, "refuse_if_outdated", lambda *_: False)
    ring.cut_off(LATE)
    change_roles(ring)
    ring.world.run(HARMLESS_PAUSE_MS)
    request = ring.ask(LATE, Add(1))
    ring.loses = of_kind(MessageType.GROUP_REQUEST, MessageType.GROUP_TIMEOUT_NOW)
    ring.node(LATE).roles.catch_up(lambda _: None)
    assert ring.world.run(WAIT_MS, lambda: bool(ring.node(LATE).roles.get("ana")))
    ring.elect(LATE)
    assert (result_of(ring, request) is Result.ANSWER) == has_bug


@pytest.mark.parametrize(
    ("lost", "result", "value"),
    [
        (MessageType.GROUP_RESPONSE, Result.ANSWER, 2),
        (MessageType.GROUP_REQUEST, Result.UNKNOWN, 1),
    ],
)
def test_a_retry_under_a_cancelled_context_only_fetches_its_result(ring, lost, result, value):
    context, ring.loses = RoleContext(), of_kind(lost)
    request = under(context, ring.ask, LATE, Add(1))
    ring.world.run(50)
    context.is_cancelled = True
    ring.heal()
    assert result_of(ring, request) is result
    assert ring.get(0).answer == value


def keep_changing_roles(ring):
    for index in range(3):
        LogCatchUp(ring.node(index))
    roles = ring.node(0).roles

    def change():
        role = Role(f"role{roles.version}")
        roles.change("a change", partial(changes.create, roles, role), changed)

    def changed(_outcome):
        ring.world.schedule(20 * NS_PER_MS, change)

    change()


def test_a_far_node_writes_while_roles_change_faster_than_its_attempts_travel(ring):
    ring.world.place({ring.ids[LATE]: 1}, ((0, 60), (60, 0)))
    keep_changing_roles(ring)
    assert result_of(ring, ring.ask(LATE, Add(1))) is Result.ANSWER
    assert ring.get(0).answer == 2


def test_no_attempt_that_has_travelled_for_long_passes_a_change_of_roles(ring, monkeypatch):
    monkeypatch.setattr(member, "_STRICT_ATTEMPTS", 0)
    ring.world.place({ring.ids[LATE]: 1}, ((0, 1), (600, 0)))
    keep_changing_roles(ring)
    assert result_of(ring, ring.ask(LATE, Add(1))) is not Result.ANSWER
    assert ring.get(0).answer == 1
