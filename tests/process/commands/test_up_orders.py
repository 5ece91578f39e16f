"""Under test: `anel up` and the commands that order it about, over stand-ins for nodes."""

import json
import shutil
import signal
import socket
from pathlib import Path

import pytest

from anel.supervisors.control import tell
from anel.supervisors.data_folder import DataFolder
from anel.supervisors.failures import NodeFailed
from anel.supervisors.node_process import WATCH_FD
from anel.supervisors.ports import port_of
from tests.process.kit.live_ring import own_offset
from tests.process.kit.up_process import UpProcess, anel, is_running
from tests.process.kit.waiting import HANG_SECONDS, wait_until


@pytest.fixture
def data(tmp_path: Path) -> Path:
    return tmp_path / "data"


def test_the_table_names_every_node_and_how_to_go_on(data: Path) -> None:
    with UpProcess(data, "--nodes", "2", stand_in=True) as up:
        assert "2 nodes up in" in up.output
        for node in (0, 1):
            assert f"127.0.0.1:{up.port(node)}" in up.output
            assert f"http://127.0.0.1:{up.port(node, 'http')}/" in up.output
            assert str(up.pid(node)) in up.output
        for word in (
            "redis-cli -p",
            "anel status",
            "logs:",
            "writes    acknowledged after fsync",
            "Ctrl-C",
        ):
            assert word in up.output


def test_a_killed_node_is_told_in_one_line_and_left_stopped_until_started(data: Path) -> None:
    with UpProcess(data, "--nodes", "2", stand_in=True) as up:
        first = up.signal(1, signal.SIGKILL)
        wait_until(lambda: "node 1 was killed by SIGKILL" in up.output)
        assert up.pid(1) == 0
        started = anel("start", "1", "--data", str(data))
        assert started.returncode == 0, started.stderr
        assert "node 1 serves at 127.0.0.1:" in started.stdout
        assert up.pid(1) not in (0, first)


def test_orders_are_carried_out_or_refused_with_the_next_step(data: Path) -> None:
    where = ("--data", str(data))
    with UpProcess(data, "--nodes", "2", stand_in=True) as up:
        pid = up.pid(0)
        assert "was killed with -9" in anel("kill", "0", *where).stdout
        assert not is_running(pid)
        again = anel("kill", "0", *where)
        assert again.returncode == 1
        assert "anel start 0" in again.stderr
        assert "is already running" in anel("start", "1", *where).stderr
        assert "0 to 1" in anel("start", "7", *where).stderr


def test_a_node_is_stopped_in_order_and_started_again(data: Path) -> None:
    where = ("--data", str(data))
    with UpProcess(data, "--nodes", "2", stand_in=True) as up:
        pid = up.pid(1)
        stopped = anel("stop", "1", *where)
        assert (stopped.returncode, stopped.stderr) == (0, "")
        assert "node 1 has stopped" in stopped.stdout
        assert not is_running(pid)
        assert is_running(up.pid(0))
        assert "was killed" not in up.output
        assert anel("stop", "1", *where).returncode == 1
        assert anel("start", "1", *where).returncode == 0


def test_a_node_whose_folder_was_lost_is_started_with_a_new_one(data: Path) -> None:
    where = ("--data", str(data))
    with UpProcess(data, "--nodes", "2", stand_in=True) as up:
        assert anel("kill", "1", *where).returncode == 0
        shutil.rmtree(data / "node1")
        started = anel("start", "1", *where)
        assert (started.returncode, started.stderr) == (0, "")
        assert "has_served = true" in (data / "node1" / "anel.toml").read_text()
        assert up.pid(1)


def test_a_ring_json_that_cannot_be_written_ends_no_node(data: Path) -> None:
    with UpProcess(data, "--nodes", "2", stand_in=True) as up:
        survivor = up.pid(1)
        in_the_way = data / "ring.json.new"  # As a full disk would be.
        in_the_way.mkdir()
        assert anel("kill", "0", "--data", str(data)).returncode == 0
        refused = anel("add", "--data", str(data))
        assert refused.returncode == 1
        assert "ring.json cannot be written" in refused.stderr
        assert "other commands see outdated state" in up.output
        in_the_way.rmdir()
        assert anel("start", "0", "--data", str(data)).returncode == 0
        assert up.pid(1) == survivor


def test_a_paused_node_keeps_its_process_and_goes_on_later(data: Path) -> None:
    where = ("--data", str(data))
    with UpProcess(data, "--nodes", "1", stand_in=True) as up:
        pid = up.pid(0)
        assert anel("pause", "0", *where).returncode == 0
        wait_until(lambda: _state(pid) == "T")  # The kernel stops it once it would run.
        assert anel("pause", "0", *where).returncode == 1
        assert anel("resume", "0", *where).returncode == 0
        wait_until(lambda: _state(pid) in "SR")
        assert up.pid(0) == pid


def test_a_second_up_on_the_same_data_names_the_first(data: Path) -> None:
    with UpProcess(data, "--nodes", "1", stand_in=True) as up:
        second = anel("up", "--nodes", "1", "--data", str(data), stand_in=True)
        assert second.returncode == 1
        assert f"process {up.process.pid}" in second.stderr
        assert f"127.0.0.1:{up.port(0)}" in second.stderr
        assert is_running(up.pid(0))


def test_a_copy_of_the_folder_does_not_start_beside_its_ring(data: Path) -> None:
    copy = data.parent / "copy"
    with UpProcess(data, "--nodes", "1", stand_in=True):
        shutil.copytree(data, copy, ignore=shutil.ignore_patterns("up.sock"))
        refused = anel("up", "--data", str(copy), stand_in=True)
        assert refused.returncode == 1
        assert refused.stderr.startswith(
            f"L2: {copy} is a copy of the folder of a running ring"
        )
    with UpProcess(copy, stand_in=True):  # Once the ring has stopped it may take its place.
        assert anel("up", "--data", str(data), stand_in=True).returncode == 1


def test_another_number_of_nodes_is_refused_with_ways_on(data: Path) -> None:
    with UpProcess(data, "--nodes", "2", stand_in=True):
        pass
    other = anel("up", "--nodes", "3", "--data", str(data), stand_in=True)
    assert other.returncode == 1
    for way in ("--nodes 2", "--data OTHER", "anel add"):
        assert way in other.stderr
    with UpProcess(data, stand_in=True) as up:
        assert len(up.ring()["nodes"]) == 2


def test_a_taken_port_moves_the_ring_or_is_named_with_its_process(data: Path) -> None:
    with UpProcess(data, "--nodes", "1", stand_in=True) as up:
        offset, holder = up.ring()["port_offset"], up.pid(0)
        given = ("--port-offset", str(offset))
        other = data.parent / "other"
        refused = anel("up", "--nodes", "1", "--data", str(other), *given, stand_in=True)
        assert refused.returncode == 1
        assert f"port {up.port(0)} " in refused.stderr
        assert f"process {holder} " in refused.stderr
        assert not list(other.glob("node*"))
        with UpProcess(other, "--nodes", "1", stand_in=True) as moved:
            assert moved.port(0) != up.port(0)
            # Rings of other tests come and go: the usual ports may be free again by now.
            is_moved = moved.ring()["port_offset"] > 0
            assert ("all ports are shifted by" in moved.output) == is_moved


def test_ctrl_c_drains_and_ends_well(data: Path) -> None:
    with UpProcess(data, "--nodes", "2", stand_in=True) as up:
        pids = [up.pid(0), up.pid(1)]
        up.process.send_signal(signal.SIGINT)
        assert up.process.wait(60) == 0
        assert not any(is_running(pid) for pid in pids)
        assert up.ring()["up"] is None


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_other_signals_stop_it_likewise_even_with_a_paused_node(
    data: Path, number: signal.Signals
) -> None:
    with UpProcess(data, "--nodes", "1", stand_in=True) as up:
        pid = up.pid(0)
        anel("pause", "0", "--data", str(data))
        up.process.send_signal(number)
        assert up.process.wait(60) == 0
        assert not is_running(pid)


def test_nodes_end_when_up_is_killed_even_paused_ones_and_the_next_up_starts(
    data: Path,
) -> None:
    with UpProcess(data, "--nodes", "2", stand_in=True) as up:
        pids = [up.pid(0), up.pid(1)]
        anel("pause", "1", "--data", str(data))
        up.process.kill()
        up.process.wait()
        wait_until(lambda: not any(is_running(pid) for pid in pids))
    gone = anel("kill", "0", "--data", str(data))
    assert gone.returncode == 1
    assert "L4" in gone.stderr
    with UpProcess(data, "--nodes", "2", stand_in=True):
        pass


def test_a_node_left_behind_does_not_keep_the_next_ring_from_starting(data: Path) -> None:
    place = ("--port-offset", own_offset(1))
    with UpProcess(data, "--nodes", "1", *place, stand_in=True) as up:
        pid = up.pid(0)
        # It cannot see its parent's end: the pipe that it watches stays open here.
        with Path(f"/proc/{pid}/fd/{WATCH_FD}").open("wb"):
            up.process.kill()
            up.process.wait()
            assert is_running(pid)
            with UpProcess(data, *place, stand_in=True):
                assert not is_running(pid)


def test_down_waits_for_nodes_that_a_killed_up_has_left_behind(data: Path) -> None:
    with UpProcess(data, "--nodes", "1", stand_in=True) as up:
        pid = up.pid(0)
        # It cannot see its parent's end: the pipe that it watches stays open here.
        with Path(f"/proc/{pid}/fd/{WATCH_FD}").open("wb"):
            up.process.kill()
            up.process.wait()
            down = anel("down", "--data", str(data))
            assert (down.returncode, is_running(pid)) == (0, False)
            assert "no ring runs" in down.stdout


def test_detached_it_returns_when_serving_and_down_stops_it(data: Path) -> None:
    up = anel("up", "--nodes", "2", "--detach", "--json", "--data", str(data), stand_in=True)
    try:
        assert up.returncode == 0, up.stderr
        nodes = json.loads(up.stdout)["nodes"]
        for node in nodes:
            host, _, port = node["resp"].rpartition(":")
            socket.create_connection((host, int(port)), timeout=60).close()
    finally:
        down = anel("down", "--data", str(data))
    assert down.returncode == 0
    assert not any(is_running(node["pid"]) for node in nodes)
    assert "no ring runs" in anel("down", "--data", str(data)).stdout


def test_detached_it_tells_why_it_cannot_start(data: Path) -> None:
    data.write_text("a file, not a folder")
    up = anel("up", "--detach", "--data", str(data), stand_in=True)
    assert up.returncode == 1
    assert up.stderr.startswith("L1: the data folder")


def test_nodes_that_were_refused_can_be_had_later(data: Path) -> None:
    folder = DataFolder(str(data))
    with UpProcess(data, "--nodes", "1", stand_in=True) as up:
        port = port_of("resp", 2, up.ring()["port_offset"])
        refused = pytest.raises(NodeFailed, match=f"port {port} of node 2 is taken")
        with socket.create_server(("127.0.0.1", port)), refused:
            tell(folder, {"do": "add", "node": 2})
        assert tell(folder, {"do": "add", "node": 2}) == "1 to 2"
        assert [node["node"] for node in up.ring()["nodes"]] == [0, 1, 2]


def test_data_is_deleted_only_when_agreed_and_only_the_ring_s_own(data: Path) -> None:
    with UpProcess(data, "--nodes", "1", stand_in=True):
        pass
    (data / "notes.txt").write_text("mine")
    unasked = anel("down", "--delete-data", "--data", str(data))
    assert unasked.returncode == 1
    assert "--yes" in unasked.stderr
    assert (data / "node0").exists()
    assert anel("down", "--delete-data", "--yes", "--data", str(data)).returncode == 0
    assert [path.name for path in data.iterdir()] == ["notes.txt"]


def test_a_very_long_data_folder_still_takes_orders(tmp_path: Path) -> None:
    data = tmp_path / ("a" * 120) / "data"
    data.parent.mkdir()
    with UpProcess(data, "--nodes", "1", stand_in=True):
        assert anel("pause", "0", "--data", str(data)).returncode == 0


def _state(pid: int) -> str:
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]


def test_restart_gives_each_node_a_new_process_and_starts_stopped_ones_first(
    data: Path,
) -> None:
    with UpProcess(data, "--nodes", "2", stand_in=True) as up:
        first = up.pid(0)
        assert anel("stop", "node1", "--data", str(data)).returncode == 0
        restarted = anel("restart", "--data", str(data))
        assert [line[:13] for line in restarted.stdout.splitlines()] == [
            "node 1 serves",
            "node 0 serves",
        ]
        assert up.pid(0) not in (0, first)
        assert anel("pause", "1", "--data", str(data)).returncode == 0
        assert anel("restart", "--data", str(data)).stdout.startswith("node 1 serves")
        assert "there is no node 5" in anel("restart", "5", "--data", str(data)).stderr


def test_a_ring_whose_folder_is_deleted_ends_and_writes_nothing_there(data: Path) -> None:
    with UpProcess(data, "--nodes", "2", stand_in=True) as up:
        nodes = up.pid(0), up.pid(1)
        shutil.rmtree(data)
        up.process.wait(HANG_SECONDS)
        assert "was deleted, so its ring ends" in up.output
        assert not any(map(is_running, nodes))
        assert not data.exists()
        data.mkdir()
        DataFolder(str(data)).write({"format": 1, "nodes": []})  # Which the block's end reads.


def test_printed_commands_quote_a_folder_with_a_space(tmp_path: Path) -> None:
    with UpProcess(tmp_path / "my data", "--nodes", "1", stand_in=True) as up:
        assert f"anel down --data '{tmp_path}/my data'" in up.output
