"""A shop's customers, orders and sales in one DynamoDB table. Nothing here is specific to Anel."""

import random
from collections.abc import Iterator, Mapping
from typing import Any

from boto3.dynamodb.conditions import Key

Item = dict[str, Any]

TABLE = "shop"
SALES_SHARDS = 4


def key_schema(partition: str, sort: str) -> list[Item]:
    return [
        {"AttributeName": partition, "KeyType": "HASH"},
        {"AttributeName": sort, "KeyType": "RANGE"},
    ]


def create_table(dynamodb: Any) -> None:
    """Create the table. Its keys have generic names, since each kind of item uses them its way."""
    indexes = {"gsi1": ("gsi1pk", "gsi1sk"), "unshipped": ("warehouse", "placed")}
    keys = ("pk", "sk", *indexes["gsi1"], *indexes["unshipped"])
    dynamodb.create_table(
        TableName=TABLE,
        KeySchema=key_schema("pk", "sk"),
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in keys],
        GlobalSecondaryIndexes=[
            {
                "IndexName": name,
                "KeySchema": key_schema(*key),
                "Projection": {"ProjectionType": "ALL"},
            }
            for name, key in indexes.items()
        ],
        BillingMode="PAY_PER_REQUEST",
    ).wait_until_exists()


class Shop:
    """One method for each access pattern; `dynamodb` is a boto3 resource."""

    def __init__(self, dynamodb: Any) -> None:
        self._table = dynamodb.Table(TABLE)

    def add_customer(self, customer: str, email: str) -> None:
        key = {"pk": f"CUSTOMER#{customer}", "sk": "PROFILE"}
        self._table.put_item(Item={**key, "gsi1pk": f"EMAIL#{email}", "gsi1sk": key["pk"]})

    def place_order(
        self, number: int, customer: str, day: str, warehouse: str, products: Mapping[str, int]
    ) -> None:
        """Store an order with its lines and count its sales, in one transaction."""
        order = f"ORDER#{number}"
        header = {"pk": order, "sk": "ORDER", "gsi1pk": f"CUSTOMER#{customer}", "gsi1sk": day}
        header |= {"warehouse": warehouse, "placed": day}
        actions = [_action("Put", Item=header, ConditionExpression="attribute_not_exists(pk)")]
        for name, quantity in products.items():
            # Adjacency list: a line is an edge, stored under its order and indexed by its product.
            product = f"PRODUCT#{name}"
            line = {"pk": order, "sk": product, "gsi1pk": product, "gsi1sk": order}
            actions.append(_action("Put", Item={**line, "quantity": quantity}))
            # Write sharding: a best seller's counter is spread over several partitions.
            actions.append(
                _action(
                    "Update",
                    Key=_sales_key(name, random.randrange(SALES_SHARDS)),
                    UpdateExpression="ADD sold :quantity",
                    ExpressionAttributeValues={":quantity": quantity},
                )
            )
        self._table.meta.client.transact_write_items(TransactItems=actions)

    def ship(self, number: int) -> None:
        """Sparse index: an order without a `warehouse` is not in the index `unshipped`."""
        update = _action(
            "Update",
            Key={"pk": f"ORDER#{number}", "sk": "ORDER"},
            UpdateExpression="REMOVE warehouse",
            ConditionExpression="attribute_exists(warehouse)",
        )
        # Unlike UpdateItem, a transaction has a token, so boto3's retry does not fail the condition.
        self._table.meta.client.transact_write_items(TransactItems=[update])

    def products_in(self, number: int) -> list[str]:
        lines = Key("pk").eq(f"ORDER#{number}") & Key("sk").begins_with("PRODUCT#")
        return [line["sk"] for line in self._query(lines)]

    # Overloaded index: `gsi1` answers three questions, one for each kind of item.

    def orders_with(self, product: str) -> list[str]:
        return self._look_up(f"PRODUCT#{product}")

    def orders_of(self, customer: str) -> list[str]:
        """List a customer's orders, the newest first."""
        return self._look_up(f"CUSTOMER#{customer}", ScanIndexForward=False)

    def customers_with(self, email: str) -> list[str]:
        return self._look_up(f"EMAIL#{email}")

    def unshipped(self, warehouse: str) -> list[str]:
        """List the orders that wait at a warehouse, the oldest first."""
        orders = self._query(Key("warehouse").eq(warehouse), IndexName="unshipped")
        return [order["pk"] for order in orders]

    def sold(self, product: str) -> int:
        """Add up the shards of a product's counter: cheaper writes cost more reads."""
        keys = [_sales_key(product, shard) for shard in range(SALES_SHARDS)]
        shards = [self._table.get_item(Key=key).get("Item") for key in keys]
        return sum(int(shard["sold"]) for shard in shards if shard)

    def _look_up(self, gsi1pk: str, **options: Any) -> list[str]:
        items = self._query(Key("gsi1pk").eq(gsi1pk), IndexName="gsi1", **options)
        return [item["pk"] for item in items]

    def _query(self, condition: Any, **options: Any) -> Iterator[Item]:
        while True:
            page = self._table.query(KeyConditionExpression=condition, **options)
            yield from page["Items"]
            if "LastEvaluatedKey" not in page:
                return
            options["ExclusiveStartKey"] = page["LastEvaluatedKey"]


def _action(kind: str, **parameters: Any) -> Item:
    return {kind: {"TableName": TABLE, **parameters}}


def _sales_key(product: str, shard: int) -> Item:
    return {"pk": f"SALES#{product}#{shard}", "sk": "SALES"}
