"""Seeded scenarios of valid and invalid requests, which `compare.py` sends to two brokers."""

import time
from collections import Counter
from random import Random

from anel.doors.kafka.apis import (
    acls,
    configs,
    fetch,
    inventory,
    metadata,
    offsets,
    produce,
    topics,
)
from anel.doors.kafka.logs import batches
from anel.doors.kafka.topics.topic import SETTINGS
from tests.kit.kafka import batch, on_partition, records_in
from tests.process.kit.waiting import wait_until

_UNCOMPARED = {
    *("error_message", "record_errors", "topic_id", "cluster_id", "port", "path"),
    *("documentation", "synonyms"),
}
_FLAGS = {"log_append_time_ms"}  # Only whether they are -1 is compared.
_UNORDERED = {"topics", "partitions", "resources", "configs", "groups"}
_SILENCE_S = 8
_DAY_MS = 86_400_000


class Diverged(Exception):  # noqa: N818 - It ends a scenario, and is no error.
    """The brokers may now hold different data, so the rest of a scenario would prove nothing."""


class Both:
    """A connection to each broker.

    Attributes:
        differences: Pairs of a kind and an example.
    """

    def __init__(self, *connectors):
        self._connectors = connectors
        self.wires = self.connect()
        self.requests = Counter()
        self.differences = []

    def close(self):
        for wire in self.wires:
            wire.close()

    def reconnect(self):
        self.close()
        self.wires = self.connect()

    def connect(self):
        return [connect() for connect in self._connectors]

    def ask(self, api, version, /, **request):
        """Send a request to both, note any difference, and return Kafka's response."""
        responses = [self._ask(wire, api, version, request) for wire in self.wires]
        return self.compare(api, version, request, responses)

    def _ask(self, wire, api, version, request):
        wire.socket.settimeout(_SILENCE_S)
        try:
            return wire.ask(api, version, **request)
        except (ConnectionError, TimeoutError) as error:
            return {"connection": type(error).__name__}

    def compare(self, api, version, request, responses):
        self.requests[api.name] += 1
        found = list(_differences("", *map(_canonical, responses)))
        found = [each for each in found if "error_code" in each[0]][:1] or found
        for path, own, other in found:
            values = f" {own} / {other}" if "error_code" in path or path == "" else ""
            example = f"Anel {own!r:.200} Kafka {other!r:.200} v{version} {request}"
            self.differences.append((f"{api.name}{path}{values:.40}", example))
        is_closed = any("connection" in each for each in responses)
        if is_closed or any("error_code" in path and 0 in values for path, *values in found):
            raise Diverged
        return responses[1]

    def create(self, name, partitions=1, **settings):
        for wire in self.wires:
            wire.create(name, partitions, **settings)
        self.settle(name)

    def settle(self, name):
        """Wait until Kafka's broker has caught up with its controller about a topic."""

        def state(wire):
            count = len(wire.describe(name)["partitions"])
            resource = {"type": configs.TOPIC, "name": name}
            described = wire.ask(configs.DESCRIBE_CONFIGS, resources=[resource])["resources"][0]
            settings = {e["name"]: e["value"] for e in described["configs"] if e["source"] == 1}
            return [wire.list_offset(name, -1, n)["error_code"] for n in range(count)], settings

        own = state(self.wires[0])
        try:
            wait_until(lambda: state(self.wires[1]) == own, within_ms=5_000)
        except AssertionError:
            self.differences.append(("a topic's state", f"{own} / {state(self.wires[1])}"))
            raise Diverged from None


def _canonical(value, name=""):
    if name == "records":
        return [
            (header._replace(crc=0), records_in(each)) for header, each in batches.split(value)
        ]
    if name == "configs" and value:
        return {each["name"]: _canonical(each) for each in value}
    if isinstance(value, dict):
        return {
            key: _canonical(each, key) for key, each in value.items() if key not in _UNCOMPARED
        }
    if isinstance(value, (list, tuple)):
        items = list(map(_canonical, value))
        return sorted(items, key=_identity) if name in _UNORDERED else items
    return value == -1 if name in _FLAGS else value


def _identity(entry):
    if not isinstance(entry, dict):
        return entry
    return [str(entry.get(key)) for key in ("name", "type", "index", "group_id")]


def _differences(path, own, other):
    if isinstance(own, dict) and isinstance(other, dict) and own.keys() == other.keys():
        for key in own:
            yield from _differences(f"{path}.{key}", own[key], other[key])
    elif isinstance(own, list) and isinstance(other, list) and len(own) == len(other):
        for pair in zip(own, other, strict=True):
            yield from _differences(path, *pair)
    elif isinstance(own, dict) and isinstance(other, dict):
        yield path, sorted(own.keys() - other.keys()), sorted(other.keys() - own.keys())
    elif own != other:
        yield path, own, other


def mostly(chance, usual, *unusual):
    return chance.choice(unusual) if chance.random() < 0.12 else usual


class LogScenario:
    """Batches of several producers, some of them wrong, and every way of reading a log."""

    def __init__(self, both, seed):
        self.both, self.chance, self.topic = both, Random(seed), f"log-{seed}"
        self.base_ms = int(time.time()) // 3_600 * 3_600_000 - _DAY_MS
        self.producers = {id_: [0, 0] for id_ in (1, 2)}  # The next epoch and sequence.
        self.sent = []
        self.end = 0
        settings = self.chance.choice(
            ({}, {}, {}, {"cleanup_policy": "compact"}, {"max_message_bytes": 120})
        )
        both.create(self.topic, 2, **settings)
        steps = [self.produce] * 5 + [self.fetch] * 4 + [self.list_offsets] * 3
        for _ in range(150):
            mostly(
                self.chance, self.chance.choice(steps), self.truncate, self.epoch, self.sizes
            )()

    def ask(self, api, least=0, **request):
        most = 12 if api is produce.PRODUCE else api.versions[-1]  # Later ones take topic ids.
        versions = [each for each in api.versions if least <= each <= most]
        return self.both.ask(api, self.chance.choice(versions), **request)

    def place(self, **fields):
        name = mostly(self.chance, self.topic, self.topic, self.topic, "missing")
        return on_partition(name, mostly(self.chance, 0, 1, 1, 2, -1), **fields)

    def offset(self):
        return self.chance.randrange(-1, self.end + 2)

    def leader_epoch(self):
        return mostly(self.chance, -1, 0, 0, -2)  # Kafka refuses higher ones; Anel serves them.

    def new_batch(self):
        chance, count = self.chance, self.chance.randrange(1, 4)
        pairs = [
            (mostly(chance, b"k", None), mostly(chance, b"v" * chance.randrange(20), None))
            for _ in range(count)
        ]
        producer = (-1, -1, -1)
        if id_ := chance.randrange(3):
            epoch, sequence = self.producers[id_]
            wrong = (
                (epoch + 1, 0),
                (epoch + 1, 3),
                (max(epoch - 1, 0), 0),
                (epoch, sequence + 2),
            )
            producer = (id_, *mostly(chance, (epoch, sequence), *wrong))
        time_ms = self.base_ms + mostly(chance, chance.randrange(500), 0, 9, 3 * _DAY_MS)
        return batch(*pairs, time_ms=time_ms, producer=producer, attributes=chance.randrange(5))

    def damaged(self, whole):
        header, body = batches.header_of(whole), whole[batches.HEADER_SIZE :]
        changes = (
            {"max_timestamp": -1},
            {"base_offset": 5},
            {"leader_epoch": -1},
            {"last_offset_delta": 9},
            {"record_count": 0},
            {"magic": 3},
            {"attributes": header.attributes | batches.CONTROL},
            {"producer_id": 9, "producer_epoch": 0, "base_sequence": -1},
        )
        rebuilt = [batches.build(header._replace(**each), body) for each in changes]
        flipped = whole[:20] + bytes([whole[20] ^ 1]) + whole[21:]
        return self.chance.choice((*rebuilt, flipped, whole[:-1], whole[:30], whole * 2, b""))

    def produce(self):
        chance, data = self.chance, self.new_batch()
        data = mostly(chance, data, self.damaged(data), *self.sent[-7:][::6])
        acks = mostly(chance, -1, 1, 1, 1, 2)
        place = self.place(records=data)
        response = self.ask(produce.PRODUCE, 3, acks=acks, timeout_ms=9_000, topics=place)
        answer = response["topics"][0]["partitions"][0]
        if (
            answer["error_code"] == 0
            and answer["index"] == 0
            and answer["base_offset"] == self.end
        ):
            header = batches.header_of(data)
            self.end += header.record_count
            self.producers[header.producer_id] = [
                header.producer_epoch,
                header.last_sequence + 1,
            ]
            self.sent.append(data)

    def fetch(self):
        chance = self.chance
        limits = [chance.choice((0, 10, 200, 400, 1 << 20, 1 << 20)) for _ in range(2)]
        epoch = self.leader_epoch()
        place = self.place(
            fetch_offset=self.offset(), max_bytes=limits[0], current_leader_epoch=epoch
        )
        version = chance.choice(range(4, 13))  # Each broker draws its own topic ids.
        request = {
            "max_bytes": limits[1],
            "isolation_level": chance.randrange(2),
            "topics": place,
        }
        request["session_epoch"] = mostly(chance, -1, -1, -1, 4)
        responses = [wire.ask(fetch.FETCH, version, **request) for wire in self.both.wires]
        self.both.compare(
            fetch.FETCH, version, request, list(map(without_partial_batch, responses))
        )

    def list_offsets(self):
        chance = self.chance
        wanted = chance.choice(
            (-1, -2, -3, -4, -5, 0, *[self.base_ms + chance.randrange(520)] * 4)
        )
        place = self.place(wanted_timestamp=wanted, current_leader_epoch=self.leader_epoch())
        self.ask(offsets.LIST_OFFSETS, isolation_level=chance.randrange(2), topics=place)

    def truncate(self):
        offset = mostly(self.chance, self.offset() // 3, -1, -2, self.end + 1)
        self.ask(offsets.DELETE_RECORDS, topics=self.place(offset=offset), timeout_ms=9_000)

    def epoch(self):
        wanted = mostly(self.chance, 0, -1)
        place = self.place(wanted_epoch=wanted, current_leader_epoch=self.leader_epoch())
        self.ask(offsets.OFFSET_FOR_LEADER_EPOCH, replica_id=-1, topics=place)

    def sizes(self):
        self.ask(
            inventory.DESCRIBE_LOG_DIRS, topics=[{"name": self.topic, "partitions": [0, 5]}]
        )


def without_partial_batch(response):
    """Kafka cuts the last batch off at the limit, and clients ignore that piece."""
    for topic in response["topics"]:
        for partition in topic["partitions"]:
            data, end = partition["records"], 0
            while (
                size := batches.LENGTH_END + int.from_bytes(data[end + 8 : end + 12])
            ) <= len(data) - end:
                end += size
            partition["records"] = data[:end]
    return response


class AdminScenario:
    """Creates, describes, changes and deletes two topics."""

    def __init__(self, both, seed):
        self.both, self.chance = both, Random(seed)
        self.names = [f"admin-{seed}-{letter}" for letter in "ab"]
        steps = [self.create, self.alter, self.edit, self.describe] * 2
        steps += [self.delete, self.grow, self.metadata, self.metadata, self.page]
        for _ in range(50):
            mostly(self.chance, self.chance.choice(steps), self.cluster, self.metadata)()

    def ask(self, api, **request):
        return self.both.ask(api, self.chance.choice(api.versions), **request)

    def change(self, api, name, **request):
        is_dry_run = mostly(self.chance, False, True)
        self.ask(api, **request, timeout_ms=9_000, validate_only=is_dry_run)
        self.both.settle(name)

    def name(self):
        return mostly(self.chance, self.chance.choice(self.names), "a b", "", ".", "x" * 250)

    def settings(self):
        chance, found = self.chance, []
        for name in chance.sample(sorted(SETTINGS), chance.randrange(3)):
            setting = SETTINGS[name]
            usual = chance.choice(
                setting.choices or (setting.default, setting.default, 1, 5_000_000)
            )
            value = mostly(
                chance, str(usual), "0", "-1", "-2", "x", "", " 7 ", "TRUE", "9" * 12, None
            )
            found.append({"name": mostly(chance, name, name, name, "unknown"), "value": value})
        return found

    def repeated(self, entry):
        return [entry] * mostly(self.chance, 1, 1, 1, 2)

    def create(self):
        chance, name = self.chance, self.name()
        topic = {
            "name": name,
            "wanted_partitions": mostly(chance, chance.choice((-1, 1, 2)), 0, -2),
            "wanted_replication_factor": mostly(chance, chance.choice((-1, 1)), 0, 2),
            "settings": self.settings(),
        }
        if chance.random() < 0.2:
            topic["wanted_partitions"] = topic["wanted_replication_factor"] = mostly(
                chance, -1, 1
            )
            brokers = mostly(chance, [0], [], [0, 0], [7])
            topic["assignments"] = [{"index": mostly(chance, 0, 1), "broker_ids": brokers}]
        self.change(topics.CREATE_TOPICS, name, topics=self.repeated(topic))

    def delete(self):
        name, version = self.name(), self.chance.choice(topics.DELETE_TOPICS.versions)
        asked = self.repeated({"name": name} if version >= 6 else name)
        self.both.ask(topics.DELETE_TOPICS, version, topics=asked, timeout_ms=9_000)
        self.both.settle(name)

    def grow(self):
        name = self.name()
        assignments = mostly(
            self.chance, None, [{"broker_ids": [0]}], [{"broker_ids": [7]}], []
        )
        topic = {"name": name, "count": self.chance.randrange(5), "assignments": assignments}
        self.change(topics.CREATE_PARTITIONS, name, topics=self.repeated(topic))

    def alter(self):
        name = self.name()
        resource = {"type": configs.TOPIC, "name": name, "configs": self.settings()}
        self.change(configs.ALTER_CONFIGS, name, resources=[resource])

    def edit(self):
        chance, name = self.chance, self.name()
        edits = [each | {"operation": mostly(chance, 0, 1, 2, 3)} for each in self.settings()]
        if not edits:
            value = chance.choice(("compact", "delete"))
            edits = [
                {"name": "cleanup.policy", "value": value, "operation": chance.randrange(4)}
            ]
        resource = {"type": configs.TOPIC, "name": name, "configs": edits}
        self.change(configs.INCREMENTAL_ALTER_CONFIGS, name, resources=self.repeated(resource))

    def describe(self):
        keys = self.chance.choice((None, [], ["retention.ms", "unknown"]))
        resource = {"type": configs.TOPIC, "name": self.name(), "keys": keys}
        self.ask(configs.DESCRIBE_CONFIGS, resources=[resource])

    def page(self):
        names = [self.name() for _ in range(self.chance.randrange(1, 4))]
        cursor = {"name": self.name(), "index": self.chance.randrange(-1, 3)}
        self.ask(
            metadata.DESCRIBE_TOPIC_PARTITIONS,
            topics=[{"name": name} for name in names],
            partitions_max=self.chance.choice((0, 1, 2, 3, 2_000)),
            cursor=self.chance.choice((None, cursor)),
        )

    def metadata(self):
        asked = [{"name": self.name()} for _ in range(self.chance.randrange(1, 3))]
        request = {"topics": asked, "allow_auto_topic_creation": False}
        request["include_topic_authorized_operations"] = mostly(self.chance, False, True)
        self.both.ask(
            metadata.METADATA, self.chance.choice(metadata.METADATA.versions[4:]), **request
        )

    def cluster(self):
        self.ask(self.chance.choice((metadata.DESCRIBE_CLUSTER, acls.DESCRIBE_ACLS)),
            resource_type=1, pattern_type=1, operation=1, permission_type=1)  # fmt: skip


SCENARIOS = {"logs": LogScenario, "admin": AdminScenario}
