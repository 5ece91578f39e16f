"""What dashboards list: the sizes of a broker's logs, reassignments and quotas."""

from anel.data.schema.schema import KAFKA
from anel.doors.kafka.apis.partitions import for_each_partition
from anel.doors.kafka.broker import Call, Handler
from anel.doors.kafka.codec import Api, Message
from anel.doors.kafka.errors import Code
from anel.doors.kafka.logs.commands import Describe
from anel.doors.kafka.topics.topic import Topic
from anel.limits import KAFKA_SLICE_BATCHES
from anel.security.permissions import Kind, Permission

DESCRIBE_LOG_DIRS = Api(
    35,
    "DescribeLogDirs",
    (1, 3),
    flexible=2,
    request="""
        topics []?
            name string
            partitions [int32]
    """,
    response="""
        throttle_time_ms int32
        error_code int16 3+
        directories []
            error_code int16
            path string
            topics []
                name string
                partitions []
                    index int32
                    size_bytes int64
                    offset_lag int64
                    is_future bool
    """,
)
LIST_PARTITION_REASSIGNMENTS = Api(
    46,
    "ListPartitionReassignments",
    (0, 0),
    flexible=0,
    request="""
        timeout_ms int32
        topics []?
            name string
            indexes [int32]
    """,
    response="""
        throttle_time_ms int32
        error_code int16
        error_message string?
        reassignments []
            name string
            partitions []
                index int32
                replicas [int32]
                adding_replicas [int32]
                removing_replicas [int32]
    """,
)
DESCRIBE_CLIENT_QUOTAS = Api(
    48,
    "DescribeClientQuotas",
    (0, 1),
    flexible=1,
    request="""
        components []
            entity_type string
            match_type int8
            match string?
        is_strict bool
    """,
    response="""
        throttle_time_ms int32
        error_code int16
        error_message string?
        entries []?
            entity []
                type string
                name string?
            values []
                key string
                value float64
    """,
)


async def describe_log_dirs(call: Call, request: Message) -> Message:
    """Report the logs of which this node has a replica, as one directory."""
    call.require_some(Permission.DESCRIBE, Kind.KAFKA_TOPIC, Code.CLUSTER_AUTHORIZATION_FAILED)
    broker = call.broker
    wanted = {each["name"]: set(each["partitions"]) for each in request["topics"] or ()}
    is_all = request["topics"] is None
    topics = await (broker.topics.all() if is_all else broker.topics.find(wanted))
    cluster = broker.cluster()
    held = []
    for topic in topics.values():
        if not call.may(Permission.DESCRIBE, topic.name):
            continue
        partitions = []
        for index in range(topic.partitions):
            is_wanted = is_all or index in wanted[topic.name]
            if is_wanted and cluster.own in cluster.replicas(topic.log_key(index)).all:
                partitions.append({"index": index})
            if index % KAFKA_SLICE_BATCHES == 0:
                await broker.ring.let_others_run()
        if partitions:
            held.append({"name": topic.name, "partitions": partitions})

    async def measure(topic: Topic, partition: Message) -> Message:
        reply = await broker.logs.run(topic.log_key(partition["index"]), Describe())
        return {"size_bytes": reply.checked().size_bytes}

    directory = await for_each_partition(call, {"topics": held}, Permission.DESCRIBE, measure)
    for each in directory["topics"]:  # A partition has no field for an error.
        each["partitions"] = [found for found in each["partitions"] if "size_bytes" in found]
    return {"directories": [directory | {"path": KAFKA}]}


async def list_partition_reassignments(call: Call, request: Message) -> Message:
    """List none: the ring places partitions itself."""
    return {"reassignments": []}


async def describe_client_quotas(call: Call, request: Message) -> Message:
    """List none: clients share a node by fair queueing."""
    return {"entries": []}


HANDLERS = [
    Handler(DESCRIBE_LOG_DIRS, describe_log_dirs),
    Handler(LIST_PARTITION_REASSIGNMENTS, list_partition_reassignments),
    Handler(DESCRIBE_CLIENT_QUOTAS, describe_client_quotas),
]
