"""DynamoDB's items and indexes, through boto3."""

import json
from contextlib import contextmanager
from functools import cache

from botocore.exceptions import ClientError

from tests.kit import aws
from tests.promises.sample import SECRET, Sample


@cache
def client(clients, service="dynamodb"):
    """Return a client of the node; it signs with a new access key where a login is needed."""
    key = ("dummy", "dummy")
    if clients.needs_login:
        lines = clients.anel("role", "add-key", clients.login.name).splitlines()
        shown = dict(
            line.removeprefix("export ").split("=", 1) for line in lines if "=" in line
        )
        key = (shown["AWS_ACCESS_KEY_ID"], shown["AWS_SECRET_ACCESS_KEY"])
    host, port = clients.address("aws")
    made = aws.connect(f"http://{host}:{port}", service, key=key)
    clients.callback(made.close)
    return made


def key(number):
    return {"p": {"S": f"{SECRET}-{number % 3}"}, "s": {"N": str(number)}}


class Items(Sample):
    """Items of several partitions, one overwritten and one deleted, in a table with tags."""

    name = "dynamodb-items"
    table = "promised.items"

    def definition(self):
        return {"types": {"p": "S", "s": "N"}, "Tags": [{"Key": "kept", "Value": "yes"}]}

    def write(self, clients):
        db = client(clients)
        aws.create_table(db, self.table, **self.definition())
        aws.fill(db, self.table, [key(number) | {"g": {"S": SECRET}} for number in range(8)])
        nested = {"M": {SECRET: {"L": [{"B": b"\x00"}, {"NS": ["0.1", "2"]}]}}}
        db.put_item(TableName=self.table, Item=key(1) | {"nested": nested})
        db.delete_item(TableName=self.table, Key=key(2))

    def change(self, clients, number):
        client(clients).update_item(
            TableName=self.table,
            Key=key(0),
            UpdateExpression="SET changed = :n, g = :g",
            ExpressionAttributeValues={
                ":n": {"N": str(number)},
                ":g": {"S": f"{SECRET} {number}"},
            },
        )

    def read(self, clients):
        db = client(clients)
        items = aws.all_items(db.scan, TableName=self.table)
        arn = db.describe_table(TableName=self.table)["Table"]["TableArn"]
        return (
            items,
            [db.get_item(TableName=self.table, Key=key(n)).get("Item") for n in range(3)],
            db.list_tags_of_resource(ResourceArn=arn)["Tags"],
        )


class Indexes(Items):
    """The same items through a sparse global index and a local one."""

    name = "dynamodb-indexes"
    table = "promised.indexes"

    def definition(self):
        return {
            "types": {"p": "S", "s": "N", "g": "S"},
            "GlobalSecondaryIndexes": [aws.index("global", "g", "s")],
            "LocalSecondaryIndexes": [aws.index("local", "p", "g", "KEYS_ONLY")],
        }

    def read(self, clients):
        db = client(clients)
        return (
            aws.all_items(db.scan, TableName=self.table, IndexName="global"),
            aws.all_items(
                db.query,
                TableName=self.table,
                IndexName="local",
                KeyConditionExpression="p = :p",
                ExpressionAttributeValues={":p": key(0)["p"]},
            ),
        )


SAMPLES = [Items(), Indexes()]


def is_refusal(error):
    is_of_aws = isinstance(error, ClientError)
    return is_of_aws and error.response["Error"]["Code"] == "AccessDeniedException"


@contextmanager
def eavesdrop(clients):
    heard = []
    yield heard
    db = client(clients)
    for table in db.list_tables()["TableNames"]:
        for ask in (db.describe_table, db.scan):
            try:
                heard.append(json.dumps(ask(TableName=table), default=repr).encode())
            except ClientError as refusal:
                heard.append(repr(refusal.response).encode())
