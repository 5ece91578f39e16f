"""`anel sim`: standard output follows from the arguments; the exit code is the verdict's."""

import logging
import os
import subprocess
import sys
from collections.abc import Iterator

import pytest
from click.testing import CliRunner

from anel.cli.commands import cli
from anel.cli.lab.sim import SimOptions, faults_text, parse_faults
from anel.cli.lab.trial_commands import SIM_PLAYS
from anel.coordinator.quorums import Quorums
from anel.data.consistency import ConsistencyLevel, Quorum
from anel.simulation.script import Fault
from anel.simulation.shrinking import PLAYS_MAX

pytestmark = pytest.mark.sim

SHORT = ("--nodes", "3", "--minutes", "0.1")
RUN = (sys.executable, "-c", "from anel.cli.main import main; main()", "sim")


@pytest.fixture(autouse=True)
def loud_afterwards() -> Iterator[None]:
    yield
    logging.disable(logging.NOTSET)


def sim(*arguments: str) -> tuple[int, str]:
    result = CliRunner().invoke(cli, ["sim", *arguments], standalone_mode=False)
    code = result.return_value if result.exception is None else 2
    return code, result.stdout


@pytest.mark.parametrize("clients", [(), ("--cql",)])
def test_standard_output_is_equal_in_two_processes_with_other_hash_seeds(
    clients: tuple[str, ...],
) -> None:
    outputs = [
        subprocess.run(
            [*RUN, "--seed", "7", *SHORT, "--faults", "storm", *clients],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            capture_output=True,
            check=True,
        )
        for hash_seed in ("0", "4711")
    ]
    assert outputs[0].stdout == outputs[1].stdout
    assert b"\ngood: digest " in outputs[0].stdout
    assert b"simulated seconds a second" in outputs[0].stderr


def test_the_command_told_plays_the_same_again() -> None:
    code, told = sim("--seed", "5", *SHORT, "--faults", "network,disk", "--level", "quorum")
    assert code == 0
    again = told.splitlines()[-1].removeprefix("again: anel sim ")
    assert again == "--seed 5 --nodes 3 --minutes 0.1 --faults network,disk --level QUORUM"
    assert sim(*again.split()) == (code, told)


def test_a_bad_run_ends_with_one_and_is_shrunk_and_the_shrunk_one_replays(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(Quorums, "of", lambda *_: Quorum(1))
    code, told = sim("--seed", "0", "--minutes", "0.5", "--level", "QUORUM", "--shrink")
    assert code == 1
    assert "\nBAD: digest " in told
    assert "\nshrunk to " in told
    last = told.splitlines()[-1].removeprefix("again: anel sim ")
    assert " --steps " in last
    transcript = told.split("left out\n\n")[1]
    again_code, again = sim(*last.split())
    assert again_code == 1
    assert again.endswith(transcript)


@pytest.mark.parametrize(
    "wrong",
    [
        (),
        ("--seed", "x"),
        ("--seed", "1", "--faults", "gremlins"),
        ("--seed", "1", "--level", "SOME"),
        ("--seed", "1", "--minutes", "0"),
        ("--seed", "1", "--nodes", "0"),
        ("--seed", "1", "--conditional", "--level", "ONE"),
        ("--seed", "1", "--steps", "1,two"),
        ("--seed", "1", "--steps", "-1"),
        ("--seed", "1", *SHORT, "--steps", "100000"),
    ],
)
def test_a_wrong_call_ends_with_two(wrong: tuple[str, ...]) -> None:
    assert sim(*wrong)[0] == 2


def test_a_ring_of_one_and_a_calm_are_runs_as_well() -> None:
    code, told = sim("--seed", "3", "--nodes", "1", "--minutes", "0.1", "--faults", "calm")
    assert code == 0
    assert " 0 refused" in told
    assert sim("--seed", "3", "--nodes", "1", "--minutes", "0.1", "--faults", "storm")[0] == 0


def test_conditional_writes_are_counted_and_played_again() -> None:
    code, told = sim("--seed", "3", "--conditional", "--minutes", "0.05", "--faults", "crashes")
    assert code == 0
    assert "requests:" in told
    again = told.splitlines()[-1].removeprefix("again: anel sim ")
    assert again == "--seed 3 --minutes 0.05 --faults crashes --conditional"
    assert sim(*again.split()) == (code, told)


@pytest.mark.parametrize(
    "text", ["storm", "calm", "network", "crashes,disk", "clocks,slowness"]
)
def test_faults_are_written_as_they_are_read(text: str) -> None:
    assert faults_text(parse_faults(text)) == text


def test_faults_come_in_one_order() -> None:
    assert parse_faults("disk,network") == (Fault.NETWORK, Fault.DISK)
    with pytest.raises(ValueError, match="unknown fault 'gremlins': use storm, calm, or"):
        parse_faults("gremlins")


def test_the_command_holds_what_was_given() -> None:
    assert SimOptions(seed=3).command(None) == "anel sim --seed 3"
    options = SimOptions(3, 5, 10.0, (), ConsistencyLevel.ALL, cql=True)
    assert options.command((1, 4)) == (
        "anel sim --seed 3 --nodes 5 --minutes 10 --faults calm --level ALL --cql --steps 1,4"
    )
    by_chord = SimOptions(3, routing="chord")
    assert by_chord.command(None) == "anel sim --seed 3 --routing chord"
    assert "routing by chord" in str(by_chord.script())
    assert SIM_PLAYS == PLAYS_MAX
