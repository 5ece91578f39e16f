"""Under test: what the catalog of DynamoDB's tables keeps in memory."""

from anel.doors.aws.dynamodb.catalog import Catalog
from anel.doors.kit.ring import Ring
from anel.simulation.doors import backend_of
from anel.simulation.workloads.aws_sdk import Sdk
from tests.kit.ring import WholeRing

TABLE = {
    "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
}


def test_tables_that_were_dropped_are_forgotten() -> None:
    ring = WholeRing(1, replication=1, rows=0)
    sdk, catalog = Sdk(ring.ring), Catalog(Ring(backend_of(ring.node(0))))
    for name in (f"table{number}" for number in range(8)):
        sdk.succeed("CreateTable", TABLE | {"TableName": name})
        assert catalog.find(name) is not None
        sdk.succeed("DeleteTable", {"TableName": name})
    assert len(catalog._decoded) == 1
