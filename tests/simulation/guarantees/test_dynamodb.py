"""The guarantees of DynamoDB and its streams hold for clients of different nodes."""

import asyncio
from itertools import count, product

import pytest

from tests.kit.aws import attribute_definitions
from tests.simulation.guarantees.aws import codes, outcome, succeeded
from tests.simulation.guarantees.dynamodb import (
    GLOBAL_INDEX,
    Table,
    item,
    key_of,
    number,
    where,
)
from tests.simulation.guarantees.ring import meanwhile, together, until

pytestmark = pytest.mark.sim

_STREAMED_S, _SWEPT_S = 0.25, 1.25  # The bounds of docs/reference/timers.md.
_CANCELLED = "TransactionCanceledException"


@pytest.fixture
def nodes():
    """From six nodes on, a stream has two shards."""
    return 6


async def all_records(table):
    await asyncio.sleep(_STREAMED_S)
    return [each for shard in await table.shards() for each in await table.read_on(shard, [])]


def addition(amount):
    return {
        "UpdateExpression": "ADD v :v",
        "ExpressionAttributeValues": {":v": {"N": str(amount)}},
    }


async def test_concurrent_additions_all_count_and_one_conditional_write_wins(ring):
    table = await Table(ring).create()
    for p in range(5):
        key, absent = item(p=p, s=0), {"ConditionExpression": "attribute_not_exists(p)"}
        puts = [table.PutItem(Item=key | item(v=0, by=n), **absent) for n in range(6)]
        results = await asyncio.gather(*map(outcome, puts))
        assert codes(results) == ["ConditionalCheckFailedException"] * 5 + ["OK"]
        updates = [
            table.UpdateItem(Key=key, ReturnValues="ALL_NEW", **addition(1)) for _ in range(6)
        ]
        seen = [each["Attributes"] for each in await asyncio.gather(*updates)]
        assert sorted(number(each, "v") for each in seen) == [1, 2, 3, 4, 5, 6]
        assert succeeded(results[number(seen[0], "by")])


async def test_a_table_that_is_created_again_is_new_at_every_node(ring):
    table = Table(ring)

    def put_everywhere(s):
        return together(12, lambda p: outcome(table.PutItem(Item=item(p=p, s=s))))

    for s in range(3):
        results = await together(4, lambda _: outcome(table.create()))
        assert [each for each in results if each is not table] == ["ResourceInUseException"] * 3
        assert codes(await put_everywhere(s)) == ["OK"] * 12
        streamed = [each["dynamodb"]["Keys"] for each in await all_records(table)]
        for found in (await table.items(), streamed):
            assert sorted(map(key_of, found)) == [(p, s) for p in range(12)]
        await table.DeleteTable()
        assert codes(await put_everywhere(9)) == ["ResourceNotFoundException"] * 12


async def test_no_read_shows_a_write_of_a_cancelled_transaction(ring):
    table, cancelled = await Table(ring).create(has_indexes=True), []
    await table.write_batch([item(p=p, s=0, g=0, r=0) for p in range(6)])

    async def cancel():
        first, *others = ring.random.sample(range(8), 4)
        actions = [table.action("Put", Item=item(p=p, s=0, g=0, r=1)) for p in others]
        unmet = {"Key": item(p=first, s=0), "ConditionExpression": "attribute_exists(absent)"}
        actions.append(table.action("ConditionCheck", **unmet))
        cancelled.append(await outcome(table.TransactWriteItems(TransactItems=actions)))

    async with meanwhile(3, cancel):
        for index in ({}, {"IndexName": "local"}, {"IndexName": "global"}) * 8:
            assert [number(each, "r") for each in await table.items(**index)] == [0] * 6
    assert set(cancelled) == {_CANCELLED}
    assert len(await all_records(table)) == 6


async def test_every_consistent_read_has_an_acknowledged_transaction(ring):
    table, consistent = await Table(ring).create(has_indexes=True), {"ConsistentRead": True}

    async def client(own):
        partitions = range(10 * own, 10 * own + 3)
        keys = [item(p=p, s=0) for p in partitions]

        async def query(**index):
            found = [
                table.items("Query", **consistent, **index, **where("p", p)) for p in partitions
            ]
            return [each for some in await asyncio.gather(*found) for each in some]

        async def scan(**index):
            found = await table.items(**consistent, **index)
            return [each for each in found if number(each, "g") == own]

        async def get_batch():
            found = await table.BatchGetItem(
                RequestItems={table.name: {"Keys": keys, **consistent}}
            )
            return found["Responses"][table.name]

        for n in range(6):
            actions = [table.action("Put", Item=key | item(g=own, r=n)) for key in keys]
            await table.TransactWriteItems(TransactItems=actions)
            reads = (
                query(),
                query(IndexName="local"),
                scan(),
                scan(IndexName="local"),
                get_batch(),
            )
            for found in await asyncio.gather(*reads):
                assert [number(each, "r") for each in found] == [n] * 3

    await together(3, client)


async def test_a_token_counts_once_and_refuses_other_parameters(ring):
    table = await Table(ring).create()
    await table.write_batch([item(p=p, s=0, v=0) for p in range(3)])

    def by_actions(n, amount):
        """The condition holds only before the transaction's first call."""
        update = addition(amount) | {"ConditionExpression": "v = :old"}
        update["ExpressionAttributeValues"][":old"] = {"N": str(n)}
        actions = [table.action("Update", Key=item(p=p, s=0), **update) for p in range(3)]
        return table.TransactWriteItems(TransactItems=actions, ClientRequestToken=str(n))

    def by_statements(n, amount):
        texts = [
            f"UPDATE things SET v = v + {amount} WHERE p = {p} AND s = 0" for p in range(3)
        ]
        statements = [{"Statement": each} for each in texts]
        return table.ExecuteTransaction(
            TransactStatements=statements, ClientRequestToken=str(n)
        )

    for n, call in enumerate((by_actions, by_statements) * 3):
        results = await asyncio.gather(*(outcome(call(n, 1)) for _ in range(5)))
        assert set(codes(results)) - {"TransactionInProgressException"} == {"OK"}
        await call(n, 1)
        assert await outcome(call(n, 2)) == "IdempotentParameterMismatchException"
        assert [number(each, "v") for each in await table.items()] == [n + 1] * 3
    assert len(await all_records(table)) == 3 + 6 * 3


async def test_a_token_is_forgotten_after_ten_minutes(ring):
    table = await Table(ring).create()
    actions = [table.action("Update", Key=item(p=p, s=0), **addition(1)) for p in range(2)]
    for seconds, total in ((0, 1), (9 * 60 + 45, 1), (15, 2)):
        await ring.stay_down(seconds)
        await together(
            3, lambda _: table.TransactWriteItems(TransactItems=actions, ClientRequestToken="t")
        )
        assert [number(each, "v") for each in await table.items()] == [total] * 2


async def test_each_entry_of_a_batch_is_atomic(ring):
    table, numbers = await Table(ring).create(), count()

    def version(p, n):
        """Each version has an attribute that the next few lack."""
        return item(p=p, s=0, v=n, **{f"only{n % 7}": n})

    async def write():
        n, (gone, *others) = next(numbers), ring.random.sample(range(4), 4)
        await table.write_batch([version(p, n) for p in others], [item(p=gone, s=0)])

    seen = []
    async with meanwhile(4, write):
        for _ in range(20):
            seen += await table.items()
    assert len({number(each, "v") for each in seen}) > 10
    assert all(each == version(number(each, "p"), number(each, "v")) for each in seen)


async def test_concurrent_puts_and_deletions_return_each_old_value_once(ring):
    table, key, old = await Table(ring).create(), item(p=0, s=0), {"ReturnValues": "ALL_OLD"}

    def write(n):
        return (
            table.DeleteItem(Key=key, **old)
            if n % 2
            else table.PutItem(Item=key | item(v=n), **old)
        )

    results = await together(24, write) + await together(3, lambda _: write(1))
    returned = [number(each["Attributes"], "v") for each in results if "Attributes" in each]
    assert sorted(returned) == list(range(0, 24, 2))


class Churned(Table):
    """Some items stay, and are overwritten, while others come and go between them."""

    LASTING = tuple(product(range(6), range(0, 12, 2)))

    def item_at(self, p, s):
        return item(p=p, s=s, g=p % 2, r=s % 3 * 5, v=self.ring.random.randrange(10**6))

    async def fill(self):
        await self.write_batch([self.item_at(*key) for key in self.LASTING])

    async def churn(self):
        p, s = self.ring.random.randrange(8), self.ring.random.randrange(12)
        if (p, s) in self.LASTING or self.ring.random.random() < 0.5:
            await self.PutItem(Item=self.item_at(p, s))
        else:
            await self.DeleteItem(Key=item(p=p, s=s))

    def lasting_among(self, found):
        assert len(set(map(key_of, found))) == len(found)
        return sorted(key for key in map(key_of, found) if key in self.LASTING)


async def test_the_pages_of_a_query_are_in_order_both_ways(ring):
    table = await Churned(ring).create(has_indexes=True)
    await table.fill()
    queries = [
        ("s", [3], where("p", 3)),
        ("r", [3], where("p", 3) | {"IndexName": "local"}),
        ("r", [1, 3, 5], where("g", 1) | {"IndexName": "global"}),
    ]
    async with meanwhile(3, table.churn):
        for (sort_key, partitions, query), is_forward in product(queries, (True, False)):
            found = await table.items("Query", Limit=2, ScanIndexForward=is_forward, **query)
            order = [number(each, sort_key) for each in found]
            assert order == sorted(order, reverse=not is_forward)
            assert table.lasting_among(found) == [
                k for k in table.LASTING if k[0] in partitions
            ]


async def test_the_last_key_leads_on_although_its_item_is_deleted(ring):
    table = await Churned(ring).create(has_indexes=True)
    for operation, request, size in (
        ("Query", where("p", 3), 6),
        ("Query", where("g", 1) | {"IndexName": "global"}, 18),
        ("Scan", {"IndexName": "local"}, 36),
        ("Scan", {}, 36),
        ("ExecuteStatement", {"Statement": "SELECT * FROM things WHERE p IN [4, 1]"}, 12),
    ):
        await table.fill()
        found = []
        async for page in table.pages(operation, Limit=4, **request):
            found += (keys := list(map(key_of, page["Items"])))
            await table.write_batch(deleted=[item(p=p, s=s) for p, s in keys])
        assert len(found) == len(set(found)) == size


async def test_the_segments_of_a_scan_divide_a_table_or_an_index(ring):
    table = await Churned(ring).create(has_indexes=True)
    await table.fill()
    async with meanwhile(3, table.churn):
        for index, total in product(
            ({}, {"IndexName": "local"}, {"IndexName": "global"}), (2, 7)
        ):
            scans = [
                table.items(Limit=5, Segment=n, TotalSegments=total, **index)
                for n in range(total)
            ]
            found = [each for segment in await asyncio.gather(*scans) for each in segment]
            assert table.lasting_among(found) == list(table.LASTING)


async def test_an_index_that_is_added_amid_writes_comes_to_equal_its_table(ring):
    table = await Churned(ring).create()
    await table.fill()

    async def is_active():
        (index,) = (await table.DescribeTable())["Table"]["GlobalSecondaryIndexes"]
        return index["IndexStatus"] == "ACTIVE"

    async def move_or_unlist():
        indexed = ring.random.choice(({}, item(g=2, r=ring.random.randrange(99))))
        await table.PutItem(Item=item(p=ring.random.randrange(8, 30), s=0) | indexed)

    async with meanwhile(2, table.churn, 0.01), meanwhile(2, move_or_unlist, 0.01):
        await table.UpdateTable(
            AttributeDefinitions=attribute_definitions(g="N", r="N"),
            GlobalSecondaryIndexUpdates=[{"Create": GLOBAL_INDEX}],
        )
        await until(is_active)
    indexed = sorted((each for each in await table.items() if "g" in each), key=key_of)
    assert sorted(await table.items(IndexName="global"), key=key_of) == indexed


async def test_a_reader_that_resumes_by_number_replays_writes_of_every_kind(ring):
    await asyncio.sleep(3)  # The shards are counted from the ports that gossip has told of.
    table, numbers, acknowledged = await Table(ring).create(), count(), []
    await table.UpdateTimeToLive(
        TimeToLiveSpecification={"Enabled": True, "AttributeName": "ends"}
    )
    keys = [item(p=p, s=s) for p in range(5) for s in range(2)]

    async def write():
        n, (key, other) = next(numbers), ring.random.sample(keys, 2)
        new = key | item(v=n, ends=int(ring.now() / 1_000) + ring.random.choice((-5, 500)))
        deletion = table.action("Delete", Key=other, ConditionExpression="attribute_exists(v)")
        statement = f"UPDATE things SET v = {n} WHERE p = ? AND s = ?"
        requests = (
            lambda: table.PutItem(Item=new),
            lambda: table.write_batch([new], [other]),
            lambda: table.ExecuteStatement(Statement=statement, Parameters=[*key.values()]),
            lambda: table.TransactWriteItems(
                TransactItems=[table.action("Put", Item=new), deletion]
            ),
        )
        result = await outcome(ring.random.choice(requests)())
        if isinstance(result, str):
            assert result in (_CANCELLED, "ConditionalCheckFailedException")
        else:
            acknowledged.append(n)

    shards = {shard: [] for shard in await table.shards()}

    async def read(limit=7):
        for shard, known in shards.items():
            known.extend(await table.read_on(shard, known, limit))

    async with meanwhile(4, write, 0.05), meanwhile(1, read, 0.05):
        await asyncio.sleep(2.5)
    await asyncio.sleep(_SWEPT_S + _STREAMED_S)
    await read(1_000)
    state, written = {}, []
    for records in shards.values():
        sequence = [int(each["dynamodb"]["SequenceNumber"]) for each in records]
        assert sequence == sorted(set(sequence))
        for change in (each["dynamodb"] for each in records):
            assert change.get("OldImage") == state.pop(key_of(change["Keys"]), None)
            if new := change.get("NewImage"):
                state[key_of(new)] = new
                written.append(number(new, "v"))
    assert sorted(written) == sorted(acknowledged)
    assert state == {key_of(each): each for each in await table.items()}
    assert len(shards) == 2
    everything = [each for records in shards.values() for each in records]
    assert len({each["eventID"] for each in everything}) == len(everything)
    assert any("userIdentity" in each for each in everything)


async def test_a_write_that_changes_nothing_has_no_record(ring):
    table, key = await Table(ring).create(), item(p=5, s=0)
    forms = [
        item(p="5", s=0, v="1") | {"set": {"NS": ["1", "20"]}, "map": {"M": item(a=1, b=2)}},
        item(p="5.0", s=0, v="1.0")
        | {"set": {"NS": ["2e1", "01"]}, "map": {"M": item(b=2, a=1)}},
    ]

    def transact(n):
        absent = table.action("Delete", Key=item(p=6 + n, s=0))
        return table.TransactWriteItems(
            TransactItems=[table.action("Put", Item=forms[n % 2]), absent]
        )

    await together(6, lambda n: table.PutItem(Item=forms[n % 2]))
    await together(3, lambda _: table.UpdateItem(Key=key, **addition(0)))
    await together(3, transact)
    await together(3, lambda _: table.DeleteItem(Key=key))
    assert [each["eventName"] for each in await all_records(table)] == ["INSERT", "REMOVE"]


async def test_an_iterator_at_the_latest_begins_right_after_the_newest_record(ring):
    table = await Table(ring).create()
    streams, shards = table.streams, await table.shards()

    async def other_write():
        await table.UpdateItem(Key=item(p=ring.random.randrange(9), s=1), **addition(1))

    async with meanwhile(2, other_write, 0.05):
        for p in range(8):
            starts = [
                await streams.GetShardIterator(ShardId=shard, ShardIteratorType="LATEST")
                for shard in shards
            ]
            await table.PutItem(Item=item(p=p, s=0))
            await asyncio.sleep(_STREAMED_S)
            found = [
                await streams.GetRecords(ShardIterator=it["ShardIterator"]) for it in starts
            ]
            keys = [
                key_of(each["dynamodb"]["Keys"]) for page in found for each in page["Records"]
            ]
            assert [key for key in keys if key[1] == 0] == [(p, 0)]


async def test_an_item_whose_expiry_was_removed_or_postponed_is_not_deleted(ring):
    table = await Table(ring).create()
    await table.UpdateTimeToLive(
        TimeToLiveSpecification={"Enabled": True, "AttributeName": "ends"}
    )
    ends_s = int(ring.now() / 1_000) + 2
    await table.write_batch([item(p=p, s=0, ends=ends_s) for p in range(60)])

    async def rescue(p):
        """Some come before the expiry, some while the sweep runs, and some too late."""
        await asyncio.sleep(ends_s - ring.now() / 1_000 + (p / 30 - 1) ** 3 * _SWEPT_S * 1.2)
        change = {"UpdateExpression": "REMOVE ends"}
        if p % 2:
            later = {":later": {"N": str(ends_s + 500)}}
            change = {
                "UpdateExpression": "SET ends = :later",
                "ExpressionAttributeValues": later,
            }
        present = {"Key": item(p=p, s=0), "ConditionExpression": "attribute_exists(p)"}
        return succeeded(await outcome(table.UpdateItem(**present, **change)))

    rescued = await together(60, rescue)
    await asyncio.sleep(2 * _SWEPT_S)
    assert sorted(number(each, "p") for each in await table.items()) == [
        p for p in range(60) if rescued[p]
    ]
    assert set(rescued) == {True, False}


async def test_no_two_records_share_a_number_and_those_without_a_shards_part_stay_valid(ring):
    table = await Table(ring).create()
    await together(20, lambda p: table.PutItem(Item=item(p=p, s=0)))
    records = await all_records(table)
    assert len({each["dynamodb"]["SequenceNumber"] for each in records}) == 20
    for shard in await table.shards():
        first, *rest = own = await table.read_on(shard, [])
        numbers = [int(each["dynamodb"]["SequenceNumber"]) for each in own]
        assert numbers == sorted(numbers)
        assert await table.read_on(shard, [first]) == rest
        stored = {"dynamodb": {"SequenceNumber": str(10**20 + numbers[0] % 10**17)}}
        assert await table.read_on(shard, [stored]) == rest
