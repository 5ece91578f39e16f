"""`anel --help` is grouped and complete, and a real shell can complete commands."""

import os
import subprocess
import sys
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from anel.cli.commands import cli
from anel.cli.help_page import GROUPS, REMOVED_OPTIONS
from anel.supervisors.data_folder import DataFolder


def help_of(*words):
    return CliRunner().invoke(cli, [*words, "--help"], terminal_width=78).output


def test_every_command_is_in_one_group_with_a_summary_of_one_line() -> None:
    assert sorted(name for group in GROUPS.values() for name in group) == sorted(cli.commands)
    lines = [" ".join(line.split()) for line in help_of().splitlines()]
    listed = [
        f"{name} {summary}" for group in GROUPS.values() for name, summary in group.items()
    ]
    assert [line for line in lines if line in listed] == listed
    assert listed[0].startswith("up ")


def test_no_summary_is_cut_off() -> None:
    groups = [[name] for name, each in cli.commands.items() if isinstance(each, click.Group)]
    for words in ([], *groups):
        lines = help_of(*words).splitlines()[1:]
        assert [line for line in lines if line.endswith("...")] == []


def test_bash_completes_commands_options_and_node_numbers(tmp_path: Path) -> None:
    script = """
        eval "$(anel completion bash)"
        try() { COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); COMPREPLY=(); _anel_completion anel; echo "${COMPREPLY[*]}"; }
        try anel sta; try anel status --w; try anel kill ''
    """
    (tmp_path / "data").mkdir()
    DataFolder(str(tmp_path / "data")).write({"format": 1, "nodes": [{"node": 0}, {"node": 1}]})
    anel = tmp_path / "anel"  # Not every environment that runs the tests has the command.
    anel.write_text(f"#!{sys.executable}\nfrom anel.cli.main import main\nmain()\n")
    anel.chmod(0o755)
    path = f"{tmp_path}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(
        ["bash", "-c", script],
        cwd=tmp_path,
        env={**os.environ, "PATH": path},
        capture_output=True,
        text=True,
        check=True,
    )
    assert done.stdout.splitlines() == ["start status", "--watch", "0 1"]


def test_help_is_a_command_too() -> None:
    for words in ([], ["status"], ["backup", "verify"]):
        shown = CliRunner().invoke(cli, ["help", *words], terminal_width=78).output
        assert shown == help_of(*words)
    assert "No such command 'nope'" in CliRunner().invoke(cli, ["help", "nope"]).output


@pytest.mark.parametrize(
    ("contact", "said"),
    [
        ("http://127.0.0.1:1/", "127.0.0.1:1: nothing listens there"),
        ("http://127.0.0.1:1/#/ring", "127.0.0.1:1: nothing listens there"),
        ("https://127.0.0.1:1/", "anel --ca FILE"),
        ("http://ana:secret@127.0.0.1:1/", "--user for a login"),
    ],
)
def test_a_contact_may_be_the_printed_url(contact, said) -> None:
    result = CliRunner().invoke(cli, ["keyspace", "list", "--contact", contact])
    assert said in f"{result.output}{result.exception}"
    assert "secret" not in result.output


@pytest.mark.parametrize(("command", "option"), REMOVED_OPTIONS)
@pytest.mark.parametrize("value", ["", "=groups"])
def test_a_removed_option_is_refused_by_name_with_its_step(command, option, value) -> None:
    done = CliRunner().invoke(cli, [command, option + value])
    assert done.exit_code == 2
    assert f"{option} was removed: {REMOVED_OPTIONS[command, option]}" in done.output
