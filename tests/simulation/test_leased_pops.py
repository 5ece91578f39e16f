"""With `resp.lease_pops` an element outlives the node through which it was popped."""

import logging
from collections.abc import Iterator
from random import Random

import pytest

from anel.doors.resp.databases import SINGLE
from anel.doors.resp.layout import LEASES
from anel.doors.resp.protocol.reply import OK, bulks
from anel.doors.resp.server import flush
from anel.flow import Signal
from anel.internode.messages import MessageType
from anel.runtime.host.door_backend import sweep_when_ready
from anel.simulation.workloads.conditional_collections import strings_in
from tests.kit import redis_doors
from tests.kit.links import nothing, of_kind
from tests.unit.doors.resp.fake_node import FakeConnection, pack

REQUEUED_MS = 16_000  # Two sweeps, and one that an election has failed.
SEEDS = range(3)


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


class Doors(redis_doors.Doors):
    """With leases, and in database 1."""

    def __init__(self, seed: int = 7, *, leases: bool = True) -> None:
        super().__init__(seed, leases=leases)

    def connect(self, index: int, database: int = 1) -> FakeConnection:
        return super().connect(index, database)

    def elements(self, index: int = 0, database: int = 1) -> tuple[bytes, ...]:
        return strings_in(self.call(self.connect(index, database), b"LRANGE q 0 -1"))


@pytest.mark.parametrize("dying", range(3))
@pytest.mark.parametrize("pop", [b"BLPOP", b"BRPOP"])
def test_elements_go_back_to_their_end_when_the_node_dies(pop: bytes, dying: int) -> None:
    ring = Doors()
    ring.call(ring.connect(0), b"RPUSH q a b c d")
    for _ in range(2):
        ring.call(ring.connect(dying), pop + b" other q 0")
    ring.stop(dying)
    ring.world.run(REQUEUED_MS)
    assert ring.elements((dying + 1) % 3) == (b"a", b"b", b"c", b"d")


def test_who_waits_at_another_node_is_woken() -> None:
    ring = Doors()
    ring.call(ring.connect(0), b"RPUSH q a")
    ring.call(ring.connect(1), b"BRPOP q 0")
    ring.stop(1)
    ring.start(1)
    waiter = ring.connect(2)
    assert ring.call(waiter, b"BRPOP q 0") == bulks((b"q", b"a"))


@pytest.mark.parametrize("database", [0, 1])
def test_a_cache_hears_of_an_element_that_comes_back(database: int) -> None:
    ring = Doors()
    for index, door in enumerate(ring.doors):
        node = ring.node(index)
        sweep_when_ready(node, node.env, door.users.logins)
    client, cache = ring.connect(1, database), ring.connect(2, database)
    ring.call(client, b"RPUSH q a")
    client.session.receive(pack(b"BLPOP q 0"))
    client.session.closed()
    ring.world.run(1_000)
    for command in (b"HELLO 3", b"CLIENT TRACKING ON", b"LLEN q"):
        ring.call(cache, command)
    ring.world.run(REQUEUED_MS, lambda: bool(cache.written))
    assert cache.take().endswith(b"invalidate\r\n" + bulks([b"q"]))


def test_nothing_comes_twice_while_nodes_live() -> None:
    ring = Doors()
    ring.call(ring.connect(0), b"RPUSH q a b")
    staying, leaving = ring.connect(1), ring.connect(2)
    ring.call(staying, b"BLPOP q 0")
    ring.call(leaving, b"BLPOP q 0")
    leaving.session.closed()
    ring.world.run(REQUEUED_MS)
    assert ring.elements() == ()


@pytest.mark.parametrize(("pushed", "left"), [(b"a b", (b"b",)), (b"a", ())])
def test_the_next_pop_ends_a_lease_whether_it_finds_something_or_not(
    pushed: bytes, left: tuple[bytes, ...]
) -> None:
    ring = Doors()
    client = ring.connect(1)
    ring.call(client, b"RPUSH q " + pushed)
    for _ in range(2):
        ring.call(client, b"BLPOP q 0.01")
    ring.stop(1)
    ring.world.run(REQUEUED_MS)
    assert ring.elements() == left


@pytest.mark.parametrize("how", ["closed", "input_ended"])
def test_an_element_comes_back_whose_client_was_gone_before_the_reply(how: str) -> None:
    ring = Doors()
    client = ring.connect(1)
    ring.call(client, b"RPUSH q a")
    client.session.receive(pack(b"BLPOP q 0"))
    getattr(client.session, how)()
    ring.world.run(1_000)
    assert ring.elements() == ()
    ring.world.run(REQUEUED_MS)
    assert ring.elements() == (b"a",)


def test_a_key_that_holds_no_list_any_more_stays_as_it_is() -> None:
    ring = Doors()
    client = ring.connect(0)
    ring.call(client, b"RPUSH q a")
    ring.call(ring.connect(1), b"BLPOP q 0")
    ring.stop(1)
    ring.call(client, b"SET q text")
    ring.world.run(REQUEUED_MS)
    assert ring.call(client, b"GET q") == b"$4\r\ntext\r\n"
    assert ring.call(client, [b"EXISTS", LEASES]) == b":0\r\n"


def test_leases_show_neither_as_keys_nor_in_events() -> None:
    table = bytes(16)
    assert b"".join(SINGLE[1].place(table, LEASES)) > SINGLE[1].bounds(table)[1]
    ring = Doors()
    client, listener = ring.connect(0), ring.connect(0)
    ring.call(client, b"RPUSH q a")
    ring.call(client, b"CONFIG SET notify-keyspace-events EAn")
    ring.call(listener, b"PSUBSCRIBE *")
    ring.call(client, b"BLPOP q 0")
    events = (b"*", b"__keyevent@1__:lpop", b"q"), (b"*", b"__keyevent@1__:del", b"q")
    assert strings_in(listener.take()) == (b"pmessage", *events[0], b"pmessage", *events[1])
    walks = [
        ring.call(client, each) for each in (b"KEYS *", b"SCAN 0", b"DBSIZE", b"RANDOMKEY")
    ]
    assert walks == [b"*0\r\n", b"*2\r\n$1\r\n0\r\n*0\r\n", b":0\r\n", b"$-1\r\n"]
    assert ring.call(client, [b"HLEN", LEASES]) == b":1\r\n"


def test_flushdb_ends_the_leases_of_its_database_only() -> None:
    ring = Doors()
    for database in (1, 2):
        client = ring.connect(1, database)
        ring.call(client, b"RPUSH q a")
        ring.call(client, b"BLPOP q 0")
    assert ring.call(ring.connect(0), b"FLUSHDB") == OK
    ring.stop(1)
    ring.world.run(REQUEUED_MS)
    assert (ring.elements(0, 1), ring.elements(0, 2)) == ((), (b"a",))


@pytest.mark.parametrize("step", ["the truncation", "the end of the leases"])
def test_an_abandoned_flushdb_ends_no_later_lease(step: str, monkeypatch) -> None:
    ring, tried = Doors(), Signal[None]()
    ring.call(ring.connect(0), b"RPUSH other a")
    if step == "the truncation":

        async def fail_slowly(_) -> None:
            await tried

        monkeypatch.setattr(flush, "_truncate_if_alone", fail_slowly)
    through = next(index for index in range(3) if ring.member(index).lead is None)
    ring.delays = of_kind(MessageType.GROUP_REQUEST, source=through)
    abandoned = ring.begin(through, "FLUSHDB", settle_ms=700).client
    abandoned.has_left = True
    abandoned.session.input_ended()
    early, ring.delayed, ring.delays = ring.delayed, [], nothing
    worker = ring.connect(through)
    assert ring.ask(worker, "RPUSH q a", "BLPOP q 0") == ["q", "a"]
    ring.delayed = early
    ring.deliver()
    tried.fire(None)
    ring.world.run(200)
    ring.stop(through)
    ring.world.run(REQUEUED_MS)
    assert ring.elements((through + 1) % 3) == (b"a",)


def lost_in_a_storm(seed: int, *, leases: bool) -> list[bytes]:
    """Push and pop through all nodes while they die or are cut off; list what nobody got.

    As for Celery, an element counts as received only if its node lives a moment longer.
    """
    ring, random = Doors(seed, leases=leases), Random(seed)
    pushed: list[bytes] = []
    received: dict[bytes, None] = {}
    workers = [ring.connect(index) for index in range(3)]
    for worker in workers:
        worker.session.receive(pack(b"BRPOP q 1"))

    def work(dying: int | None = None) -> None:
        for index, worker in enumerate(workers):
            if worker.written and index != dying:
                received.update(dict.fromkeys(strings_in(worker.take())))
                worker.session.receive(pack(b"BRPOP q 1"))

    def run(ms: int, dying: int | None = None) -> None:
        for _ in range(ms // 100):
            ring.world.run(100)
            work(dying)

    for turn in range(6):
        elements = [b"%d.%d" % (turn, number) for number in range(12)]
        if (
            ring.call(ring.connect(random.randrange(3)), [b"LPUSH", b"q", *elements])[:1]
            == b":"
        ):
            pushed += elements
        for _ in range(random.randrange(4)):
            ring.world.run(random.randint(1, 5))
            work()
        victim = random.randrange(3)
        if random.random() < 0.3:
            ring.cut_off(victim)
            run(random.randint(500, 6_000))
            ring.heal()
        else:
            ring.stop(victim, unsynced_stays=random.random() < 0.5)
            run(random.randint(100, 6_000), victim)
            ring.start(victim)
            workers[victim] = ring.connect(victim)
            workers[victim].session.receive(pack(b"BRPOP q 1"))
        run(1_000)
    run(REQUEUED_MS)
    assert len(pushed) >= 36
    return [element for element in pushed if element not in received]


@pytest.mark.parametrize("seed", SEEDS)
def test_no_pushed_element_is_lost_in_a_storm(seed: int) -> None:
    assert lost_in_a_storm(seed, leases=True) == []


def test_without_leases_the_storms_lose_elements() -> None:
    assert any(lost_in_a_storm(seed, leases=False) for seed in SEEDS)
