"""A program's moment tells what has surely expired."""

import pytest

from anel.programs.program import Moment, UnsureError


def test_what_expires_now_is_gone() -> None:
    assert Moment(0, 1_000, 0).has_passed(1_000)
    assert not Moment(0, 1_000, 0).has_passed(1_001)


def test_an_expiry_that_another_clock_chose_has_passed_only_after_the_greatest_skew() -> None:
    with pytest.raises(UnsureError) as unsure:
        Moment(0, 1_000, 500).has_passed(501)
    assert unsure.value.until_ms == 1_001
    assert not Moment(0, 1_000, 500).has_passed(1_001)
    assert Moment(0, 1_000, 500).has_passed(500)
