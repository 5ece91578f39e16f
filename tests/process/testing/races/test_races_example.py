"""`examples/races`: each program's race is found, and its corrected version has none."""

import re
from functools import partial

from tests.process.kit.exploring import run_pytest, values
from tools.source import ROOT

RACES = {
    "test_secret": "race:post:2",
    "test_slots": "race:enter:2",
    "test_log_out": "race:visit:1+log_out:1",
    "test_profile": "race:rename:1+move:1",
    "test_projects": "race:create:2",
    "test_charts": "race:push:1+push:2",
    "test_manifest": "race:submit:1",
    "test_sign_up": "race:sign_up:1",
    "test_journal": "race:append:1",
    "test_run": "race:start:1",
}
RUNS_MAX = 20  # For one test, the plain run included.
run = partial(run_pytest, ROOT / "examples/races")


def without_ids(text):
    return re.sub(r"\b[0-9a-f]{4}\.\.", "ID", text)


def test_each_race_is_found_and_the_manual_shows_the_real_report(tmp_path):
    cases = run(tmp_path, "--anel-races")
    found = {name: values(case, "anel_replay") for name, case in cases.items()}
    assert found == {name: [race] for name, race in RACES.items()}
    page = (ROOT / "docs/testing/find-races.md").read_text("utf-8")
    assert without_ids(cases["test_secret"].find("failure").text) in without_ids(page)
    assert all(int(*values(case, "anel_race_runs")) <= RUNS_MAX for case in cases.values())


def test_no_corrected_program_is_blamed(tmp_path):
    cases = run(tmp_path, "--anel-races", "-o", "pythonpath=fixed")
    assert {
        name: (values(case, "anel_race_bugs"), values(case, "anel_remark"))
        for name, case in cases.items()
    } == dict.fromkeys(RACES, (["0"], []))
    assert all(values(case, "anel_race_calls") != ["0"] for case in cases.values())
