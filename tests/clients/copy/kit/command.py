"""Runs `anel copy` in the test's process, where its thresholds can be shrunk."""

from click.testing import CliRunner

from anel.cli.copy.command import copy as command
from anel.errors import CommandFailed
from tests.kit.aws import ISOLATED


def copy(*words, exits=0, **variables):
    """Return the command's output. An error that ends the command is raised."""
    variables |= ISOLATED | {"no_proxy": "*"}
    result = CliRunner().invoke(command, words, env=variables, catch_exceptions=False)
    assert result.exit_code == exits, result.output
    return result.output


def verdict_of(*words):
    """Return whether a run says that the two sides agree. It may fail, but never with a traceback."""
    variables = ISOLATED | {"no_proxy": "*"}
    try:
        result = CliRunner().invoke(command, words, env=variables, catch_exceptions=False)
    except CommandFailed:
        return False
    assert (result.exit_code == 0) == ("the target agree" in result.output), result.output
    return result.exit_code == 0


def findings(output, label="differs"):
    return [line[12:] for line in output.splitlines() if line.startswith(label)]
