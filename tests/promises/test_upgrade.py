"""Every kind of data outlasts an upgrade: node by node from 0.12, with downtime from 0.2 on."""

from contextlib import ExitStack
from functools import partial
from typing import NamedTuple

import pytest
from cassandra.query import SimpleStatement

import anel
from anel.limits import KAFKA_LARGE_STREAK
from tests.process.kit.counting import Counting
from tests.process.kit.waiting import wait_until
from tests.promises.old_release import (
    RELEASE_0_2,
    RELEASE_0_3,
    RELEASE_0_4,
    RELEASE_0_5,
    RELEASE_0_6,
    RELEASE_0_7,
    RELEASE_0_8,
    RELEASE_0_9,
    RELEASE_0_10,
    RELEASE_0_11,
    RELEASE_0_12,
    sources,
)
from tests.promises.ring import FUNCTIONS, LONG_SESSIONS, Ring, Survival, node_of_this_release
from tests.promises.sample import samples
from tests.promises.samples import kafka


def check_keys_of_several_tags(ring):
    """Every node takes any keys together, but runs a plain MULTI tag by tag as 0.2 did."""
    for node in ring.members:
        with ring.clients(node) as clients:
            client = clients.redis()
            assert client.mset({"debit": 5, "credit": 0})
            assert client.pipeline().decr("debit").incr("credit").execute() == [4, 1]
            assert client.mget("debit", "credit") == [b"4", b"1"]
            assert client.rename("debit", "credit")
            before = ring.metric(node, "anel_resp_non_atomic_total")
            client.pipeline().decr("debit").incr("credit").execute()
            assert ring.metric(node, "anel_resp_non_atomic_total") == before + 1
            assert client.delete("debit", "credit") == 2


def make_table_to_page(ring):
    with ring.clients() as clients:
        clients.cql.execute("CREATE TABLE promises.paged (k int PRIMARY KEY)")
        for key in range(9):
            clients.cql.execute(f"INSERT INTO promises.paged (k) VALUES ({key})")


def check_paging(ring):
    """A page continues at a node of either release."""
    with ExitStack() as stack:
        sessions = {node: stack.enter_context(ring.clients(node)).cql for node in ring.members}
        select, state, keys = (
            SimpleStatement("SELECT k FROM promises.paged", fetch_size=2),
            None,
            [],
        )
        for session in [*sessions.values(), *sessions.values()][:5]:
            page = session.execute(select, paging_state=state)
            state, keys = page.paging_state, keys + [row[0] for row in page.current_rows]
        assert sorted(keys) == list(range(9))


def check_large_appends(ring, upgraded):
    """Large appends become parts, and a node of either release reads them."""
    with ring.clients(upgraded) as clients:
        topic = kafka.wire(clients).create(f"large-{upgraded}")
        wait_until(partial(kafka.appends_parts, clients, topic))
        written = kafka.checksums(clients, topic)
    assert len(written) > KAFKA_LARGE_STREAK
    for node in ring.members:
        with ring.clients(node) as clients:
            assert kafka.checksums(clients, topic) == written


def upgrade(ring, chosen):
    """Upgrade the nodes in turn under load, and take them back; return what survived each step."""
    steps = []
    make_table_to_page(ring)
    doors = [ring.clients(node).address("resp") for node in ring.members]
    with ExitStack() as stack, ExitStack() as load:
        upgraded = {node: stack.enter_context(ExitStack()) for node in ring.members}
        counting = load.enter_context(Counting(doors))
        for node in ring.members:
            before = ring.read(chosen)
            assert release_of(ring, node) != anel.__version__
            ring.anel("stop", node)
            upgraded[node].enter_context(node_of_this_release(ring, node))
            ring.settle()
            assert release_of(ring, node) == anel.__version__
            counting.go_on()
            check_large_appends(ring, node)
            check_paging(ring)
            steps.append(Survival(before, ring.read_everywhere(chosen)))
            ring.change(chosen, node=1)  # A node of the old release, then one of this release.
        before = ring.read(chosen)
        for node in ring.members:
            upgraded[node].close()
            ring.start(node)
            assert release_of(ring, node) != anel.__version__
            counting.go_on()
        steps.append(Survival(before, ring.read_everywhere(chosen)))
        load.close()
        counting.judge()
    return steps


def release_of(ring, node):
    return next(each["release"] for each in ring.status(node)["nodes"] if each["is_self"])


class Upgrade(NamedTuple):
    """What this release restored from an old ring's backup, and read after each upgraded node."""

    restored: Survival
    steps: list[Survival]


def restore_backup_of(old_ring, chosen, folder):
    """Return what survives the old ring's backup, also of the kinds that expire."""
    before = old_ring.read(chosen)
    old_ring.anel("backup", "--to", folder / "backup")
    with Ring(folder / "restored", 1) as ring:
        ring.anel("restore", folder / "backup", "--roles")
    with Ring(folder / "restored", 1, *FUNCTIONS) as ring:
        return Survival(before, ring.read_everywhere(chosen))


@pytest.fixture(scope="module")
def from_0_12(tmp_path_factory):
    folder, chosen = tmp_path_factory.mktemp("ring"), samples("upgrade")
    old = sources(folder, RELEASE_0_12)
    with Ring(folder / "data", 3, *FUNCTIONS, sources=old, **LONG_SESSIONS) as ring:
        ring.write(chosen)
        return Upgrade(restore_backup_of(ring, chosen, folder), upgrade(ring, chosen))


@pytest.mark.promise("upgrade", "restore")
def test_a_backup_of_0_12_restores_it(from_0_12, sample):
    from_0_12.restored.check(sample)


@pytest.mark.promise("upgrade")
def test_it_survives_a_rolling_upgrade_from_0_12_and_back(from_0_12, sample):
    for step in from_0_12.steps:
        step.check(sample)


@pytest.mark.parametrize(
    ("release", "commit", "variables"),
    [
        ((0, 3), RELEASE_0_3, {}),
        ((0, 4), RELEASE_0_4, LONG_SESSIONS),
        ((0, 5), RELEASE_0_5, LONG_SESSIONS),
        ((0, 6), RELEASE_0_6, LONG_SESSIONS),
        ((0, 7), RELEASE_0_7, LONG_SESSIONS),
        ((0, 8), RELEASE_0_8, LONG_SESSIONS),
        ((0, 9), RELEASE_0_9, LONG_SESSIONS),
        ((0, 10), RELEASE_0_10, LONG_SESSIONS),
        ((0, 11), RELEASE_0_11, LONG_SESSIONS),
    ],
    ids=["0.3", "0.4", "0.5", "0.6", "0.7", "0.8", "0.9", "0.10", "0.11"],
)
def test_an_older_ring_is_restored_or_upgraded_with_downtime(
    release, commit, variables, tmp_path
):
    chosen = [each for each in samples("upgrade") if each.since <= release]
    old = sources(tmp_path, commit)
    with Ring(tmp_path / "data", 3, *FUNCTIONS, sources=old, **variables) as ring:
        ring.write(chosen)
        restored = restore_backup_of(ring, chosen, tmp_path)
        before = ring.read(chosen)
    with Ring(tmp_path / "data", 3, *FUNCTIONS) as ring:
        upgraded = Survival(before, ring.read_everywhere(chosen))
        ring.change(chosen)
    for sample in chosen:
        upgraded.check(sample)
        if "restore" not in sample.exempt:
            restored.check(sample)


def test_a_ring_of_0_2_gains_transactions_and_keeps_its_plain_multi(tmp_path):
    with Ring(tmp_path / "data", 3, sources=sources(tmp_path, RELEASE_0_2)):
        pass
    with Ring(tmp_path / "data", 3) as ring:
        check_keys_of_several_tags(ring)


def test_0_7_refuses_a_folder_and_a_backup_that_may_have_packed_hashes(tmp_path):
    old = sources(tmp_path, RELEASE_0_7)
    with Ring(tmp_path / "data", 1, has_roles=False) as ring, ring.clients() as clients:
        clients.redis().hset("job", "status", "queued")
        ring.anel("backup", "--to", tmp_path / "backup")
    assert (ring.data / "node0/store/FORMAT").read_text() == "anel store format 3\n"
    with pytest.raises(AssertionError, match="has a format unknown to this release"):
        Ring(ring.data, 1, sources=old).anel("restore", tmp_path / "backup", "--check")
