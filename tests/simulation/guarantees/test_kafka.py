"""Kafka's guarantees hold for clients of different nodes."""

import asyncio
from itertools import count, product

import pytest

from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.logs import batches
from tests.kit.kafka import batch, checked, first_partition, on_partition, records_in
from tests.simulation.guarantees.kafka import Topic, Transactions, ask, encode
from tests.simulation.guarantees.ring import meanwhile, together

pytestmark = pytest.mark.sim

_SWEPT_S = 1.25  # The bound of docs/reference/timers.md.


def commit_of(group, topic, offset):
    partitions = [{"partition_index": 0, "committed_offset": offset}]
    topics = [{"name": topic.name, "partitions": partitions}]
    return {"group_id": group, "generation_id": -1, "topics": topics}


async def committed(group, topic):
    topics = [{"name": topic.name, "partition_indexes": [0]}]
    response = await topic.ask("OffsetFetch", 7, group_id=group, topics=topics)
    return first_partition(response)["committed_offset"]


async def test_the_requests_of_a_connection_run_and_are_answered_in_order(ring):
    topic, rounds = await Topic(ring).create(), 12

    async def client(number):
        """Send all requests at once. A batch of many records takes several turns to check."""
        requests = []
        for n in range(rounds):
            data = batch((b"%d %d" % (number, n), b""), *[b""] * (1_500 if n % 4 == 0 else 0))
            topics = on_partition(topic.name, records=data)
            requests.append(encode("Produce", acks=-1, timeout_ms=5_000, topics=topics))
            if n % 3 == 2:
                topics = on_partition(topic.name, wanted_timestamp=-1)
                requests.append(encode("ListOffsets", topics=topics))
                requests.append(encode("OffsetCommit", **commit_of(str(number), topic, 99 - n)))
        async with ring.connection("kafka") as (reader, write):
            write(b"".join(frame for frame, _ in requests))
            return [checked(first_partition(await receive(reader))) for _, receive in requests]

    answers = await together(3, client)
    stored = {each.key: each.offset for each in await topic.read()}
    for number, own in enumerate(answers):
        offsets = [stored[b"%d %d" % (number, n)] for n in range(rounds)]
        assert [each["base_offset"] for each in own if "base_offset" in each] == offsets
        assert offsets == sorted(offsets)
        ends = [each["offset"] for each in own if "offset" in each]
        assert all(end > offset for end, offset in zip(ends, offsets[2::3], strict=True))
        assert await committed(str(number), topic) == 99 - (rounds - 1)


async def test_every_node_shows_an_acknowledged_record_at_once(ring):
    topic = await Topic(ring).create(3)

    async def client(index):
        for n in range(15):
            reader = ring.random.choice(ring.living())
            await topic.fetch(n, index, max_wait_ms=1, node=reader)  # It now knows the old end.
            await topic.append(b"%d" % n, index=index)
            found = await topic.fetch(n, index, max_wait_ms=n % 2, node=reader)
            assert [each.value for each in records_in(bytes(found["records"]))] == [b"%d" % n]
            assert found["high_watermark"] == await topic.end(index) == n + 1

    await together(3, client)


async def test_a_repeated_batch_is_stored_once_even_after_its_removal(ring):
    topic = await Topic(ring).create()
    made = await together(20, lambda _: ask(ring, "InitProducerId", transactional_id=None))
    assert len({checked(each)["producer_id"] for each in made}) == 20
    producer = made[0]["producer_id"]
    for n in range(8):
        sender = producer, 0, n
        assert await together(4, lambda _, s=sender: topic.append(b"x", producer=s)) == [n] * 4
        await topic.delete_records(-1)
        for earlier in (n, max(n - 4, 0)):  # Kafka remembers a producer's last five batches.
            assert await topic.append(b"x", producer=(producer, 0, earlier)) == earlier
        assert await topic.end() == n + 1


async def test_a_new_producer_fences_the_old_one_and_aborts_its_transaction(ring):
    topic = await Topic(ring).create()
    for _ in range(4):
        old, new = Transactions(topic, "producer"), Transactions(topic, "producer")
        await old.begin()
        offset = await old.append(b"old")
        await new.begin()
        with pytest.raises(KafkaError) as writing:
            await old.append(b"late")
        with pytest.raises(KafkaError) as ending:
            await old.end(commits=True)
        assert writing.value.code == Code.INVALID_PRODUCER_EPOCH
        assert ending.value.code == Code.PRODUCER_FENCED
        await new.append(b"new")
        await new.end(commits=True)
        found = await topic.fetch(offset, isolation_level=1)
        assert [each.value for each in records_in(bytes(found["records"]))] == [b"old", b"new"]
        assert [each["first_offset"] for each in found["aborted_transactions"]] == [offset]


async def test_committed_reads_stop_at_an_open_transaction_whose_start_was_removed(ring):
    topic = await Topic(ring).create()
    producer = Transactions(topic, "producer")
    for commits in (False, True):
        await producer.begin()
        first, _, third = [await producer.append(b"open") for _ in range(3)]
        await topic.append(b"later")
        assert await topic.end(isolation_level=1) == first
        await topic.delete_records(third)
        await asyncio.sleep(_SWEPT_S)
        assert await topic.end(isolation_level=1) == third
        assert not checked(await topic.fetch(third, isolation_level=1))["records"]
        await producer.end(commits=commits)
        found = await topic.fetch(third, isolation_level=1)
        assert [each.value for each in records_in(bytes(found["records"]))] == [
            b"open",
            b"later",
        ]
        assert bool(found["aborted_transactions"]) is not commits


async def test_compaction_keeps_order_times_young_records_and_each_keys_last_state(ring):
    lag_ms, deletions_ms = 1_500, 3_000
    topic = await Topic(ring).create(
        cleanup_policy="compact",
        segment_ms=100,
        min_cleanable_dirty_ratio=0.01,
        min_compaction_lag_ms=lag_ms,
        delete_retention_ms=deletions_ms,
    )
    written, sent_ms, reads, numbers = {}, {}, [], count()

    async def write():
        n, began_ms, time_ms = next(numbers), ring.now(), ring.random.randrange(9_000)
        key = b"%d" % (n // 12 * 3 + ring.random.randrange(5))  # Old keys are left alone.
        value = None if ring.random.random() < 0.3 else b"%d" % n
        offset = await topic.append((key, value), time_ms=time_ms)
        written[offset], sent_ms[offset] = (time_ms, key, value), began_ms

    async def read():
        found = await topic.read()
        reads.append((ring.now(), found))

    async with meanwhile(3, write, pause_s=0.15), meanwhile(1, read, pause_s=0.4):
        await asyncio.sleep(8)
    for ended_ms, found in filter(lambda it: it[1], reads):
        offsets = [each.offset for each in found]
        assert offsets == sorted(set(offsets))
        assert all((it.timestamp, it.key, it.value) == written[it.offset] for it in found)
        last = {written[offset][1]: offset for offset in sorted(written)}
        for offset in set(range(offsets[-1])) - set(offsets):
            _, key, value = written[offset]
            assert ended_ms - sent_ms[offset] >= lag_ms
            is_old_deletion = value is None and ended_ms - sent_ms[offset] >= deletions_ms
            assert offset < last[key] or is_old_deletion
        # A deletion must not go before the values that it hides.
        shown = {each.key: each.offset for each in found}
        assert all(at == last[key] or last[key] > offsets[-1] for key, at in shown.items())
    assert len(reads[-1][1]) < 0.7 * len(written)


@pytest.mark.parametrize("ahead_ms", [-1_000, 1_000])
async def test_retention_removes_no_record_early(ring, ahead_ms):
    topic, sent_ms = await Topic(ring).create(retention_ms=2_000), {}

    async def write():
        began_ms = ring.now()
        offset = await topic.append(b"x", time_ms=int(began_ms) + ahead_ms)
        sent_ms[offset] = max(began_ms, int(began_ms) + ahead_ms)

    starts = []
    async with meanwhile(2, write, pause_s=0.1):
        for _ in range(50):
            starts.append(start := await topic.start())
            assert start == 0 or ring.now() - sent_ms[start - 1] >= 2_000
            await asyncio.sleep(0.1)
    assert starts == sorted(starts)
    assert starts[-1] > 0


async def test_deleted_records_are_gone_at_every_node_at_once(ring):
    topic = await Topic(ring).create()
    await together(10, lambda _: topic.append(b"a", b"b"))
    for start in (3, 8, 20):
        await together(5, lambda node, at=start - 1: topic.fetch(at, node=node))
        await topic.delete_records(start)
        found = await together(5, lambda node, at=start - 1: topic.fetch(at, node=node))
        assert [each["error_code"] for each in found] == [Code.OFFSET_OUT_OF_RANGE] * 5
        assert [each.offset for each in await topic.read()] == list(range(start, 20))


async def test_a_search_by_time_finds_the_first_record_at_or_after_it(ring):
    topic, numbers = await Topic(ring).create(segment_bytes=1 << 20), count()

    async def write(_):
        for _ in range(10):
            time_ms = 10_000 + 20 * next(numbers) + ring.random.randrange(-100, 100)
            await topic.append(*[bytes(ring.random.choice((10, 20_000)))] * 3, time_ms=time_ms)

    await together(4, write)
    for start in (0, 40):
        await topic.delete_records(start)
        await asyncio.sleep(2)  # The older batches move into parts.
        log = await topic.read()
        for wanted in (0, 20_000, *(each.timestamp + n % 2 for n, each in enumerate(log[::7]))):
            later = ((each.offset, each.timestamp) for each in log if each.timestamp >= wanted)
            found = await topic.search(wanted)
            assert (found["offset"], found["timestamp"]) == next(later, (-1, -1))


async def test_append_times_never_fall_among_the_producers_of_one_node(ring):
    topic = await Topic(ring).create(message_timestamp_type="LogAppendTime")
    told = {}

    async def write(data, **request):
        answer = checked(await topic.produce(data, node=0, **request))
        told[answer["base_offset"]] = answer["log_append_time_ms"]

    async def write_in_a_transaction(name):
        """From version 12 on, a first batch waits until its partition has joined the transaction."""
        made = await ask(
            ring, "InitProducerId", transactional_id=name, transaction_timeout_ms=60_000
        )
        sender = made["producer_id"], made["producer_epoch"], 0
        data = batch(b"x", producer=sender, attributes=batches.TRANSACTIONAL)
        await write(data, version=12, transactional_id=name)

    async with meanwhile(3, lambda: write(batch(b"x"))):
        for n in range(5):
            await write_in_a_transaction(f"producer {n}")
    stored = {each.offset: each.timestamp for each in await topic.read()}
    assert stored == told
    assert list(stored.values()) == sorted(stored.values())


async def test_small_fetches_of_a_session_get_large_batches_from_each_partition_in_turn(ring):
    topic = await Topic(ring).create(4)
    await together(16, lambda n: topic.append(bytes(5_000), index=n % 4))
    offsets, session, changed = [0] * 4, 0, range(4)
    limits = {"min_bytes": 1, "max_wait_ms": 100, "max_bytes": 100}
    async with ring.connection("kafka") as (reader, write):
        for epoch in range(12):
            wanted = [
                {"index": n, "fetch_offset": offsets[n], "max_bytes": 100} for n in changed
            ]
            topics = [{"name": topic.name, "partitions": wanted}]
            frame, receive = encode(
                "Fetch", session_id=session, session_epoch=epoch, topics=topics, **limits
            )
            write(frame)
            response = await receive(reader)
            session, (answer,) = response["new_session_id"], response["topics"]
            changed = [each["index"] for each in answer["partitions"] if each["records"]]
            for index in changed:
                offsets[index] += 1
    assert offsets == [3] * 4


async def test_a_topic_that_is_created_again_has_only_new_records_and_no_offsets(ring):
    topic = Topic(ring)
    for n in range(3):
        made = await together(4, lambda _: topic.try_to_create())
        assert sorted(made) == [0] + [Code.TOPIC_ALREADY_EXISTS] * 3
        assert await committed("readers", topic) == -1
        await together(5, lambda node, n=n: topic.append(b"%d" % n, node=node))
        assert [(it.offset, it.value) for it in await topic.read()] == [
            (offset, b"%d" % n) for offset in range(5)
        ]
        await topic.ask("OffsetCommit", **commit_of("readers", topic, 3))
        assert await committed("readers", topic) == 3
        await topic.delete()
        late = await together(5, lambda node: topic.produce(batch(b"late"), node=node))
        assert {each["error_code"] for each in late} == {Code.UNKNOWN_TOPIC_OR_PARTITION}


async def test_a_cursor_leads_through_all_partitions_while_listed_topics_are_deleted(ring):
    names = [f"topic{n}" for n in range(6)]
    await together(6, lambda n: Topic(ring, names[n]).create(3))
    cursor, found = None, []
    for _ in range(5):
        page = await ask(
            ring, "DescribeTopicPartitions", topics=[], partitions_max=4, cursor=cursor
        )
        listed = [(it["name"], p["index"]) for it in page["topics"] for p in it["partitions"]]
        for name in (name for name, index in listed if index == 2):
            await Topic(ring, name).delete()
        cursor, found = page["next_cursor"], found + listed
    assert cursor is None
    assert found == list(product(names, range(3)))
