"""Kafka's logs, transactions and committed offsets, compared with lists of records.

A fetch may end after any batch, and compaction may have run or not, so the model checks that a
response leaves out nothing that it must have, up to where it ends.
"""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import NamedTuple

from anel.doors.kafka.apis.fetch import FETCH
from anel.doors.kafka.apis.offsets import (
    DELETE_RECORDS,
    EARLIEST,
    LATEST,
    LIST_OFFSETS,
    MAX_TIMESTAMP,
)
from anel.doors.kafka.apis.produce import PRODUCE
from anel.doors.kafka.apis.producers import INIT_PRODUCER_ID
from anel.doors.kafka.apis.topics import CREATE_TOPICS
from anel.doors.kafka.apis.transactions import requests as transactions
from anel.doors.kafka.errors import Code
from anel.doors.kafka.groups.apis import OFFSET_COMMIT, OFFSET_FETCH
from anel.doors.kafka.logs.batches import TRANSACTIONAL
from anel.simulation.workloads.kafka_wire import consume
from tests.comparison.modelled import ModelledClient, compare_clients
from tests.comparison.run import Disturbed, Run
from tests.kit.kafka import Wire, batch, first_partition, on_partition, records_in

_PARTITIONS = range(4)
_CODECS = range(5)  # None, gzip, snappy, LZ4 and zstd.
_ZSTD_SINCE, _ADDS_SINCE, _TOPIC_IDS_SINCE = 7, 12, 13
_RETRIED = (
    Code.REQUEST_TIMED_OUT,
    Code.NOT_LEADER_OR_FOLLOWER,
    Code.LEADER_NOT_AVAILABLE,
    Code.COORDINATOR_NOT_AVAILABLE,
    Code.NOT_COORDINATOR,
)


def compare(run: Run) -> int:
    return compare_clients(run, Topic, pipelines=32)


class Request(NamedTuple):
    api: object
    version: int
    fields: dict

    def __repr__(self):
        return f"{self.api.name} v{self.version} {self.fields}"


@dataclass
class Transaction:
    """What has been sent in a transaction, and its outcome once that is answered."""

    partitions: set = field(default_factory=set)
    has_group: bool = False
    offsets: dict = field(default_factory=dict)
    is_committed: bool | None = None


@dataclass
class Producer:
    """An idempotent producer; with `adds_itself`, a transactional one of KIP-890."""

    transactional_id: str | None
    adds_itself: bool = False
    ids: dict = field(default_factory=dict)
    sequences: dict = field(default_factory=dict)
    transaction: Transaction = field(default_factory=Transaction)


class Entry(NamedTuple):
    """What an offset holds: a record, or without a timestamp the marker of a transaction."""

    timestamp: int | None = None
    key: bytes | None = None
    value: bytes | None = None
    transaction: Transaction | None = None

    @property
    def is_committed(self):
        """None while its transaction is open."""
        return self.transaction is None or self.transaction.is_committed


class Log:
    def __init__(self, compacts):
        self.entries, self.start, self._compacts = [], 0, compacts
        self._stable = 0

    def end(self, is_committed=False):
        end = len(self.entries)
        while self._stable < end and self.entries[self._stable].is_committed is not None:
            self._stable += 1
        return self._stable if is_committed else end

    def records(self, start, end):
        pairs = enumerate(self.entries[start:end], start)
        return {offset: entry for offset, entry in pairs if entry.timestamp is not None}

    def kept(self, start, end):
        """Return the offsets of the records that compaction may not have removed."""
        records = self.records(start, end)
        if not self._compacts:
            return set(records)
        committed = self.records(start, len(self.entries)).items()
        latest = {entry.key: offset for offset, entry in committed if entry.is_committed}
        return {
            n for n, e in records.items() if e.is_committed is None or latest.get(e.key) == n
        }


def _codes(document):
    if isinstance(document, dict):
        yield document.get("error_code", 0)
        document = list(document.values())
    if isinstance(document, list):
        for each in document:
            yield from _codes(each)


class Topic(ModelledClient):
    def create(self):
        nodes = range(self.run.kind.nodes)
        self._wires = [self.enter_context(Wire(self.run.address("kafka", n))) for n in nodes]
        self._sender = ThreadPoolExecutor(1)
        self.callback(self._sender.shutdown, wait=False)
        self._compacts = self.name == "second"  # So that each run has both kinds of log.
        self._logs = [Log(self._compacts) for _ in _PARTITIONS]
        self._starts = [0 for _ in _PARTITIONS]  # With the deletions that are under way.
        self._committed = {}
        settings = {"segment.bytes": self.pick((4_000, 40_000, 1 << 30, 1 << 30))}
        if self._compacts:
            settings |= {"cleanup.policy": "compact,delete", "max.compaction.lag.ms": 1}
        topic = {
            "name": self.name,
            "wanted_partitions": len(_PARTITIONS),
            "wanted_replication_factor": -1,
            "settings": [
                {"name": name, "value": str(value)} for name, value in settings.items()
            ],
        }
        created = yield from self._call(CREATE_TOPICS, 7, topics=[topic], timeout_ms=30_000)
        self._id = created["topics"][0]["topic_id"]
        self._idempotent = Producer(None)
        self._transactional = [Producer(f"{self.name}-{n}", bool(n)) for n in range(2)]
        for producer in (self._idempotent, *self._transactional):
            yield from self._init(producer)
        self._transaction_weight = self.pick((0, 5, 30))

    def exchange(self, node, requests):
        wire = self._wires[node]
        # A node stops reading while its answers are not read, so another thread sends.
        sent = [self._sender.submit(wire.send, *each[:2], **each.fields) for each in requests]
        for request, future in zip(requests, sent, strict=True):
            response = future.result()()
            if any(code in _RETRIED for code in _codes(response)):
                raise Disturbed(f"{request.api.name} got {response}")
            yield response

    def short_actions(self):
        return {
            self._produce: 35,
            self._transact: self._transaction_weight,
            self._fetch: 30,
            self._list_offset: 10,
            self._commit: 4,
            self._fetch_offsets: 4,
            self._delete_records: 1,
        }

    def long_actions(self):
        return {
            self._read_to_end: 1,
            self._follow: 1,
            self._produce_again: 2,
            self._produce_steadily: 0.5,
            self._end_with_new_epoch: self._transaction_weight / 3,
            self._fence: self._transaction_weight / 30,
        }

    def check_all(self):
        for index in _PARTITIONS:
            yield from self._read_to_end(index, is_committed=self.chance(0.5))
        yield from self._fetch_offsets()

    def _call(self, api, version, /, **fields):
        response = yield Request(api, version, fields)
        self.require(not any(_codes(response)), f"{api.name} is valid", response)
        return response

    def _version(self, first, last):
        return self.random.randint(first, last)

    def _topics(self, version, partitions):
        name = self._id if version >= _TOPIC_IDS_SINCE else self.name
        return [{"name": name, "partitions": partitions}]

    def _partitions(self):
        first = self.often_again("partition", _PARTITIONS)
        return list(dict.fromkeys([first, *self.some(_PARTITIONS, 4) * self.chance(0.3)]))

    # Producing.

    def _init(self, producer):
        found = yield from self._call(
            INIT_PRODUCER_ID,
            self._version(0, 5),
            transactional_id=producer.transactional_id,
            transaction_timeout_ms=900_000,
        )
        self._take_ids(producer, found)

    def _take_ids(self, producer, response, prefix=""):
        producer.ids = {
            name: response[prefix + name] for name in ("producer_id", "producer_epoch")
        }
        producer.sequences = {}

    def _draw_batch(self, producer, index, version, padding):
        """Return a batch and its entries."""
        transaction = producer.transaction if producer and producer.transactional_id else None
        time_ms, entries = self.random.randrange(1_000, 5_000), []
        for number in range(self.pick((1, 1, 1, 2, 3, 12))):
            key = b"key%d" % self.random.randrange(25) if self._compacts or number % 2 else None
            value = None if self.chance(0.05) else self.text(20_000).encode()
            if padding and not number:
                value = self.random.randbytes(padding // 2).hex().encode()
            entries.append(Entry(time_ms + number, key, value, transaction))
        ids = (-1, -1, -1)
        if producer:
            ids = (*producer.ids.values(), producer.sequences.get(index, 0))
            producer.sequences[index] = ids[2] + len(entries)
        codec = 0 if padding else self.pick(_CODECS if version >= _ZSTD_SINCE else _CODECS[:-1])
        attributes = codec | TRANSACTIONAL * bool(transaction)
        pairs = [entry[1:3] for entry in entries]
        return batch(*pairs, time_ms=time_ms, producer=ids, attributes=attributes), entries

    def _produce(self, producer=None, indexes=(), version=None, padding=0):
        """Return the request, and the offsets that it was given."""
        producer = producer or self.pick((None, self._idempotent))
        version = version or self._version(3, 13)
        indexes = indexes or self._partitions()
        drawn = {
            index: self._draw_batch(producer, index, version, padding) for index in indexes
        }
        partitions = [{"index": index, "records": data} for index, (data, _) in drawn.items()]
        fields = {
            "transactional_id": producer and producer.transactional_id,
            "acks": self.pick((-1, 1)),
            "timeout_ms": 30_000,
            "topics": self._topics(version, partitions),
        }
        found = yield from self._call(PRODUCE, version, **fields)
        offsets = {index: self._logs[index].end() for index in drawn}
        self.expect("the offsets", _base_offsets(found), offsets)
        for index, (_, entries) in drawn.items():
            self._logs[index].entries += entries
        return Request(PRODUCE, version, fields), offsets

    def _produce_again(self):
        request, offsets = yield from self._produce(self._idempotent)
        self.expect("the offsets of a repeat", _base_offsets((yield request)), offsets)

    def _produce_steadily(self):
        """Large batches in a row are written as parts at once."""
        padding, indexes = (
            self.run.threshold("limits:KAFKA_LARGE_BYTES"),
            self._partitions()[:1],
        )
        for _ in range(
            self.run.threshold("limits:KAFKA_LARGE_STREAK") * self.run.kind.nodes + 2
        ):
            yield from self._produce(indexes=indexes, padding=padding)

    # Transactions.

    def _transact(self):
        """Send the next request of a transaction; the state is that of the requests sent."""
        producer = self.pick(self._transactional)
        transaction, who = producer.transaction, self._who(producer)
        indexes, share = self._partitions(), self.random.random()
        if share < 0.2 and transaction.partitions and not producer.adds_itself:
            yield from self._end(producer, self._version(0, 4))
        elif share < 0.35 and not (transaction.has_group or producer.adds_itself):
            transaction.has_group = True
            api = transactions.ADD_OFFSETS_TO_TXN
            yield from self._call(api, self._version(0, 4), **who, group_id=self.name)
        elif share < 0.35:
            transaction.has_group = True
            version = 5 if producer.adds_itself else self._version(0, 4)
            offsets = yield from self._send_offsets(
                transactions.TXN_OFFSET_COMMIT, version, **who
            )
            transaction.offsets |= offsets
        elif producer.adds_itself or transaction.partitions >= set(indexes):
            transaction.partitions |= set(indexes)
            versions = (_ADDS_SINCE, 13) if producer.adds_itself else (3, _ADDS_SINCE - 1)
            yield from self._produce(producer, indexes, self._version(*versions))
        else:
            transaction.partitions |= set(indexes)
            api, topics = transactions.ADD_PARTITIONS_TO_TXN, self._topics(0, indexes)
            yield from self._call(api, self._version(0, 3), **who, topics=topics)

    def _who(self, producer):
        return {"transactional_id": producer.transactional_id, **producer.ids}

    def _end(self, producer, version):
        ending, producer.transaction, commits = (
            producer.transaction,
            Transaction(),
            self.chance(0.6),
        )
        who = self._who(producer)
        found = yield from self._call(transactions.END_TXN, version, **who, committed=commits)
        self._close(ending, commits)
        return found

    def _close(self, transaction, commits):
        transaction.is_committed = commits
        for index in transaction.partitions:
            self._logs[index].entries.append(Entry())
        if commits:
            # Of two commits the later request wins, not the later end of a transaction.
            for index, offset in transaction.offsets.items():
                self._committed[index] = max(offset, self._committed.get(index, offset))

    def _end_with_new_epoch(self):
        producer = self._transactional[1]
        if not producer.transaction.partitions:
            producer.transaction.partitions = {0}
            yield from self._produce(producer, [0], _ADDS_SINCE)
        self._take_ids(producer, (yield from self._end(producer, 5)), "next_")

    def _fence(self):
        """A new instance of a producer aborts the transaction of the one before."""
        producer = self.pick(self._transactional)
        yield from self._init(producer)
        self._close(producer.transaction, commits=False)
        producer.transaction = Transaction()

    # Committed offsets.

    def _send_offsets(self, api, version, **who):
        """Return the offsets by partition, each behind the number of its request."""
        offsets = {index: self.random.randrange(1_000) for index in self.some(_PARTITIONS, 4)}
        partitions = [
            {"partition_index": index, "committed_offset": offset, "committed_metadata": ""}
            for index, offset in offsets.items()
        ]
        group = {"group_id": self.name, "generation_id": -1, "member_id": ""}
        yield from self._call(api, version, **who, **group, topics=self._topics(0, partitions))
        return {index: (self.answers, offset) for index, offset in offsets.items()}

    def _commit(self):
        offsets = yield from self._send_offsets(OFFSET_COMMIT, self._version(2, 9))
        self._committed |= offsets

    def _fetch_offsets(self):
        version = self._version(2, 9)
        named = [{"name": self.name, "partition_indexes": list(_PARTITIONS)}]
        asked = {"group_id": self.name, "topics": self.pick((named, None))}
        found = yield from self._call(OFFSET_FETCH, version, **asked, groups=[asked])
        offsets = {
            each["partition_index"]: each["committed_offset"]
            for topic in (found["groups"][0] if version >= 8 else found)["topics"]
            for each in topic["partitions"]
            if each["committed_offset"] >= 0
        }
        self.expect("the offsets", offsets, {n: o for n, (_, o) in self._committed.items()})

    # Reading.

    def _delete_records(self):
        index = self.pick(_PARTITIONS)
        stable = max(self._logs[index].end(is_committed=True), self._starts[index])
        offset = self._starts[index] = self.random.randint(self._starts[index], stable)
        topics = on_partition(self.name, index, offset=offset)
        found = yield from self._call(
            DELETE_RECORDS, self._version(0, 2), topics=topics, timeout_ms=30_000
        )
        self.expect("the new start", first_partition(found)["low_watermark"], offset)
        self._logs[index].start = offset

    def _list_offset(self):
        index, is_committed = self.often_again("partition", _PARTITIONS), self.chance(0.5)
        times = () if self._compacts else (MAX_TIMESTAMP, self.random.randrange(4_000, 5_000))
        wanted = self.pick((EARLIEST, LATEST, *times))
        found = yield from self._call(
            LIST_OFFSETS,
            self._version(7 if wanted == MAX_TIMESTAMP else 2, 10),
            isolation_level=int(is_committed),
            timeout_ms=30_000,
            topics=on_partition(self.name, index, wanted_timestamp=wanted),
        )
        log, offset = self._logs[index], first_partition(found)["offset"]
        end = log.end(is_committed)
        if wanted in (EARLIEST, LATEST):
            self.expect("the offset", offset, log.start if wanted == EARLIEST else end)
        elif len(records := log.records(log.start, log.end())) == log.end() - log.start:
            # A marker has the time of the ring's clock, which the model does not know.
            if wanted == MAX_TIMESTAMP:
                wanted = max((entry.timestamp for entry in records.values()), default=0)
            later = (n for n, entry in records.items() if entry.timestamp >= wanted and n < end)
            self.expect(f"the first offset at {wanted}", offset, next(later, -1))

    def _fetch(self, offsets=None, is_committed=None):
        """Return the offset at which each partition goes on."""
        if offsets is None:
            offsets, is_committed = {}, self.chance(0.5)
            for index in self._partitions():
                start, end = self._starts[index], self._logs[index].end()
                offsets[index] = self.pick((self.random.randint(start, end), end))
        version = self._version(4, 18)
        found = yield from self._call(
            FETCH, version, **self._asking(offsets, is_committed, version)
        )
        following = {}
        for partition in found["topics"][0]["partitions"]:
            index = partition["index"]
            log = self._logs[index]
            ends = partition["high_watermark"], partition["last_stable_offset"]
            self.expect("the ends", ends, (log.end(), log.end(is_committed=True)))
            following[index] = self._check_records(partition, offsets[index], is_committed)
        self.expect("the partitions", sorted(following), sorted(offsets))
        is_due = any(at < self._logs[n].end(is_committed) for n, at in offsets.items())
        self.expect("whether a fetch moves on", following != offsets, is_due)
        return following

    def _asking(self, offsets, is_committed, version):
        sizes = (1, 500, 20_000, 1 << 20, 1 << 20)
        partitions = [
            {"index": index, "fetch_offset": offset, "max_bytes": self.pick(sizes)}
            for index, offset in offsets.items()
        ]
        return {
            "isolation_level": int(is_committed),
            "max_bytes": self.pick(sizes),
            "topics": self._topics(version, partitions),
        }

    def _check_records(self, partition, start, is_committed):
        log = self._logs[partition["index"]]
        delivered, end = consume(partition, start)
        end = max(end, start)
        self.require(end <= max(log.end(is_committed), start), "a fetch stops in time", end)
        found = {
            r.offset: r[1:4] for r in records_in(partition["records"]) if r.offset >= start
        }
        records = log.records(start, end)
        self.expect(
            f"the offsets from {start} to {end}",
            list(found),
            sorted(log.kept(start, end) | (found.keys() & records.keys())),
        )
        for offset, record in found.items():
            self.expect(f"the record at {offset}", record, records[offset][:3])
        if is_committed:
            committed = [offset for offset in found if records[offset].is_committed]
            self.expect("the committed offsets", list(delivered), committed)
        return end

    def _read_to_end(self, index=None, is_committed=None):
        if index is None:
            index, is_committed = self.pick(_PARTITIONS), self.chance(0.5)
        offsets = {index: self._starts[index]}
        while (following := (yield from self._fetch(offsets, is_committed))) != offsets:
            offsets = following

    def _follow(self):
        """A consumer waits at one node for what is produced through others."""
        yield from self._list_offset()
        offsets = {index: log.end() for index, log in enumerate(self._logs)}
        node, version = self.random.randrange(self.run.kind.nodes), self._version(7, 18)
        changed, session_id, has_session = dict(offsets), 0, self.chance(0.5)
        for epoch, _ in enumerate(self.polling("the records that a consumer follows")):
            fields = self._asking(changed, False, version) | {"min_bytes": 1, "max_wait_ms": 30}
            fields |= {"session_id": session_id, "session_epoch": epoch if has_session else -1}
            [found] = self.exchange(node, [Request(FETCH, version, fields)])
            self.require(
                not any([*_codes(found), found["session_error_code"]]), "Fetch is valid", found
            )
            session_id = found["new_session_id"]
            changed = {
                each["index"]: self._check_records(each, offsets[each["index"]], False)
                for topic in found["topics"]
                for each in topic["partitions"]
            }
            offsets |= changed
            if epoch < 2:
                yield from self._produce()
            elif all(offsets[index] == log.end() for index, log in enumerate(self._logs)):
                return


def _base_offsets(response):
    return {each["index"]: each["base_offset"] for each in response["topics"][0]["partitions"]}
