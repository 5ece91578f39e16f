"""Seeded scenarios of groups and transactions for `compare.py`.

Each broker draws its own member ids, producer ids and epochs, so the scenarios compare names for them.
"""

import re
import select
import time
from contextlib import ExitStack, closing
from operator import itemgetter
from random import Random

from anel.doors.kafka.apis.fetch import FETCH
from anel.doors.kafka.apis.produce import PRODUCE
from anel.doors.kafka.apis.producers import INIT_PRODUCER_ID
from anel.doors.kafka.apis.transactions import admin_requests, requests
from anel.doors.kafka.errors import Code
from anel.doors.kafka.groups import apis
from anel.doors.kafka.transactions.record import State
from anel.simulation.workloads.kafka_wire import consume, error_in
from tests.clients.kafka.kit.random_requests import Diverged, mostly
from tests.kit.kafka import batch, first_partition, on_partition
from tests.kit.kafka_groups import position
from tests.process.kit.waiting import wait_until

_SETTLE_S = 0.08  # For a request to arrive, and for Kafka to write its markers.
_LAGGING_S = 3
_UUID = re.compile(
    r"-[-0-9a-f]{36}$"
)  # Ends the id of a member whose first JoinGroup still waits.
_NOT_YET = (Code.CONCURRENT_TRANSACTIONS, Code.COORDINATOR_LOAD_IN_PROGRESS, 15, 16, 19)


class Scenario:
    def __init__(self, both, seed, kind):
        self.both, self.chance, self.name = both, Random(seed), f"{kind}-{seed}"
        both.create(self.name, 2)
        for key_type in (0, 1):  # Kafka makes its internal topics now.
            request = {"key": self.name, "key_type": key_type}
            wait_until(
                lambda r=request: not error_in(both.wires[1].ask(apis.FIND_COORDINATOR, 3, **r))
            )
        wait_until(
            lambda: not error_in(both.wires[1].ask(apis.OFFSET_FETCH, 7, group_id=self.name))
        )

    def version(self, api, least=0):
        return self.chance.choice([each for each in api.versions if each >= least])

    def place(self):
        return mostly(self.chance, self.name, self.name, "missing"), mostly(
            self.chance, 0, 1, 1, 2
        )

    def position(self):
        topic, index = self.place()
        metadata = mostly(self.chance, "m", None, "", "m" * 4_097)
        return position(topic, self.chance.randrange(9), index, metadata)

    def fetch_offsets(self):
        version, (topic, index) = self.version(apis.OFFSET_FETCH), self.place()
        topics = [{"name": topic, "partition_indexes": [index]}]
        asked = {
            "group_id": self.name,
            "topics": mostly(self.chance, topics, None) if version > 1 else topics,
        }
        is_stable = self.chance.random() < 0.5
        self.both.ask(
            apis.OFFSET_FETCH, version, **asked, groups=[asked], require_stable=is_stable
        )


class _Member:
    def __init__(self, wires, instance_id):
        self.wires, self.instance_id = wires, instance_id
        self.name, self.generation, self.waiting = "", -1, None
        self.is_invited = False


class GroupScenario(Scenario):
    """Four consumers, each with a connection to each broker, on which one request may wait."""

    def __init__(self, both, seed):
        super().__init__(both, seed, "group")
        self.ids = {"": ("", ""), "unknown": ("unknown", "unknown")}
        steps = [self.join] * 5 + [self.sync] * 4 + [self.heartbeat, self.commit] * 2
        steps += [self.leave, self.describe, lambda _: self.fetch_offsets()]
        with ExitStack() as connections:
            self.members = [
                _Member(
                    [connections.enter_context(closing(w)) for w in both.connect()], instance
                )
                for instance in (None, None, *self.chance.choices((None, "a", "a", "b"), k=2))
            ]
            for _ in range(60):
                if idle := [each for each in self.members if not each.waiting]:
                    step = mostly(
                        self.chance, self.chance.choice(steps), self.delete, self.delete_offset
                    )
                    step(self.chance.choice(idle))

    def send(self, member, api, static_since=0, **request):
        """Send a request in a member's name, and compare all responses that are ready."""
        version = self.version(api, static_since if member.instance_id else 0)
        name = mostly(self.chance, member.name, member.name, member.name, "", "unknown")
        name, member.is_invited = member.name if member.is_invited else name, False
        generation = mostly(self.chance, member.generation, member.generation - 1, -1)
        receivers = []
        for side, wire in enumerate(member.wires):
            who = {"member_id": self.ids[name][side], "group_instance_id": member.instance_id}
            dealt = [
                {"member_id": ids[side], "assignment": n.encode()}
                for n, ids in self.ids.items()
            ]
            fields = {"group_id": self.name, "generation_id": generation, "members": [who]}
            receivers.append(
                wire.send(api, version, **who, **fields, assignments=dealt[2:], **request)
            )
        shown = {"member": name, "generation": generation, "instance": member.instance_id}
        member.waiting = api, version, shown | request, receivers
        if api in (apis.JOIN_GROUP, apis.SYNC_GROUP):
            time.sleep(_SETTLE_S)
        else:
            self.receive(member)
            time.sleep(_SETTLE_S * (api is apis.LEAVE_GROUP))
        for each in self.members:
            if each.waiting and select.select([w.socket for w in each.wires], [], [], 0)[0]:
                self.receive(each)

    def receive(self, member):
        (api, version, request, receivers), member.waiting = member.waiting, None
        responses = [
            receive()
            if select.select([wire.socket], [], [], _LAGGING_S)[0]
            else {"connection": "waits"}
            for wire, receive in zip(member.wires, receivers, strict=True)
        ]
        ids = tuple(each.get("member_id") for each in responses)
        if all(ids) and ids not in self.ids.values():
            self.ids[f"member-{len(self.ids)}"] = ids
        own, other = (self.named(each, side) for side, each in enumerate(responses))
        if "" != own.get("leader", "") != other.get("leader", "") != "":
            raise Diverged  # Kafka gives the lead to any member when the leader has gone.
        self.both.compare(api, version, request, [own, other])
        if api is apis.JOIN_GROUP and own["error_code"] in (0, Code.MEMBER_ID_REQUIRED):
            member.name, member.generation = own["member_id"], own["generation_id"]
            member.is_invited = own["error_code"] == Code.MEMBER_ID_REQUIRED

    def named(self, value, side):
        if isinstance(value, dict):
            return {key: self.named(each, side) for key, each in value.items()}
        if isinstance(value, list):
            return sorted((self.named(each, side) for each in value), key=_member_order)
        name = next((name for name, ids in self.ids.items() if ids[side] == value), value)
        return _UUID.sub("", name) if isinstance(name, str) else name

    def join(self, member):
        names = mostly(self.chance, ["range"], ["range", "sticky"], ["sticky"], [])
        metadata = b"\0\0\0\0\0\1" + len(self.name).to_bytes(2, "big") + self.name.encode()
        metadata += mostly(self.chance, b"\xff" * 4, bytes(4))
        request = {
            "session_timeout_ms": mostly(self.chance, 600_000, 600_000, 5_999),
            "rebalance_timeout_ms": 600_000,
            "protocol_type": mostly(self.chance, "consumer", "consumer", "consumer", "other"),
            "protocols": [{"name": name, "metadata": metadata} for name in names],
        }
        self.send(member, apis.JOIN_GROUP, 5, **request)
        if member.is_invited:  # Kafka's rebalances would wait for it.
            self.send(member, apis.JOIN_GROUP, 5, **request)

    def sync(self, member):
        protocol = mostly(self.chance, "range", "sticky")
        self.send(member, apis.SYNC_GROUP, 3, protocol_type="consumer", protocol_name=protocol)

    def heartbeat(self, member):
        self.send(member, apis.HEARTBEAT, 3)

    def commit(self, member):
        self.send(member, apis.OFFSET_COMMIT, 7, topics=self.position())

    def leave(self, member):
        self.send(member, apis.LEAVE_GROUP, 3)

    def describe(self, member):
        self.send(member, apis.DESCRIBE_GROUPS, groups=[self.name])

    def delete(self, member):
        self.send(member, apis.DELETE_GROUPS, groups_names=[self.name])

    def delete_offset(self, member):
        self.send(member, apis.OFFSET_DELETE, topics=self.position())


def _member_order(each):
    return [str(each.get(key)) for key in ("member_id", "metadata", "member_metadata")]


class TransactionScenario(Scenario):
    """Two transactional ids, whose former producers sometimes go on.

    In half of the scenarios they follow KIP-890.
    """

    def __init__(self, both, seed):
        super().__init__(both, seed, "transaction")
        self.producers = {f"{self.name}-{letter}": [] for letter in "ab"}
        self.renews_epochs = self.chance.random() < 0.5
        self.sequences, self.values = {}, 0
        self.refused = {}  # The lowest sequence refused since the last transactional batch.
        for name in self.producers:
            self.id = name
            self.init()
        steps = [self.add, self.produce, self.produce, self.end, self.fetch] * 2
        steps += [self.add_offsets, self.commit_offset, self.fetch_offsets]
        steps += [self.describe, self.list, self.describe_producers]
        for _ in range(120):
            self.id = self.chance.choice(list(self.producers))
            mostly(self.chance, self.chance.choice(steps), self.init, self.fetch)()

    def version(self, api, least=0):
        if api in (requests.END_TXN, requests.TXN_OFFSET_COMMIT):
            return 5 if self.renews_epochs else self.chance.randrange(5)
        return super().version(api, least)

    def ask(self, api, version, request_of):
        """Send each broker its own form of a request, and again while it says "not yet"."""

        def answer(side):
            response = self.both.wires[side].ask(api, version, **request_of(side))
            return error_in(response) not in _NOT_YET and response

        return [wait_until(lambda side=side: answer(side)) for side in (0, 1)]

    def send(self, api, producer=None, **request):
        """Send a request as the present producer of an id, or as a former one."""
        producers, version = self.producers[self.id], self.version(api)
        producer = producer or mostly(self.chance, producers[-1], *producers[-2:])
        request["transactional_id"] = self.id

        def request_of(side):
            return request | dict(
                zip(("producer_id", "producer_epoch"), producer[side], strict=True)
            )

        shown = request | {"is_former": producer != producers[-1]}
        responses = self.ask(api, version, request_of)
        if api is requests.END_TXN:
            found = [
                (e.pop("next_producer_id"), e.pop("next_producer_epoch")) for e in responses
            ]
            if version >= 5 and not any(map(error_in, responses)) and found not in producers:
                producers.append(found)
        return self.both.compare(api, version, shown, responses)

    def init(self):
        producers, version = self.producers[self.id], self.version(INIT_PRODUCER_ID)
        nobody = [(-1, -1)] * 2
        # Kafka lets a former producer abort the present one's transaction, so none asks here.
        expected = self.chance.choice([nobody, *producers[-1:]]) if version >= 3 else nobody
        request = {"transactional_id": self.id, "transaction_timeout_ms": 900_000}
        names = "current_producer_id", "current_producer_epoch"
        responses = self.ask(
            INIT_PRODUCER_ID,
            version,
            lambda side: request | dict(zip(names, expected[side], strict=True)),
        )
        found = [(each.pop("producer_id"), each.pop("producer_epoch")) for each in responses]
        shown = {"expected": expected, "producers": producers[-2:]}
        if not self.both.compare(INIT_PRODUCER_ID, version, shown, responses)["error_code"]:
            producers.append(found)
        time.sleep(_SETTLE_S)

    def add(self):
        places = dict(self.place() for _ in range(2))
        topics = [{"name": name, "partitions": [index]} for name, index in places.items()]
        self.send(requests.ADD_PARTITIONS_TO_TXN, topics=topics)

    def produce(self):
        producers, index = self.producers[self.id], mostly(self.chance, 0, 1)
        producer = mostly(self.chance, producers[-1], *producers[-2:])
        key, self.values = (producer[0], index), self.values + 1
        attributes, sequence = (
            mostly(self.chance, 0x10, 0x10, 0x10, 0),
            self.sequences.get(key, 0),
        )

        now_ms = time.time_ns() // 1_000_000

        def request_of(side):
            data = batch(
                b"%d" % self.values,
                producer=(*producer[side], sequence),
                time_ms=now_ms,
                attributes=attributes,
            )
            topics = on_partition(self.name, index, records=data)
            return {
                "transactional_id": self.id,
                "acks": -1,
                "timeout_ms": 30_000,
                "topics": topics,
            }

        shown = {
            "is_former": producer != producers[-1],
            "attributes": attributes,
            "sequence": sequence,
            "follows_refusal": self.refused.get(key, sequence) < sequence,
        }
        version = 12 if self.renews_epochs else self.chance.choice((9, 10, 11))
        response = self.both.compare(
            PRODUCE, version, shown, self.ask(PRODUCE, version, request_of)
        )
        self.sequences[key] = sequence + (not error_in(response))
        if attributes and error_in(response):
            self.refused.setdefault(key, sequence)
        elif attributes:
            self.refused.pop(key, None)

    def add_offsets(self):
        self.send(requests.ADD_OFFSETS_TO_TXN, group_id=self.name)

    def commit_offset(self):
        self.send(requests.TXN_OFFSET_COMMIT, group_id=self.name, topics=self.position())

    def end(self):
        self.send(requests.END_TXN, committed=self.chance.random() < 0.6)
        time.sleep(_SETTLE_S)

    def describe(self):
        api, name = admin_requests.DESCRIBE_TRANSACTIONS, mostly(self.chance, self.id, "unused")
        found = [
            wire.ask(api, transactions=[name])["transactions"][0] for wire in self.both.wires
        ]
        for each, producer in zip(found, self.producers[self.id][-1], strict=True):
            each["is_present"] = (
                each.pop("producer_id"),
                each.pop("producer_epoch"),
            ) == producer
            each["has_begun"] = each.pop("start_ms") > 0
        self.both.compare(api, 0, {"renews_epochs": self.renews_epochs}, found)

    def list(self):
        api, states = admin_requests.LIST_TRANSACTIONS, [*State, "Dead", "Open"]
        version = self.version(api)
        request = {
            "state_filters": self.chance.sample(states, self.chance.randrange(4)),
            "duration_filter_ms": mostly(self.chance, -1, 3_600_000),
            "pattern": mostly(self.chance, None, "", ".*-a", "a", "("),
        }
        found = [wire.ask(api, version, **request) for wire in self.both.wires]
        for each in found:
            listed = ((one["transactional_id"], one["state"]) for one in each["transactions"])
            each["transactions"] = str(
                sorted(one for one in listed if one[0] in self.producers)
            )
        self.both.compare(api, version, request, found)

    def describe_producers(self):
        api, (topic, index) = admin_requests.DESCRIBE_PRODUCERS, self.place()
        topics = [{"name": topic, "partitions": [index]}]
        found = [first_partition(wire.ask(api, topics=topics)) for wire in self.both.wires]
        for each in found:
            shown = itemgetter("transaction_start_offset", "last_sequence")
            writing = (one for one in each["producers"] if one["transaction_start_offset"] >= 0)
            each["producers"] = str(sorted(map(shown, writing)))
        self.both.compare(api, 0, topics, found)

    def fetch(self):
        index, level = mostly(self.chance, 0, 1), mostly(self.chance, 1, 0)
        start = self.chance.randint(0, self.both.wires[0].bounds(self.name, index)[1])
        found = [
            wire.fetch(self.name, start, index, isolation_level=level)
            for wire in self.both.wires
        ]
        for each in found:
            each["consumed"] = str(consume(each, start))
            aborted = each.pop("aborted_transactions")
            each["aborted"] = aborted and str(sorted(one["first_offset"] for one in aborted))
            del each["records"]
        self.both.compare(FETCH, 12, {"start": start, "level": level}, found)


SCENARIOS = {"groups": GroupScenario, "transactions": TransactionScenario}
