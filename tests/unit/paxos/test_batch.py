"""Under test: anel.paxos.batch: what comes of programs evaluated together."""

from collections.abc import Mapping

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.errors import InternalError
from anel.paxos.batch import Batch, Instant, evaluate
from anel.paxos.partition_view import PartitionView
from anel.programs.port import ProgramRequest
from anel.programs.program import Language, Moment, Outcome, Program
from tests.unit.paxos import toy


def asked(payload: bytes) -> ProgramRequest:
    program = Program(Language.RESP, b"", (toy.SUFFIX,), payload, writes=True)
    levels = (ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM)
    return ProgramRequest(program, *levels, lambda _: None, 0)


def test_a_program_that_fails_is_answered_and_the_next_one_goes_on(
    caplog: pytest.LogCaptureFixture,
) -> None:
    def stumble(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
        assert payload != b"cas", "planted"
        return toy.evaluate(payload, rows, moment)

    view = PartitionView()
    view.learn([toy.SUFFIX], [])
    batch = Batch([asked(b"cas"), asked(b"incr")])
    answers = evaluate(batch, view, {Language.RESP: stumble}, Instant(1_000, 1, 0)).answers
    assert isinstance(answers[0], InternalError)
    assert answers[1] == b"1"
    assert caplog.text.count("AssertionError: planted") == 1
