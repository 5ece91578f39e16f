"""The storms' bank (`anel.simulation.workloads.dynamodb_bank`), in one DynamoDB table.

Every audit must find a total of zero. The stream shows that each transfer is applied once for its
token, however often it was sent, and that all are strictly serializable.
"""

import time
from collections.abc import Sequence
from functools import partial

from anel.chaos.links.aws import AwsLink, is_error, retry
from anel.chaos.links.link import Failed
from anel.chaos.workloads.workload import Site, Span, Turn, Workload, as_of, insist
from anel.doors.aws.dynamodb import streams
from anel.doors.aws.shapes import Json
from anel.simulation.checkers.bank import Add, Key, Request, Result, check_bank
from anel.simulation.workloads import dynamodb_bank as bank

CLIENTS = 3  # Conflicting transfers run one at a time; on a busy machine more would time out.
ACCOUNTS = 6  # So few that any two transfers are likely to collide.
TABLES, STREAMS = "DynamoDB_20120810", "DynamoDBStreams_20120810"
_TOKEN = "ClientRequestToken"


class DynamoDbBank(Workload, bank.Customers[AwsLink]):
    """A workload of DynamoDB transfers, reads and conditional writes."""

    name = "dynamodb_bank"
    door = "aws"
    turns_per_s = 6

    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self.accounts = [f"{site.name}/p{each // 2}/{each % 2}" for each in range(ACCOUNTS)]
        self.requests = []
        self._auditor = self._own(AwsLink(site.doors))

    async def prepare(self) -> list[Turn]:
        definition = bank.table_definition(self.site.name)
        await self._insist("CreateTable", definition, "ResourceInUseException")
        links = [self._own(AwsLink(self.site.doors, each)) for each in range(CLIENTS)]
        return [partial(self.visit, self._random, link.tries) for link in links]

    async def audit(self) -> None:
        tries = self._auditor.tries()

        async def check() -> list[str]:
            """Check the history, once the stream has caught up with the table."""
            changes = await bank.read_stream(self._insist, self.site.name)
            final = (await self.read("TransactGetItems", self.accounts, tries)).seen
            ends = {key: records[-1][1] for key, records in changes.items()}
            is_behind = any(ends.get(key) != state for key, state in final.items())
            if is_behind and not sum(each.balance for each in final.values() if each):
                raise Failed("the stream has not caught up with the table")
            return check_bank(self.requests, changes, final)

        # A closed account does not show how far its stream has come, so open them all.
        await insist(partial(self.write, dict.fromkeys(self.accounts, Add(0)), tries))
        self.complain(*await insist(check))

    def as_restored(self, site: Site, backup: Span) -> Workload:
        restored = DynamoDbBank(site)
        restored.requests = [as_of(backup, each) for each in self.requests]
        return restored

    async def clean_up(self) -> None:
        table = {"TableName": self.site.name}
        await self._insist("DeleteTable", table, "ResourceNotFoundException")

    def _now_ns(self) -> int:
        return time.monotonic_ns()

    async def _send(
        self, request: Request, parameters: Json, keys: Sequence[Key], tries: Sequence[AwsLink]
    ) -> None:
        if _TOKEN in parameters:  # The ring may remember the tokens of an earlier run.
            parameters[_TOKEN] = f"{self.site.name}-{request.number}"
        target = f"{TABLES}.{request.operation}"
        expected = bank.CANCELLED if request.actions else ()
        try:
            response = await retry(tries, target, parameters, request.through, expected)
        except Failed as failure:
            if failure.is_nothing_done:
                request.result = Result.REFUSED
            raise
        request.ended_ns = self._now_ns()
        if is_error(response):
            bank.record_cancellation(request, response)
        else:
            bank.record_success(request, keys, response)
            self.acknowledged += bool(request.actions)

    async def _insist(self, operation: str, request: Json, *expected: str) -> Json:
        target = f"{STREAMS if operation in streams.OPERATIONS else TABLES}.{operation}"
        return await insist(partial(self._auditor.call, target, request, expected))
