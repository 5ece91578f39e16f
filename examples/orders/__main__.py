"""Runs a day of orders on a ring of three that loses a node, then replays and counts the events."""

import argparse
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path

from anel.testing.local_kafka import LocalKafka
from examples.orders.order_book import PARTITIONS, TOPIC, OrderBook, State, replay

DAY_MS = 86_400_000
# The second after nine o'clock, the order, the event, and the product of a new order.
EVENTS = [
    (5, "1", "placed", "book"),
    (20, "2", "placed", "lamp"),
    (30, "1", "paid", ""),
    (45, "3", "placed", "book"),
    (70, "2", "cancelled", ""),
    (80, "4", "placed", "book"),
    (95, "1", "shipped", ""),
    (110, "3", "paid", ""),
]


def show(title: str, state: State) -> None:
    orders = (f"order {order} {state[order]['state']}" for order in sorted(state))
    print(f"{title:18}{', '.join(orders)}", flush=True)


def main(arguments: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser("python -m examples.orders", description=__doc__)
    parser.add_argument("--quix", metavar="PYTHON", help="an interpreter that has Quix Streams")
    quix = parser.parse_args(arguments).quix
    nine_ms = (int(time.time()) * 1_000 // DAY_MS - 1) * DAY_MS + 9 * 3_600_000  # Yesterday.
    print(
        "A shop appends eight events to a Kafka topic. Its state is what a replay of them gives."
    )
    with LocalKafka(nodes=3) as kafka:
        servers = kafka.bootstrap_servers
        kafka.create_topic(TOPIC, PARTITIONS, {"retention.ms": -1})
        with closing(OrderBook(servers)) as book:
            for second, order, kind, product in EVENTS:
                if second == 70:
                    print("Node 1 is killed.")
                    kafka.ring.nodes[1].kill()
                details = {"product": product} if product else {}
                book.record(nine_ms + 1_000 * second, order, kind, **details)
                print(
                    f"    09:{second // 60:02}:{second % 60:02}  order {order} {kind} {product}".rstrip()
                )
        kafka.heal()
        replayed = replay(servers)
        show("live state", book.state)
        show("replayed", replayed)
        show("before 09:01", replay(servers, until_ms=nine_ms + 60_000))
        if replayed != book.state:
            sys.exit("the replay differs from the live state")
        print("The replay equals the live state, and can stop at any time in the past.")
        if quix:
            print(
                "A stream processor, Quix Streams, counts the orders of each minute from the same topic:",
                flush=True,
            )
            windows = str(Path(__file__).with_name("windows.py"))
            command = [quix, windows, servers, str(len(book.state))]
            subprocess.run(command, check=True, process_group=0)  # After Ctrl-C, `run` ends it.


if __name__ == "__main__":
    main()
