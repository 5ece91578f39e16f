"""A ring of real processes heals without any command, while clients of every port write.

ANEL_LONG=1 lets three of six nodes die one after another, and adds three sites of two nodes.
"""

import json
import time
from collections import Counter
from contextlib import closing
from pathlib import Path
from tempfile import mkdtemp

import pytest

from anel.backup.reading.backup_set import BackupSet
from anel.data.mutation import stamp_of_record, suffix_in
from anel.storage.summary import after
from tests.acceptance.clients import TIMEOUT_S
from tests.acceptance.ring import Ring
from tests.clients.kit.every_port_load import Cql, EveryPortLoad, Kafka
from tests.process.kit.evidence import IS_LONG, by_length, tell
from tests.process.kit.up_process import anel
from tests.process.kit.waiting import wait_until

COPIES = 3
SOON = {"ANEL_HEAL_AFTER_S": "2"}
# The number of nodes, and the options of `anel up`. All but the first three die.
RINGS = {"one site": (by_length(4, 6), ())}
if IS_LONG:
    RINGS["three sites"] = (6, ("--datacenters", "3"))


def status(ring, *options):
    return anel("status", *options, "--data", str(ring.data)).stdout


def wait_until_clients_use_the_members(ring, load):
    def ports(door):
        return {ring.up.port(node, door) for node in ring.members}

    hosts = load.writers[Cql].cluster.metadata.all_hosts
    wait_until(lambda: {host.endpoint.port for host in hosts() if host.is_up} == ports("cql"))
    with ring.clients() as clients:
        (slots,) = clients.redis().execute_command("CLUSTER", "SLOTS")
    assert {node[1] for node in slots[2:]} == ports("resp")
    # Kafka's producers are still told of the nodes that are out; none of those holds a partition.
    found = load.writers[Kafka].producer.list_topics("ledger", TIMEOUT_S)
    replicas = found.topics["ledger"].partitions[0].isrs
    assert len(set(replicas) & set(ring.members)) == COPIES
    load.go_on()


def wait_until_every_row_has_all_copies(ring):
    """Compare the live nodes' stores in a backup; return how many records were compared."""
    before_us = time.time_ns() // 1_000
    living = [each["node_id"] for each in ring.up.ring()["nodes"] if each["pid"]]

    def count_if_whole():
        folder = mkdtemp(dir=ring.data.parent)
        ring.anel("backup", "--to", folder)
        with closing(BackupSet(Path(folder))) as backup:
            assert not any(map(backup.gap, backup.tables()))
            held = Counter(
                record
                for copy in backup.copies
                if copy.node.hex() in living
                for table in backup.tables()
                for record in copy.store.records(table.id, after(table.id))
            )
        # Rows that clients have written since may still be on their way.
        later = {
            key for key, value in held if stamp_of_record(suffix_in(key), value) > before_us
        }
        counts = [count for (key, _), count in held.items() if key not in later]
        return min(counts) >= COPIES and len(counts)

    return wait_until(count_if_whole)


@pytest.mark.parametrize("name", RINGS)
def test_nodes_die_one_after_another_and_every_row_keeps_three_copies(tmp_path, name):
    nodes, options = RINGS[name]
    dying = list(range(COPIES, nodes))
    with (
        Ring(tmp_path / "data", nodes, *options, has_roles=False, **SOON) as ring,
        EveryPortLoad(ring.clients()) as load,
    ):
        load.go_on()
        for node in dying:
            ring.lose(node)
            wait_until_clients_use_the_members(ring, load)
        assert load.lost(ring.clients(1)) == {}
        written = sum(map(len, load.acknowledged.values()))
        assert wait_until_every_row_has_all_copies(ring) >= written

        report = json.loads(status(ring, "--json"))
        assert sorted(each["node"] for each in report["nodes"] if each["is_out"]) == dying
        assert report["health"]["state"] == "at risk"
        assert "anel remove" in report["next_step"]

        ring.get_back(COPIES)
        wait_until_clients_use_the_members(ring, load)
        back = next(each for each in ring.status(COPIES)["nodes"] if each["is_self"])
        assert back["share"] > 0 < back["rows"]
        assert load.lost(ring.clients(COPIES)) == {}
        records = wait_until_every_row_has_all_copies(ring)
        written = sum(map(len, load.acknowledged.values()))
        tell(f"{name}: {written} writes, {dict(load.failures)} failed; {records} records")


def test_a_ring_that_would_lose_copies_moves_nothing_and_says_why(tmp_path):
    def stays(ring, dead, reason):
        ring.kill(dead)
        epoch = ring.status(0)["epoch"]
        wait_until(lambda: all(ring.metric(node, "anel_healing_blocked") for node in (0, 1)))
        line = f"the ring does not copy the rows of node {dead} to other nodes: {reason}"
        assert line in status(ring)
        assert [ring.status(node)["epoch"] for node in (0, 1)] == [epoch] * 2
        ring.start(dead)

    with Ring(tmp_path / "data", 3, has_roles=False, **SOON) as ring:
        stays(ring, 2, "too few nodes are left for 3 copies")
        ring.anel("add")
        ring.members.append(3)
        ring.anel("keyspace", "create", "single", "--replication", 1)
        with ring.clients() as clients:
            clients.cql.execute("CREATE TABLE single.t (k int PRIMARY KEY)")
        stays(ring, 3, "only node 3 may have some writes at QUORUM to keyspace single")
