"""What systemd hears of a node; a socket of the test's own stands in for it."""

import shlex
import socket
import subprocess
from pathlib import Path

import pytest

from anel.runtime.identity import begin_generation, have_all_left, note_left
from anel.runtime.process_settings import process_folder
from anel.runtime.service_manager import ServiceManager


@pytest.fixture(params=["file", "abstract"])
def heard(request, tmp_path: Path):  # type: ignore[no-untyped-def]
    path = f"{tmp_path}/notify"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(path if request.param == "file" else "\0" + path)
        manager.setblocking(False)
        given = path if request.param == "file" else "@" + path
        yield ServiceManager({"NOTIFY_SOCKET": given}), manager


def test_a_node_asks_for_time_until_it_is_ready_and_then_says_that_it_lives(heard) -> None:  # type: ignore[no-untyped-def]
    service, manager = heard
    service.opening()
    assert b"EXTEND_TIMEOUT_USEC=3600000000" in manager.recv(200)
    service.beat("no seed answers")
    assert manager.recv(200) == b"STATUS=no seed answers\nEXTEND_TIMEOUT_USEC=60000000"
    service.beat("")
    assert manager.recv(200) == b"STATUS=ready\nREADY=1"
    service.beat("its store is being refilled")
    assert manager.recv(200) == b"STATUS=its store is being refilled\nWATCHDOG=1"
    service.stopping()
    assert b"STOPPING=1" in manager.recv(200)


def test_ready_is_said_again_when_nobody_took_it(tmp_path: Path) -> None:
    path = f"{tmp_path}/notify"
    service = ServiceManager({"NOTIFY_SOCKET": path})
    service.beat("")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(path)
        service.beat("")
        assert b"READY=1" in manager.recv(200)


def test_without_a_service_manager_nothing_is_said() -> None:
    ServiceManager({}).beat("")


def test_the_unit_leaves_the_processes_of_functions_to_their_node() -> None:
    lines = (Path(__file__).parents[3] / "deploy" / "anel.service").read_text().splitlines()
    assert {"KillMode=mixed", "OOMPolicy=continue"} <= set(lines)


def test_the_unit_lets_the_doctor_read_the_clock_but_nobody_set_it() -> None:
    lines = (Path(__file__).parents[3] / "deploy" / "anel.service").read_text().splitlines()
    (allowed,) = (line.split() for line in lines if line.startswith("SystemCallFilter="))
    assert {"adjtimex", "clock_adjtime", "clock_adjtime64"} <= set(allowed)
    assert "CapabilityBoundingSet=" in lines


def is_given_up(data):
    """Run the unit's command with a node that exits with 1; return whether restarts would end."""
    unit = (Path(__file__).parents[3] / "deploy" / "anel.service").read_text()
    unit = unit.replace("/opt/anel/bin/anel", "false").replace("/var/lib/anel", str(data))
    lines = unit.replace("\\\n", " ").splitlines()
    assert "Restart=always" in lines
    (command,) = (line.partition("=")[2] for line in lines if line.startswith("ExecStart="))
    done = subprocess.run(shlex.split(command), capture_output=True, check=False)
    assert not done.stderr
    return f"RestartPreventExitStatus={done.returncode}" in lines


@pytest.mark.parametrize(
    "have_left", [[], [False], [True], [True, True], [False, True], [True, True, False]]
)
def test_the_unit_restarts_a_machine_unless_all_its_processes_have_left(tmp_path, have_left):
    for process, has_left in enumerate(have_left):
        folder = process_folder(tmp_path, process)
        begin_generation(folder, "anel", None)
        if has_left:
            note_left(folder)
    assert is_given_up(tmp_path) == have_all_left(tmp_path)
