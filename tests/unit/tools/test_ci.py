"""Under test: tools.ci, with commands that end well, badly and never."""

import math
import os
import re
import subprocess
import sys

import pytest

from tools import ci
from tools.source import ROOT

QUICK = ci.Part("quick")
NEVER = math.inf
FOR_EVER = "import signal; signal.pause()"


def python(script: str) -> list[str]:
    return [sys.executable, "-c", script]


def run(part: ci.Part, ends: float, command: list[str]) -> ci.Outcome:
    with ci.Run(part, command) as running:
        return running.finish(ends)


def test_a_part_that_ends_well_is_ok_and_its_closing_line_is_kept() -> None:
    outcome = run(QUICK, NEVER, python("print('=== 3 passed in 0.10s ==='); print('later')"))
    assert outcome.ok
    assert outcome.closing == "=== 3 passed in 0.10s ==="


def test_a_skip_fails_a_part_of_pytest() -> None:
    commands = {part.name: part.command[2:] for part in ci.FULL}
    assert commands["process"] == [
        "process",
        "ARGS=--no-skips --color=no --costs=build/ci/process.txt",
    ]


def test_a_background_part_runs_beside_the_others_and_is_shown_in_its_turn(
    monkeypatch, tmp_path, capfd
) -> None:
    os.mkfifo(pipe := tmp_path / "pipe")  # Neither end opens without the other.
    scripts = {
        "front": f"print('front heard', open({str(pipe)!r}).read())",
        "back": f"import os; print('back', 'spoke'); open({str(pipe)!r}, 'w').write(str(os.nice(0)))",
    }
    monkeypatch.setattr(ci.Part, "command", property(lambda part: python(scripts[part.name])))
    parts = [ci.Part("front"), ci.Part("back", is_background=True)]
    assert [outcome.ok for outcome in ci.run_all(parts, NEVER)] == [True, True]
    shown = capfd.readouterr().out
    niceness = min(19, os.nice(0) + 19)  # The tests themselves may have a raised priority.
    assert shown.index(f"front heard {niceness}") < shown.index("back spoke")


def test_an_unknown_part_is_refused(monkeypatch, capfd) -> None:
    monkeypatch.setattr(sys, "argv", ["ci", "tests"])
    with pytest.raises(SystemExit):
        ci.main()
    assert "unknown part 'tests'" in capfd.readouterr().err


def test_the_jobs_of_the_workflow_run_each_part_once() -> None:
    workflow = (ROOT / ".github/workflows/linux.yml").read_text("utf-8")
    for run, parts in (("short", ci.SHORT), ("full", ci.FULL)):
        (jobs,) = re.findall(rf"\b{run}: \[(.+)\]", workflow)
        assert sorted(jobs.replace(",", " ").split()) == sorted(part.name for part in parts)


def test_the_full_run_leaves_out_no_part_and_no_test() -> None:
    assert not any("--short" in word for part in ci.FULL for word in part.command)
    only_short = {part.name for part in ci.SHORT} - {part.name for part in ci.FULL}
    assert only_short == {"test"}  # test-all includes it.


def test_the_file_that_the_full_runs_acceptance_tests_leave_out_is_a_part_of_its_own() -> None:
    def pytest_command(name):
        (part,) = (each for each in ci.FULL if each.name == name)
        command = [*part.command, "--dry-run"]
        printed = subprocess.check_output(command, cwd=ROOT, text=True)
        return printed.splitlines()[-1]

    (left_out,) = re.findall(r"--ignore=(\S+)", pytest_command("acceptance"))
    assert (ROOT / left_out).is_file()
    assert pytest_command("faults").endswith(f" {left_out}")


def test_a_part_is_charged_the_cpu_of_what_it_started() -> None:
    busy = python("import time\nwhile time.process_time() < 0.2: pass")
    outcome = run(QUICK, NEVER, python(f"import subprocess; subprocess.run({busy!r})"))
    assert outcome.cpu_s > 0.15


def test_a_part_that_fails_is_not_ok() -> None:
    outcome = run(QUICK, NEVER, python("raise SystemExit(3)"))
    assert not outcome.ok
    assert "exit 3" in outcome.line()


def test_the_end_of_the_log_names_the_failed_tests_of_every_part(
    monkeypatch, capfd, tmp_path
) -> None:
    script = "print('FAILED tests/{}.py::test_it - boom'); print('x' * 20_000); exit(1)"
    command = property(lambda part: python(script.format(part.name)))
    monkeypatch.setattr(ci.Part, "command", command)
    monkeypatch.setattr(sys, "argv", ["ci", "process", "clients"])
    monkeypatch.setattr(os, "environ", dict(os.environ))
    monkeypatch.setattr(ci, "RECORDS", tmp_path / "records")
    assert ci.main() == 1
    shown = capfd.readouterr().out.splitlines()
    assert (tmp_path / "records" / "parts.txt").read_text().splitlines() == shown[-3:]
    assert shown[-5:-3] == [
        "process: FAILED tests/process.py::test_it - boom",
        "clients: FAILED tests/clients.py::test_it - boom",
    ]


def test_a_part_past_the_end_of_all_is_stopped_with_what_it_started() -> None:
    child = f"import subprocess; subprocess.run({python(FOR_EVER)!r})"
    outcome = run(QUICK, 0, python(child))
    assert not outcome.ok
    assert "the whole" in outcome.note


def test_a_part_that_says_nothing_for_long_is_stopped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ci, "SILENT_S", 0)
    outcome = run(QUICK, NEVER, python(FOR_EVER))
    assert not outcome.ok
    assert "silent" in outcome.note


def test_the_closing_line_is_that_of_the_first_failure() -> None:
    lines = ["3 passed in 1s", "1 failed in 2s", "9 failed in 3s", "4 passed in 4s"]
    outcomes = [ci.Outcome(QUICK, "passed" in text, 1.0, 1.0, "", text) for text in lines]
    assert ci.closing_line(outcomes) == "1 failed in 2s"
    assert ci.closing_line([outcomes[0], outcomes[3]]) == "4 passed in 4s"
    assert ci.closing_line([]) is None
