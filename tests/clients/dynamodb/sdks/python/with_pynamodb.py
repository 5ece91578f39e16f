"""Keeps orders through PynamoDB's models, which define their own table. Argument: endpoint."""

import sys
from datetime import timedelta

from pynamodb import attributes
from pynamodb.connection import Connection
from pynamodb.exceptions import PutError, TransactWriteError
from pynamodb.indexes import AllProjection, GlobalSecondaryIndex
from pynamodb.models import Model
from pynamodb.transactions import TransactGet, TransactWrite

URL = sys.argv[1]


class ByStage(GlobalSecondaryIndex):
    class Meta:
        index_name = "by_stage"
        projection = AllProjection()

    stage = attributes.UnicodeAttribute(hash_key=True)
    id = attributes.NumberAttribute(range_key=True)


class Order(Model):
    class Meta:
        table_name = "pynamodb"
        host = URL
        billing_mode = "PAY_PER_REQUEST"

    customer = attributes.UnicodeAttribute(hash_key=True)
    id = attributes.NumberAttribute(range_key=True)
    stage = attributes.UnicodeAttribute(null=True)
    price = attributes.NumberAttribute(default=0)
    tags = attributes.UnicodeSetAttribute(null=True)
    label = attributes.BinaryAttribute(null=True, legacy_encoding=False)
    expires = attributes.TTLAttribute(null=True)
    version = attributes.VersionAttribute()
    by_stage = ByStage()


def refusal(kind, call):
    try:
        call()
    except kind as error:
        return error
    raise AssertionError("the request was accepted")


assert not Order.exists()
Order.create_table(wait=True)
assert Order.exists()
print("table")

order = Order("ana", 0, price=9.5, tags={"a"}, label=b"\xff", expires=timedelta(days=1))
order.save()
stale = Order.get("ana", 0)
order.update(actions=[Order.price.set(Order.price + 1), Order.tags.add({"b"})])
order.refresh()
assert (order.price, order.tags, order.label, order.version) == (10.5, {"a", "b"}, b"\xff", 2)
print("items")

assert refusal(PutError, stale.save).cause_response_code == "ConditionalCheckFailedException"
print("condition")

with Order.batch_write() as batch:
    for number in range(1, 31):
        batch.save(Order("ana", number, stage="open" if number % 2 else "paid"))
found = Order.batch_get([("ana", 1), ("ana", 30), ("ana", 99)])
assert sorted(each.id for each in found) == [1, 30]
print("batch")

assert [each.id for each in Order.query("ana", page_size=10)] == list(range(31))
head = Order.scan(limit=4, page_size=3)
assert [each.id for each in head] == [0, 1, 2, 3]
assert next(Order.scan(last_evaluated_key=head.last_evaluated_key)).id == 4
print("pages")

paid = Order.by_stage.query("paid", Order.id < 7, scan_index_forward=False, page_size=2)
assert [each.id for each in paid] == [6, 4, 2]
assert Order.by_stage.count("open") == 15
print("index")


def place_order():
    with TransactWrite(connection=Connection(host=URL)) as transaction:
        transaction.save(Order("bia", 1), condition=Order.id.does_not_exist())
        transaction.update(order, actions=[Order.price.add(1)])


place_order()
error = refusal(TransactWriteError, place_order)
assert [each and each.code for each in error.cancellation_reasons] == [
    "ConditionalCheckFailed",
    None,
]
with TransactGet(connection=Connection(host=URL)) as reads:
    futures = [reads.get(Order, "ana", 0), reads.get(Order, "bia", 1)]
assert [future.get().price for future in futures] == [11.5, 0]
print("transaction")

Order.delete_table(wait=True)
assert not Order.exists()
print("deletion")
