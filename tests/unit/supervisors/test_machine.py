"""Under test: anel.supervisors.machine: which of a machine's processes it starts, and when."""

from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from anel.config import check
from anel.runtime.identity import begin_generation, note_left
from anel.supervisors import machine as supervisor
from anel.supervisors.member import STOPPED
from tests.unit.supervisors.test_supervisor import FakeEngine


class Machine:
    """A supervisor of three fake processes, on a clock that the test advances."""

    def __init__(self, folder, monkeypatch):
        self.now = 0.0
        self.said = []
        monkeypatch.delenv("NOTIFY_SOCKET", raising=False)
        monkeypatch.setattr(supervisor, "time", SimpleNamespace(monotonic=lambda: self.now))
        monkeypatch.setattr(supervisor, "_say", self.said.append)
        monkeypatch.setattr(supervisor, "_Child", lambda *_: FakeEngine())
        config = check({"processes": 3, "data": str(folder)}, {})
        self.supervisor = supervisor.MachineSupervisor(folder / "anel.toml", config)
        self.processes = list(self.supervisor.members)

    def wait(self, seconds=1):
        for _ in range(seconds):
            self.now += 1
            self.supervisor.look()

    def end(self, number, how):
        self.processes[number].engine.how = how
        self.supervisor.look()

    @property
    def starts(self):
        return [process.engine.starts for process in self.processes]


@pytest.fixture
def start(tmp_path, monkeypatch):
    with ExitStack() as stack:

        def start():
            machine = Machine(tmp_path, monkeypatch)
            stack.callback(machine.supervisor.end)
            machine.supervisor.begin()
            machine.wait()
            return machine

        yield start


def test_a_process_that_keeps_failing_is_started_ever_more_slowly(start):
    machine = start()
    pauses = []
    for _ in range(7):
        machine.end(1, "ended with code 1")
        ended = machine.now
        while machine.processes[1].state == STOPPED:
            machine.wait()
        pauses.append(machine.now - ended)
    assert pauses == [1, 2, 4, 8, 16, 30, 30]
    machine.processes[1].hear("ready")
    machine.end(1, "was killed by SIGKILL")
    machine.wait()
    assert machine.starts == [1, 9, 1]


def test_a_process_that_falls_silent_is_killed_but_one_that_opens_its_store_is_not(start):
    machine = start()
    talking, silent, opening = machine.processes
    silent.hear("the node is joining")
    opening.hear("opens its store")
    for _ in range(2 * supervisor.SILENT_BEATS_MAX):
        talking.hear("ready")
        machine.wait()
    assert [process.engine.kills for process in machine.processes] == [0, 1, 0]


def test_a_machine_whose_first_process_cannot_start_ends(start):
    machine = start()
    machine.end(0, "ended with code 1")
    machine.wait(5)
    assert [process.engine.drains for process in machine.processes] == [0, 1, 1]
    assert machine.starts == [1, 1, 1]


def test_a_first_process_that_fails_later_is_restarted_like_any_other(start):
    machine = start()
    machine.processes[0].hear("ready")
    machine.end(0, "ended with code 1")
    machine.wait()
    assert machine.starts == [2, 1, 1]


def test_new_processes_wait_until_an_existing_node_is_ready(start, tmp_path):
    for folder in (tmp_path, tmp_path / "process-1"):
        begin_generation(folder, "anel", None)
    machine = start()
    assert machine.starts == [1, 1, 0]
    machine.processes[0].hear("ready")
    machine.wait()
    assert machine.starts == [1, 1, 1]


def test_a_process_that_has_left_is_never_started_again(start, tmp_path):
    machine = start()
    begin_generation(tmp_path / "process-2", "anel", None)
    note_left(tmp_path / "process-2")
    machine.end(2, "ended")
    machine.wait(5)
    assert machine.starts == [1, 1, 1]
    assert start().starts == [1, 1, 0]
