"""Which outcomes of overlapping calls a known race explains."""

import pytest

from anel.testing.races.runs import Outcome, Schedule
from anel.testing.races.stored import Fact
from anel.testing.races.validator import RaceValidator

IN_TURN = {"attempts": "four", "cache": "warm"}


def stored(**values):
    facts = [Fact(place, value) for place, value in (IN_TURN | values).items()]
    return Outcome(Schedule(0), {}, [], facts, is_random=False)


@pytest.mark.parametrize(
    ("known", "is_explained"),
    [
        (stored(attempts="five"), True),
        (stored(attempts="five", cache="cold"), True),
        (stored(cache="cold"), False),
        (stored(), False),
    ],
)
def test_a_race_explains_an_outcome_whose_whole_harm_it_does_too(known, is_explained):
    validator = RaceValidator([[stored(), stored()]], is_twin=True)
    assert validator.explains(known, stored(attempts="five")) is is_explained
