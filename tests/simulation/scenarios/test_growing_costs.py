"""Under test: operations whose work must not grow with the data beside what they touch."""

import pytest

from anel.doors.aws.dynamodb import evaluator
from anel.doors.aws.dynamodb import values as item_values
from anel.simulation.workloads.aws_sdk import Sdk
from bench.counting import TABLE, Lines
from tests.kit.redis_doors import Doors
from tests.kit.shop import Shop

KEYSPACE = (
    "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
)


def lines_of(operation, *parts):
    """Count the lines that a second run executes in the files whose paths have one of `parts`."""
    operation()
    with (lines := Lines()).counting(by_function=True):
        operation()
    return sum(
        count
        for code, count in lines.by_function.items()
        if any(part in code.co_filename for part in parts)
    )


def with_collections(size):
    """The row has no liveness marker, so only its elements keep it alive."""
    shop = Shop(1)
    shop.ask(KEYSPACE)
    shop.ask("CREATE TABLE k.t (p int PRIMARY KEY, m map<int, int>, e set<int>)")
    numbers = range(0, 2 * size, 2)
    pairs, members = ", ".join(f"{n}: {n}" for n in numbers), ", ".join(map(str, numbers))
    shop.ask(f"UPDATE k.t SET m = {{{pairs}}}, e = {{{members}}} WHERE p = 0")
    return shop


@pytest.fixture(scope="module")
def shops():
    return with_collections(300), with_collections(3_000)


@pytest.mark.parametrize(
    "selection", ["m[400]", "m[401]", "e[400], m[2]", "m[400..410]", "writetime(m[400])"]
)
def test_an_element_is_read_without_the_rest_of_its_collection(shops, selection):
    few, many = (
        lines_of(
            lambda s=shop: s.ask(f"SELECT {selection} FROM k.t WHERE p = 0"), "data", "cql"
        )
        for shop in shops
    )
    assert many < 1.5 * few


def test_elements_of_a_wide_row_are_those_of_the_whole_collection():
    shop = with_collections(300)

    def read(selection):
        return shop.numbers_in(f"SELECT {selection} FROM k.t WHERE p = 0")

    shop.ask("DELETE m[400] FROM k.t WHERE p = 0")
    assert read("m[0], m[398], m[399], m[400], m[598], e[400]") == [
        0,
        398,
        None,
        None,
        598,
        400,
    ]
    assert (
        read("m[2], collection_count(m)") == read("m[2], collection_count(m[0..])") == [2, 299]
    )
    assert read("collection_count(e[100..399]), collection_count(e[500..])") == [150, 50]
    shop.ask("DELETE m FROM k.t WHERE p = 0")
    assert read("m[398]") == [None]
    shop.ask("DELETE e FROM k.t WHERE p = 0")
    assert read("m[398]") == []


def item_costs(size):
    sdk, key = Sdk(Shop(1).ring), {"k": {"S": "a"}}
    sdk.succeed("CreateTable", TABLE)
    maps = {"L": [{"M": {"n": {"N": str(n)}}} for n in range(size)]}
    sdk.succeed(
        "PutItem", {"TableName": "items", "Item": key | {"n": {"N": "0"}, "maps": maps}}
    )
    values = {"ExpressionAttributeValues": {":one": {"N": "1"}}}
    requests = {
        "UpdateItem": {"Key": key, "UpdateExpression": "ADD n :one", **values},
        "GetItem": {"Key": key, "ProjectionExpression": "n"},
        "Scan": {"FilterExpression": "n < :one", **values},
    }
    decoded = []

    def watched(decode):
        return lambda json: decoded.append(len(json)) or decode(json)

    costs = {}
    with pytest.MonkeyPatch.context() as patch:
        for module in (evaluator, item_values):
            patch.setattr(module, "decode_item", watched(module.decode_item))
        for operation, request in requests.items():
            decoded.clear()
            sdk.succeed(operation, {"TableName": "items", **request})
            costs[operation] = sum(decoded)
    return costs


def test_dynamodb_decodes_only_the_attributes_that_a_request_uses():
    few, many = item_costs(30), item_costs(3_000)
    assert few == many
    assert all(few.values())


def test_a_sparse_sketch_is_changed_and_counted_without_a_loop_over_its_elements():
    ring, costs = Doors(), []
    for size in (100, 1_000):
        ring.ask(0, ["PFADD", size, *range(size)])
        commands = f"PFADD {size} new", f"PFCOUNT {size}"
        costs.append(lines_of(lambda c=commands: ring.ask(0, *c), "hyperloglog"))
    assert costs[1] < 1.5 * costs[0]


def test_a_scan_for_one_key_among_many_needs_few_requests():
    ring = Doors()
    ring.ask(0, ["MSET", "wanted", 1, *(word for n in range(1_000) for word in (f"k{n}", 1))])
    cursor, found, requests = "0", [], 0
    while not requests or cursor != "0":
        cursor, keys = ring.ask(0, f"SCAN {cursor} MATCH *ant?d")
        found, requests = found + keys, requests + 1
    assert found == ["wanted"]
    assert requests <= 4
