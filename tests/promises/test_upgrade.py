"""Every kind of data outlasts an upgrade from 0.4, 0.3 or 0.2, node by node, under writes."""

import subprocess
import sys
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import NamedTuple

import pytest
from cassandra import InvalidRequest
from cassandra.query import SimpleStatement
from redis import ResponseError

import anel
from anel.limits import KAFKA_LARGE_STREAK
from tests.process.kit.live_ring import PATIENT_NODES
from tests.process.kit.up_process import REAL, WITH_US, environment
from tests.process.kit.waiting import wait_until
from tests.promises.old_release import RELEASE_0_2, RELEASE_0_3, RELEASE_0_4, sources
from tests.promises.ring import FUNCTIONS, LONG_SESSIONS, Ring, Survival
from tests.promises.sample import samples
from tests.promises.samples import kafka


@contextmanager
def node_of_this_release(ring, node):
    settings = ring.data / f"node{node}" / "anel.toml"
    command = [sys.executable, "-c", WITH_US + REAL, "node", "--config", str(settings)]
    with subprocess.Popen(
        command, env=environment() | PATIENT_NODES | LONG_SESSIONS
    ) as process:
        try:
            yield
        finally:
            process.terminate()


def check_keys_of_several_tags(ring, *, is_last):
    """Every node does what the old release did, and takes any keys once the last is upgraded."""
    for node in ring.members:
        with ring.clients(node) as clients:
            client = clients.redis()
            assert client.mset({"debit": 5, "credit": 0})
            assert client.pipeline().decr("debit").incr("credit").execute() == [4, 1]
            assert client.mget("debit", "credit") == [b"4", b"1"]
            if is_last:
                wait_until(partial(renames, client))
                before = ring.metric(node, "anel_resp_non_atomic_total")
                client.pipeline().decr("debit").incr("credit").execute()
                assert ring.metric(node, "anel_resp_non_atomic_total") == before + 1
            else:
                assert not renames(client)
            assert client.delete("debit", "credit") == 2


def renames(client):
    try:
        return client.rename("debit", "credit")
    except ResponseError as error:
        assert "same hash tag" in str(error)  # noqa: PT017
        return False


def make_table_to_page(ring):
    with ring.clients() as clients:
        clients.cql.execute("CREATE TABLE promises.paged (k int PRIMARY KEY)")
        for key in range(9):
            clients.cql.execute(f"INSERT INTO promises.paged (k) VALUES ({key})")


def check_paging_and_views(ring, upgraded, *, is_last):
    """A page continues at a node of either release; views wait until the last is upgraded."""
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
        create = (
            "CREATE MATERIALIZED VIEW promises.paged_view AS "
            "SELECT k FROM promises.paged WHERE k IS NOT NULL PRIMARY KEY (k)"
        )
        if is_last:
            sessions[upgraded].execute(create)
        else:
            with pytest.raises(InvalidRequest, match="need the present release on all nodes"):
                sessions[upgraded].execute(create)


def check_large_appends(ring, upgraded):
    """Large appends stay rows until the last node is upgraded, and every node reads them."""
    with ring.clients(upgraded) as clients:
        topic = kafka.wire(clients).create(f"large-{upgraded}")
        if upgraded == ring.members[-1]:
            wait_until(partial(kafka.appends_parts, clients, topic))
        else:
            assert not kafka.appends_parts(clients, topic)
        written = kafka.checksums(clients, topic)
    assert len(written) > KAFKA_LARGE_STREAK
    for node in ring.members:
        with ring.clients(node) as clients:
            assert kafka.checksums(clients, topic) == written


def upgrade(ring, chosen, after_each):
    """Upgrade the nodes in turn; return what survived each step."""
    steps = []
    with ExitStack() as upgraded:
        for node in ring.members:
            before = ring.read(chosen)
            assert release_of(ring, node) != anel.__version__
            ring.anel("stop", node)
            upgraded.enter_context(node_of_this_release(ring, node))
            ring.settle()
            assert release_of(ring, node) == anel.__version__
            after_each(node)
            steps.append(Survival(before, ring.read_everywhere(chosen)))
            ring.change(chosen, node=1)  # A node of the old release, then one of this release.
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


def upgrade_from(commit, chosen, folder, **variables):
    with Ring(
        folder / "data", 3, *FUNCTIONS, sources=sources(folder, commit), **variables
    ) as ring:
        ring.write(chosen)
        restored = restore_backup_of(ring, chosen, folder)
        return Upgrade(restored, upgrade(ring, chosen, partial(check_large_appends, ring)))


@pytest.fixture(scope="module")
def from_0_4(tmp_path_factory):
    folder = tmp_path_factory.mktemp("ring")
    return upgrade_from(RELEASE_0_4, samples("upgrade"), folder, **LONG_SESSIONS)


@pytest.fixture(scope="module")
def from_0_3(tmp_path_factory):
    chosen = samples("upgrade_from_0_3")
    return upgrade_from(RELEASE_0_3, chosen, tmp_path_factory.mktemp("ring"))


@pytest.mark.promise("upgrade", "restore")
def test_a_backup_of_0_4_restores_it(from_0_4, sample):
    from_0_4.restored.check(sample)


@pytest.mark.promise("upgrade")
def test_it_survives_a_rolling_upgrade_from_0_4(from_0_4, sample):
    for step in from_0_4.steps:
        step.check(sample)


@pytest.mark.promise("upgrade_from_0_3", "restore")
def test_a_backup_of_0_3_restores_it(from_0_3, sample):
    from_0_3.restored.check(sample)


@pytest.mark.promise("upgrade_from_0_3")
def test_it_survives_a_rolling_upgrade_from_0_3(from_0_3, sample):
    for step in from_0_3.steps:
        step.check(sample)


def test_a_ring_of_0_2_is_upgraded_and_gains_features_with_its_last_node(tmp_path):
    chosen = [each for each in samples("upgrade") if each.is_in_0_2]
    with Ring(tmp_path / "data", 3, sources=sources(tmp_path, RELEASE_0_2)) as ring:
        ring.write(chosen)
        make_table_to_page(ring)

        def check_features(node):
            check_keys_of_several_tags(ring, is_last=node == ring.members[-1])
            check_paging_and_views(ring, node, is_last=node == ring.members[-1])

        for step in upgrade(ring, chosen, check_features):
            for sample in chosen:
                step.check(sample)
