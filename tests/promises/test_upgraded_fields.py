"""Hash fields expire at every step of an upgrade from 0.12, and of the way back."""

from contextlib import ExitStack

from tests.process.kit.waiting import wait_until
from tests.promises.old_release import RELEASE_0_12, sources
from tests.promises.ring import Ring, node_of_this_release


def redis_version(ring, node):
    with ring.clients(node) as clients:
        return clients.redis().info("server")["redis_version"]


def check_fields(ring):
    for node in ring.members:
        assert redis_version(ring, node) == "7.4.0"
        with ring.clients(node) as clients:
            door = clients.redis()
            door.hset("h", mapping={"lasting": 1, "brief": 2})
            assert door.hexpire("h", 3_600, "lasting") == [1]
            assert door.hpexpire("h", 50, "brief") == [1]
            wait_until(lambda door=door: door.hkeys("h") == [b"lasting"])


def test_a_mixed_ring_offers_expiring_fields_and_reports_redis_7_4(tmp_path):
    old = sources(tmp_path, RELEASE_0_12)
    with Ring(tmp_path / "data", 3, sources=old, has_roles=False) as ring, ExitStack() as stack:
        wait_until(lambda: {redis_version(ring, node) for node in ring.members} == {"7.4.0"})
        upgraded = {node: stack.enter_context(ExitStack()) for node in ring.members}
        for node in ring.members:
            ring.anel("stop", node)
            upgraded[node].enter_context(node_of_this_release(ring, node))
            ring.settle()
            check_fields(ring)

        # The old release's command reads a backup of the new one.
        Ring(ring.data, 3, has_roles=False).anel("backup", "--to", tmp_path / "backup")
        ring.anel("restore", tmp_path / "backup", "--check")

        for node in ring.members:
            upgraded[node].close()
            ring.start(node)
            check_fields(ring)
