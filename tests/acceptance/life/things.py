"""The few samples that the cells hold: some of each door, and each form in which bytes are stored."""

from hashlib import sha256, shake_128

from tests.acceptance.sample import SECRET, Sample, samples
from tests.acceptance.samples.kafka import checksums, wire


class LargeValue(Sample):
    """A Redis string in a blob file. That has no parity, so damage there costs exactly this key."""

    name = "redis-large-value"
    key = f"{SECRET}:large"
    # It does not compress, so that it can be found on disk.
    value = shake_128(b"large").digest(40_000)

    def write(self, clients):
        clients.redis().set(self.key, "small at first")

    def change(self, clients, number):
        clients.redis().set(self.key, self.value + b"%d" % number)

    def read(self, clients):
        value = clients.redis().get(self.key)
        return value and (self.key, sha256(value).hexdigest())


class MovingLog(Sample):
    """The records of a Kafka log that have keys. They are rows until `move` makes them a part."""

    name = "kafka-moving-log"
    value = shake_128(b"moving").digest(70_000)

    def write(self, clients):
        wire(clients).create(self.name, retention_ms=-1)
        wire(clients).append(self.name, (SECRET.encode(), self.value))

    def change(self, clients, number):
        wire(clients).append(self.name, (SECRET.encode(), b"%d" % number))

    def move(self, clients):
        wire(clients).configure(self.name, segment_bytes=800)
        wire(clients).append(self.name, bytes(1_000))

    def read(self, clients):
        return [each for each in checksums(clients, self.name) if SECRET.encode() in each]


def _named(*names):
    by_name = {sample.name: sample for sample in samples()}
    return [by_name[name] for name in names]


CHANGING = _named("redis-list-db1", "cql-plain", "dynamodb-items")
"""Clients change these after the sound backup, and leave the others alone."""

FEW = [
    *CHANGING,
    *_named("redis-hash-db0", "cql-serial", "sqs-queues", "buckets"),
    *_named("s3-objects", "large-files", "kafka-large-appends"),
    LargeValue(),
    MovingLog(),
]

LABELS = {
    "s3-objects": "promised-objects",
    "large-files": "large-files/",
    "kafka-large-appends": "kafka-large-appends",
    LargeValue.name: LargeValue.key,
    MovingLog.name: MovingLog.name,
}
"""What a report must say to name a sample. No fault damages the others one by one."""

PART_MARKS = (SECRET.encode() * 100, b"%9d%9d" % (70_000, 70_001), b" " * 1_000)
"""Bytes that only the parts of the objects, of the large file and of the log hold."""


def files_with(mark, paths):
    """Return the files that hold some bytes, oldest first."""
    found = sorted(
        (it for it in paths if mark in it.read_bytes()), key=lambda it: it.stat().st_mtime
    )
    assert found, f"no file holds {mark[:20]}"
    return found
