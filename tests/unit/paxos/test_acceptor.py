"""An acceptor keeps its word: each rule of what it promises, accepts and reports."""

import pytest

from anel.data import row
from anel.errors import CorruptData
from anel.internode.messages import Status
from anel.paxos.ballot import NO_BALLOT, ballot_at
from anel.paxos.messages import Accept, AcceptReply, Ask, Commit, Report, pack_accept
from anel.paxos.value import Change, pack_value
from tests.unit.coordinator.cluster import START_US, Cluster, Node, node_id
from tests.unit.paxos.toy import SUFFIX, cluster, prefix, restart

OTHER = node_id(7)
BALLOTS = [ballot_at(START_US + k * 1_000, OTHER) for k in range(6)]


def value_at(number: int) -> bytes:
    record = row.encode([row.cell(b"value", b"%d" % number, START_US + number)])
    return pack_value([Change(BALLOTS[number], [(SUFFIX, record)])])


class Asking:
    """Asks one acceptor directly."""

    def __init__(self) -> None:
        self.made: Cluster = cluster()
        self.node: Node = self.made.nodes[0]
        self.prefix = prefix(self.made)
        self.verdicts: list[AcceptReply] = []
        self.reports: list[Report] = []

    def prepare(self, number: int) -> Report | None:
        ask = Ask(BALLOTS[number], self.prefix, [SUFFIX])
        self.node.acceptor.prepare(ask, self.reports.append)
        return self.reports[-1] if self.reports else None

    def accept(self, number: int, before: int = 0, following: int = 0) -> Status | None:
        accept = Accept(
            BALLOTS[number],
            value_at(number),
            BALLOTS[before] if before else NO_BALLOT,
            value_at(before) if before else None,
            BALLOTS[following or number],
            self.prefix,
        )
        self.node.acceptor.accept(accept, self.verdicts.append)
        return self.verdicts[-1].status if self.verdicts else None

    def commit(self, number: int) -> None:
        commit = Commit(BALLOTS[number], self.prefix, value_at(number))
        self.node.acceptor.commit(commit)


def test_an_equal_ballot_is_refused_with_what_was_promised() -> None:
    asking = Asking()
    asking.prepare(2)
    report = asking.prepare(2)
    assert report is not None
    assert (report.status, report.limit) == (Status.OUTBID, BALLOTS[2])


@pytest.mark.parametrize("value", [b"", b"\0", b"\xff\xff", value_at(1) + b"x"])
def test_a_value_that_nobody_could_read_is_not_kept(value: bytes) -> None:
    asking = Asking()
    accept = Accept(BALLOTS[1], value, NO_BALLOT, None, BALLOTS[1], asking.prefix)
    with pytest.raises(CorruptData):
        asking.node.acceptor.on_accept(OTHER, pack_accept(7, accept))
    report = asking.prepare(2)
    assert report is not None
    assert (report.status, report.accepted) == (Status.OK, NO_BALLOT)


def test_nothing_below_the_promise_is_accepted() -> None:
    asking = Asking()
    asking.prepare(2)
    assert asking.accept(1) is Status.OUTBID
    assert asking.accept(2) is Status.OK
    assert asking.accept(2) is Status.OK  # Repeated.


def test_the_next_ballot_is_promised_with_the_acceptance() -> None:
    asking = Asking()
    asking.accept(1, following=3)
    report = asking.prepare(3)
    assert report is not None
    assert report.status is Status.OUTBID
    assert asking.accept(3) is Status.OK


def test_what_was_chosen_before_comes_into_the_rows_with_the_acceptance() -> None:
    asking = Asking()
    asking.accept(2, before=1)
    report = asking.prepare(3)
    assert report is not None
    assert (report.committed, report.accepted) == (BALLOTS[1], BALLOTS[2])
    assert dict(report.records)[SUFFIX] == row.encode([row.cell(b"value", b"1", START_US + 1)])


def test_neither_promise_nor_acceptance_is_answered_before_it_is_on_disk() -> None:
    asking = Asking()
    asking.node.disk.pause()
    assert asking.prepare(1) is None
    asking.node.disk.resume()
    asking.node.disk.pause()
    assert asking.accept(1) is None
    asking.node.acceptor.read(Ask(NO_BALLOT, asking.prefix, [SUFFIX]), asking.reports.append)
    assert len(asking.reports) == 1  # The read waits as well.
    asking.node.disk.resume()
    assert len(asking.reports) == 2


def test_a_node_that_the_log_does_not_admit_does_not_vote() -> None:
    asking = Asking()
    asking.node.refusal = Status.RECOVERING
    asking.commit(1)
    assert asking.node.store.get(asking.prefix + SUFFIX) is None
    assert asking.accept(1) is Status.RECOVERING
    report = asking.prepare(1)
    assert report is not None
    assert report.status is Status.RECOVERING


def test_a_late_commit_does_not_replace_a_later_one() -> None:
    asking = Asking()
    asking.commit(2)
    asking.commit(1)
    assert asking.node.acceptor.state(asking.prefix).committed == BALLOTS[2]


def test_the_states_of_the_log_are_counted_once_and_again_after_a_restart() -> None:
    asking = Asking()
    node = asking.node
    asking.prepare(1)
    asking.accept(1)
    assert node.acceptor.held == 1
    restart(node, node.store.reopen(sync=node.disk.sync))
    node.acceptor.count_log_states()
    assert node.acceptor.held == 1


def test_an_accept_without_the_value_that_was_chosen_before_it_is_refused() -> None:
    asking = Asking()
    accept = Accept(BALLOTS[3], value_at(3), BALLOTS[2], None, BALLOTS[4], asking.prefix)
    asking.node.acceptor.accept(accept, asking.verdicts.append)
    assert asking.verdicts[-1].status is Status.DAMAGED
