"""Every Paxos message is read as it was written."""

import pytest

from anel.data.mutation import prefix_of
from anel.errors import CorruptData
from anel.internode.messages import REPLY, MessageType, Status, request_of
from anel.paxos.messages import (
    Accept,
    AcceptReply,
    Ask,
    Commit,
    Report,
    Run,
    pack_accept,
    pack_ask,
    pack_commit,
    pack_ran,
    pack_report,
    pack_run,
    pack_verdict,
    unpack_accept,
    unpack_ask,
    unpack_commit,
    unpack_ran,
    unpack_report,
    unpack_run,
    unpack_verdict,
)

LOW, HIGH, NEXT = (bytes((n,)) * 24 for n in (1, 2, 3))
PREFIX = prefix_of(bytes(16), 1, b"key")


@pytest.mark.parametrize("prefix", [PREFIX, prefix_of(bytes(16), 1, b"k" * 65_535)])
@pytest.mark.parametrize(
    "suffixes", [[], [b""], [b"\x04a", b"\x03"], [b"\x04" * 140_000, b"\x03"]]
)
def test_what_asks_for_a_state(prefix: bytes, suffixes: list[bytes]) -> None:
    ask = Ask(HIGH, prefix, suffixes)
    packed = pack_ask(MessageType.PAXOS_PREPARE, 7, ask)
    assert (packed[0], request_of(packed)) == (MessageType.PAXOS_PREPARE, 7)
    assert unpack_ask(packed) == ask


@pytest.mark.parametrize("value", [None, b"", b"value"])
def test_what_tells_of_a_chosen_value(value: bytes | None) -> None:
    commit = Commit(HIGH, PREFIX, value)
    packed = pack_commit(commit)
    assert packed[0] == MessageType.PAXOS_COMMIT
    assert unpack_commit(packed) == commit


@pytest.mark.parametrize("before", [None, b"", b"before"])
def test_what_asks_to_accept(before: bytes | None) -> None:
    accept = Accept(HIGH, b"value", LOW, before, NEXT, PREFIX)
    packed = pack_accept(7, accept)
    assert (packed[0], request_of(packed)) == (MessageType.PAXOS_ACCEPT, 7)
    assert unpack_accept(packed) == accept


def test_a_verdict() -> None:
    packed = pack_verdict(7, AcceptReply(Status.OUTBID, HIGH))
    assert packed[0] == MessageType.PAXOS_ACCEPT | REPLY
    assert unpack_verdict(packed) == AcceptReply(Status.OUTBID, HIGH)


@pytest.mark.parametrize(
    "report",
    [
        Report(Status.RECOVERING, ledger=[], records=[]),
        Report(
            Status.OK, LOW, HIGH, b"v", LOW, None, [LOW, HIGH], [(b"\x04a", b"1"), (b"b", b"")]
        ),
        Report(Status.OK, LOW, HIGH, None, LOW, b"w", [], []),
    ],
)
def test_a_report(report: Report) -> None:
    packed = pack_report(MessageType.PAXOS_READ, 7, report)
    assert unpack_report(packed) == report


@pytest.mark.parametrize("deadline", [0, 1 << 50])
@pytest.mark.parametrize("writes", [False, True])
def test_a_program_and_its_answer(writes: bool, deadline: int) -> None:
    run = Run(7, deadline, writes, PREFIX, [b"\x04a"], b"payload")
    assert unpack_run(pack_run(run)) == run
    assert unpack_ran(pack_ran(7, Status.FAILED, b"why")) == (Status.FAILED, b"why")


@pytest.mark.parametrize("prefix", [b"", b"prefix", PREFIX[:-1], PREFIX + b"!"])
def test_what_names_no_partition_is_refused(prefix: bytes) -> None:
    """A program for it would be decided, and could not be written by the node that proposed it."""
    run = Run(7, 0, True, prefix, [b"\x04a"], b"payload")
    with pytest.raises(CorruptData):
        unpack_run(pack_run(run))
    with pytest.raises(CorruptData):
        unpack_commit(pack_commit(Commit(HIGH, prefix, b"")))
