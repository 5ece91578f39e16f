"""Under test: anel.supervisors.supervisor: what `anel up` makes of orders."""

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from anel.cli.failures import CommandFailed
from anel.supervisors import growth, supervisor
from anel.supervisors.data_folder import DataFolder, make_ring, place
from anel.supervisors.member import SERVING, STARTING, STOPPED, STOPPING, Member
from anel.supervisors.supervisor import STOPS, Supervisor
from anel.supervisors.up_options import UpOptions


class FakeEngine:
    """A node that ends when the test says so."""

    def __init__(self) -> None:
        self.pid: int | None = 7
        self.how: str | None = None
        self.starts = self.drains = self.kills = 0
        self.refusal = ""

    def start(self) -> None:
        if self.refusal:
            raise CommandFailed(self.refusal)
        self.starts += 1

    def ended(self) -> str | None:
        how, self.how = self.how, None
        return how

    def drain(self) -> None:
        self.drains += 1

    def kill(self) -> None:
        self.kills += 1

    def load(self) -> None: ...
    def pause(self) -> None: ...
    def resume(self) -> None: ...
    def let_go(self) -> None: ...


def hire(_: dict[str, Any]) -> Member:
    raise AssertionError("nobody is added")


class Served:
    """A supervisor with one node that serves, and what it says and answers."""

    def __init__(self, folder: Path) -> None:
        self.engine = FakeEngine()
        facts = {"node": 0, "resp": "127.0.0.1:1", "pid": 7}
        self.member = Member(0, facts, self.engine)
        self.member.state = SERVING
        own = DataFolder(str(folder)).node_settings(0)
        own.parent.mkdir()
        own.touch()
        self.started = 0
        self.said: list[str] = []
        self.answers: list[tuple[bool, str]] = []
        self.supervisor = Supervisor(
            DataFolder(str(folder)),
            {"nodes": [facts]},
            [self.member],
            hire=hire,
            say=self.said.append,
            started_at=time.monotonic(),
        )

    def order(self, what: str) -> None:
        self.supervisor.order(
            {"do": what, "node": 0}, lambda ok, text: self.answers.append((ok, text))
        )

    def has_started(self) -> None:
        self.started += 1

    def ends(self, how: str) -> None:
        self.engine.how = how
        self.supervisor.reap()


@pytest.fixture
def served(tmp_path: Path) -> Iterator[Served]:
    made = Served(tmp_path)
    yield made
    made.supervisor.end()


def test_a_node_is_drained_once_however_often_it_is_told_to_stop(served: Served) -> None:
    served.order("drain")
    served.order("drain")
    assert (served.engine.drains, served.member.state, served.answers) == (1, STOPPING, [])
    served.ends("ended")
    line = "node 0 has stopped; `anel start 0` starts it again"
    assert (served.said, served.answers) == ([line], [(True, line)] * 2)


def test_a_node_that_is_stopping_is_neither_paused_nor_started(served: Served) -> None:
    served.order("drain")
    for what in ("pause", "resume", "start"):
        served.order(what)
    assert [ok for ok, _ in served.answers] == [False] * 3
    assert all("stopping" in text for _, text in served.answers)
    served.order("kill")
    served.ends("was killed by SIGKILL")
    assert [ok for ok, _ in served.answers[3:]] == [True, True]


def test_a_node_that_breaks_as_it_stops_is_told_to_have_broken(served: Served) -> None:
    served.order("drain")
    served.ends("ended with code 1")
    ((ok, text),) = served.answers
    assert (ok, "node 0 ended with code 1" in text) == (False, True)


def test_a_ring_that_stops_does_not_hurry_a_node_that_is_stopping(served: Served) -> None:
    served.order("drain")
    served.supervisor.order({"do": "stop"}, lambda *_: None)
    assert served.engine.drains == 1


def test_a_node_that_is_slow_to_stop_is_waited_for_and_told_of_once(served: Served) -> None:
    served.supervisor.order({"do": "stop"}, lambda *_: None)
    served.said.clear()
    for seconds in (1, 10, 50):
        served.supervisor.check_stop(seconds)
    assert served.engine.kills == 0
    (line,) = served.said
    assert line.startswith("still stopping: node 0; acknowledged writes are safe")
    served.supervisor.check_stop(61)
    assert served.engine.kills == 1


def test_a_node_told_to_stop_before_it_serves_is_not_called_serving(served: Served) -> None:
    served.ends("was killed by SIGKILL")
    served.order("start")
    served.order("drain")
    assert served.supervisor.probes == {}
    served.ends("was killed by SIGTERM")  # It did not listen to signals yet.
    assert [ok for ok, _ in served.answers] == [False, True]


def test_a_node_that_died_a_moment_ago_is_started_again_on_order(served: Served) -> None:
    served.engine.how = "was killed by SIGKILL"
    served.order("start")
    assert served.answers == []
    assert (served.engine.starts, served.member.state) == (1, STARTING)


def test_a_node_for_which_there_is_no_process_ends_no_other(served: Served) -> None:
    served.ends("was killed by SIGKILL")
    served.engine.refusal = "cannot start a process"
    served.order("start")
    assert served.answers == [(False, "L1: cannot start a process")]
    assert (served.member.state, served.supervisor.probes) == (STOPPED, {})
    served.engine.refusal = ""
    served.order("start")
    assert served.member.state == STARTING


def test_nobody_comes_before_the_ring_has_started(served: Served) -> None:
    """Before, the first nodes would be told to look for a ring that nobody had founded."""
    served.member.state = STARTING
    served.order("replace")
    served.supervisor.check_start(served.has_started)
    assert (served.started, served.answers) == (0, [])
    served.member.state = SERVING
    served.supervisor.check_start(served.has_started)
    refused = (False, "node 0 is running: only a dead node can be replaced")
    assert (served.started, served.answers) == (1, [refused])


def test_who_asked_for_a_node_too_early_hears_that_the_ring_stops(served: Served) -> None:
    served.order("add")
    served.supervisor.order({"do": "stop"}, lambda *_: None)
    assert served.answers == [(False, STOPS)]


def test_a_node_that_cannot_be_had_leaves_nothing_in_the_ring(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_: dict[str, Any]) -> Member:
        raise CommandFailed("cannot start a process")

    monkeypatch.setattr(growth, "is_free", lambda _: True)
    folder, options = DataFolder(str(tmp_path)), UpOptions()
    options.nodes = 1
    ring = make_ring(folder, options)
    place(folder, ring, 0, options)
    supervisor = Supervisor(folder, ring, [], hire=refuse, say=lambda _: None, started_at=0.0)
    supervisor.ready_after = 0.0
    answers: list[bool] = []
    supervisor.order({"do": "add", "node": 2}, lambda ok, _: answers.append(ok))
    supervisor.end()
    assert answers == [False]
    assert [node["node"] for node in ring["nodes"]] == [0]


@pytest.mark.parametrize(("other", "is_reported"), [(STOPPED, True), (SERVING, False)])
def test_a_slow_node_gives_its_reason_and_keeps_running_if_another_has_exited(
    served: Served, monkeypatch: pytest.MonkeyPatch, other: str, is_reported: bool
) -> None:
    monkeypatch.setattr(supervisor, "SLOW_START_SECONDS", 0)
    monkeypatch.setattr(supervisor, "ASK_SECONDS", 0)
    monkeypatch.setattr(supervisor, "waits_for", lambda _: "node bbbbbbbb is missing")
    served.member.state = STOPPED
    served.order("start")
    served.member.facts["node_id"] = "a" * 32
    missing = Member(1, {"node": 1, "node_id": "b" * 32}, FakeEngine())
    missing.state = other
    served.supervisor.members.append(missing)
    served.supervisor._ring["nodes"].append(missing.facts)
    for _ in range(2):
        served.supervisor._look(served.has_started)
    assert served.said.count("node 0 is not ready: node 1 is missing") == 1
    assert served.started == is_reported
    assert (served.member.state, served.engine.drains, served.engine.kills) == (STARTING, 0, 0)
