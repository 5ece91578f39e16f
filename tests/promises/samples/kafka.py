"""Kafka's topics. The usual clients retry and go to other nodes, so these use a bare connection."""

from contextlib import contextmanager, suppress
from functools import cache

from anel.doors.kafka.apis.configs import DESCRIBE_CONFIGS, TOPIC
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.logs.records import ZSTD
from tests.kit.kafka import Wire, checked
from tests.process.waiting import wait_until
from tests.promises.sample import SECRET, Sample

_SECRET = SECRET.encode()
_REFUSALS = (
    Code.TOPIC_AUTHORIZATION_FAILED,
    Code.GROUP_AUTHORIZATION_FAILED,
    Code.CLUSTER_AUTHORIZATION_FAILED,
    Code.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
)


@cache
def wire(clients):
    login = clients.login if clients.needs_login else None
    return clients.enter_context(Wire(clients.address("kafka"), login))


class Topic(Sample):
    """Two partitions, a setting, deleted records, and a producer whose batch is not taken twice."""

    name = "kafka-topic"

    def write(self, clients):
        kafka = wire(clients)
        kafka.delete(kafka.create(self.name))
        kafka.create(self.name, 2, retention_ms=-1)
        for number in range(4):
            kafka.append(self.name, (_SECRET, b"%d" % number), _SECRET, time_ms=1_000 * number)
        checked(kafka.delete_records(self.name, 3))
        self._append_once(kafka)

    def _append_once(self, kafka):
        return kafka.append(self.name, _SECRET, index=1, producer=(7, 0, 0), attributes=ZSTD)

    def change(self, clients, number):
        wire(clients).append(self.name, (_SECRET, b"%d" % number))

    def read(self, clients):
        kafka = wire(clients)
        topic = checked(kafka.describe(self.name))
        resource = {"type": TOPIC, "name": self.name, "keys": ["retention.ms"]}
        return (
            len(topic["partitions"]),
            kafka.ask(DESCRIBE_CONFIGS, resources=[resource]),
            self._append_once(kafka),
            [
                (kafka.bounds(self.name, index), kafka.read(self.name, index))
                for index in (0, 1)
            ],
            kafka.list_offset(self.name, 2_001),
        )


class CompactedTopic(Sample):
    """A log of which compaction has removed one batch and rewritten another."""

    name = "kafka-compacted-topic"

    def write(self, clients):
        kafka = wire(clients)
        kafka.create(self.name, cleanup_policy="compact", max_compaction_lag_ms=1)
        kafka.append(self.name, (_SECRET, b"first"))
        kafka.append(self.name, (_SECRET, b"second"), (_SECRET + b"-other", b"kept"))
        kafka.append(self.name, (_SECRET, b"last"))
        wait_until(lambda: len(kafka.read(self.name)) == 2)

    def change(self, clients, number):
        wire(clients).append(self.name, (_SECRET + b"-%d" % number, b"new"))

    def read(self, clients):
        return wire(clients).read(self.name)


SAMPLES = [Topic(), CompactedTopic()]


def is_refusal(error):
    return isinstance(error, KafkaError) and error.code in _REFUSALS


@contextmanager
def eavesdrop(clients):
    heard = []
    yield heard
    for sample in SAMPLES:
        with suppress(KafkaError):
            heard.append(repr(sample.read(clients)).encode())
        heard.append(wire(clients).fetch(sample.name, 3, max_wait_ms=1)["records"])
