"""What `--anel-races` blames and what it does not, and what one can do with a finding."""

from functools import partial
from pathlib import Path

import pytest

from tests.process.kit.exploring import run_pytest, values

VAULT = """\
def reveal(store):
    secret = store.get("door")
    store.delete("door")
    return secret
"""
TEST = """\
import os, pytest, redis, vault

{markers}
def test_reveal():
    with redis.from_url(os.environ["REDIS_URL"]) as store:
        store.set("door", "1234")
        {calls}
"""
LOCKOUT = """\
def attempt(store, user):
    if store.get("locked"):
        return "locked"
    if store.incr("attempts") > 1:
        lock(store)
        return "locked"
    return "wrong"

def lock(store):
    if not store.get("cached"):
        store.set("cached", 60)
    store.set("locked", 1)

def unlock(store):
    store.delete("locked", "cached")
"""
CLUB = """\
import uuid

def join(store):
    assert store.exists("club-invitation-codes")
    store.incr("club-registered-members")
    number = int(store.get("club-registered-members"))
    return {"member": {"about": "long " * 30, "id": uuid.uuid4().hex, "number": number}}
"""


def failure(case):
    found = [each.text for each in case if each.tag in ("failure", "error")]
    return " ".join(" ".join(found).split())


@pytest.fixture
def vault(tmp_path):
    def run(*arguments, markers="", code=VAULT, calls='assert vault.reveal(store) == b"1234"'):
        (tmp_path / "pytest.ini").write_text("[pytest]\nanel_redis_ports = none\n")
        (tmp_path / "vault.py").write_text(code)
        (tmp_path / "test_vault.py").write_text(TEST.format(markers=markers, calls=calls))
        return run_pytest(tmp_path, tmp_path, "--anel", *arguments)["test_reveal"]

    return run


def test_racy_code_is_blamed_and_correct_code_is_not(tmp_path):
    run = partial(run_pytest, Path(__file__).parent / "project", tmp_path)
    cases = run("--anel", "--anel-races")
    assert len(cases) > 40
    found = {name: values(case, "anel_race_bugs") for name, case in cases.items()}
    assert found == {name: ["1" if "racy" in name else "0"] for name in cases}
    idle = [name for name, case in cases.items() if values(case, "anel_race_overlaps") == ["0"]]
    assert sorted(idle) == ["test_only_set_up", "test_signal_handler"]
    remarks = [remark for case in cases.values() for remark in values(case, "anel_remark")]
    assert remarks == [
        "test_plain[acquire] could not judge race:acquire:1: one after the other, they did not "
        "both end",
        "test_signal_handler overlaps no call that forks or handles signals: serve:1",
    ]


def test_a_race_is_replayed(vault):
    assert "both return '1234'" in failure(vault("--anel-replay=race:reveal:1"))


def test_a_kept_race_fails_ordinary_runs_until_it_is_fixed(vault):
    marker = '@pytest.mark.anel_replay("race:reveal:1")'
    assert "both return '1234'" in failure(vault(markers=marker))
    fixed = "def reveal(store):\n    return store.getdel('door')\n"
    assert not failure(vault(markers=marker, code=fixed))


@pytest.mark.parametrize(
    ("race", "complaint"),
    [("race:reveal:2", "makes no calls that race:reveal:2"), ("race:reveal", "invalid race")],
)
def test_a_kept_race_that_names_no_call_fails(vault, race, complaint):
    assert complaint in failure(vault(markers=f'@pytest.mark.anel_replay("{race}")'))


def test_an_accepted_race_fails_no_test(vault):
    case = vault("--anel-races", markers='@pytest.mark.anel_accept("race:reveal", "stale")')
    assert (failure(case), values(case, "anel_race_accepted")) == ("", ["1"])


def test_the_baseline_accepts_a_race_that_has_moved(vault, tmp_path):
    both = ("--anel-races", "--anel-explore", "--anel-pairs=0")
    assert not failure(vault(*both, "--anel-update-baseline"))
    assert "race:reveal vault.py GET secret =" in (tmp_path / "anel-baseline.txt").read_text()
    moved = f"\n\n{VAULT}"
    assert not failure(vault("--anel-races", code=moved))


def test_the_baseline_hides_no_new_race_behind_a_helper(vault):
    helpers = (
        "read = lambda store: store.get('door')\ndrop = lambda store: store.delete('door')\n"
    )
    body = "(store):\n    secret = read(store)\n    drop(store)\n    return secret\n"
    assert not failure(
        vault("--anel-races", "--anel-update-baseline", code=f"{helpers}def reveal{body}")
    )
    other = f"{helpers}def take{body}reveal = take\n"
    assert "two calls of take overlap" in failure(vault("--anel-races", "-n1", code=other))


def test_a_read_within_the_window_of_a_known_race_is_not_blamed_for_it(vault):
    calls = "[vault.attempt(store, user) for user in ('ana', 'ana', 'rui')]"
    case = vault("--anel-races", "--anel-race-runs=100", code=LOCKOUT, calls=calls)
    assert values(case, "anel_replay") == ["race:attempt:2"]


def test_a_mixture_of_both_orders_is_told_with_both(vault):
    case = vault("--anel-races", code=LOCKOUT, calls="vault.lock(store); vault.unlock(store)")
    assert "the key locked holds '1', and the key cached lacks '60'." in failure(case)
    assert "the key locked does not hold that; or the key cached holds that." in failure(case)


def test_a_report_names_the_contested_read_and_the_field_that_differs(vault):
    calls = 'store.set("club-invitation-codes", 1); vault.join(store)'
    text = failure(vault("--anel-races", code=CLUB, calls=calls))
    assert "both return {member: {number: 2, ...}}." in text
    assert "store.exists" not in text


def test_pairs_beyond_the_limit_are_counted(vault):
    case = vault("--anel-races", "--anel-race-runs=0")
    assert (failure(case), values(case, "anel_race_left_out")) == ("", ["1"])
