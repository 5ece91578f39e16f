"""The roles, names and requests with which test_named_rights.py tries every operation."""

import json
from contextlib import closing

from botocore import xform_name
from botocore.exceptions import ClientError
from click.testing import CliRunner

from anel.cli.commands import cli
from tests.acceptance.clients import Login
from tests.kit import aws
from tests.kit.kafka import Wire

APP, NOBODY = Login("app", "app's password"), Login("nobody", "nobody's password")
# Every name and value that `APP` must not learn has FOREIGN in it. Tables' names are public.
MINE, FOREIGN, TABLE = "mine", "foreign", "hidden"
SCRATCH = "scratch-1"  # Granted by a prefix, for operations that change or delete.
OTHERS = (FOREIGN, "absent", "mine2", "min", "scratch")
KINDS = (
    "s3-bucket",
    "queue",
    "sns-topic",
    "function",
    "kafka-topic",
    "group",
    "transactional-id",
)
TABLE_TOPICS = (f"table.shop.{TABLE}", f"table.dynamodb.{TABLE}")
DENIED = "AccessDeniedException"


def role(ring, *words):
    done = CliRunner().invoke(cli, ["role", *words, "--data", str(ring.data)])
    assert done.exit_code == 0, done.output
    return done.stdout


def queue_arn(name):
    return f"arn:aws:sqs:us-east-1:000000000000:{name}"


def topic_arn(name):
    return f"arn:aws:sns:us-east-1:000000000000:{name}"


def dead_letters_to(name):
    return {
        "RedrivePolicy": json.dumps(
            {"deadLetterTargetArn": queue_arn(name), "maxReceiveCount": 1}
        )
    }


def all_clients(ring, login):
    clients = ring.clients(login=login)
    key = tuple(json.loads(role(ring, "add-key", login.name, "--json")).values())
    url = "http://{}:{}".format(*clients.address("aws"))
    for name in ("s3", "sqs", "sns", "lambda", "dynamodb", "dynamodbstreams"):
        setattr(clients, name, clients.enter_context(closing(aws.connect(url, name, key=key))))
    clients.kafka = clients.enter_context(Wire(clients.address("kafka"), login))
    return clients


def answer(client, operation, members):
    """Call an operation with those of the members that it has; return its error code or result."""
    known = client.meta.service_model.operation_model(operation).input_shape.members
    try:
        return getattr(client, xform_name(operation))(
            **{k: v for k, v in members.items() if k in known}
        )
    except ClientError as error:
        return error.response["Error"]["Code"]


def sqs_members(name):
    message = {"MessageBody": "text", "ReceiptHandle": "none", "VisibilityTimeout": 0}
    names = {"QueueUrl": name, "QueueName": name, "SourceArn": queue_arn(name)}
    return message | names | {"TaskHandle": f"1@{name}", "Tags": {"a": "b"}}


def sns_members(name):
    arns = dict.fromkeys(("TopicArn", "ResourceArn"), topic_arn(name))
    endpoint = {"Protocol": "sqs", "Endpoint": queue_arn(SCRATCH)}
    return (
        arns
        | endpoint
        | {"Name": name, "Message": "text", "SubscriptionArn": f"{topic_arn(name)}:1"}
    )


_KIND_OF_FIELD = {
    **dict.fromkeys(("topics", "topics.name", "topic_names", "resources.name"), "topic"),
    **dict.fromkeys(("group_id", "groups", "groups_names", "groups.group_id"), "group"),
    **dict.fromkeys(("transactional_id", "transactions"), "transaction"),
}


def kafka_request(fields, version, values, kinds, parent=""):
    """Fill a layout with `values`, by field or by kind; note in `kinds` which kinds it names."""
    request = {}
    for field in (each for each in fields if version in each.versions):
        kind = _KIND_OF_FIELD.get(parent + field.name)
        if field.name == "cursor":
            continue
        if field.members:
            value = kafka_request(field.members, version, values, kinds, f"{field.name}.")
        elif field.kind == "uuid" and kind is not None:
            value, kinds[kind] = values["ids"].get(values[kind], bytes(16)), None
        elif kind is not None:
            value, kinds[kind] = values[kind], None
        elif field.name in values or field.is_array:
            value = values.get(field.name, 0 if field.kind != "string" else "")
        else:
            continue
        request[field.name] = [value] if field.is_array else value
    return request


def codes_in(value):
    if isinstance(value, dict):
        return [value.get("error_code"), *codes_in(list(value.values()))]
    return (
        [code for each in value for code in codes_in(each)] if isinstance(value, list) else []
    )
