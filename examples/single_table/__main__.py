"""Fills the shop's table if it is new, then asks the shop's questions or your PartiQL statements."""

import argparse
import sys
from contextlib import ExitStack, closing
from typing import Any

import boto3
from botocore.exceptions import BotoCoreError, ClientError

from anel.testing.aws.local_aws import LocalAws
from examples.single_table.shop import TABLE, Shop, create_table


def fill(shop: Shop) -> None:
    shop.add_customer("ana", "ana@example.org")
    shop.add_customer("bia", "bia@example.org")
    shop.place_order(1, "ana", "2026-03-01", "north", {"book": 1, "lamp": 1})
    shop.place_order(2, "bia", "2026-03-02", "north", {"book": 2})
    shop.place_order(3, "ana", "2026-03-05", "north", {"book": 1, "pen": 3})
    shop.ship(1)


def show_patterns(shop: Shop) -> None:
    for pattern, question, answer in (
        ("adjacency list", "What is in order 1?", shop.products_in(1)),
        ("adjacency list", "Which orders have a book?", shop.orders_with("book")),
        ("overloaded index", "What has Ana ordered?", shop.orders_of("ana")),
        ("overloaded index", "Who is bia@example.org?", shop.customers_with("bia@example.org")),
        ("sparse index", "What is left to ship?", shop.unshipped("north")),
        ("write sharding", "How many books were sold?", [shop.sold("book")]),
    ):
        print(f"{pattern:18}{question:27}{', '.join(map(str, answer))}")


def show_items(client: Any, **request: str) -> None:
    while True:
        page = client.execute_statement(**request)
        for item in page["Items"]:
            print("  ".join(f"{name}={value}" for name, value in item.items()))
        if "NextToken" not in page:
            return
        request["NextToken"] = page["NextToken"]


def main(arguments: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser("python -m examples.single_table", description=__doc__)
    parser.add_argument("--endpoint", metavar="URL", help="default: a ring of its own")
    parser.add_argument("statements", nargs="*", metavar="STATEMENT")
    options = parser.parse_args(arguments)
    with ExitStack() as stack:
        url = options.endpoint or stack.enter_context(LocalAws(nodes=3)).url
        session = boto3.Session("any", "any", region_name="us-east-1")
        dynamodb = session.resource("dynamodb", endpoint_url=url)
        client = stack.enter_context(closing(dynamodb.meta.client))
        if all(table.name != TABLE for table in dynamodb.tables.all()):
            create_table(dynamodb)
            fill(Shop(dynamodb))
        for statement in options.statements:
            show_items(client, Statement=statement)
        if not options.statements:
            show_patterns(Shop(dynamodb))


if __name__ == "__main__":
    try:
        main()
    except (BotoCoreError, ClientError) as error:
        sys.exit(str(error))
