"""Sends the same orders by request, queue, publish/subscribe and log, to a receiver that goes down.

Order 1 is sent while the receiver runs, order 2 while it is down, and order 3 when it is back.
Then a newcomer takes its place, and finds out which of those three it can still get.
"""

import argparse
import json
import socket
import socketserver
import sys
import threading
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from queue import SimpleQueue
from tempfile import TemporaryDirectory
from typing import Any

import boto3
import redis
from kafka import KafkaConsumer, KafkaProducer

from anel.testing import cluster
from examples.running import expect, say

DOORS = ("aws", "resp", "kafka")
TIMEOUT_S = 60
Receiver = Iterator[Callable[[], str]]  # While it runs, the function waits for the next order.

PLOT = (
    "Three orders are sent in four ways: by a direct request, SQS, Redis's publish/subscribe, and Kafka. The "
    "receiver is down while order 2 is sent, and returns for order 3. Later a new receiver joins."
)
EXPECTED = {
    "request": ("an error", "1 3", "nothing"),
    "queue": ("accepted", "1 2 3", "nothing"),
    "publish/subscribe": ("accepted", "1 3", "nothing"),
    "log": ("accepted", "1 2 3", "1 2 3"),
}
LESSON = (
    "A request needs both sides at once. A queue keeps an order until one receiver has handled it. "
    "Publish/subscribe reaches only those who listen then. A log keeps every order for every reader."
)


class Request:
    """The sender calls the receiver itself, and waits for its answer."""

    def __init__(self, stack: ExitStack) -> None:
        self._path = Path(stack.enter_context(TemporaryDirectory()), "receiver")

    def send(self, order: str) -> None:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(self._path))
            connection.sendall(f"{order}\n".encode())
            connection.recv(2)

    @contextmanager
    def receiver(self, _: str) -> Receiver:
        orders: SimpleQueue[str] = SimpleQueue()

        class Handler(socketserver.StreamRequestHandler):
            def handle(self) -> None:
                orders.put(self.rfile.readline().decode().strip())
                self.wfile.write(b"ok")

        with socketserver.UnixStreamServer(str(self._path), Handler) as server:
            threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
            yield orders.get
            server.shutdown()
        self._path.unlink()


class Queue:
    """SQS keeps each message until one receiver has deleted it."""

    def __init__(self, stack: ExitStack, address: str, name: str) -> None:
        session = boto3.Session("any", "any", region_name="us-east-1")
        sqs = session.resource("sqs", endpoint_url=f"http://{address}")
        stack.callback(sqs.meta.client.close)
        fifo = {"FifoQueue": "true", "ContentBasedDeduplication": "true"}
        self._queue = sqs.create_queue(QueueName=f"{name}.fifo", Attributes=fifo)

    def send(self, order: str) -> None:
        self._queue.send_message(MessageBody=order, MessageGroupId="orders")

    @contextmanager
    def receiver(self, _: str) -> Receiver:
        def receive() -> str:
            (message,) = self._queue.receive_messages(WaitTimeSeconds=20)
            message.delete()
            return str(message.body)

        yield receive


class PublishSubscribe:
    """Redis passes a message to those who are subscribed at that moment, and keeps nothing."""

    def __init__(self, stack: ExitStack, address: str, name: str) -> None:
        self._redis = stack.enter_context(redis.Redis.from_url(f"redis://{address}"))
        self._channel = name

    def send(self, order: str) -> None:
        self._redis.publish(self._channel, order)

    @contextmanager
    def receiver(self, _: str) -> Receiver:
        with self._redis.pubsub() as subscription:
            subscription.subscribe(self._channel)
            messages = subscription.listen()
            next(messages)  # The confirmation.
            yield lambda: next(messages)["data"].decode()


class Log:
    """Kafka keeps all records, and for each group of receivers how far it has read."""

    def __init__(self, stack: ExitStack, address: str, name: str) -> None:
        self._producer = stack.enter_context(closing(KafkaProducer(bootstrap_servers=address)))
        self._address = address
        self._topic = name
        self._producer.partitions_for(name)  # Creates the topic.

    def send(self, order: str) -> None:
        self._producer.send(self._topic, order.encode()).get(TIMEOUT_S)

    @contextmanager
    def receiver(self, name: str) -> Receiver:
        consumer = KafkaConsumer(
            self._topic,
            bootstrap_servers=self._address,
            group_id=f"{self._topic}-{name}",
            auto_offset_reset="earliest",
        )
        with closing(consumer):  # Closing commits its position.
            yield lambda: next(consumer).value.decode()


def play(style: Any) -> tuple[str, str, str]:
    """Return what the sender of order 2 is told, and the orders that each receiver gets."""

    def received_until(last: str, receiver: str) -> list[str]:
        with style.receiver(receiver) as receive:
            style.send(last)
            return list(iter(receive, last))

    got = [*received_until("1", "shop"), "1"]
    try:
        style.send("2")
        told = "accepted"
    except OSError:
        told = "an error"
    got += [*received_until("3", "shop"), "3"]
    return told, " ".join(got), " ".join(received_until("end", "newcomer")) or "nothing"


def main(arguments: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser("python -m examples.orders.styles", description=__doc__)
    parser.add_argument("--data", help="the folder of a running `anel up`; default: a new ring")
    data = parser.parse_args(arguments).data
    if not data:  # Otherwise the walk tells the story.
        say(PLOT)
        print()
    with ExitStack() as stack:
        if data:
            try:
                node = json.loads(Path(data, "ring.json").read_text())["nodes"][0]
            except OSError as error:
                sys.exit(f"there is no ring in {data}: {error.strerror}")
        else:
            first = stack.enter_context(cluster(1, store="memory")).nodes[0]
            node = {door: "{}:{}".format(*first.address(door)) for door in DOORS}
        name = f"orders-{uuid.uuid4().hex[:8]}"
        styles = {
            "request": Request(stack),
            "queue": Queue(stack, node["aws"], name),
            "publish/subscribe": PublishSubscribe(stack, node["resp"], name),
            "log": Log(stack, node["kafka"], name),
        }
        row = "{:19}{:17}{:19}{}".format
        print(row("style", "sending order 2", "the receiver gets", "a newcomer gets"))
        for title, style in styles.items():
            print(row(title, *(found := play(style))), flush=True)
            expect(found, EXPECTED[title])
    if not data:
        say(LESSON)


if __name__ == "__main__":
    main()
