"""The commands of `anel` that run on every system, and what the others say on Windows."""

import sys

import pytest

import anel.testing
from anel.cli import windows
from anel.cli.commands import cli
from anel.cli.main import main
from tests.process.systems.kit import output_of


def test_commands_reach_a_ring():
    with anel.testing.cluster(1, store="memory") as ring:
        contact = ("--contact", "{}:{}".format(*ring.nodes[0].address("http")))
        output_of("put", "colour", "green", *contact)
        assert output_of("get", "colour", *contact).strip() == "green"
        assert "redis" in output_of("keyspace", "list", *contact)
        assert "database 1" in output_of("limit", "database", "1", "64MiB", *contact)
        assert ring.nodes[0].id.hex() in output_of("status", "--json", *contact)


def test_the_simulation_runs():
    assert "José" in output_of("scenario", "jose")


@pytest.mark.parametrize("name", ["up", "node", "chaos", "backup"])
def test_on_windows_a_command_for_servers_names_wsl2(name, monkeypatch, capsys):
    monkeypatch.setattr(windows, "IS_WINDOWS", True)
    monkeypatch.setattr(sys, "argv", ["anel", name, "--help"])
    with pytest.raises(SystemExit, match="1"):
        main()
    said = capsys.readouterr().err
    assert said.startswith(f"L1: `anel {name}` does not run on Windows")
    assert "WSL2" in said


def test_the_commands_for_windows_exist():
    assert cli.commands.keys() > windows.COMMANDS
