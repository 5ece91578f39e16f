"""The soak counts the seeds that catch a bug, and leaves no bug behind."""

import pytest

from tests.simulation.scenarios.bugs.all_bugs import BUGS
from tests.simulation.scenarios.bugs.bug import Bug
from tools import soak_bugs

pytestmark = pytest.mark.sim


class Product:
    is_broken = False


def storm(seed):
    assert not (Product.is_broken and seed == 2), "an invariant"
    return ["a write was lost"] if Product.is_broken and seed == 1 else []


def test_a_complaint_or_a_broken_invariant_is_a_catch(monkeypatch, capsys):
    bug = Bug(lambda patch: patch.setattr(Product, "is_broken", True), list, "", storm)
    monkeypatch.setitem(BUGS, "fake", bug)
    assert [soak_bugs.play("fake", seed)[0] for seed in range(3)] == [False, True, True]
    assert not Product.is_broken
    assert "fake, seed 2, counts as caught: AssertionError" in capsys.readouterr().err


def test_each_bug_gets_its_rate(monkeypatch, capsys):
    arguments = ["soak_bugs", "ack_before_sync", "--seeds", "5", "--processes", "1"]
    monkeypatch.setattr("sys.argv", arguments)
    soak_bugs.main()
    rate, summary = capsys.readouterr().out.splitlines()
    assert " of 5 " in rate
    assert rate.endswith("ack_before_sync")
    assert summary.endswith("seeds 0 to 4 miss 0 of 1 bugs.")
