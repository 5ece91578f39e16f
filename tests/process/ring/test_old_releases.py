"""Real nodes of earlier releases meet this one, in rings with seeds and with `initial_ring`."""

import shutil
from contextlib import closing
from hashlib import sha256

import pytest
import redis

from tests.acceptance.old_release import RELEASE_0_5, RELEASE_0_13, RELEASE_0_14, sources
from tests.acceptance.sample import SECRET, samples
from tests.deployment.hosts.machines import SOURCES, anel
from tests.process.kit import up_process
from tests.process.kit.counting import client_of
from tests.process.kit.listed_ring import (
    LONG_TIMEOUTS,
    clients_of,
    is_at_rest,
    list_members,
    start,
    status,
    stop,
    three_machines,
)
from tests.process.kit.waiting import wait_until

ONE_OF_EACH = ("redis-functions", "cql-viewed", "dynamodb-items", "sqs-queues")
ONE_OF_EACH += ("s3-objects", "kafka-topic", "files")


@pytest.fixture
def machines(tmp_path):
    with three_machines(tmp_path) as ring:
        yield ring


def launch(machines, release):
    for machine in machines:
        machine.sources = release
        machine.launch()


def answers(machine):
    try:
        return bool(status(machine))
    except OSError:
        return False


def states(machine):
    return sorted(node["state"] for node in status(machine)["nodes"])


def ask(machine, *words):
    with closing(client_of(machine.addresses["resp"])) as client:
        return client.execute_command(*words)


def log_of(machine):
    return (machine.folder / "anel-node/anel.log").read_text()


def digests(folder):
    """Return a digest of each file in a folder, but for a node's log."""
    files = (path for path in folder.rglob("*") if path.is_file())
    return {
        path: sha256(path.read_bytes()).digest() for path in files if path.name != "anel.log"
    }


@pytest.fixture
def release_0_14(machines, tmp_path):
    """Start a ring of 0.14 whose first node has no seeds; return that release's sources."""
    old = sources(tmp_path, RELEASE_0_14)
    for number, machine in enumerate(machines):
        machine.configure(seeds=tuple(machines[:number]), more=LONG_TIMEOUTS)
        start([machine], old)
    wait_until(lambda: all(map(is_at_rest, machines)))
    assert ask(machines[0], "SET", "key", "of 0.14")
    return old


def run(release, *words, **variables):
    return up_process.anel(*map(str, words), PYTHONPATH=str(release), **variables)


def test_a_node_stops_on_the_folder_of_a_running_0_14_ring_and_leaves_it_as_it_was(
    machines, release_0_14
):
    founder = machines[0]  # Only its store knows the other members.
    founder.lose()
    before = digests(founder.folder / "anel-node")
    founder.sources = SOURCES
    founder.launch()
    assert founder.exit_code() != 0
    advice = (founder.folder / "voice").read_text()
    assert "runs 0.14.0" in advice
    assert "stop every node that runs 0.14.0, and only then start them" in advice
    assert any(machine.node_id[:8] in advice for machine in machines[1:])
    assert digests(founder.folder / "anel-node") == before
    start([founder], release_0_14)
    assert ask(founder, "GET", "key") == b"of 0.14"


def test_a_member_that_slept_through_the_upgrade_stops_nobody_and_is_upgraded_later(
    machines, release_0_14
):
    *upgraded, late = machines
    late.lose()
    stop(upgraded)
    start(upgraded, SOURCES)
    assert ask(upgraded[0], "SET", "key", "of this one")

    late.launch()
    named = f"node {late.node_id[:8]} at "
    wait_until(lambda: all(named in log_of(machine) for machine in upgraded))
    wait_until(lambda: "release too old" in log_of(late))
    wait_until(lambda: "release 0.14.0 is too old" in str(status(upgraded[0])["problems"]))
    wait_until(lambda: states(late) == ["dead", "dead", "up"])
    with pytest.raises(redis.ResponseError):
        ask(late, "SET", "key", "of the late one")
    upgraded[0].restart()
    for machine in upgraded:
        assert ask(machine, "GET", "key") == b"of this one"
        wait_until(lambda machine=machine: states(machine) == ["dead", "up", "up"])

    late.stop()
    start([late], SOURCES)
    wait_until(lambda: all(map(is_at_rest, machines)))
    upgraded[0].stop()  # Now it is needed for a majority.
    assert ask(late, "GET", "key") == b"of this one"
    assert ask(late, "SET", "key", "of all")


def test_a_node_leaves_the_folder_alone_in_which_a_node_of_0_14_runs(machines, tmp_path):
    old, new, _ = machines
    old.configure()
    start([old], sources(tmp_path, RELEASE_0_14))
    identity = old.folder / "anel-node/node.json"
    before = identity.read_text()
    new.configure(more=f'data = "{identity.parent}"')
    new.launch()
    assert new.exit_code() != 0
    assert "open in another process" in (new.folder / "voice").read_text()
    assert identity.read_text() == before


def test_the_settings_are_checked_while_0_14_serves(machines, tmp_path):
    machine = machines[0]
    machine.configure()
    start([machine], sources(tmp_path, RELEASE_0_14))
    machine.configure(more="resp.atomic_pipelines = true")
    check = (SOURCES, "node", "--check", "--config", machine.folder / "anel.toml")
    refused = run(*check)
    assert refused.returncode == 2
    assert "resp.atomic_pipelines" in refused.stderr

    machine.configure()
    refused = run(*check, ANEL_RESP_ATOMIC_PIPELINES="true")
    assert refused.returncode == 2
    assert "atomic_pipelines" in refused.stderr.lower()
    assert run(*check).returncode == 0
    assert ask(machine, "SET", "key", "value")

    machine.stop()
    before = digests(machine.folder), log_of(machine)
    assert "accepts" in run(*check).stdout
    assert (digests(machine.folder), log_of(machine)) == before


def test_a_new_ring_with_initial_ring_serves_all_five_protocols(machines):
    list_members(machines)
    start(machines, SOURCES)
    chosen = [each for each in samples() if each.name in ONE_OF_EACH]
    assert len(chosen) == len(ONE_OF_EACH)
    with clients_of(machines[0]) as first, clients_of(machines[2]) as last:
        for sample in chosen:
            sample.write(first)
            assert SECRET in repr(sample.read(last)), sample.name


@pytest.mark.parametrize("who_is_first", ["the ring", "the node"])
def test_a_ring_of_0_5_with_rounds_takes_back_a_node_that_has_lost_its_disk(
    machines, tmp_path, who_is_first
):
    list_members(machines)
    start(machines, sources(tmp_path, RELEASE_0_5))
    assert ask(machines[0], "SET", "key", "of 0.5")
    stop(machines)
    *others, lost = machines
    shutil.rmtree(lost.folder / "anel-node")
    lost.sources = SOURCES
    if who_is_first == "the node":  # It guesses wrong, and must remember that it has guessed.
        for starts in (1, 2):
            lost.stop()
            lost.launch()
            wait_until(lambda starts=starts: log_lines(lost, "node ready") == starts)
        launch(others, SOURCES)
    else:
        launch(others, SOURCES)
        wait_until(lambda: all(map(answers, others)))
        lost.launch()
    for machine in machines:
        machine.wait_until_ready()
    wait_until(lambda: is_at_rest(others[0]))
    assert ask(lost, "GET", "key") == b"of 0.5"
    assert ask(lost, "LPUSH", "list", "element") == 1


@pytest.mark.parametrize("first_release", [RELEASE_0_13, None], ids=["0.13", "this one"])
def test_two_listed_nodes_that_have_lost_their_disks_go_on_with_the_third_one_s_copy(
    machines, tmp_path, first_release
):
    list_members(machines)
    start(machines, sources(tmp_path, first_release) if first_release else SOURCES)
    *lost, survivor = machines
    assert ask(survivor, "INCRBY", "counter", 10) == 10
    if first_release:
        stop(machines)
        start(machines, SOURCES)
    wait_until(lambda: is_at_rest(survivor))
    for machine in lost:
        machine.lose()
        shutil.rmtree(machine.folder / "anel-node")
    launch(lost, SOURCES)
    wait_until(lambda: "--begin-log-anew" in str(status(survivor)["health"]))
    assert all(log_lines(each, "store damaged") for each in lost)

    at = "{}:{}".format(*survivor.addresses["http"])
    anel("ring", "--begin-log-anew", "--contact", at, folder=tmp_path)
    wait_until(lambda: all(log_lines(each, "recovery waits for") for each in lost))
    for machine in lost:
        anel("accept-loss", machine.node_id, "--yes", "--contact", at, folder=tmp_path)
    wait_until(lambda: is_at_rest(survivor))
    assert ask(lost[0], "INCRBY", "counter", 1) == 11


def log_lines(machine, words):
    exists = (machine.folder / "anel-node/anel.log").exists()
    return log_of(machine).count(words) if exists else 0


def test_a_node_of_0_5_with_an_empty_disk_cannot_empty_a_new_ring(machines, tmp_path):
    list_members(machines)
    *ring, stray = machines
    start(ring, SOURCES)
    assert ask(ring[0], "LPUSH", "list", "element") == 1
    stray.sources = sources(tmp_path, RELEASE_0_5)
    stray.launch()
    wait_until(lambda: all(log_lines(each, "another ring") for each in ring))
    ring[0].restart()
    assert ask(ring[0], "LRANGE", "list", 0, -1) == [b"element"]
    assert not any(log_lines(each, "store damaged") for each in ring)
