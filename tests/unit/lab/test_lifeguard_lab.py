"""lifeguard: what counts as a false death, on a small ring with short waits."""

from random import Random

import pytest

from anel.lab.experiments.dynamo import lifeguard
from anel.lab.experiments.dynamo.lifeguard import Trouble, storm
from anel.lab.experiments.dynamo.swim_ring import PlainSwim
from anel.membership.membership import Membership
from anel.membership.timing import Timing

PLAIN = Timing(1000, 300, 300, 1500, 1500)
GUARDED = Timing(1000, 300, 300, 1500, 9000)


@pytest.fixture(autouse=True)
def few(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lifeguard, "MEMBERS", 12)
    monkeypatch.setattr(lifeguard, "DYING", 2)
    monkeypatch.setattr(lifeguard, "WARM_S", 1)


def test_held_members_blame_the_well_and_lifeguard_spares_them() -> None:
    trouble = Trouble(blocked=3, held_ms=4000, free_ms=64)
    plain = storm(trouble, 1, PLAIN, PlainSwim, storm_s=8)
    guarded = storm(trouble, 1, GUARDED, Membership, storm_s=8)
    assert plain.false > 0
    assert guarded.false < plain.false / 5
    assert plain.false >= plain.false_at_well
    assert min(plain.messages, plain.bytes_sent, guarded.messages) > 0


def test_without_trouble_nobody_is_called_dead() -> None:
    calm = storm(Trouble(blocked=0, held_ms=4000, free_ms=64), 1, PLAIN, PlainSwim, storm_s=4)
    assert (calm.false, calm.false_at_well) == (0, 0)


@pytest.mark.parametrize("make", [PlainSwim, Membership])
def test_real_deaths_are_told_after_the_wait(make: type[Membership]) -> None:
    times = lifeguard.first_deaths(Random(1), PLAIN, make)
    assert len(times) == 2
    assert all(1.5 < seconds < 20 for seconds in times)
