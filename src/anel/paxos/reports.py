"""What a quorum's reports say together of one partition."""

from collections.abc import Iterable

from anel.paxos.ballot import Ballot, node_of
from anel.paxos.messages import Report
from anel.paxos.value import Ledger, Value, merged_ledgers, unpack_value


def value_at(last: Ballot, reports: Iterable[Report]) -> bytes | None:
    """Return what was chosen at a ballot; None: all replicas have it, none keeps it."""
    values = [report.committed_value for report in reports if report.committed == last]
    return next((value for value in values if value is not None), None)


def unfinished(reports: Iterable[Report], last: Ballot) -> Value:
    """Return what was accepted after the last commit and may have been chosen; () for nothing."""
    top = max(reports, key=lambda report: report.accepted)
    if top.accepted <= last or top.accepted_value is None:
        return ()
    return unpack_value(top.accepted_value)


def ledger_of(reports: Iterable[Report]) -> Ledger:
    """Return the latest ballots of all."""
    ledger: Ledger = {}
    for report in reports:
        ledger = merged_ledgers(ledger, {node_of(origin): origin for origin in report.ledger})
    return ledger
