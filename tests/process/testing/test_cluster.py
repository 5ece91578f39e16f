"""Under test: anel.testing.cluster: a real ring in this process, broken and mended."""

import json
import os
import subprocess
import sys
import threading
from pathlib import Path
from urllib.request import urlopen

import pytest

import anel.testing
from anel.errors import AlreadyExists, ConfigurationError
from anel.testing.local_ring import LocalRing
from tests.process.kit.redis_wire import answers, ask
from tests.process.kit.waiting import TIMEOUT_MS, wait_until

OK, X, NONE = b"+OK\r\n", b"$1\r\nx\r\n", b"$-1\r\n"


def test_every_node_serves_what_any_node_was_told(ring: LocalRing) -> None:
    assert ask(ring.nodes[0].address(), b"SET", b"k", b"x") == OK
    for node in ring.nodes:
        assert ask(node.address("resp"), b"GET", b"k") == X


@pytest.mark.parametrize("start", [anel.testing.cluster, LocalRing])
def test_a_removed_argument_is_refused_by_name_with_its_step(start) -> None:
    with pytest.raises(TypeError, match="'agreement' was removed: omit it"):
        start(3, store="memory", agreement="groups")


def test_a_killed_node_refuses_connections_and_comes_back_at_its_address(
    ring: LocalRing,
) -> None:
    node = ring.nodes[1]
    address = node.address()
    node.kill()
    assert node.state == "stopped"
    with pytest.raises(ConnectionRefusedError):
        ask(address, b"PING")
    assert ask(ring.nodes[0].address(), b"SET", b"k", b"x") == OK
    node.start()
    assert node.address() == address
    wait_until(lambda: answers(address, b"GET", b"k", reply=X))


def test_a_stopped_node_ends_in_order_and_comes_back() -> None:
    with anel.testing.cluster(1, durability="none") as ring:
        node = ring.nodes[0]
        assert ask(node.address(), b"SET", b"k", b"x") == OK
        node.pause()
        node.stop()
        node.stop()
        assert node.state == "stopped"
        assert "flush=yes" in node.log_lines()[-1]
        node.start()
        assert ask(node.address(), b"GET", b"k") == X


def test_a_paused_node_accepts_and_is_silent_until_it_goes_on(ring: LocalRing) -> None:
    node = ring.nodes[2]
    node.pause()
    with pytest.raises(TimeoutError):
        ask(node.address(), b"PING", within_s=0.2)
    assert ask(ring.nodes[0].address(), b"SET", b"k", b"x") == OK
    node.resume()
    wait_until(lambda: answers(node.address(), b"GET", b"k", reply=X))


def test_nodes_keep_their_numbers_in_the_status_as_others_come_and_go() -> None:
    with anel.testing.cluster(3, store="memory") as ring:
        ring.nodes[1].leave()
        ring.add()
        url = ring.nodes[3].url("http")

        def numbers() -> list[int]:
            with urlopen(f"{url}/status") as status:
                return sorted(node["node"] for node in json.load(status)["nodes"])

        wait_until(lambda: numbers() == [0, 2, 3])


def test_a_partition_leaves_the_majority_serving_and_heals(ring: LocalRing) -> None:
    few, many = ring.nodes[0].address(), ring.nodes[1].address()
    ring.partition({0}, {1, 2})
    wait_until(lambda: ask(few, b"SET", b"k", b"y").startswith(b"-"))
    wait_until(lambda: answers(many, b"SET", b"k", b"x", reply=OK))
    ring.nodes[2].kill()
    ring.nodes[2].start()
    wait_until(lambda: answers(many, b"SET", b"k", b"x", reply=OK))
    assert ask(few, b"GET", b"k").startswith(b"-")
    ring.heal()
    assert answers(few, b"GET", b"k", reply=X)


def test_a_partition_of_nodes_that_are_not_there_is_refused(ring: LocalRing) -> None:
    with pytest.raises(ValueError, match=r"node 3 .* @pytest.mark.anel_aws\(nodes=3\)"):
        ring.partition({0}, {3})
    with pytest.raises(ValueError, match="two groups"):
        ring.partition({0}, {0})


def test_emptied_it_holds_nothing(ring: LocalRing) -> None:
    ask(ring.nodes[0].address(), b"SET", b"k", b"x")
    ring.empty()
    for node in ring.nodes:
        assert ask(node.address(), b"GET", b"k") == NONE


def test_keyspaces_come_and_go_on_every_node(ring: LocalRing) -> None:
    ring.create_keyspace("mine", replication=2)
    with pytest.raises(AlreadyExists):
        ring.create_keyspace("mine", replication=1)
    for node in ring.nodes:
        assert node.server.node.schema.keyspace("mine") is not None
    ring.drop_keyspace("mine")
    assert ring.nodes[1].server.node.schema.keyspace("mine") is None


def test_urls_name_the_doors(ring: LocalRing) -> None:
    host, port = ring.nodes[0].address("http")
    assert ring.nodes[0].url("http") == f"http://{host}:{port}"
    assert ring.nodes[0].url().startswith("redis://127.0.0.1:")


def test_log_lines_are_each_node_s_own(ring: LocalRing) -> None:
    for node in ring.nodes:
        assert any(node.id.hex() in line for line in node.log_lines())


def test_the_host_is_left_as_it_was(tmp_path: Path) -> None:
    # In a process of its own: here, the rings of other tests open and close files meanwhile.
    ended = subprocess.run(
        [sys.executable, "-W", "error", Path(__file__).with_name("host_program.py")],
        env=os.environ | {"TMPDIR": str(tmp_path), "PYTHONPATH": os.pathsep.join(sys.path)},
        capture_output=True,
        text=True,
        check=False,
        timeout=4 * TIMEOUT_MS / 1000,
    )
    assert (ended.returncode, ended.stderr) == (0, "")


def test_rings_in_parallel_processes_never_collide() -> None:
    code = (
        "import anel.testing\n"
        "for _ in range(2):\n"
        "    with anel.testing.cluster(2, store='memory') as ring:\n"
        "        for node in ring.nodes:\n"
        "            node.kill()\n"
        "            node.start()\n"
    )
    running = [subprocess.Popen([sys.executable, "-c", code]) for _ in range(3)]
    assert [process.wait(TIMEOUT_MS / 1000) for process in running] == [0, 0, 0]


def test_a_ring_that_cannot_start_leaves_nothing_behind() -> None:
    before = {thread.name for thread in threading.enumerate()}
    with pytest.raises(ConfigurationError, match="0 nodes"):
        anel.testing.cluster(0)
    assert {thread.name for thread in threading.enumerate()} == before
