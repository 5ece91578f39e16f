"""The DynamoDB API: finds a request's operation, checks its shape, and runs it."""

from collections.abc import Mapping

from anel.data.dynamodb_rows import KEYSPACE
from anel.doors.aws.dynamodb import time_to_live
from anel.doors.aws.dynamodb.catalog import Catalog
from anel.doors.aws.dynamodb.context import Context, Operation
from anel.doors.aws.dynamodb.operations import (
    batches,
    items,
    queries,
    table_details,
    tables,
    transactions,
)
from anel.doors.aws.dynamodb.partiql import operations as partiql
from anel.doors.aws.dynamodb.statistics import Statistics
from anel.doors.aws.dynamodb.streams.relay import Relay
from anel.doors.aws.errors import AwsError, ValidationError, shown
from anel.doors.aws.service import Caller
from anel.doors.aws.shapes import Json
from anel.doors.kit.ring import Ring
from anel.errors import NotReady

# Nodes that have just started tell their release within a second.
_RELEASE_CHECKS, _RELEASE_PAUSE_MS = 40, 50

OPERATIONS: dict[str, Operation] = {
    **tables.OPERATIONS,
    **table_details.OPERATIONS,
    **items.OPERATIONS,
    **batches.OPERATIONS,
    **queries.OPERATIONS,
    **transactions.OPERATIONS,
    **partiql.OPERATIONS,
    **time_to_live.OPERATIONS,
}


class DynamoDb:
    """Serves the operations on tables and items, or with other `operations` those on streams."""

    namespace = "com.amazonaws.dynamodb.v20120810"

    def __init__(self, ring: Ring, operations: Mapping[str, Operation] = OPERATIONS) -> None:
        self._operations = operations
        self._relay = Relay(ring)
        self._ring = ring
        self.catalog = Catalog(ring)
        self._statistics = Statistics(ring)

    async def handle(self, operation: str, request: Json, caller: Caller) -> Json:
        known = self._operations.get(operation)
        if known is None:
            raise AwsError(
                "UnknownOperationException",
                f"The DynamoDB operation '{shown(operation)}' is not supported by Anel",
            )
        await self._check_ring(operation)
        known.shape.validate(request)
        return await known.run(
            Context(self._ring, self.catalog, self._statistics, self._relay, caller), request
        )

    async def _check_ring(self, operation: str) -> None:
        backend = self._ring.backend
        if not backend.uses_raft:
            raise ValidationError(
                "DynamoDB needs a ring that agrees by Raft groups, and this one uses Paxos "
                "rounds; switch it with `anel ring --use-groups`"
            )
        has_tables = backend.schema.keyspace(KEYSPACE) is not None
        if not has_tables and backend.is_recovering:  # SDKs do not retry "table not found".
            raise NotReady("the node has lost its data and is being refilled; retry")
        # Once tables exist they stay usable while a node is down and its release is unknown.
        if operation != "CreateTable" and has_tables:
            return
        for _ in range(_RELEASE_CHECKS):
            if backend.all_nodes_support("DYNAMODB"):
                return
            await self._ring.sleep(_RELEASE_PAUSE_MS)
        raise ValidationError(
            "DynamoDB is not available until all nodes run a release that has it; "
            "`anel status` shows each node's release"
        )
