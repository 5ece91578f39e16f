"""A leader's failure is the same failure where the program was asked."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.errors import (
    AlreadyExists,
    AnelError,
    InvalidRequest,
    OutcomeUnknown,
    Overloaded,
    ReadFailed,
    ReadTimeout,
    RequestFailed,
    Unavailable,
)
from anel.programs.errors import pack_failure, unpack_failure

SERIAL = ConsistencyLevel.SERIAL


@pytest.mark.parametrize(
    "error",
    [
        OutcomeUnknown(SERIAL, 2, 1),
        ReadTimeout(ConsistencyLevel.LOCAL_SERIAL, 2, 1),
        Unavailable(SERIAL, 2, 1),
        ReadFailed("the stored data is damaged", ConsistencyLevel.QUORUM, 2, 1),
        Overloaded("too many"),
        InvalidRequest("no"),
    ],
)
def test_a_failure_is_read_as_it_was_written(error: AnelError) -> None:
    found = unpack_failure(pack_failure(error))
    assert (type(found), str(found)) == (type(error), str(error))
    assert found.__dict__ == error.__dict__


def test_one_whose_parts_do_not_travel_keeps_its_text() -> None:
    found = unpack_failure(pack_failure(AlreadyExists("it is there", "shop")))
    assert isinstance(found, RequestFailed)
    assert found.text == "it is there"
