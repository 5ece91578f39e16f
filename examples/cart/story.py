"""Dynamo's cart, without the page: both sides of a cut accept a change, and the shop unites them."""

import json
import time
from contextlib import ExitStack

from anel import Client
from anel.testing import cluster
from examples.cart.shop import Shop
from examples.running import expect, say

TIMEOUT_S = 120


def show(device: str, items: list[str], wanted: list[str]) -> None:
    print(f"    {device:10}{', '.join(items)}", flush=True)
    expect(items, wanted)


def main() -> None:
    say("Three nodes start. Ana's phone reaches node 0, and her laptop node 1.")
    with cluster(3) as ring, ExitStack() as stack:
        clients = [stack.enter_context(Client(node.url("resp"))) for node in ring.nodes[:2]]
        phone, laptop = (Shop(each.bucket("carts"), each.bucket("orders")) for each in clients)

        say("She puts a book and a pen into her cart.")
        phone.change("ana", add=["book", "pen"])
        show("laptop", laptop.cart("ana").items, ["book", "pen"])

        say(
            "The network cuts node 0 off. She removes the pen on the phone, and adds ink on the "
            "laptop. A cart must always be writable, so both sides accept."
        )
        ring.partition({0}, {1, 2})
        phone.change("ana", remove=["pen"])
        laptop.change("ana", add=["ink"])
        show("phone", phone.cart("ana").items, ["book"])
        show("laptop", laptop.cart("ana").items, ["book", "ink", "pen"])

        say("The network heals. Neither write saw the other, so the ring keeps both versions.")
        ring.heal()
        carts, deadline_s = clients[1].bucket("carts"), time.monotonic() + TIMEOUT_S
        while len(values := carts.get("ana").values) < 2 and time.monotonic() < deadline_s:
            time.sleep(0.1)
        expect(len(values), 2)
        versions = sorted(map(json.loads, values))
        show("version 1", versions[0], ["book"])
        show("version 2", versions[1], ["book", "ink", "pen"])

        say("The shop takes their union. No addition is lost, but the removed pen is back.")
        show("laptop", laptop.cart("ana").items, ["book", "ink", "pen"])
        expect(len(carts.get("ana").values), 1)
    say("That is the Dynamo paper's trade-off. To play it in a browser: make example NAME=cart")


if __name__ == "__main__":
    main()
