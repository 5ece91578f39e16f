"""Storms of lists, sorted sets and streams: each element is taken once, whoever waits and dies.

Clients push, pop, wait for elements and run scripts through the Redis doors of a ring. What
they are told could have come from one redis-server.
"""

import logging
from collections.abc import Callable, Iterator
from hashlib import sha256
from itertools import count

import msgspec
import pytest

from anel.doors.kit.polls.watches import LongPoll
from anel.doors.resp.execution import batching
from anel.doors.resp.execution.waiting import Blocked
from anel.doors.resp.programs.script_runs import Run
from anel.doors.resp.scripts.runner import _Running
from anel.errors import AnelError, InvalidRequest, OutcomeUnknown
from anel.simulation.script import Fault
from anel.simulation.storms.conditional_script import draw_conditional_script
from anel.simulation.storms.conditional_storm import ConditionalVerdict, any_scripted
from anel.simulation.workloads.conditional_clients import COLLECTIONS, Workload
from tests.simulation.seeds import seeds

SEEDS = 3
WITHIN = 80  # The rarest planted bug shows in about one seed of twenty.


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def verdict_of(
    seed: int, *workloads: Workload, faults: tuple[Fault, ...] | None = None
) -> ConditionalVerdict:
    script = draw_conditional_script(
        seed, workloads=workloads or tuple(COLLECTIONS), faults=faults
    )
    verdict = any_scripted(script).run()
    assert isinstance(verdict, ConditionalVerdict)
    return verdict


@pytest.mark.parametrize("seed", seeds(SEEDS))
def test_storms_are_linearizable(seed: int) -> None:
    verdict = verdict_of(seed)
    assert verdict.complaints == []


def test_storms_meet_what_they_are_for() -> None:
    verdicts = [verdict_of(seed) for seed in (2, 3)]
    met = {name: sum(v.counts[name] for v in verdicts) for name in verdicts[0].counts}
    assert met["answered"] > 200, met
    assert met["outcome unknown"] + met["no answer"] > 20, met
    assert met["undecided"] <= 3, met


# Planted bugs.


def element_dropped_when_time_is_up(patch: pytest.MonkeyPatch) -> None:
    real = LongPoll.cancel

    def cancel(poll: LongPoll) -> None:
        poll._is_attempting = False
        real(poll)

    patch.setattr(LongPoll, "cancel", cancel)


def tried_again_after_an_unknown_outcome(patch: pytest.MonkeyPatch) -> None:
    real, answers = Blocked._take, count()

    def take(operation: Blocked, at: int, done, answer: bytes | AnelError) -> None:
        # Storms seldom lose the answer of a pop that took something: here every tenth is lost.
        if isinstance(answer, OutcomeUnknown) or next(answers) % 10 == 0:
            operation._try(at, done)
        else:
            real(operation, at, done, answer)

    patch.setattr(Blocked, "_take", take)


def script_answered_without_its_writes(patch: pytest.MonkeyPatch) -> None:
    real = _Running.end

    def end(*arguments) -> Run:
        nothing = {"commands": (), "replies": sha256().digest(), "is_whole": False}
        return msgspec.structs.replace(real(*arguments), **nothing)

    patch.setattr(_Running, "end", end)


def a_batch_runs_again_what_may_have_run(patch: pytest.MonkeyPatch) -> None:
    real, answers = batching._share_out, count()

    def share_out(batch, result):
        is_lost = len(batch) > 1 and next(answers) % 3 == 0
        return real(batch, InvalidRequest("too large") if is_lost else result)

    patch.setattr(batching, "_share_out", share_out)


@pytest.mark.parametrize(
    "plant",
    [
        a_batch_runs_again_what_may_have_run,
        element_dropped_when_time_is_up,
        tried_again_after_an_unknown_outcome,
        script_answered_without_its_writes,
    ],
)
def test_a_planted_bug_is_caught(
    monkeypatch: pytest.MonkeyPatch, plant: Callable[[pytest.MonkeyPatch], None]
) -> None:
    plant(monkeypatch)
    faults = (Fault.CRASHES, Fault.NETWORK, Fault.SLOWNESS)
    assert any(
        verdict_of(seed, Workload.QUEUE, faults=faults).complaints for seed in range(WITHIN)
    )
