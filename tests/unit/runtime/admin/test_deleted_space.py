"""The status says how much deleted data still takes the disk, and why."""

from anel.runtime.admin.deleted_space import deleted_measures
from tests.unit.runtime.admin.test_purges import DEAD, Ring


def test_deleted_rows_are_followed_until_they_are_gone(shown):
    ring = Ring()
    node = ring.node(0)
    node.purging.interval_s, node.purging.settle_us = 3_600, 0
    ring.waste()
    assert ring.world.run(100_000, lambda: node.disk_space.own.reclaimable_bytes > 1e6)
    text = shown(ring)
    assert "deleted about 1.9 MiB of deleted or expired data on node" in text
    assert "the next regular one is within 60 minutes; `anel reclaim` starts it now" in text
    ring.kill(DEAD)
    assert "reappear from node 2, and so stays until that is back or removed" in shown(ring)
    sizes = {stage: size for _, stage, size in deleted_measures(node) if size}
    assert list(sizes) == ["absent node"]
    ring.ring.start(DEAD)
    node.disk_space.reclaim()
    ring.until(lambda: node.purging.waiting_for)
    assert "under way" in ring.status(0).deleted[0].text
    ring.until(lambda: node.purging.rounds)
    assert ring.status(0).deleted == []
