"""The objects and long logs of 0.7 outlast an upgrade, and deleting them frees their space."""

from contextlib import contextmanager
from itertools import count
from random import Random

from anel.limits import KIB, MIB
from anel.storage.folder import size_of
from tests.acceptance.old_release import RELEASE_0_7, sources
from tests.acceptance.ring import Ring
from tests.acceptance.samples import aws, kafka
from tests.kit.kafka import checked
from tests.process.kit.waiting import wait_until

NAME, SIZE = "upgraded", 512 * KIB


def body_of(number):
    return Random(number).randbytes(SIZE)


class Bytes:
    """A bucket and a log, with the objects and the records that the ring has acknowledged."""

    def __init__(self, ring):
        self.ring, self.numbers = ring, count()
        self.objects, self.records = [], {}
        with self.clients() as (s3, log):
            s3.create_bucket(Bucket=NAME)
            log.create(NAME, retention_ms=-1, segment_bytes=MIB)

    @contextmanager
    def clients(self, node=0):
        with self.ring.clients(node) as clients:
            yield aws.client(clients, "s3"), kafka.wire(clients)

    def add(self, s3, log):
        number = next(self.numbers)
        s3.put_object(Bucket=NAME, Key=str(number), Body=body_of(number))
        self.objects.append(number)
        self.records[log.append(NAME, body_of(number))] = number

    def check(self, node):
        with self.clients(node) as (s3, log):
            for number in self.objects:
                body = s3.get_object(Bucket=NAME, Key=str(number))["Body"].read()
                assert body == body_of(number)
            found = {record.offset: record.value for record in log.read(NAME)}
        assert all(found[offset] == body_of(number) for offset, number in self.records.items())

    def stored_bytes(self, suffix):
        """Return the size of one kind of file on each node."""
        stores = sorted(self.ring.data.glob("node*/store/live"))
        return [sum(map(size_of, store.rglob(f"*{suffix}"))) for store in stores]


def test_objects_and_logs_of_0_7_stay_readable_and_give_their_space_back(tmp_path):
    old = sources(tmp_path, RELEASE_0_7)
    with Ring(tmp_path / "data", 3, sources=old) as ring:
        data = Bytes(ring)
        with data.clients() as clients:
            for _ in range(40):
                data.add(*clients)
    with Ring(ring.data, 3) as ring:
        data.ring = ring
        assert data.stored_bytes(".part") == [0, 0, 0]
        for node in ring.members:
            data.check(node)
            with data.clients(node) as clients:
                data.add(*clients)
        wait_until(lambda: all(data.stored_bytes(".part")))
        assert min(data.stored_bytes(".blob")) > 80 * SIZE

        data.objects, data.records = data.objects[:40:4], {}  # Some of every old blob file.
        with data.clients() as (s3, log):
            for number in set(range(next(data.numbers))) - set(data.objects):
                s3.delete_object(Bucket=NAME, Key=str(number))
            checked(log.delete_records(NAME, log.bounds(NAME)[1]))
        wait_until(lambda: max(data.stored_bytes(".part")) < 2 * SIZE)
        ring.anel("reclaim")
        wait_until(lambda: max(data.stored_bytes(".blob")) < (len(data.objects) + 8) * SIZE)
        for node in ring.members:
            data.check(node)
