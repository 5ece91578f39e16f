"""A member of a group and a transactional producer, on a bare connection of `tests.kit.kafka`."""

from anel.doors.kafka.apis.producers import INIT_PRODUCER_ID
from anel.doors.kafka.apis.transactions import requests
from anel.doors.kafka.apis.transactions.admin_requests import DESCRIBE_TRANSACTIONS
from anel.doors.kafka.errors import Code
from anel.doors.kafka.groups import apis
from anel.doors.kafka.logs.batches import TRANSACTIONAL
from anel.simulation.workloads.kafka_wire import consume
from tests.kit.kafka import batch, checked, first_partition


def position(topic, offset, index=0, metadata=None):
    partition = {"partition_index": index, "committed_offset": offset}
    return [{"name": topic, "partitions": [partition | {"committed_metadata": metadata}]}]


def read_committed(wire, topic, offset=0, index=0):
    """Return the values that a consumer of committed records is shown."""
    found = []
    while True:
        fetched = checked(wire.fetch(topic, offset, index, isolation_level=1))
        values, offset = consume(fetched, offset)
        found += values.values()
        if offset >= fetched["last_stable_offset"]:
            return found


class Member:
    """Until it joins, it acts as a consumer that assigns partitions to itself."""

    def __init__(self, wire, group, instance_id=None):
        self.wire, self.group = wire, group
        self.who = {"group_id": group, "generation_id": -1, "member_id": ""}
        self.who["group_instance_id"] = instance_id

    def send_join(self, version=None, **request):
        """Send JoinGroup, first for an id if one is needed; return the function that waits."""
        request = {
            "session_timeout_ms": 600_000,
            "rebalance_timeout_ms": 600_000,
            "protocol_type": "consumer",
            "protocols": [{"name": "range", "metadata": b"subscription"}],
        } | request
        is_new = not (self.who["member_id"] or self.who["group_instance_id"])
        if is_new and (version is None or version >= 4):
            invitation = self.wire.ask(apis.JOIN_GROUP, version, **self.who, **request)
            if invitation["error_code"] != Code.MEMBER_ID_REQUIRED:
                return lambda: invitation
            self.who["member_id"] = invitation["member_id"]
        receive = self.wire.send(apis.JOIN_GROUP, version, **self.who, **request)

        def joined():
            response = receive()
            self.who |= {name: response[name] for name in ("generation_id", "member_id")}
            return response

        return joined

    def send_sync(self, assignments=(), version=None):
        dealt = [{"member_id": m.who["member_id"], "assignment": a} for m, a in assignments]
        return self.wire.send(apis.SYNC_GROUP, version, **self.who, assignments=dealt)

    def join_alone(self, **request):
        checked(self.send_join(**request)())
        checked(self.send_sync([(self, b"all")])())
        return self

    def heartbeat(self, version=None):
        return self.wire.ask(apis.HEARTBEAT, version, **self.who)["error_code"]

    def leave(self, version=None):
        return self.wire.ask(apis.LEAVE_GROUP, version, **self.who, members=[self.who])

    def commit(self, topic, offset, index=0, metadata=None, version=None):
        topics = position(topic, offset, index, metadata)
        return first_partition(
            self.wire.ask(apis.OFFSET_COMMIT, version, **self.who, topics=topics)
        )

    def committed(self, topic, index=0, *, is_stable=False, version=7):
        topics = [{"name": topic, "partition_indexes": [index]}]
        request = {"group_id": self.group, "topics": topics, "require_stable": is_stable}
        response = checked(self.wire.ask(apis.OFFSET_FETCH, version, **request))
        return first_partition(response)

    def all_committed(self):
        """Return the group's offsets and their metadata, by topic and partition."""
        response = self.wire.ask(apis.OFFSET_FETCH, groups=[{"group_id": self.group}])
        return {
            (topic["name"], each["partition_index"]): (
                each["committed_offset"],
                each["metadata"],
            )
            for topic in checked(response["groups"][0])["topics"]
            for each in topic["partitions"]
        }

    def describe(self):
        return self.wire.ask(apis.DESCRIBE_GROUPS, groups=[self.group])["groups"][0]

    def delete_group(self):
        return self.wire.ask(apis.DELETE_GROUPS, groups_names=[self.group])["results"][0]


class Producer:
    """Each method but `init` returns the response, or its one partition."""

    def __init__(self, wire, transactional_id):
        self.wire = wire
        self.who = {"transactional_id": transactional_id}
        self._sequences = {}

    def init(self, timeout_ms=900_000):
        request = {"transaction_timeout_ms": timeout_ms}
        response = checked(self.wire.ask(INIT_PRODUCER_ID, **self.who, **request))
        self.who |= {name: response[name] for name in ("producer_id", "producer_epoch")}
        self._sequences.clear()
        return self

    def add(self, topic, index=0, version=None):
        topics = [{"name": topic, "partitions": [index]}]
        api = requests.ADD_PARTITIONS_TO_TXN
        return first_partition(self.wire.ask(api, version, **self.who, topics=topics))

    def produce(self, topic, *items, index=0, attributes=TRANSACTIONAL):
        sequence = self._sequences.get((topic, index), 0)
        producer = self.who["producer_id"], self.who["producer_epoch"], sequence
        answer = self.wire.produce(
            topic, batch(*items, producer=producer, attributes=attributes), index
        )
        if not answer["error_code"]:
            self._sequences[topic, index] = sequence + len(items)
        return answer

    def write(self, topic, *items, index=0):
        checked(self.add(topic, index))
        return checked(self.produce(topic, *items, index=index))

    def commit_offset(self, member, topic, offset, metadata=None):
        checked(self.wire.ask(requests.ADD_OFFSETS_TO_TXN, **self.who, group_id=member.group))
        request = self.who | member.who | {"topics": position(topic, offset, metadata=metadata)}
        return first_partition(self.wire.ask(requests.TXN_OFFSET_COMMIT, **request))

    def end(self, *, commits, version=None):
        return self.wire.ask(requests.END_TXN, version, **self.who, committed=commits)

    def describe(self):
        ids = [self.who["transactional_id"]]
        return self.wire.ask(DESCRIBE_TRANSACTIONS, transactions=ids)["transactions"][0]


class Consumer(Member):
    """A member with the consumer protocol, which at once owns whatever it is assigned."""

    def __init__(self, wire, group, member_id, instance_id=None):
        super().__init__(wire, group, instance_id)
        self.who["member_id"] = member_id
        self.owned = []

    def join(self, *topics, **request):
        self.who["generation_id"], self.owned = 0, []
        subscription = {"topic_names": list(topics), "rebalance_timeout_ms": 600_000}
        checked(self.beat(**subscription | request))
        return self

    def beat(self, **request):
        """Send a heartbeat, and return the response."""
        usual = {"member_epoch": self.who["generation_id"], "owned": self.owned}
        usual["instance_id"] = self.who["group_instance_id"]
        response = self.wire.ask(apis.CONSUMER_GROUP_HEARTBEAT, **self.who | usual | request)
        if not response["error_code"]:
            self.who["generation_id"] = response["member_epoch"]
        if response["assignment"] is not None:
            self.owned = response["assignment"]["topics"]
        return response

    def leave(self, version=None):
        return self.beat(member_epoch=-1)

    def commit(self, topic, offset, index=0, metadata=None, version=9):
        return super().commit(topic, offset, index, metadata, version)

    def describe(self):
        return self.wire.ask(apis.CONSUMER_GROUP_DESCRIBE, groups=[self.group])["groups"][0]

    def shares(self):
        """Return what the group has assigned to each member, as numbers by topic name."""
        return {
            member["member_id"]: {
                topic["name"]: topic["partitions"] for topic in member["assignment"]["topics"]
            }
            for member in self.describe()["members"]
        }
