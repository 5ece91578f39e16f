"""`anel explore`: runs a command on a new ring for each fault, and judges it by its exit code."""

import os
import shlex
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from tempfile import TemporaryFile
from time import monotonic
from typing import Any

import click

from anel.cli.failures import EXIT_FAILED, EXIT_USAGE, EXIT_WELL
from anel.cli.lab.sim import Progress
from anel.cli.screen import emit
from anel.printable import printable
from anel.system.children import ProcessGroup, shell_command
from anel.testing.aws.local_aws import LocalAws
from anel.testing.explore import report
from anel.testing.explore.faults import Plan, plan_text
from anel.testing.explore.search import (
    REPLAY_TIMEOUT_S,
    Exploration,
    Finding,
    Outcome,
    Run,
    Search,
    Settings,
)
from anel.testing.explore.taps.doors import tapped
from anel.testing.explore.trial import Stage, Trial
from anel.testing.programs.plan import environment
from anel.testing.programs.ring import VARIABLES

_NAME = "The command"
_VARIABLES = {**VARIABLES, "kafka": "RING_KAFKA"}
_LINES_SHOWN = 10
_OUTPUT_BYTES_KEPT = 4_096


@dataclass
class Subject:
    """The command that `anel explore` tests.

    `before` and `after` are shell commands that run around it, without faults.
    """

    command: Sequence[str]
    before: str
    after: str
    nodes: int

    def run(self, stage: Stage, plan: Plan, timeout_s: float) -> Run:
        trial, started_s = Trial(plan), monotonic()
        steps = [
            ("--before", _shell(self.before), None),
            ("it", self.command, trial),
            ("--after", _shell(self.after), None),
        ]
        outcome = Outcome("passed")
        with LocalAws(self.nodes) as aws:
            variables = environment()
            for door, variable in _VARIABLES.items():
                addresses = ("{}:{}".format(*node.address(door)) for node in aws.ring.nodes)
                variables[variable] = ",".join(addresses)
            for name, command, stage.trial in steps:
                if command and outcome.verdict == "passed":
                    outcome = _execute(name, command, variables, timeout_s)
        return Run(trial, outcome, monotonic() - started_s)

    def words(self, *options: str) -> str:
        """Return the `anel explore` command line for this subject, with further options."""
        words = ["anel", "explore", *options]
        words += ["--nodes", str(self.nodes)] if self.nodes != 1 else []
        words += ["--before", self.before] if self.before else []
        words += ["--after", self.after] if self.after else []
        return shlex.join([*words, "--", *self.command])


def explore(subject: Subject, settings: Settings, replay: Plan, *, as_json: bool) -> int:
    """Explore a command, or run it once with the faults of `replay`; return the exit code."""
    stage, progress = Stage(), Progress()
    with tapped(stage):
        timeout_s = settings.timeout_s or (REPLAY_TIMEOUT_S if replay else 0)
        first = subject.run(stage, replay, timeout_s)
        if first.has_failed and not first.trial.injected:
            click.echo(f"{_NAME} fails without any fault: {first.outcome.symptom}", err=True)
            click.echo(_output(first), err=True)
            return EXIT_USAGE
        if replay and not first.has_failed and len(first.trial.injected) < len(replay):
            click.echo(report.missed(_NAME, first.trial), err=True)
            return EXIT_USAGE
        if replay:
            result = Exploration(first.trial.requests, passed=int(not first.has_failed))
            result.findings += [Finding(first, [])] if first.has_failed else []
        else:
            result = Search(
                first,
                lambda plan, timeout_s: subject.run(stage, plan, timeout_s),
                settings,
                lambda done, total: progress.say(f"fault {done + 1} of {total}"),
            ).explore()
            progress.end(report.plural(result.runs, "run"))
    emit(_facts(result), as_json=as_json, text=lambda: _text(subject, result))
    return EXIT_FAILED if result.findings else EXIT_WELL


def _shell(line: str) -> list[str]:
    try:
        return shell_command(line) if line else []
    except ValueError as error:
        raise click.UsageError(f"cannot run {line}: {error}") from None


def _execute(
    name: str, command: Sequence[str], variables: Mapping[str, str], timeout_s: float
) -> Outcome:
    """Run a command, then kill any processes that it left; a timeout of 0 sets no limit."""
    with TemporaryFile() as output:
        try:
            process = ProcessGroup(
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=variables,
            )
        except OSError as error:
            raise click.UsageError(f"cannot run {command[0]}: {error.strerror}") from None
        try:
            code = process.wait(timeout_s or None)
            symptom = f"{name} exits with {code}" if code else ""
        except subprocess.TimeoutExpired:
            symptom = f"{name} is still running after {timeout_s:.3g} s"
        finally:
            process.kill_all()
            process.wait()
        output.seek(max(output.seek(0, os.SEEK_END) - _OUTPUT_BYTES_KEPT, 0))
        text = output.read().decode(errors="replace")
    return Outcome("failed" if symptom else "passed", symptom, output=text)


def _output(run: Run) -> str:
    lines = run.outcome.output.splitlines()[-_LINES_SHOWN:]
    return "\n".join(f"    | {printable(line)}" for line in lines)


def _facts(result: Exploration) -> dict[str, Any]:
    findings = [
        {
            "replay": plan_text(finding.run.trial.injected),
            "text": report.sentence(_NAME, finding.run),
            "output": finding.run.outcome.output,
        }
        for finding in result.findings
    ]
    remarks = list(report.remarks(_NAME, result))
    return {**report.counts(result), "findings": findings, "remarks": remarks}


def _text(subject: Subject, result: Exploration) -> str:
    def commands(finding: Finding) -> list[tuple[str, str]]:
        accepted = [word for each in report.accepting(finding) for word in ("--accept", each)]
        return [
            ("Replay it:", subject.words("--replay", plan_text(finding.run.trial.injected))),
            ("Accept it:", shlex.join(accepted)),
        ]

    parts = []
    texts = report.finding_texts(_NAME, result.findings, commands)
    for finding, text in zip(result.findings, texts, strict=True):
        parts += [text, _output(finding.run)]
    parts += [report.wrapped(f"{remark}.") for remark in report.remarks(_NAME, result)]
    parts.append(report.wrapped(report.totals(report.counts(result))))
    if not result.requests:
        variables = ", ".join(["AWS_ENDPOINT_URL", *_VARIABLES.values()])
        parts.append(report.wrapped(f"The ring's addresses are in the variables {variables}."))
    return "\n\n".join(filter(None, parts))
