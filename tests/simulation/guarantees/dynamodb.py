"""A client of one DynamoDB table with a stream. All attributes are numbers."""

from tests.kit.aws import definition, index
from tests.simulation.guarantees.aws import Client, pages

GLOBAL_INDEX, LOCAL_INDEX = index("global", "g", "r"), index("local", "p", "r")


def item(**numbers):
    return {name: {"N": str(number)} for name, number in numbers.items()}


def number(found, name):
    return int(found[name]["N"])


def key_of(found):
    return number(found, "p"), number(found, "s")


def where(name, value):
    values = {":v": {"N": str(value)}}
    return {"KeyConditionExpression": f"{name} = :v", "ExpressionAttributeValues": values}


class Table(Client):
    """The table's key is `p` and `s`."""

    def __init__(self, ring, name="things"):
        super().__init__(ring, "dynamodb", TableName=name)
        self.name, self.streams = name, None

    async def create(self, *, has_indexes=False):
        more = {
            "StreamSpecification": {
                "StreamEnabled": True,
                "StreamViewType": "NEW_AND_OLD_IMAGES",
            }
        }
        if has_indexes:
            more |= {
                "GlobalSecondaryIndexes": [GLOBAL_INDEX],
                "LocalSecondaryIndexes": [LOCAL_INDEX],
            }
        types = dict.fromkeys("psgr" if has_indexes else "ps", "N")
        made = await self.CreateTable(**definition(self.name, types=types, **more))
        arn = made["TableDescription"]["LatestStreamArn"]
        self.streams = Client(self.ring, "dynamodbstreams", StreamArn=arn)
        return self

    async def write_batch(self, items=(), deleted=()):
        entries = [{"PutRequest": {"Item": each}} for each in items]
        entries += [{"DeleteRequest": {"Key": each}} for each in deleted]
        for start in range(0, len(entries), 25):
            done = await self.BatchWriteItem(
                RequestItems={self.name: entries[start : start + 25]}
            )
            assert not done["UnprocessedItems"]

    def action(self, kind, **members):
        """Return one action of a transaction."""
        return {kind: {"TableName": self.name, **members}}

    def pages(self, operation, **request):
        markers = {"ExclusiveStartKey": "LastEvaluatedKey"}
        if operation == "ExecuteStatement":
            markers = {"NextToken": "NextToken"}
        return pages(getattr(self, operation), markers, **request)

    async def items(self, operation="Scan", **request):
        return [it async for page in self.pages(operation, **request) for it in page["Items"]]

    async def shards(self):
        described = (await self.streams.DescribeStream())["StreamDescription"]
        return [each["ShardId"] for each in described["Shards"]]

    async def read_on(self, shard, known, limit=1_000):
        """Return the records of a shard that follow the known ones, by a new iterator."""
        start = {"ShardIteratorType": "TRIM_HORIZON"}
        if known:
            last = known[-1]["dynamodb"]["SequenceNumber"]
            start = {"ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": last}
        iterator = (await self.streams.GetShardIterator(ShardId=shard, **start))[
            "ShardIterator"
        ]
        return (await self.streams.GetRecords(ShardIterator=iterator, Limit=limit))["Records"]
