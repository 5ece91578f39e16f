"""A failure that is planted in any of a node's background jobs shows in its status."""

from types import SimpleNamespace

import msgspec
import pytest

from anel.backup.node.census import Census
from anel.backup.node.schedule import Schedule
from anel.cli.admin import status
from anel.coordinator.fence import Stage, TruncateStep
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.derived.index_builder import StoredIndex
from anel.doors.kit.changes import dropped, enabling
from anel.doors.kit.changes.dropped import DroppedStreams
from anel.doors.kit.parts.reclaimer import Reclaimer, reclaimer_of
from anel.doors.kit.parts.sweeper import Sweeper
from anel.errors import DiskFailed
from anel.repair.anti_entropy import AntiEntropy
from anel.repair.exchange import Exchange
from anel.repair.garbage import GarbageScan
from anel.runtime.admin.admin import NodeAdmin
from anel.runtime.admin.jobs import job_measures
from anel.runtime.host import topic_defaults
from anel.runtime.host.chores import start_chores
from anel.storage.integrity import side_files
from anel.testing import cluster
from tests.process.kit.waiting import wait_until
from tests.unit.backup.test_schedule import SETTINGS
from tests.unit.runtime.admin.test_admin import backend_of
from tests.unit.runtime.admin.test_purges import Ring


def fail(*_, **__):
    raise DiskFailed("planted")


class WatchedRing(Ring):
    """Its nodes have admins, and do the ring's chores."""

    def __init__(self):
        super().__init__(heal_after_s=3)
        for node in map(self.node, range(3)):
            start_chores(node, backend_of(node))
        self.admins = [
            NodeAdmin(
                node,
                backend_of(node),
                "test",
                is_ready=lambda: True,
                waits_for=str,
                lag_ms=float,
                own_measures=tuple,
            )
            for node in map(self.node, range(3))
        ]

    def status(self, index):
        return self.admins[index].status()


def in_hints(ring, patch):
    node = ring.node(1)
    ring.kill(2)
    ring.write(b"missed", through=1)
    ring.until(lambda: node.hints.count)
    node.hints.first = fail
    ring.ring.start(2)


def in_batches(ring, patch):
    batches = ring.node(1).batches
    due = [b"first", b"second", b"third"]
    batches.read, batches.put_off = fail, due.remove
    batches.due = lambda _: next(iter(due), None)


def in_repair(ring, patch):
    async def reconcile(self, *_):
        return False

    async def compare(*_):
        return dict.fromkeys(range(1_000), 1)

    patch.setattr(Exchange, "reconcile", reconcile)
    patch.setattr(Exchange, "failure", "planted")
    patch.setattr(AntiEntropy, "_compare", compare)
    patch.setattr(AntiEntropy, "_pause_ms", lambda _: 100)


def in_handover(ring, patch):
    ring.node(1).unowned_rows._look = fail
    ring.node(1).unowned_rows.rows_came()


def in_purge(ring, patch):
    ring.node(1).store.purge = fail
    ring.node(1).disk_space.reclaim()


def in_serial_purge(ring, patch):
    ring.kill(2)
    in_purge(ring, patch)


def in_estimate(ring, patch):
    patch.setattr(GarbageScan, "estimate", fail)
    ring.node(1).disk_space.is_hurried = True


def in_size_limits(ring, patch):
    limits = ring.node(1).size_limits
    limits._saved = {"database 0": 1}
    with patch.context() as briefly:
        briefly.setattr(ring.node(1).store, "put_meta", fail)
        for _ in range(3):
            limits._tick()


def in_sweeps(ring, patch):
    patch.setattr(Sweeper, "sweep", fail)
    for _ in range(3):
        ring.node(0).disk_space.reclaim()
        ring.world.run(100)


def in_reclaimer(ring, patch):
    patch.setattr(Reclaimer, "_run_round", fail)
    reclaimer_of(ring.admins[1].files).take([b"version"])


def in_backups(ring, patch):
    class Failed:
        def outcome(self):
            return "planted"

    Schedule(ring.node(1), msgspec.structs.replace(SETTINGS, interval_s=1), Failed)


def in_lost_parts(ring, patch):
    lost_parts = ring.node(1).lost_parts
    lost_parts._parts = SimpleNamespace(
        lost={b"part"},
        losses=1,
        tables=[ring.node(1).schema.table("storm", "t").id],
        lost_pages=fail,
    )


def in_streams(ring, patch):
    patch.setattr(enabling, "enabling_stream", lambda _: True)
    patch.setattr(enabling, "finish_enabling", fail)


def in_dropped_streams(ring, patch):
    [job] = (job for job in ring.node(1).jobs if isinstance(job, DroppedStreams))
    patch.setattr(dropped, "changed_tables", lambda *_: ([SimpleNamespace(id=b"")] * 3, []))
    patch.setattr(dropped, "streams_of", lambda table: [table])
    job._erase = fail
    job._on_schema_change()


def in_truncations(ring, patch):
    node = ring.node(1)
    node.truncations._pass_deadline = fail
    deadline = node.clock.now() + 1_000_000
    step = TruncateStep(node.ring.epoch, REDIS_TABLE_ID, b"id", Stage.FENCE, deadline=deadline)
    node.replica.fences.take(step, lambda _: None)


def in_indexes(ring, patch):
    builder = ring.node(1).indexes.builder
    builder._step = fail
    builder.scan_again(StoredIndex(bytes(16), b"", "", None))


PLANTED = {
    "resolve truncations": in_truncations,
    "build indexes": in_indexes,
    "erase dropped streams": in_dropped_streams,
    "repair lost parts": in_lost_parts,
    "enable streams": in_streams,
    "replay hints": in_hints,
    "replay batches": in_batches,
    "repair replicas": in_repair,
    "hand over rows": in_handover,
    "purge deleted data": in_purge,
    "purge serial tables": in_serial_purge,
    "look for deleted data": in_estimate,
    "follow size limits": in_size_limits,
    "sweep files": in_sweeps,
    "sweep objects": in_sweeps,
    "free deleted objects": in_reclaimer,
    "back up": in_backups,
}


@pytest.mark.parametrize("name", PLANTED)
def test_a_job_that_keeps_failing_is_a_warning(name, gathered, monkeypatch):
    ring = WatchedRing()
    PLANTED[name](ring, monkeypatch)

    def is_failing(index):
        return ("anel_job_failing", name, True) in job_measures(ring.node(index))

    assert ring.world.run(120_000, lambda: is_failing(0) or is_failing(1))
    report = gathered(ring)
    lead, *_, table = status.status_text(report, with_jobs=True).split("\n\n")
    assert any(
        f"keeps failing to {name}: " in it and "planted" in it for it in lead.split("\n")
    )
    assert any(name in row and "planted" in row for row in table.split("\n"))
    assert not any(row.split()[-2:] == ["never", "idle"] for row in table.split("\n"))
    assert report["next_step"]


def in_compactor(server, patch):
    server.store.compactor._compact = fail
    server.store.compact()


def fail_to_read(*_):
    raise PermissionError("planted")


def in_parity(server, patch):
    patch.setattr(side_files, "update_parity", fail_to_read)
    server.store.side_files._parity_due_ns, server.store.side_files._complete_at_ns = 0, None


def in_scrub(server, patch):
    scrub = server.store.side_files.file_scrub
    scrub._read_database, scrub._due_ns = fail_to_read, 0
    scrub.begin()


def in_census(server, patch):
    [census] = (job for job in server.node.jobs if isinstance(job, Census))
    census._tables = lambda: [(True, "", "")]
    census._absent_here = fail
    census._on_request()


def in_topic_defaults(server, patch):
    patch.setattr(topic_defaults, "load", fail)
    job = server.node.jobs.named("raise the defaults of Kafka's topics")
    job.spawn(job._run)


PLANTED_ON_DISK = {
    "raise the defaults of Kafka's topics": in_topic_defaults,
    "compact the store": in_compactor,
    "write parity": in_parity,
    "scrub files": in_scrub,
    "look for missing parts": in_census,
}


def test_so_is_each_job_that_needs_a_real_store(monkeypatch):
    # A door that an earlier test has imported would open at once, and add its jobs.
    monkeypatch.setattr("anel.runtime.net.ports.is_loaded", lambda _: False)
    with cluster(1, store="rocksdb", replication=1) as ring:
        server = ring.nodes[0].server

        def unwarned():
            """Plant each failure again, which also ends the job's pause after the last one."""
            warnings = " ".join(server.running._admin.status().warnings)
            names = [it for it in PLANTED_ON_DISK if f"keeps failing to {it}: " not in warnings]
            for name in names:
                PLANTED_ON_DISK[name](server, monkeypatch)
            return names

        wait_until(lambda: not ring.call(unwarned))
        # A new job needs a planted failure here.
        assert {job.name for job in server.node.jobs} <= PLANTED.keys() | PLANTED_ON_DISK.keys()


def test_size_limits_are_followed_again_after_an_error_of_the_system():
    limits = Ring().node(1).size_limits
    limits._tables[b"table"] = SimpleNamespace(by_name={})
    limits._garbage.on_tick = fail_to_read
    with pytest.raises(PermissionError):
        limits._tick()
    assert limits.is_scheduled
