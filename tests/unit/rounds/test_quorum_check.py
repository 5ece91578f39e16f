"""Whether what a quorum reported is held by enough replicas to be told."""

from anel.data import row
from anel.data.consistency import Quorum
from anel.data.mutation import ROW, decode, prefix_of
from anel.internode.messages import Status
from anel.paxos.ballot import NO_BALLOT, ballot_at
from anel.paxos.messages import Report
from anel.paxos.round import Scope
from anel.paxos.value import Change, pack_value
from anel.rounds.quorum_check import Heard, mutations_of, owed
from tests.unit.coordinator.cluster import node_id

PREFIX = prefix_of(bytes(16), 5, b"cart")
SUFFIX, OTHER = ROW + b"a", ROW + b"b"
OLD = row.encode([row.cell(b"value", b"old", 100)])
NEW = row.encode([row.cell(b"value", b"new", 200)])
LAST = ballot_at(1_000, node_id(0))
ASKED = Scope(1, (node_id(0), node_id(1), node_id(2)), 2, 0)


def heard(first: Report, second: Report, *, last: bytes = NO_BALLOT) -> Heard:
    value = pack_value([Change(LAST, [(OTHER, NEW)])]) if last != NO_BALLOT else None
    return Heard(ASKED, last, value, {node_id(0): first, node_id(1): second}, 5_000)


def report(value: bytes, committed: bytes = NO_BALLOT) -> Report:
    return Report(Status.OK, committed=committed, records=[(SUFFIX, value)])


def owed_at(what: Heard, count: int) -> list[bytes]:
    return owed(what, PREFIX, Quorum(count), lambda _: None)


def test_rows_that_enough_hold_need_no_write() -> None:
    assert owed_at(heard(report(NEW), report(NEW)), 2) == []
    assert owed_at(heard(report(NEW), report(OLD)), 1) == []


def test_rows_that_differ_are_written_as_of_when_the_round_began() -> None:
    (mutation,) = owed_at(heard(report(NEW), report(OLD)), 2)
    assert decode(mutation) == (5_000, PREFIX, [(SUFFIX, NEW)])


def test_rows_that_too_few_were_asked_for_are_written_though_they_agree() -> None:
    assert len(owed_at(heard(report(NEW), report(NEW)), 3)) == 1


def test_the_last_commit_is_written_where_one_lacks_it() -> None:
    (mutation,) = owed_at(heard(report(NEW, LAST), report(NEW), last=LAST), 2)
    assert decode(mutation).records == [(SUFFIX, NEW), (OTHER, NEW)]


def test_many_records_are_several_mutations() -> None:
    records = [(SUFFIX + b"%d" % number, b"x" * (3 << 20)) for number in range(5)]
    parts = [decode(each).records for each in mutations_of(1, PREFIX, records)]
    assert [len(part) for part in parts] == [2, 2, 1]
    assert [record for part in parts for record in part] == records
