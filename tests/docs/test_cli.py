"""Under test: docs/reference/cli.md names every command, and no other."""

import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import click

from anel.cli.commands import cli

PAGE = Path(__file__).resolve().parents[2] / "docs/reference/cli.md"


def commands(group: click.Group, path: str = "") -> Iterator[str]:
    """List the words that call each command."""
    for name, command in sorted(group.commands.items()):
        if not isinstance(command, click.Group) or command.invoke_without_command:
            yield path + name
        if isinstance(command, click.Group):
            yield from commands(command, f"{path}{name} ")


def test_the_first_list_has_every_command_once() -> None:
    listed = PAGE.read_text().partition("\n- ")[2].partition("\n\n")[0]
    assert Counter(re.findall(r"`([^`]+)`", listed)) == Counter(commands(cli))
