"""A grant ends with its table, so that a later table of that name is not the role's to read."""

from contextlib import closing

import pytest

from anel.data.dynamodb_rows import stored_name
from anel.doors.aws.dynamodb import streams
from anel.doors.aws.dynamodb.service import DynamoDb
from anel.doors.aws.errors import AwsError
from anel.doors.aws.service import Caller
from anel.doors.kit.ring import Ring, spawn
from anel.security.permissions import keyspace_path, table_path
from anel.security.role import Role
from tests.kit import aws


@pytest.mark.parametrize("name", ["reports", "daily-reports"])
def test_neither_a_deleted_table_nor_a_new_one_has_grants(anel_aws, name):
    roles = anel_aws.ring.nodes[0].server.node.roles
    other = Role("ana").granted(table_path("dynamodb", "other"), "SELECT")
    granted = other.granted(table_path("dynamodb", stored_name(name)), "SELECT")

    def grant():
        anel_aws.ring.ask(
            0, lambda _, done: roles.change("grant", lambda: {"ana": granted}, done)
        )

    with closing(aws.connect(anel_aws.url)) as db:
        aws.create_table(db, name)
        grant()
        with aws.refused(code="ResourceInUseException"):
            aws.create_table(db, name)
        assert roles.get("ana") == granted
        db.delete_table(TableName=name)
        assert roles.get("ana") == other
        grant()  # As if the node had died between the two changes.
        aws.create_table(db, name)
        assert roles.get("ana") == other


def test_only_a_grant_on_all_tables_opens_a_deleted_tables_stream(anel_aws):
    server = anel_aws.ring.nodes[0].server
    roles, wanted = server.node.roles, {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
    with closing(aws.connect(anel_aws.url)) as db:
        aws.create_table(db, "reports", StreamSpecification=wanted)
        db.put_item(TableName="reports", Item={"p": {"S": "secret"}})
        old = db.delete_table(TableName="reports")["TableDescription"]["LatestStreamArn"]
        aws.create_table(db, "reports", StreamSpecification=wanted)
    made = {
        "all": Role("all").granted(keyspace_path("dynamodb"), "SELECT"),
        "new": Role("new").granted(table_path("dynamodb", "reports"), "SELECT"),
        "writer": Role("writer")
        .granted(keyspace_path("dynamodb"), "MODIFY")
        .granted(table_path("dynamodb", "reports"), "SELECT"),
        "none": Role("none"),
    }
    anel_aws.ring.ask(0, lambda _, done: roles.change("grant", lambda: made, done))

    def ask(role, operation, **request):
        """Return the response, or the code of the error."""

        async def handle():
            service = DynamoDb(Ring(server.running.backends[0]), streams.OPERATIONS)
            caller = Caller(roles.principal(role), "us-east-1", "localhost")
            try:
                return await service.handle(operation, request, caller)
            except AwsError as error:
                return error.code

        return anel_aws.ring.ask(0, lambda _, done: spawn(handle, done))

    (shard,) = ask("all", "DescribeStream", StreamArn=old)["StreamDescription"]["Shards"]
    start = {"StreamArn": old, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
    iterator = ask("all", "GetShardIterator", **start)
    assert len(ask("all", "GetRecords", **iterator)["Records"]) == 1
    missing, denied = "ResourceNotFoundException", "AccessDeniedException"
    for role, code in {"new": missing, "writer": denied, "none": denied}.items():
        assert ask(role, "GetShardIterator", **start) == code
        assert ask(role, "GetRecords", **iterator) == code
    assert ask("new", "DescribeStream", StreamArn=old) == missing
    assert ask("none", "ListStreams", TableName="reports") == denied
    assert len(ask("new", "ListStreams", TableName="reports")["Streams"]) == 1
    assert [len(ask(role, "ListStreams")["Streams"]) for role in made] == [2, 1, 2, 0]
