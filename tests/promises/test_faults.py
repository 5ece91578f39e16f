"""Every kind of data outlasts crashes, lost disks and changes of the ring."""

import shutil

import pytest

from tests.process.kit.waiting import wait_until
from tests.promises.ring import FUNCTIONS, Ring, Survival
from tests.promises.sample import samples

RETURN_METRICS = "anel_nodes_passed", "anel_serial_rows_lacking"


@pytest.fixture(scope="module")
def ring(tmp_path_factory):
    data = tmp_path_factory.mktemp("ring") / "data"
    with Ring(data, 3, *FUNCTIONS, ANEL_HEAL_AFTER_S="2") as ring:
        ring.anel("ring", "--suspend-healing", "1d")
        ring.write(samples())
        yield ring


def survival(ring, name, operation):
    """Change the samples, so that recent writes are at stake too, and run an operation."""
    chosen = samples(name)
    ring.change(chosen)
    before = ring.read(chosen)
    operation(ring)
    ring.settle()
    return Survival(before, ring.read_everywhere(chosen))


def kill_all(ring):
    ring.kill(*ring.members)
    ring.start(*ring.members)


def lose_each_disk(ring):
    """Afterwards no copy is left that a client's write has made."""
    for node in ring.members:
        ring.kill(node)
        shutil.rmtree(ring.data / f"node{node}" / "store")
        ring.start(node)


def add(ring, *command):
    known = {facts["node"] for facts in ring.up.ring()["nodes"]}
    ring.anel(*command)
    ring.members += [
        each["node"] for each in ring.up.ring()["nodes"] if each["node"] not in known
    ]


def join(ring):
    add(ring, "add")


def leave(ring):
    ring.anel("leave", ring.members.pop(0))


def replace(ring):
    dead = ring.members[0]
    ring.kill(dead)
    ring.members.remove(dead)
    add(ring, "replace", dead)


@pytest.fixture(scope="module")
def killed(ring):
    return survival(ring, "kill", kill_all)


@pytest.fixture(scope="module")
def refilled(ring):
    return survival(ring, "lost_disk", lose_each_disk)


@pytest.fixture(scope="module")
def passed(ring):
    """The samples change while a node is passed, so it drops its serial rows when it returns."""
    node = ring.members.pop()
    ring.kill(node)
    ring.anel("ring", "--resume-healing")
    ring.anel("reclaim")
    wait_until(lambda: ring.metric(ring.members[0], "anel_nodes_passed"))
    ring.anel("ring", "--suspend-healing", "1d")

    def get_back(ring):
        ring.get_back(node)
        wait_until(lambda: not any(ring.metric(node, name) for name in RETURN_METRICS))

    return survival(ring, "pass", get_back)


@pytest.fixture(scope="module")
def joined(ring):
    return survival(ring, "join", join)


@pytest.fixture(scope="module")
def healed(ring, joined):
    """The samples change while the node is out, so it returns with stale rows."""
    node = ring.members[1]
    ring.anel("ring", "--resume-healing")
    without = survival(ring, "heal", lambda ring: ring.lose(node))
    ring.anel("ring", "--suspend-healing", "1d")
    return without, survival(ring, "heal", lambda ring: ring.get_back(node))


@pytest.fixture(scope="module")
def left(ring, joined):
    return survival(ring, "leave", leave)


@pytest.fixture(scope="module")
def replaced(ring):
    return survival(ring, "replace", replace)


@pytest.mark.promise("kill")
def test_it_survives_kill_9_of_all_nodes(killed, sample):
    killed.check(sample)


@pytest.mark.promise("lost_disk")
def test_it_survives_the_loss_of_each_disk_in_turn(refilled, sample):
    refilled.check(sample)


@pytest.mark.promise("pass")
def test_it_survives_when_a_passed_node_returns(passed, sample):
    passed.check(sample)


@pytest.mark.promise("join")
def test_it_survives_a_join(joined, sample):
    joined.check(sample)


@pytest.mark.promise("heal")
def test_it_survives_when_a_node_goes_out_and_returns(healed, sample):
    for each in healed:
        each.check(sample)


@pytest.mark.promise("leave")
def test_it_survives_a_leave(left, sample):
    left.check(sample)


@pytest.mark.promise("replace")
def test_it_survives_the_replacement_of_a_dead_node(replaced, sample):
    replaced.check(sample)
