"""The bytes of objects and of Kafka's logs are freed while a node is dead (CORRECTNESS 27 and 29).

Their tables are plain, so no purge runs meanwhile. When the node returns, its old parts go too.
"""

from functools import partial

import pytest

from anel.data.schema.schema import KAFKA, S3
from anel.doors.kafka.apis.produce import PRODUCE
from anel.doors.kafka.apis.topics import CREATE_TOPICS
from anel.doors.kafka.logs.parts import LOG_PARTS
from anel.doors.kit.objects.rows import versions_in_use
from anel.doors.kit.objects.store import ObjectStore
from anel.doors.kit.parts.sweeper import Sweeper
from anel.files.rows import PARTS
from anel.repair.hint_store import PARTS_SHARE
from anel.simulation.doors import backend_of
from anel.simulation.workloads.client_flows import Try
from anel.simulation.workloads.kafka_wire import Wire, error_in
from anel.storage.summary import after
from tests.kit.kafka import batch, on_partition
from tests.kit.ring import WholeRing
from tests.simulation.parts_storm import hurry
from tests.simulation.test_places import restart

pytestmark = pytest.mark.sim

VALUE_BYTES, ROUNDS = 5_000, 8
HINTS_BYTES = 1 << 18
_ALL = 1 << 30


def value(number):
    return (b"round %d." % number).ljust(VALUE_BYTES)


class Site(WholeRing):
    """A ring with one bucket, and one topic that keeps only its last batch."""

    def __init__(self, nodes):
        super().__init__(nodes, rows=0)
        self.ring.hints_bytes_max = HINTS_BYTES
        for index in range(nodes):
            restart(self, index, heal_after_s=2)
        self.world.run(2_000)
        self.wire = Wire(self.ring)
        self.store = ObjectStore(backend_of(self.node(0)), self.node(0).env.random.randbytes)
        self.store.parts.lease_ms = 1_000
        self.wire.wait(self._create)

    async def _create(self):
        settings = {"segment.bytes": "300", "retention.bytes": str(VALUE_BYTES)}
        topic = {"name": "log", "wanted_partitions": 1, "wanted_replication_factor": -1}
        topic["settings"] = [{"name": name, "value": text} for name, text in settings.items()]
        await self._kafka(CREATE_TOPICS, topics=[topic])
        await self.store.create_bucket("b")

    async def _kafka(self, api, **request):
        *_, response = await self.wire.call(api, request, [Try(0)] * 3, [])
        assert not error_in(response)

    async def replace_all(self, number):
        """Overwrite an object, its copy and the log; only the sweeper can free what was copied."""
        store, data = self.store, value(number)
        for key in ("object", "source"):
            await store.put("b", key, await store.write(data), "tag")
        await store.put("b", "copy", (await store.share("b", "source"))[1], "tag")
        await self._kafka(PRODUCE, acks=-1, topics=on_partition("log", records=batch(data)))
        await self.wire.sleep(1_500)
        await Sweeper(store.parts, partial(versions_in_use, store.parts), 1_100).sweep()

    def rounds_on(self, index, keyspace, name):
        """Return the rounds whose bytes a node has in a table."""
        table = self.node(0).schema.table(keyspace, name)
        page = self.ring.machines[index].store.page(table.id, after(table.id), _ALL, _ALL)
        return [n for n in range(ROUNDS) for _, raw in page.records if value(n) in raw]

    def has_only_recent_parts(self):
        return all(
            number >= ROUNDS - 3
            for machine in self.ring.living()
            for table in ((S3, PARTS), (KAFKA, LOG_PARTS))
            for number in self.rounds_on(machine.index, *table)
        )


@pytest.mark.parametrize("nodes", [3, 4], ids=["it keeps its tokens", "it goes out"])
def test_parts_are_freed_without_a_dead_node_and_on_it_when_it_returns(nodes, monkeypatch):
    hurry(monkeypatch)
    site = Site(nodes)
    for number in range(2):
        site.wire.wait(partial(site.replace_all, number))
    dead = next(n for n in range(1, nodes) if site.rounds_on(n, KAFKA, LOG_PARTS))
    assert site.rounds_on(dead, S3, PARTS)
    site.ring.crash(dead)
    assert site.world.run(60_000, lambda: site.node(0).membership.dead)
    if nodes > 3:
        assert site.world.run(60_000, lambda: site.node(0).ring.view.out)
    for number in range(2, ROUNDS):
        site.wire.wait(partial(site.replace_all, number))
    assert site.has_only_recent_parts()
    for machine in site.ring.living():
        assert machine.node.hints.size_bytes <= HINTS_BYTES * PARTS_SHARE

    site.ring.start(dead)
    for _ in range(120):
        site.world.run(1_000)
        if site.has_only_recent_parts() and not site.ring.differences():
            break
    else:
        pytest.fail("the node that returned has kept its old parts, or lacks the new ones")
