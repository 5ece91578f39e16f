"""A ring that keeps Redis in one Raft group keeps the promises of any other ring."""

import os
import shutil

import pytest
from redis import OutOfMemoryError, Redis

from anel.limits import KIB, MIB
from tests.acceptance.ring import Ring
from tests.acceptance.samples import resp

MANY_GROUPS = ("--redis-groups", "many")
SAMPLES = [each for each in resp.SAMPLES if isinstance(each, resp.Key | resp.Consumers)]


def holders(ring):
    """Return the numbers of the nodes that have Redis's keys."""
    nodes = ring.status(ring.members[0])["nodes"]
    ids = [each["id"] for each in nodes if each["redis_share"]]
    return [each["node"] for each in ring.up.ring()["nodes"] if each["node_id"] in ids]


def redis_at(ring, node):
    return Redis("127.0.0.1", ring.up.port(node), socket_timeout=60)


def check(ring, expected, copies=3):
    assert len(holders(ring)) == copies
    assert ring.read_everywhere(SAMPLES) == {name: {text} for name, text in expected.items()}


def test_redis_survives_kills_a_lost_disk_healing_and_a_leave(tmp_path):
    def changed():
        ring.change(SAMPLES)
        return ring.read(SAMPLES)

    with Ring(tmp_path / "data", 5, ANEL_HEAL_AFTER_S="2") as ring:
        ring.anel("ring", "--suspend-healing", "1d")
        ring.write(SAMPLES)
        expected, replicas = changed(), holders(ring)
        ring.kill(*replicas)
        shutil.rmtree(ring.data / f"node{replicas[0]}" / "store")
        ring.start(*replicas)
        check(ring, expected)

        ring.anel("ring", "--resume-healing")
        ring.lose(replicas[1])
        ring.anel("ring", "--suspend-healing", "1d")
        expected = changed()
        ring.anel("leave", leaver := holders(ring)[0])
        ring.members.remove(leaver)
        check(ring, expected)


def test_a_restored_ring_keeps_its_own_placement_and_a_twin_has_its_parents(tmp_path):
    of_one, of_many, salvaged = (tmp_path / name for name in ("one", "many", "salvaged"))
    with Ring(tmp_path / "data", 4) as ring:
        ring.write(SAMPLES)
        expected = ring.read(SAMPLES)
        ring.anel("backup", "--to", of_one)
        ring.anel("branch", tmp_path / "twin")
    ring.anel("salvage", "--to", salvaged)
    with Ring(tmp_path / "spread", 4, *MANY_GROUPS) as ring:
        ring.anel("restore", of_one)
        check(ring, expected, copies=4)
        ring.change(SAMPLES)
        changed = ring.read(SAMPLES)
        ring.anel("backup", "--to", of_many)
    with Ring(tmp_path / "twin", 4, ANEL_PASSWORDS="off") as ring:
        check(ring, expected)
        for backup, held in (of_many, changed), (salvaged, expected):
            ring.anel("restore", backup, "--replace")
            check(ring, held)


def test_a_new_ring_shows_its_one_group_and_keeps_a_limit_through_a_node_outside_it(tmp_path):
    with Ring(tmp_path / "data", 4, has_roles=False) as ring:
        inside = holders(ring)
        (outside,) = set(ring.members) - set(inside)
        print(status := ring.anel("status", "--details"))
        assert f"kept in one Raft group, on nodes {', '.join(map(str, inside))}" in status
        assert status.count("+ Redis") == 3
        assert " % of Redis's copies" in ring.anel(
            "ring", "--redis-groups", "many", "--dry-run"
        )
        with redis_at(ring, outside) as client:
            assert client.config_set("maxmemory", MIB)

            def write_twice_the_limit():
                for number in range(128):
                    client.set(f"key{number}", os.urandom(16 * KIB))

            with pytest.raises(OutOfMemoryError):
                write_twice_the_limit()
            assert 56 <= client.dbsize() <= 72
            assert client.flushdb()
            assert client.dbsize() == 0
        assert holders(ring) == inside
