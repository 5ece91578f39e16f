"""Scenes of DynamoDB."""

import re
from functools import partial

from tests.simulation.pairs.aws import TIMES, UUID, json_call, parse
from tests.simulation.pairs.scene import Allowed, Door, Scene

DOOR = Door("aws", errors="^[45]")
ddb = partial(json_call, "dynamodb", "DynamoDB_20120810")


def _item(**values):
    return {name: {"S": str(value)} for name, value in values.items()}


def _keys(*names):
    return [
        {"AttributeName": n, "KeyType": kind}
        for n, kind in zip(names, ("HASH", "RANGE"), strict=False)
    ]


def _index(name, *keys):
    return {
        "IndexName": name,
        "KeySchema": _keys(*keys),
        "Projection": {"ProjectionType": "ALL"},
    }


def _texts(names):
    return [{"AttributeName": name, "AttributeType": "S"} for name in names]


table = partial(ddb, TableName="things")
_CREATE = table(
    "CreateTable",
    KeySchema=_keys("p", "s"),
    AttributeDefinitions=_texts("psgr"),
    BillingMode="PAY_PER_REQUEST",
    GlobalSecondaryIndexes=[_index("global", "g", "r")],
    LocalSecondaryIndexes=[_index("local", "p", "r")],
)


def _set(s, p=1, **values):
    return {
        "TableName": "things",
        "Key": _item(p=p, s=s),
        "UpdateExpression": "SET " + ", ".join(f"{name} = :{name}" for name in values),
        "ExpressionAttributeValues": {f":{n}": value for n, value in _item(**values).items()},
    }


def _query(key, **more):
    values = {":k": {"S": "1"}}
    condition = {"KeyConditionExpression": f"{key} = :k", "ExpressionAttributeValues": values}
    return table("Query", ProjectionExpression="s, r", **condition, **more)


def items(stage):
    stage.prepare(_CREATE, *(ddb("UpdateItem", **_set(s, g=1, r=s)) for s in range(1, 5)))
    stage.loop.run(2_000)
    where = "WHERE p = '1' AND s = '1'"
    both = [f"SELECT r FROM things WHERE p = '{p}' AND s = '1'" for p in (1, 2)]
    updates = [{"Update": _set(1, r=7)}, {"Update": _set(1, p=2, r=7)}]
    updates[1]["Update"]["ConditionExpression"] = "attribute_not_exists(r)"
    reads = {
        "query": _query("p", ConsistentRead=True),
        "local": _query("p", IndexName="local", ConsistentRead=True),
        "global": _query("g", IndexName="global"),
        "selects": ddb(
            "ExecuteTransaction", TransactStatements=[{"Statement": s} for s in both]
        ),
    }
    statement = partial(ddb, "ExecuteStatement")
    writes = {
        "move up": ddb("UpdateItem", **_set(1, r=9), ReturnValues="ALL_OLD"),
        "move down": ddb("UpdateItem", **_set(4, r=0)),
        "ql update": statement(Statement=f"UPDATE things SET r = '8' {where} AND r = '1'"),
        "ql delete": statement(Statement=f"DELETE FROM things {where} RETURNING ALL OLD *"),
        "ql insert": statement(
            Statement="INSERT INTO things VALUE {'p': '2', 's': '1', 'r': '3'}"
        ),
        "transact": ddb("TransactWriteItems", TransactItems=updates, ClientRequestToken="t"),
    }
    stage.ask(*reads.values())
    allowed = [Allowed("an index's page is no snapshot", "^(local|global) /")]
    return Scene(
        reads, writes, [reads["selects"], reads["local"], reads["global"]], allowed=allowed
    )


def tables(stage):
    stage.prepare(_CREATE, ddb("UpdateItem", **_set(1, g=1, r=1, h=1)))
    stage.loop.run(2_000)
    arn = re.search(r'"TableArn":"(.*?)"', stage.prepare(table("DescribeTable")))[1]
    change = partial(table, "UpdateTable")
    updates = [{"Update": _set(1, r=7)}, {"Update": _set(1, p=2, r=7, h=1)}]
    stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
    expiry = {"Enabled": True, "AttributeName": "e"}
    writes = {
        "put": table("PutItem", Item=_item(p=1, s=2, r=2, h=1)),
        "put number": table("PutItem", Item=_item(p=1, s=3) | {"h": {"N": "1"}}),
        "transact": ddb("TransactWriteItems", TransactItems=updates),
        "add index": change(
            AttributeDefinitions=_texts("hr"),
            GlobalSecondaryIndexUpdates=[{"Create": _index("later", "h", "r")}],
        ),
        "drop index": change(GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "global"}}]),
        "stream": change(StreamSpecification=stream),
        "expiry": table("UpdateTimeToLive", TimeToLiveSpecification=expiry),
        "protect": change(DeletionProtectionEnabled=True),
        "tag": ddb("TagResource", ResourceArn=arn, Tags=[{"Key": "a", "Value": "1"}]),
        "recreate": [table("DeleteTable"), _CREATE],
    }
    for name, request in writes.items():  # Their descriptions need not be of one moment.
        brief = [
            r._replace(parse=_status) for r in (request if name == "recreate" else [request])
        ]
        writes[name] = brief
    probes = [_query("p"), _query("h", IndexName="later"), table("DescribeTable")]
    probes += [table("DescribeTimeToLive"), ddb("ListTagsOfResource", ResourceArn=arn)]
    reads = {"global": _query("g", IndexName="global"), "query": _query("p")}
    masked = rf'{TIMES}|{UUID}|(Count|Bytes)":\d+'
    allowed = [
        Allowed("a deletion may cause another error", "recreate|drop index", DOOR.errors)
    ]
    return Scene(reads, writes, probes, masked, settle_ms=300, allowed=allowed)


def _status(data):
    reply = parse(data)
    return reply and (reply[:3] if reply[0] == "2" else reply)
