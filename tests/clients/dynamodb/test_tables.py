"""Operations on tables through boto3, and the same tables through CQL."""

import json
from contextlib import closing
from decimal import Decimal
from uuid import UUID

import pytest
from cassandra import InvalidRequest

from tests.clients.kit import cql_target
from tests.kit import aws
from tests.kit.aws import refused

KEY = {"p": {"S": "k"}}


def test_a_new_table_is_active_at_once_on_every_node(db, other_db):
    created = db.create_table(**aws.definition("my.long-name" * 9))["TableDescription"]
    described = other_db.describe_table(TableName=created["TableArn"])["Table"]
    assert described == created
    assert described["TableStatus"] == described["WarmThroughput"]["Status"] == "ACTIVE"
    with refused("Table already exists", "ResourceInUseException"):
        aws.create_table(other_db, created["TableName"])


def test_a_table_that_is_created_again_is_empty(db, table):
    db.put_item(TableName=table, Item=KEY)
    assert db.delete_table(TableName=table)["TableDescription"]["TableStatus"] == "DELETING"
    with refused(f"Table: {table} not found", "ResourceNotFoundException"):
        db.describe_table(TableName=table)
    aws.create_table(db, table)
    assert db.scan(TableName=table)["Items"] == []


def test_tables_are_listed_in_order_page_by_page(db):
    names = [aws.create_table(db, f"zz{separator}listed") for separator in "-._"]
    found = db.get_paginator("list_tables").paginate(
        PaginationConfig={"PageSize": 2}, ExclusiveStartTableName="zz-"
    )
    assert [page["TableNames"] for page in found] == [names[:2], names[2:]]


def test_settings_and_tags_can_be_changed(db, other_db):
    name = aws.create_table(
        db, DeletionProtectionEnabled=True, Tags=[{"Key": "a", "Value": ""}]
    )
    with refused("protected against deletion"):
        db.delete_table(TableName=name)
    with refused("must both be specified when BillingMode is PROVISIONED"):
        db.update_table(TableName=name, BillingMode="PROVISIONED")
    units = {"ReadCapacityUnits": 3, "WriteCapacityUnits": 4}
    db.update_table(
        TableName=name,
        BillingMode="PROVISIONED",
        ProvisionedThroughput=units,
        DeletionProtectionEnabled=False,
    )
    described = other_db.describe_table(TableName=name)["Table"]
    assert described["ProvisionedThroughput"] == units | {"NumberOfDecreasesToday": 0}
    arn = described["TableArn"]
    db.tag_resource(ResourceArn=arn, Tags=[{"Key": "b", "Value": "2"}])
    db.untag_resource(ResourceArn=arn, TagKeys=["a"])
    assert other_db.list_tags_of_resource(ResourceArn=arn)["Tags"] == [
        {"Key": "b", "Value": "2"}
    ]
    db.delete_table(TableName=name)


def test_what_terraform_asks_is_answered(db, url, table):
    ttl = db.describe_time_to_live(TableName=table)["TimeToLiveDescription"]
    backups = db.describe_continuous_backups(TableName=table)["ContinuousBackupsDescription"]
    assert ttl["TimeToLiveStatus"] == backups["ContinuousBackupsStatus"] == "DISABLED"
    with closing(aws.connect(url, "sts")) as sts:
        assert sts.get_caller_identity()["Account"] == "000000000000"
        with refused("GetSessionToken is not supported", "InvalidAction"):
            sts.get_session_token()


def test_what_is_not_built_is_refused_by_name(db, table):
    with refused("'CreateBackup' is not supported", "UnknownOperationException"):
        db.create_backup(TableName=table, BackupName="backup")
    with refused("ReplicaUpdates is not supported"):
        db.update_table(TableName=table, ReplicaUpdates=[{"Create": {"RegionName": "there"}}])


def test_cql_reads_items_and_cannot_change_them(db, aws_ring):
    table = aws.create_table(db, types={"p": "N", "s": "S"})
    items = [{"p": {"N": "100"}, "s": {"S": name}} for name in ("gone", "kept")]
    for item in items:
        db.put_item(TableName=table, Item=item)
    db.delete_item(TableName=table, Key=items[0])
    with cql_target.of_ring(aws_ring).session() as session:
        session.set_keyspace("dynamodb")
        (row,) = session.execute(f"SELECT pk, sk, item FROM {table} WHERE pk = 100")
        assert (row.pk, row.sk, json.loads(row.item)) == (Decimal(100), "kept", items[1])
        for statement in (
            f"DELETE FROM {table} WHERE pk = 100",
            f"BEGIN BATCH UPDATE {table} SET item = '' WHERE pk = 1 AND sk = 'a' APPLY BATCH",
            f"ALTER TABLE dynamodb.{table} DROP item",
            f"TRUNCATE {table}",
            "DROP KEYSPACE dynamodb",
        ):
            with pytest.raises(InvalidRequest, match="CQL can only read"):
                session.execute(statement)


def test_a_description_has_the_details_that_aws_gives(db):
    created = db.create_table(**aws.definition())["TableDescription"]
    name, units = created["TableName"], {"ReadCapacityUnits": 3, "WriteCapacityUnits": 3}
    assert UUID(created["TableId"]).version == 4
    since = "LastUpdateToPayPerRequestDateTime"
    assert created["BillingModeSummary"][since] == created["CreationDateTime"]
    db.update_table(TableName=name, BillingMode="PROVISIONED", ProvisionedThroughput=units)
    with refused("throughput for the table will not change"):
        db.update_table(TableName=name, ProvisionedThroughput=units)
    again = db.update_table(TableName=name, BillingMode="PAY_PER_REQUEST")["TableDescription"]
    assert again["BillingModeSummary"][since] > created["CreationDateTime"]
    deleted = db.delete_table(TableName=name)["TableDescription"]
    assert deleted.keys().isdisjoint({"KeySchema", "AttributeDefinitions", "CreationDateTime"})


def test_requests_that_aws_refuses_are_refused(db, table):
    values = {"ExpressionAttributeValues": {":l": {"L": []}}}
    nested = "SET l = list_append(list_append(:l, :l), :l)"
    twice = aws.index("by_g", "g", projection="INCLUDE", include=["a", "a"])
    with refused("not allowed to be used this way in an expression; function: list_append"):
        db.update_item(TableName=table, Key=KEY, UpdateExpression=nested, **values)
    with refused("Attribute name is too large"):
        db.put_item(TableName=table, Item=KEY | {"é" * 2**15: {"N": "1"}})
    with refused("Duplicate attributes"):
        aws.create_table(db, types={"p": "S", "g": "S"}, GlobalSecondaryIndexes=[twice])
    with refused("The parameter 'TableName' is required"):
        db.describe_table()
    with refused("The requestItems parameter is required for BatchWriteItem"):
        db.batch_write_item(RequestItems={})
    with refused("Value at 'Limit' failed"):
        db.query(TableName=table, Limit=0)
