"""Starts a ring with the pipeline's functions, and sends a right and a wrong order through it.

Arguments are passed on to `anel up`.
"""

import sys
import time
from pathlib import Path

import boto3

from anel.testing.aws.environment import exported, variables_for
from examples.pipeline.shop import Shop
from examples.running import expect, ring, say

FUNCTIONS = str(Path(__file__).with_name("functions.toml"))
TIMEOUT_S = 120


def show(shop: Shop, order: str, *actions: str) -> None:
    """Wait until the functions have taken these actions, and print them."""
    deadline_s = time.monotonic() + TIMEOUT_S
    while not (done := shop.actions(order)).keys() >= set(actions):
        if time.monotonic() > deadline_s:
            sys.exit(f"after {TIMEOUT_S} s, order {order} has only {done}")
        time.sleep(0.05)
    for action in actions:
        print(f"    {action}: {done[action]}", flush=True)


def main(options: list[str]) -> None:
    print(
        "Four Lambda functions accept, announce, bill and ship the orders in a DynamoDB table."
    )
    with (
        ring("--functions", FUNCTIONS, *options) as nodes,
        exported(variables_for(f"http://{nodes.nodes[0]['aws']}")),
    ):
        shop = Shop(boto3.Session())
        print("Ana uploads an order for a book.")
        shop.place("1", ["book"])
        show(shop, "1", "charge", "parcel")
        print("Bia orders a book, but a merge of her carts has brought back a lamp.")
        shop.place("2", ["book", "lamp"])
        show(shop, "2", "charge", "parcel")
        print("Bia complains. Nothing can be undone, so the shop compensates.")
        shop.complain("2", "lamp")
        show(shop, "2", "refund", "gift")
        expect(
            shop.actions("2"),
            {"charge": "75", "parcel": "book, lamp", "refund": "45", "gift": "pen"},
        )
        say(
            "Each order was charged and shipped once. The table's stream has called announce, and queues have called bill and ship. In the logs, bill@0 ran on node 0."
        )
        nodes.anel("functions")
        nodes.anel("functions", "logs")


if __name__ == "__main__":
    main(sys.argv[1:])
