"""Under test: anel.paxos.batch: what comes of programs evaluated together."""

from collections.abc import Mapping

import pytest

from anel.errors import InternalError
from anel.paxos.batch import Batch, Request, evaluate
from anel.paxos.known_rows import KnownRows
from anel.programs.program import Moment, Outcome
from tests.unit.paxos import toy


def asked(payload: bytes) -> Request:
    return Request(b"", (toy.SUFFIX,), payload, True, lambda _: None, 0)


def test_a_program_that_fails_is_answered_and_the_next_one_goes_on(
    caplog: pytest.LogCaptureFixture,
) -> None:
    def stumble(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
        assert payload != b"cas", "planted"
        return toy.evaluate(payload, rows, moment)

    batch = Batch([asked(b"cas"), asked(b"incr")])
    answers = evaluate(batch, KnownRows({toy.SUFFIX: b""}), stumble, 1_000, 1).answers
    assert isinstance(answers[0], InternalError)
    assert answers[1] == b"1"
    assert caplog.text.count("AssertionError: planted") == 1
