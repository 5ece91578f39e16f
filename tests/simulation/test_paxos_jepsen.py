"""The schedules that broke the Paxos of others, played step by step on the ring's log.

`test_jepsen.py` looks for what Jepsen's reports found in tables.
"""

import logging
from collections.abc import Iterator

import pytest

from anel.metadata.log_program import LogOutcome
from anel.paxos.acceptor import Acceptor
from tests.simulation.acceptor_storm import STALE, Call
from tests.simulation.test_paxos_bugs import read_of_replicas_that_disagree
from tests.simulation.test_paxos_cases import OUTER, A, B, C, Case


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def round_half_done() -> tuple[Case, list[Call]]:
    """One acceptor took an entry; the others deny it, one sees it, the others look again."""
    case = Case()
    case.append(OUTER)
    case.run_until_promised(A, B, C)
    case.cut((OUTER, B), (OUTER, C))  # Promises still arrive; only a is asked to accept.
    case.world.run(100)
    assert case.state(A).accepted_value is not None
    case.part((A, B), (A, C), (A, OUTER))
    reads = [case.answered(case.read_log(B))]
    case.part((A, B), (A, C), cut=False)
    case.part((B, C))
    reads.append(case.answered(case.read_log(A)))
    case.part((B, C), cut=False)
    case.part((A, B), (A, C))
    reads.append(case.answered(case.read_log(B)))
    return case, reads


def test_cassandra_12126_what_was_denied_or_seen_of_a_round_half_done_stays_so() -> None:
    """CASSANDRA-12126 and scylladb#6299: reads and failed conditions proposed nothing."""
    case, reads = round_half_done()
    assert [read.verdict for read in reads] == [LogOutcome.DONE] * 3
    assert case.settle() == []


def test_cassandra_12126_is_caught_where_reads_merge_what_differs(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    read_of_replicas_that_disagree(monkeypatch)
    case, _ = round_half_done()
    assert STALE in "\n".join(case.complaints())


def test_scylla_2020_rows_that_were_accepted_together_are_read_together(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """An append writes the head and a slot, and no commit arrives; each reader sees both."""
    monkeypatch.setattr(Acceptor, "commit", lambda self, commit: None)
    case = Case()
    case.part((OUTER, C))
    appended = case.answered(case.append(OUTER))
    case.ring.crash(OUTER)
    for index in (C, B, A):
        read = case.answered(case.read_log(index)).answer
        assert (read.head, read.entries) == (appended.answer.head, [appended.entry])


def test_riak_2013_of_several_first_appends_one_wins_and_all_are_told_which() -> None:
    case = Case()
    appends = [case.append(index) for index in (A, B, C, OUTER)]
    verdicts = [case.answered(call).verdict for call in appends]
    assert sorted(verdicts) == [LogOutcome.DONE] + [LogOutcome.BEHIND] * 3
    assert all(call.answer.head == appends[0].answer.head for call in appends)
    assert case.settle() == []
