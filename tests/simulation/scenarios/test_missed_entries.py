"""What clients of each protocol see while the entries of the Raft logs do not reach some nodes."""

from functools import partial

from anel.data.consistency import ConsistencyLevel
from anel.doors.kit.objects.store import ObjectStore
from anel.doors.kit.ring import spawn
from anel.doors.resp.layout import plain_value, suffix_of
from anel.doors.resp.programs.payload import one_command
from anel.internode.messages import MessageType
from anel.raft.leader import Leader
from anel.simulation.checkers.bank import Add, Result
from anel.simulation.doors import backend_of
from anel.simulation.ring import table_of
from anel.simulation.workloads.kafka_clients import Producer
from tests.kit.groups import GroupRing
from tests.kit.links import Links, of_kind
from tests.kit.redis_doors import Doors
from tests.kit.ring import WAIT_MS, WholeRing
from tests.kit.shop import Shop
from tests.simulation.dynamodb_schedule import Schedule
from tests.simulation.kafka_scenario import FIRST, Scenario

BEHIND = 2
ENTRIES_TO_ONE = of_kind(MessageType.GROUP_APPEND, to=BEHIND)
HASTY_MS = 50  # An answer that waits for no entry comes within this time.


def links_of(ring):
    links = Links(ring.world)
    links.ids = [machine.settings.node for machine in ring.machines]
    return links


def test_a_node_that_is_behind_returns_the_acknowledged_value_of_a_redis_key():
    ring = Doors(ring={"group_layout": "per-set"})  # Node 0 leads all keys.
    ring.ask(0, "SET k old")
    ring.delays = ENTRIES_TO_ONE
    ring.ask(0, "SET k new")
    read = ring.begin(BEHIND, "GET k", settle_ms=HASTY_MS)
    ring.deliver()
    assert read.reply() == "new"


def test_a_node_that_is_behind_returns_the_acknowledged_dynamodb_items():
    def scenario(run):
        links = links_of(run.ring)
        links.delays = ENTRIES_TO_ONE
        for account in run.accounts:
            write = run.send({account: Add(0)}, 0)
            run.expect_answer(write, WAIT_MS)
            assert write.result is Result.DONE
        reads = [run.look("GetItem", [account], BEHIND) for account in run.accounts]
        links.deliver()
        for read in reads:
            run.expect_answer(read, WAIT_MS)

    assert Schedule(scenario).run().complaints == []


def test_a_node_that_is_behind_lists_every_acknowledged_object():
    town, keys = WholeRing(rows=0), list("abcdef")
    writer, reader = (
        ObjectStore(backend_of(node), node.env.random.randbytes)
        for node in map(town.node, (0, BEHIND))
    )

    async def put_all():
        for key in keys:
            await writer.put("photos", key, await writer.write(b"bytes"), "etag")

    list_all = partial(spawn, partial(reader.list_objects, "photos"))
    town.outcome(partial(spawn, partial(writer.create_bucket, "photos")))
    assert town.outcome(list_all).entries == []
    town.delays = ENTRIES_TO_ONE
    town.outcome(partial(spawn, put_all))
    listings = town.begin(list_all)
    town.world.run(HASTY_MS)
    town.deliver()
    assert town.world.run(WAIT_MS, lambda: bool(listings))
    assert [entry.key for entry in listings[0].entries] == keys


def test_concurrent_increments_of_a_cql_counter_all_count_although_a_node_is_behind():
    shop = Shop()
    shop.ask(
        "CREATE KEYSPACE shop WITH replication = "
        "{'class': 'SimpleStrategy', 'replication_factor': 3}"
    )
    shop.ask("CREATE TABLE shop.stock (item int PRIMARY KEY, count counter)")
    links = links_of(shop.ring)
    links.delays = ENTRIES_TO_ONE
    increment = "UPDATE shop.stock SET count = count + 1 WHERE item = 0"
    outcomes = [shop.begin(increment, through % 3) for through in range(9)]
    assert shop.world.run(WAIT_MS, lambda: all(outcomes))
    links.deliver()
    assert shop.numbers_in("SELECT count FROM shop.stock WHERE item = 0", BEHIND) == [9]


class HastyProducer(Producer):
    """Asks only for the leader's acknowledgement."""

    async def send(self, call, api, request):
        return await super().send(call, api, request | {"acks": 1})


def test_a_kafka_batch_with_acks_1_is_not_acknowledged_before_a_majority_has_it(monkeypatch):
    acknowledged, too_early = [], []

    async def scenario(run):
        producer = HastyProducer(run.recorder, lambda: run.tries)
        await producer.init()
        await producer.produce(FIRST, ["first"])

        async def produce():
            await producer.produce(FIRST, ["second"])
            acknowledged.append("second")

        links = links_of(run.ring)
        links.loses = of_kind(MessageType.GROUP_APPEND)
        run.wire.start(produce)
        await run.wire.sleep(HASTY_MS)
        too_early.extend(acknowledged)
        links.heal()

    verdict = Scenario(scenario, monkeypatch).run()
    assert too_early == []
    assert acknowledged == ["second"]
    assert verdict.complaints == []


def test_a_quorum_of_followers_returns_the_last_acknowledged_row_of_a_serial_table():
    town = GroupRing()
    for value in (b"first", b"second", b"third"):
        town.run(0, b"set", town.partition.keys[0], value)
    town.stop(0)
    reader, rows = town.node(1), []
    key = town.prefix + suffix_of(town.partition.keys[0])
    reader.coordinator.read_row(table_of(reader), key, ConsistencyLevel.QUORUM, rows.append)
    assert town.world.run(WAIT_MS, lambda: bool(rows))
    assert plain_value(rows[0]) == b"third"


def test_a_barrier_amid_small_writes_needs_no_further_heartbeat(monkeypatch):
    town = GroupRing()
    town.add(0)
    town.world.run(200)
    leader, machine = town.node(0), town.ring.machines[town.indexes[0]]
    increment = one_command([b"incr", town.partition.keys[0]], protocol=2, is_read=False)

    def write(_=None):
        town.clients.submit(machine, town.partition, increment, write, writes=True)

    write()
    monkeypatch.setattr(Leader, "heartbeat", lambda *_: None)
    for number in range(20):
        town.world.run(number % 7)
        passed = []
        leader.programs.finish_pending(
            table_of(leader), town.prefix, ConsistencyLevel.SERIAL, passed.append
        )
        town.world.run(HASTY_MS, partial(bool, passed))
        assert passed == [None]
