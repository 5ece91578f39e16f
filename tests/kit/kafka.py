"""A Kafka client that sends exactly the requests it is told to, to one broker, and never retries.

It uses the door's own layouts, which `tests/unit/doors/kafka/test_codec.py` holds against `kio`.
"""

import select
import socket
import struct
import subprocess
from itertools import count

from anel.doors.kafka.apis.configs import INCREMENTAL_ALTER_CONFIGS, TOPIC
from anel.doors.kafka.apis.fetch import FETCH
from anel.doors.kafka.apis.metadata import METADATA
from anel.doors.kafka.apis.offsets import DELETE_RECORDS, LIST_OFFSETS
from anel.doors.kafka.apis.produce import PRODUCE
from anel.doors.kafka.apis.sasl import SASL_AUTHENTICATE, SASL_HANDSHAKE
from anel.doors.kafka.apis.topics import CREATE_TOPICS, DELETE_TOPICS
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.logs import batches, records
from anel.doors.kafka.logs.records import Record
from tests.process.kit.waiting import wait_until

TIMEOUT_S = 60
_names = count()


def kcat(bootstrap, *arguments, text=""):
    command = ["kcat", "-q", "-b", bootstrap, *arguments]
    return subprocess.run(
        command, input=text, capture_output=True, text=True, check=True, timeout=TIMEOUT_S
    ).stdout


def batch(*items, time_ms=1_000, producer=(-1, -1, -1), attributes=0):
    """Return a batch of values or (key, value) pairs; `producer` is id, epoch and sequence."""
    pairs = [item if isinstance(item, tuple) else (None, item) for item in items]
    header = batches.Header(
        attributes=attributes,
        last_offset_delta=len(pairs) - 1,
        **dict(zip(("producer_id", "producer_epoch", "base_sequence"), producer, strict=True)),
    )
    return records.pack(header, [Record(n, time_ms + n, *pair) for n, pair in enumerate(pairs)])


def records_in(data):
    """Return the records of a fetched partition, without control records."""
    return [
        record
        for header, each in batches.split(data)
        if not header.attributes & batches.CONTROL
        for record in records.unpack(each)
    ]


def checked(answer):
    """Return a part of a response, or raise its error."""
    if answer["error_code"]:
        raise KafkaError(answer["error_code"], answer.get("error_message"))
    return answer


def with_retries(attempt):
    """Repeat requests that may time out on a busy machine, with the timeouts that users have."""

    def tried():
        try:
            return attempt()
        except KafkaError as error:
            if error.code not in (Code.REQUEST_TIMED_OUT, Code.NOT_LEADER_OR_FOLLOWER):
                raise
            return None

    return wait_until(tried)


def request_frame(api, version, request, correlation_id=1):
    header = struct.pack(">hhih4s", api.key, version, correlation_id, 4, b"test")
    tags = b"\0" * (version >= api.flexible)
    body = b"".join((header, tags, *api.request.encode(version, request)))
    return struct.pack(">i", len(body)) + body


def draw_message(fields, version, chance, choose=lambda field: None):
    """Return a random message of a layout; `choose` may return the value of a field instead."""

    def value(field):
        if field.members:
            return draw_message(field.members, version, chance, choose)
        if (chosen := choose(field)) is not None:
            return chosen
        if field.kind == "string":
            return "é" * chance.choice((0, 1, 70))
        if field.kind in ("bytes", "uuid"):
            return chance.randbytes(16 if field.kind == "uuid" else chance.choice((0, 200)))
        if field.kind == "bool":
            return chance.random() < 0.5
        return chance.randrange(1, 100) * (1_000 if field.kind == "int64" else 1)

    def whole(field):
        if field.is_nullable and chance.random() < 0.3:
            return None
        count = chance.choice((0, 1, 1, 2))
        return [value(field) for _ in range(count)] if field.is_array else value(field)

    return {field.name: whole(field) for field in fields if version in field.versions}


def on_partition(topic, index=0, **fields):
    return [{"name": topic, "partitions": [{"index": index, **fields}]}]


def first_partition(response):
    return response["topics"][0]["partitions"][0]


class Wire:
    """One connection. Requests use `Api.usual_version`, unless they are given another."""

    def __init__(self, address, login=None):
        assert address[0] == "127.0.0.1"
        self.socket = socket.create_connection(address, timeout=TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._ids = count(1)
        if login:
            try:
                checked(self.ask(SASL_HANDSHAKE, mechanism="PLAIN"))
                checked(self.ask(SASL_AUTHENTICATE, token="\0".join(("", *login)).encode()))
            except BaseException:
                self.close()
                raise

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.socket.close()

    def is_hung_up(self):
        """Say whether the broker has closed the connection; no response may be outstanding."""
        watch = select.poll()
        watch.register(self.socket, select.POLLRDHUP)
        return bool(watch.poll(0))

    def send(self, api, version=None, /, **request):
        """Send a request; return the function that waits for its response."""
        version = api.usual_version if version is None else version
        correlation_id = next(self._ids)
        self.socket.sendall(request_frame(api, version, request, correlation_id))

        def receive():
            frame = self.read_frame()
            assert struct.unpack_from(">i", frame) == (correlation_id,)
            has_tags = version >= api.flexible and api.name != "ApiVersions"
            return api.response.decode(version, frame, 4 + has_tags)

        return receive

    def ask(self, api, version=None, /, **request):
        return self.send(api, version, **request)()

    def read_frame(self):
        return self._read(int.from_bytes(self._read(4), "big"))

    def _read(self, size):
        data = bytearray()
        while len(data) < size:
            piece = self.socket.recv(min(size - len(data), 1 << 20))
            if not piece:
                raise ConnectionResetError("the broker closed the connection")
            data += piece
        return bytes(data)

    def create(self, name=None, partitions=1, **settings):
        """Create a topic and return its name; underscores in a setting stand for dots."""
        topic = {
            "name": name or f"topic-{next(_names)}",
            "wanted_partitions": partitions,
            "wanted_replication_factor": -1,
            "settings": _settings(settings),
        }
        response = self.ask(CREATE_TOPICS, topics=[topic], timeout_ms=30_000)
        return checked(response["topics"][0])["name"]

    def configure(self, topic, **settings):
        resource = {"type": TOPIC, "name": topic, "configs": _settings(settings)}
        checked(self.ask(INCREMENTAL_ALTER_CONFIGS, resources=[resource])["resources"][0])

    def delete(self, topic):
        checked(self.ask(DELETE_TOPICS, 5, topics=[topic], timeout_ms=30_000)["topics"][0])

    def describe(self, topic, *, creates=False):
        response = self.ask(
            METADATA, topics=[{"name": topic}], allow_auto_topic_creation=creates
        )
        return response["topics"][0]

    def send_produce(self, topic, data, index=0):
        topics = on_partition(topic, index, records=data)
        receive = self.send(PRODUCE, acks=-1, timeout_ms=30_000, topics=topics)
        return lambda: first_partition(receive())

    def produce(self, topic, data, index=0):
        """Return the partition's part of the response."""
        return self.send_produce(topic, data, index)()

    def append(self, topic, *items, index=0, **options):
        """Produce one batch, and return its offset."""
        return checked(self.produce(topic, batch(*items, **options), index))["base_offset"]

    def send_fetch(self, topic, offset, index=0, *, max_bytes=1 << 20, **request):
        topics = on_partition(topic, index, fetch_offset=offset, max_bytes=max_bytes)
        receive = self.send(
            FETCH, **{"min_bytes": 1, **request}, max_bytes=max_bytes, topics=topics
        )
        return lambda: first_partition(receive())

    def fetch(self, topic, offset, index=0, **request):
        """Return the partition's part of the response."""
        return self.send_fetch(topic, offset, index, **request)()

    def list_offset(self, topic, timestamp, index=0, **request):
        topics = on_partition(topic, index, wanted_timestamp=timestamp)
        return first_partition(self.ask(LIST_OFFSETS, topics=topics, **request))

    def bounds(self, topic, index=0):
        return tuple(checked(self.list_offset(topic, end, index))["offset"] for end in (-2, -1))

    def delete_records(self, topic, offset, index=0):
        topics = on_partition(topic, index, offset=offset)
        return first_partition(self.ask(DELETE_RECORDS, topics=topics, timeout_ms=30_000))

    def read(self, topic, index=0):
        """Return all records of a partition."""
        offset, end = self.bounds(topic, index)
        found = []
        while offset < end:
            data = checked(self.fetch(topic, offset, index))["records"]
            found += [record for record in records_in(data) if record.offset >= offset]
            offset = max(header.last_offset for header, _ in batches.split(data)) + 1
        return found


def _settings(settings):
    return [
        {"name": name.replace("_", "."), "value": str(value)}
        for name, value in settings.items()
    ]
