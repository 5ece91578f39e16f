"""Under test: the process of one node: how it starts, what it says, and every way it ends."""

import os
import signal
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from anel.cli.doctor.command import examine
from tests.process.kit.node_process import NodeProcess, free_ports
from tests.process.kit.redis_wire import ask
from tests.process.kit.waiting import wait_until
from tests.process.kit.wire import TIMEOUT_SECONDS


@pytest.fixture
def internode() -> Iterator[int]:
    with free_ports(1) as (port,):
        yield port


def test_a_signal_drains_and_stops_and_a_restart_finds_everything(
    tmp_path: Path, internode: int
) -> None:
    with NodeProcess(tmp_path, internode=internode, arguments=[]) as node:
        assert ask(node.address("resp"), b"SET", b"key", b"kept") == b"+OK\r\n"
        node.signal(signal.SIGTERM)
        assert node.ended() == 0
        assert "stopping because=SIGTERM" in node.log
        assert "node stopped flush=yes" in node.log
    with NodeProcess(tmp_path, internode=internode, arguments=[]) as node:
        wait_until(lambda: node.said.count("serves") == 2)
        assert ask(node.address("resp"), b"GET", b"key") == b"$4\r\nkept\r\n"
        assert "generation=2" in node.log
        node.signal(signal.SIGINT)
        assert node.ended() == 0


def test_systemd_hears_when_it_is_ready_and_when_it_stops(
    tmp_path: Path, internode: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    heard: list[bytes] = []
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"{tmp_path}/notify")
        manager.settimeout(TIMEOUT_SECONDS)
        monkeypatch.setenv("NOTIFY_SOCKET", f"{tmp_path}/notify")
        with NodeProcess(tmp_path, internode=internode, arguments=[]) as node:
            while not heard or b"READY=1" not in heard[-1]:
                heard.append(manager.recv(500))
            assert ask(node.address("resp"), b"PING") == b"+PONG\r\n"
            node.signal(signal.SIGTERM)
            while b"STOPPING=1" not in heard[-1]:
                heard.append(manager.recv(500))
            assert node.ended() == 0
    assert b"EXTEND_TIMEOUT_USEC" in heard[0]


def test_the_doctor_knows_a_running_node(tmp_path: Path, internode: int) -> None:
    with NodeProcess(tmp_path, internode=internode, arguments=[]) as node:
        node.address("resp")
        findings = [finding.text for finding in examine(tmp_path / "anel.toml", {})]
        assert "the node is running and listens on its ports" in findings
        assert "refused" not in node.log


def test_a_second_signal_stops_at_once(tmp_path: Path, internode: int) -> None:
    with NodeProcess(tmp_path, internode=internode, arguments=[]) as node:
        address = node.address("resp")
        with socket.create_connection(address, TIMEOUT_SECONDS) as busy:
            # It takes no answers, so its commands stay under way.
            busy.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            ask(address, b"SET", b"big", b"x" * 4_000_000)
            busy.sendall(b"*2\r\n$3\r\nGET\r\n$3\r\nbig\r\n" * 200)
            assert busy.recv(1) == b"$"  # It answers, and can send no more than this.
            node.signal(signal.SIGTERM)
            wait_until(lambda: "stopping because=SIGTERM" in node.log)
            node.signal(signal.SIGTERM)
            assert node.ended() == 0
            assert (
                "requests were dropped after" not in node.log
            )  # As they are when it has waited.


def test_it_stops_when_the_watched_pipe_closes(tmp_path: Path, internode: int) -> None:
    reader, writer = os.pipe()
    with NodeProcess(
        tmp_path, internode=internode, arguments=["--watch-fd", str(reader)]
    ) as node:
        os.close(reader)
        node.address("resp")
        os.close(writer)
        assert node.ended() == 0
        assert "the parent process has exited" in node.log


def test_it_stops_when_its_parent_is_another(tmp_path: Path, internode: int) -> None:
    arguments = ["--parent", "99999999"]
    with NodeProcess(tmp_path, internode=internode, arguments=arguments) as node:
        assert node.ended() == 0


def test_a_disk_that_refuses_is_told_of_in_a_line_each(tmp_path: Path, internode: int) -> None:
    (tmp_path / "node").mkdir()
    (tmp_path / "node" / "anel.log").symlink_to("/dev/full")
    (tmp_path / "node" / "store").touch()  # Where a folder is to be made.
    with NodeProcess(tmp_path, internode=internode, arguments=[]) as node:
        assert node.ended() == 1
        log, store = node.said.splitlines()
        assert log.startswith("anel: cannot write to the log")
        assert "store" in store


def test_checks_must_not_be_switched_off(tmp_path: Path, internode: int) -> None:
    with NodeProcess(tmp_path, "-O", internode=internode, arguments=[]) as node:
        assert node.ended() == 2
        assert "run without it" in node.said


def test_a_wrong_setting_is_named_before_anything_is_touched(tmp_path: Path) -> None:
    with NodeProcess(tmp_path, internode=99999999, arguments=[]) as node:
        assert node.ended() == 2
        assert "listen.internode" in node.said
    assert not (tmp_path / "node").exists()


def test_a_folder_in_use_is_refused_and_its_holder_goes_on(
    tmp_path: Path, internode: int
) -> None:
    with NodeProcess(tmp_path, internode=internode, arguments=[]) as first:
        address = first.address("resp")
        with NodeProcess(tmp_path, internode=internode, arguments=[]) as second:
            assert second.ended() == 1
            assert "listen.internode" in second.said  # Its port is taken, too.
        assert ask(address, b"PING") == b"+PONG\r\n"


def test_what_was_acknowledged_outlives_kill_9(tmp_path: Path, internode: int) -> None:
    with NodeProcess(tmp_path, internode=internode, arguments=[]) as node:
        address = node.address("resp")
        for number in range(50):
            assert ask(address, b"SET", b"key%d" % number, b"%d" % number) == b"+OK\r\n"
        node.signal(signal.SIGKILL)
        assert node.ended() == -9
    with NodeProcess(tmp_path, internode=internode, arguments=[]) as node:
        wait_until(lambda: node.said.count("serves") == 2)
        address = node.address("resp")
        for number in range(50):
            value = b"%d" % number
            assert ask(address, b"GET", b"key%d" % number) == b"$%d\r\n%s\r\n" % (
                len(value),
                value,
            )
