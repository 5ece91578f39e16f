"""Hash fields expire once every node runs this release, and the first one ends the way back."""

from contextlib import ExitStack

import pytest
from redis import ResponseError

from tests.process.kit.waiting import wait_until
from tests.promises.old_release import RELEASE_0_9, sources
from tests.promises.ring import Ring, node_of_this_release


def test_expiring_fields_wait_for_the_last_node_and_then_raise_the_format(tmp_path):
    def formats():
        return {it.read_text().split()[-1] for it in ring.data.glob("node*/store/FORMAT")}

    def version(node):
        with ring.clients(node) as clients:
            return clients.redis().info("server")["redis_version"]

    old = sources(tmp_path, RELEASE_0_9)
    with (
        Ring(tmp_path / "data", 3, sources=old, has_roles=False) as ring,
        ExitStack() as upgraded,
    ):
        for node in ring.members:
            assert version(0) == "7.2.11"
            with ring.clients(0) as clients:
                clients.redis().hset("h", mapping={"a": 1, "b": 2})
                with pytest.raises(ResponseError, match=r"unknown command|upgrade all nodes"):
                    clients.redis().hexpire("h", 3_600, "a")
            ring.anel("stop", node)
            upgraded.enter_context(node_of_this_release(ring, node))
            ring.settle()
        wait_until(lambda: set(map(version, ring.members)) == {"7.4.0"})
        assert formats() == {"3"}
        with ring.clients(0) as clients:
            assert clients.redis().hexpire("h", 3_600, "a") == [1]
        wait_until(lambda: formats() == {"4"})
        Ring(ring.data, 3, has_roles=False).anel("backup", "--to", tmp_path / "backup")
        with pytest.raises(AssertionError, match="has a format unknown to this release"):
            ring.anel("restore", tmp_path / "backup", "--check")
