"""Applications of Kafka."""

from functools import partial

from anel.doors.kafka.logs.batches import TRANSACTIONAL, split
from tests.kit.kafka import batch, first_partition, on_partition, records_in
from tests.simulation.liveness.clients import Kafka
from tests.simulation.liveness.ledger import POLL, PROMPT, SCHEMA_WAIT, SWEPT
from tests.simulation.liveness.stage import SESSION_MS

_BYTES = {"max_bytes": 99_999}


async def create_topic(run, name, partitions=1, **configs):
    topic = {"name": name, "wanted_partitions": partitions, "wanted_replication_factor": -1}
    topic["settings"] = [{"name": k.replace("_", "."), "value": v} for k, v in configs.items()]
    await Kafka(run)("CreateTopics", wait=SCHEMA_WAIT, topics=[topic], timeout_ms=5_000)


async def produce(run, topic, item, index=0, **header):
    topics = on_partition(topic, index, records=batch(item, time_ms=int(run.now()), **header))
    owner = item.decode() if header else None
    sent = Kafka(run)(
        "Produce", transactional_id=owner, acks=-1, timeout_ms=5_000, topics=topics
    )
    return first_partition(await sent)["base_offset"]


def follow(run, topic, partitions, hear):
    """Consume up to the last stable offsets, by fetches that wait for five seconds."""
    link, offsets = Kafka(run), dict.fromkeys(range(partitions), 0)

    async def fetch():
        wanted = [{"index": n, "fetch_offset": at, **_BYTES} for n, at in offsets.items()]
        request = {"max_wait_ms": 5_000, "min_bytes": 1, "isolation_level": 1, **_BYTES}
        topics, began = [{"name": topic, "partitions": wanted}], run.now()
        found = (await link("Fetch", wait=5_000, topics=topics, **request))["topics"][0]
        for each in found["partitions"]:
            for header, data in split(bytes(each["records"])):
                offsets[each["index"]] = header.last_offset + 1
                for record in records_in(data):
                    hear(record)
        if began > run.ledger.healthy and not any(p["records"] for p in found["partitions"]):
            run.ledger.check("Kafka empty fetch", "early" * (run.now() < began + 4_998), topic)

    run.forever(fetch)


async def records(run):
    """A waiting fetch gets a record at once, or when its abandoned transaction times out."""
    await create_topic(run, "records", 9)
    unused = list(range(1, 9))

    async def act(name, life):
        with run.causes("Kafka fetch wakes", name):
            await produce(run, "records", name.encode())
        if not unused:
            return
        index, own = unused.pop(), partial(Kafka(run), transactional_id=f"t{name}")
        made = await own("InitProducerId", transaction_timeout_ms=life)
        who = {field: made[field] for field in ("producer_id", "producer_epoch")}
        topics = [{"name": "records", "partitions": [index]}]
        with run.causes("Kafka transaction timeout", f"t{name}", life, SWEPT):
            await own("AddPartitionsToTxn", topics=topics, **who)
            header = {"producer": (*who.values(), 0), "attributes": TRANSACTIONAL}
            await produce(run, "records", f"t{name}".encode(), index, **header)

    def hear(record):
        name = record.value.decode()
        run.saw("Kafka transaction timeout" if name[0] == "t" else "Kafka fetch wakes", name)

    follow(run, "records", 9, hear)
    await run.arrivals(act, 500, old=4)


async def cleaning(run):
    """Retention and compaction remove records, also after the last write."""
    is_compacted, link, written = run.random.random() < 0.5, Kafka(run), []
    kind = "Kafka compaction" if is_compacted else "Kafka retention"
    compacted = {"cleanup_policy": "compact", "max_compaction_lag_ms": "6000"}
    compacted["min_compaction_lag_ms"] = run.random.choice(("0", "3000", "5000"))
    await create_topic(
        run, "cleaned", **compacted if is_compacted else {"retention_ms": "6000"}
    )
    least = int(compacted["min_compaction_lag_ms"]) if is_compacted else 6_000

    async def act(name, _):
        with run.causes(kind, name, least, 6_000 - least + SWEPT + POLL):
            offset = await produce(run, "cleaned", (name.encode(), b"first"))
            await produce(run, "cleaned", (name.encode(), b"second"))
        written.append((name, offset))

    async def gone():
        known, topics = list(written), partial(on_partition, "cleaned")
        if is_compacted:
            reply = await link("Fetch", topics=topics(fetch_offset=0, **_BYTES), **_BYTES)
            kept = {
                each.offset for each in records_in(bytes(first_partition(reply)["records"]))
            }
            return [name for name, offset in known if offset not in kept]
        first = first_partition(await link("ListOffsets", topics=topics(wanted_timestamp=-2)))
        return [name for name, offset in known if offset < first["offset"]]

    run.poll(kind, gone)
    await run.arrivals(act, 800, old=2)


async def groups(run):
    """A member falls silent, and its successor's join ends with that member's session."""
    terms = {"session_timeout_ms": SESSION_MS, "rebalance_timeout_ms": 60_000}
    terms |= {"protocol_type": "other", "protocols": [{"name": "range", "metadata": b""}]}

    async def join(group, wait):
        ask = partial(Kafka(run), group_id=group)
        joined = await ask("JoinGroup", 3, wait, member_id="", **terms)
        who = {field: joined[field] for field in ("member_id", "generation_id")}
        await ask("SyncGroup", assignments=[], **who)
        return partial(ask, "Heartbeat", **who)

    async def succeed(name):
        await run.past()
        heartbeat = await join(name, 2 * SESSION_MS)
        run.saw("Kafka session timeout", name)
        run.forever(heartbeat, SESSION_MS - 1_000)

    async def act(name, _):
        heartbeat = await join(name, 500 + run.ledger.skew)
        with run.causes("Kafka session timeout", name, SESSION_MS, SESSION_MS / 4 + SWEPT):
            await heartbeat()
        run.spawn(succeed(name))

    await run.arrivals(act, 2_000, old=1)


async def consumers(run):
    """Under KIP-848, a member gets the partition of one that leaves or falls silent."""
    await create_topic(run, "consumed")

    async def take_over(successor, kind, group):
        await run.past()
        await successor.wait_for_partition()
        run.saw(kind, group)

    async def act(group, _):
        first, successor = _Member(run, group, "first"), _Member(run, group, "successor")
        await first.wait_for_partition()
        if group.startswith("new") and run.random.random() < 0.5:
            kind = "Kafka consumer leaves"
            await successor.heartbeat()
            with run.causes(kind, group, within=PROMPT + POLL):
                await first.leave()
        else:
            kind = "Kafka consumer times out"
            with run.causes(kind, group, SESSION_MS, SESSION_MS / 4 + SWEPT + POLL):
                await first.heartbeat()
        run.spawn(take_over(successor, kind, group))

    await run.arrivals(act, 2_000, old=1)


class _Member:
    """A consumer of the topic "consumed", which has one partition."""

    def __init__(self, run, group, name):
        self._run = run
        self._ask = partial(
            Kafka(run), "ConsumerGroupHeartbeat", group_id=f"consumers {group}", member_id=name
        )
        self._epoch = 0
        self._owned = []

    async def heartbeat(self):
        terms = {"topic_names": ["consumed"], "rebalance_timeout_ms": 60_000}
        reply = await self._ask(member_epoch=self._epoch, owned=self._owned, **terms)
        self._epoch = reply["member_epoch"]
        if reply["assignment"]:
            self._owned = reply["assignment"]["topics"]

    async def wait_for_partition(self):
        await self.heartbeat()
        while not self._owned:
            await self._run.sleep(POLL)
            await self.heartbeat()

    async def leave(self):
        await self._ask(member_epoch=-1)


APPS = records, cleaning, groups, consumers
