"""examples/single_table, tested as its users would test their own code."""

import re
from contextlib import closing
from pathlib import Path

import boto3
import pytest

from examples import single_table
from examples.single_table.__main__ import main
from examples.single_table.shop import TABLE, Shop, create_table
from tests.kit.aws import refused


@pytest.fixture
def dynamodb(anel_aws):
    resource = boto3.Session().resource("dynamodb", endpoint_url=anel_aws.url)
    with closing(resource.meta.client):
        create_table(resource)
        yield resource


def test_it_prints_what_its_readme_shows(capsys):
    readme = Path(single_table.__file__).with_name("README.md").read_text()
    main([])
    assert [capsys.readouterr().out] == re.findall(r"```text\n(.*?)```", readme, re.DOTALL)


def test_an_order_counts_once_even_if_its_answer_is_lost(anel_aws, dynamodb):
    shop = Shop(dynamodb)
    fault = anel_aws.fail("TransactWriteItems", after=True)
    shop.place_order(1, "ana", "2026-03-01", "north", {"book": 2})
    with refused(code="TransactionCanceledException"):
        shop.place_order(1, "bia", "2026-03-02", "north", {"book": 5})
    assert (fault.met, shop.sold("book"), shop.orders_of("bia")) == (1, 2, [])


def test_sales_are_spread_over_several_counters(dynamodb):
    shop = Shop(dynamodb)
    for number in range(20):
        shop.place_order(number, "ana", "2026-03-01", "north", {"book": 1})
    counters = [item for item in dynamodb.Table(TABLE).scan()["Items"] if item["sk"] == "SALES"]
    assert len(counters) > 1
    assert shop.sold("book") == 20


def test_an_order_is_shipped_once_even_if_the_index_lags(anel_aws, dynamodb):
    shop = Shop(dynamodb)
    shop.place_order(1, "ana", "2026-03-01", "north", {"book": 1})
    with anel_aws.stale_reads():
        shop.ship(1)
        assert shop.unshipped("north") == ["ORDER#1"]
        with refused(code="TransactionCanceledException"):
            shop.ship(1)
    assert shop.unshipped("north") == []


def test_shipping_succeeds_even_if_its_answer_is_lost(anel_aws, dynamodb):
    shop = Shop(dynamodb)
    shop.place_order(1, "ana", "2026-03-01", "north", {"book": 1})
    fault = anel_aws.fail("TransactWriteItems", after=True)
    shop.ship(1)
    assert fault.met == 1
    assert (
        "warehouse"
        not in dynamodb.Table(TABLE).get_item(
            Key={"pk": "ORDER#1", "sk": "ORDER"}, ConsistentRead=True
        )["Item"]
    )
