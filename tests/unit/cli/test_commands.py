"""Under test: anel.cli.commands: `up` is the same both ways; exit codes."""

import json
import subprocess
import sys

import click
import pytest
from click.testing import CliRunner

import anel
from anel.cli import commands
from anel.cli.admin import ring_change
from anel.cli.failures import EXIT_FAILED, EXIT_USAGE
from anel.cli.local import up
from anel.config import default_text
from anel.supervisors import up_options

OPTIONS = [name for name in up_options.UpOptions.__slots__ if name != "settings"]


def test_up_has_the_same_options_both_ways() -> None:
    names = {option for p in commands.up.params for option in p.opts}
    assert names == {*up_options._FLAGS, *up_options._VALUES}
    assert {p.name for p in commands.up.params} == set(OPTIONS)


def test_up_has_the_same_defaults_and_bounds_both_ways() -> None:
    defaults = up_options.UpOptions()
    parsed = commands.up.make_context("up", []).params
    assert parsed == {name: getattr(defaults, name) for name in OPTIONS}
    for param in commands.up.params:
        if isinstance(param.type, click.IntRange):
            assert (param.type.min, param.type.max) == up_options._BOUNDS[param.name or ""]


def test_ctrl_c_before_the_ring_serves_ends_in_a_word(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def serve(*_: object, **__: object) -> int:
        raise KeyboardInterrupt

    monkeypatch.setattr(up, "serve", serve)
    assert up.run_or_tell(up_options.UpOptions(), 0.0) == EXIT_FAILED
    assert capsys.readouterr().err == "stopped\n"


def test_version_is_told_in_words_and_in_json() -> None:
    assert f"anel {anel.__version__}" in CliRunner().invoke(commands.cli, ["version"]).output
    told = CliRunner().invoke(commands.cli, ["version", "--json"]).output
    assert json.loads(told)["anel"] == anel.__version__


def test_config_writes_the_default_file() -> None:
    assert CliRunner().invoke(commands.cli, ["config"]).output == default_text()


@pytest.mark.parametrize("other", ["--accept-loss", "--spread", "--begin-log-anew"])
def test_of_two_orders_to_the_ring_none_is_carried_out(
    monkeypatch: pytest.MonkeyPatch, other: str
) -> None:
    told: list[object] = []
    monkeypatch.setattr(ring_change, "order", lambda *given, **_: told.append(given))
    words = ["ring", "--give-up", other, "--contact", "127.0.0.1:1"]
    assert exit_code(monkeypatch, *words) == EXIT_USAGE
    assert not told


def test_decommission_is_leave_by_another_name(monkeypatch: pytest.MonkeyPatch) -> None:
    told = []
    monkeypatch.setattr(ring_change, "leave", lambda *given, **_: told.append(given[2:]))
    for name in ("leave", "decommission"):
        assert exit_code(monkeypatch, name, "3", "--contact", "127.0.0.1:1") == 0
    assert told == [("3",)] * 2
    assert "anel leave" in CliRunner().invoke(commands.cli, ["decommission", "-h"]).output


def exit_code(monkeypatch: pytest.MonkeyPatch, *arguments: str) -> int:
    monkeypatch.setattr(sys, "argv", ["anel", *arguments])
    return commands.run()


def test_the_package_runs_as_a_module() -> None:
    command = [sys.executable, "-m", "anel", "--version"]
    assert subprocess.check_output(command, text=True).startswith("anel ")


def test_a_wrong_call_ends_with_2_and_says_how(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert exit_code(monkeypatch, "up", "--nodes", "none") == EXIT_USAGE
    assert exit_code(monkeypatch, "keyspace", "alter", "x") == EXIT_USAGE
    assert "--first-copy on|off" in capsys.readouterr().err


def test_a_password_file_that_is_no_text_is_a_wrong_call() -> None:
    call = ["role", "add", "ana", "--password-file", "-"]
    told = CliRunner().invoke(commands.cli, call, input=b"\xff\n")
    assert told.exit_code == EXIT_USAGE
    assert "the password file cannot be read: line 1 is not UTF-8" in told.output


def test_a_failure_ends_with_1_a_code_and_the_next_step(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    tmp_path: object,
) -> None:
    assert exit_code(monkeypatch, "start", "0", "--data", str(tmp_path)) == EXIT_FAILED
    error = capsys.readouterr().err
    assert error.startswith("L4: there is no ring in ")
    assert "`anel up`" in error
