"""`anel scenario`: plays a file's steps, whatever the file says that happened."""

import logging
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from anel.cli.commands import cli
from anel.errors import ConfigurationError
from anel.lab.scenarios.scenario import built_in

JOSE = built_in()["jose"]


@pytest.fixture(autouse=True)
def loud_afterwards() -> Iterator[None]:
    yield
    logging.disable(logging.NOTSET)


def test_a_scenario_is_told_from_its_steps_alone(tmp_path: Path) -> None:
    told = JOSE.read_text(encoding="utf-8")
    steps = tmp_path / "steps.txt"
    steps.write_text(
        "".join(line for line in told.splitlines(keepends=True) if line[:1] not in {" ", "\n"}),
        encoding="utf-8",
    )
    result = CliRunner().invoke(cli, ["scenario", str(steps)], standalone_mode=False)
    assert result.exit_code == 0
    assert result.stdout.split() == told.split()


def test_a_step_that_is_none_is_refused() -> None:
    result = CliRunner().invoke(cli, ["scenario", "-"], input="> tea\n", standalone_mode=False)
    assert isinstance(result.exception, ConfigurationError)
    assert "no such step: tea" in str(result.exception)


def test_a_name_plays_the_built_in_scenario_unless_a_file_has_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    assert CliRunner().invoke(cli, ["scenario", "jose"]).stdout == JOSE.read_text("utf-8")
    Path("jose").write_text("My own scenario.\n")
    assert CliRunner().invoke(cli, ["scenario", "jose"]).stdout.split() == [
        "My",
        "own",
        "scenario.",
    ]


def test_an_unknown_name_is_refused_with_the_built_in_ones() -> None:
    result = CliRunner().invoke(cli, ["scenario", "nothing"])
    assert result.exit_code == 2
    assert "built-in scenarios: false_suspicion, " in result.stderr
