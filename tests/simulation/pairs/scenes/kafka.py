"""Kafka's administration, producers, committed offsets and transactions."""

import re
from functools import partial

from anel.doors.kafka.logs.batches import TRANSACTIONAL
from anel.doors.kafka.opening import HANDLERS
from tests.kit.kafka import batch, on_partition, records_in, request_frame
from tests.simulation.pairs.scene import Allowed, Door, Request, Scene

DOOR = Door("kafka", errors="error_code=(?!0)")
_APIS = {handler.api.name: handler.api for handler in HANDLERS}
_SHOWN = re.compile(
    "topics|partitions|resources|configs|groups|results|records|value|error_code|.*offset"
    "|.*_watermark|aborted_transactions|producer_(id|epoch)"
)


def _brief(value):
    if isinstance(value, dict):
        return (
            "{"
            + " ".join(f"{k}={_brief(v)}" for k, v in value.items() if _SHOWN.fullmatch(k))
            + "}"
        )
    if isinstance(value, list):
        return "".join(map(_brief, value))
    if isinstance(value, bytes | memoryview):
        return str([(each.offset, each.value) for each in records_in(bytes(value))])
    return str(value)


def ask(name, version=None, **request):
    api = _APIS[name]
    version = version or api.usual_version

    def parse(data):
        if len(data) < 4 or len(data) < 4 + int.from_bytes(data[:4]):
            return None
        return _brief(api.response.decode(version, data[4:], 4 + (version >= api.flexible)))

    return Request(request_frame(api, version, request), parse)


def _produce(value, index=0):
    topics = on_partition("t", index, records=batch(value, time_ms=-1))
    return ask("Produce", acks=-1, timeout_ms=5_000, topics=topics)


def _fetch(offset, index=0, **more):
    topics = on_partition("t", index, fetch_offset=offset, max_bytes=9999)
    return ask("Fetch", max_bytes=9999, topics=topics, **more)


def _configure(name, value):
    resource = {"type": 2, "name": "t", "configs": [{"name": name, "value": value}]}
    return ask("IncrementalAlterConfigs", resources=[resource])


def _grow(count):
    topics = [{"name": "t", "count": count, "assignments": None}]
    return ask("CreatePartitions", topics=topics, timeout_ms=5_000)


def _offsets(offset):
    return [{"name": "t", "partitions": [{"partition_index": 0, "committed_offset": offset}]}]


def _commit(offset):
    return ask("OffsetCommit", group_id="g", generation_id=-1, topics=_offsets(offset))


def topics(stage):
    topic = {"name": "t", "wanted_partitions": 1, "wanted_replication_factor": -1}
    create = ask("CreateTopics", topics=[topic], timeout_ms=5_000)
    delete = ask("DeleteTopics", 5, topics=["t"], timeout_ms=5_000)
    stage.prepare(create, _produce(b"a"), _produce(b"b"), _commit(1))
    stage.loop.run(500)
    writes = {
        "produce": _produce(b"c"),
        "produce to new": _produce(b"d", 1),
        "delete": delete,
        "create": create,
        "recreate": [delete, create],
        "grow to 2": _grow(2),
        "grow to 3": _grow(3),
        "retention": _configure("retention.bytes", "99999"),
        "size": _configure("max.message.bytes", "50"),
        "trim": ask("DeleteRecords", topics=on_partition("t", offset=-1), timeout_ms=5_000),
        "commit": _commit(2),
        "delete group": ask("DeleteGroups", groups_names=["g"]),
    }
    settings = {"type": 2, "name": "t", "keys": ["retention.bytes", "max.message.bytes"]}
    probes = [
        ask("Metadata", topics=[{"name": "t"}], allow_auto_topic_creation=False),
        ask("DescribeConfigs", resources=[settings]),
        ask("OffsetFetch", groups=[{"group_id": "g", "topics": None}]),
        *(_fetch(0), _fetch(2), _produce(b"e"), _produce(b"e", 1)),
    ]
    refused = r"(?<=base_offset=-1 log_start_offset=)-?\d+"  # It depends on who has refused.
    return Scene({"fetch": _fetch(0)}, writes, probes, refused, settle_ms=100)


def transactions(stage):
    """A transaction is open in two of three partitions, and holds a group's offset."""
    topic = {"name": "t", "wanted_partitions": 3, "wanted_replication_factor": -1}
    init = ask("InitProducerId", transactional_id="x", transaction_timeout_ms=60_000)
    reply = stage.prepare(ask("CreateTopics", topics=[topic], timeout_ms=5_000), init)
    producer, epoch = map(int, re.findall(r"producer_\w+=(\d+)", reply))
    own = partial(ask, transactional_id="x", producer_id=producer, producer_epoch=epoch)

    def add(*indexes):
        return own("AddPartitionsToTxn", topics=[{"name": "t", "partitions": indexes}])

    def send(index, sequence):
        sender = producer, epoch, sequence
        records = batch(b"x", time_ms=-1, producer=sender, attributes=TRANSACTIONAL)
        topics = on_partition("t", index, records=records)
        return ask("Produce", transactional_id="x", acks=-1, timeout_ms=5_000, topics=topics)

    def hold(offset):
        return own("TxnOffsetCommit", group_id="g", topics=_offsets(offset))

    stage.prepare(
        add(0, 1), send(0, 0), send(1, 0), own("AddOffsetsToTxn", group_id="g"), hold(1)
    )
    stage.loop.run(500)
    committed = [_fetch(0, index, isolation_level=1) for index in range(3)]
    offsets = ask("OffsetFetch", groups=[{"group_id": "g", "topics": None}])
    writes = {
        "commit": own("EndTxn", committed=True),
        "abort": own("EndTxn", committed=False),
        "fence": init,
        "send": send(1, 1),
        "add partition": add(2),
        "hold offset": hold(2),
        "produce": _produce(b"p"),
    }
    probes = [*committed, offsets, send(2, 0), writes["commit"], *committed, offsets]
    allowed = [
        Allowed(
            "CONCURRENT_TRANSACTIONS asks for a retry",
            "^(commit|abort|fence) / add",
            "error_code=51",
            state=True,
        ),
        Allowed(
            "a producer that is being fenced may get INVALID_TXN_STATE",
            "^fence /",
            "error_code=48",
        ),
    ]
    reads = {"fetch": committed[0], "offsets": offsets}
    return Scene(reads, writes, probes, settle_ms=100, allowed=allowed)
