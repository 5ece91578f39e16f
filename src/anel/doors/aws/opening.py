"""Opens the AWS door, and lists the services behind it."""

from collections.abc import Sequence
from functools import partial
from typing import NamedTuple, Protocol

from anel.doors.aws.door import AwsDoor
from anel.doors.aws.dynamodb import streams
from anel.doors.aws.dynamodb.deletion import TableDeleter
from anel.doors.aws.dynamodb.service import DynamoDb
from anel.doors.aws.lambdas.directory import Directory
from anel.doors.aws.lambdas.service import Lambda
from anel.doors.aws.s3.service import S3
from anel.doors.aws.service import Service
from anel.doors.aws.sns.service import Sns
from anel.doors.aws.sqs.broker import Broker
from anel.doors.aws.sqs.service import Sqs
from anel.doors.aws.sts import Sts
from anel.doors.kit.changes.watches import ShardWatches, shard_watches
from anel.doors.kit.door import Host, OpenDoor
from anel.doors.kit.http_session import HttpSession
from anel.doors.kit.objects.store import ObjectStore
from anel.doors.kit.origin import Gate
from anel.doors.kit.ring import Ring
from anel.limits import AWS_CONNECTIONS_MAX, AWS_IDLE_S_MAX


class AwsHost(Host, Protocol):
    @property
    def names(self) -> Sequence[str]:
        """The node's host names."""


class AwsSources(NamedTuple):
    """The parts of the AWS door that functions share, so that clients' writes wake them."""

    broker: Broker
    shard_watches: ShardWatches
    directory: Directory


def open_door(host: AwsHost) -> OpenDoor:
    ring = Ring(host.backend)
    broker = Broker(ring)
    directory = Directory(host.backend, host.config.functions)
    objects = ObjectStore(host.backend, host.draw)
    objects.parts.fit_downloads_to(host.config.limits.client_buffer_bytes)
    services: dict[str, Service] = {
        "DynamoDB_20120810": DynamoDb(ring),
        "DynamoDBStreams_20120810": DynamoDb(ring, streams.OPERATIONS),
        "AmazonSQS": Sqs(broker),
        "2010-03-31": Sns(broker, host.draw),
        "2011-06-15": Sts(),
        "s3": S3(objects),
        "lambda": Lambda(broker, directory),
    }
    door = AwsDoor(
        host.backend,
        services,
        objects,
        Gate(host.names),
        host.draw,
        host.activity.meter("aws"),
        host.config.aws,
    )
    host.backend.jobs.start(TableDeleter(ring))
    full = door.refusal(503, "this node has too many connections")
    return OpenDoor(
        session=partial(HttpSession, door),
        connections_max=AWS_CONNECTIONS_MAX,
        refusal=door.encode(full, keep_alive=False, with_body=True),
        idle_s_max=AWS_IDLE_S_MAX,
        serves_half_closed=True,
        admissions=(door.admission, door.uploads),
        sources=AwsSources(broker, shard_watches(host.backend), directory),
        shared=door,
    )
