"""Event sourcing: the topic of events is the truth, and the state is only a fold over it."""

import json
from contextlib import closing
from typing import Any

from kafka import KafkaConsumer, KafkaProducer, TopicPartition

TOPIC = "order-events"
PARTITIONS = 3
TIMEOUT_S = 60
NEXT_STATES = {None: ("placed",), "placed": ("paid", "cancelled"), "paid": ("shipped",)}

Event = dict[str, Any]
State = dict[str, dict[str, str]]


def apply(state: State, event: Event) -> None:
    """Change the state by one event. The live state and a replay both use only this function."""
    order = state.setdefault(event["order"], {})
    order["state"] = event["type"]
    if event["type"] == "placed":
        order["product"] = event["product"]


def replay(servers: str, until_ms: int | None = None) -> State:
    """Rebuild the state from the log: the present one, or that of an earlier time."""
    state: State = {}
    partitions = [TopicPartition(TOPIC, index) for index in range(PARTITIONS)]
    with closing(KafkaConsumer(bootstrap_servers=servers)) as consumer:
        consumer.assign(partitions)
        consumer.seek_to_beginning()
        ends = consumer.end_offsets(partitions)
        while any(consumer.position(each) < end for each, end in ends.items()):
            for records in consumer.poll(timeout_ms=1_000).values():
                for record in records:
                    if until_ms is None or record.timestamp <= until_ms:
                        apply(state, json.loads(record.value))
    return state


class OrderBook:
    """The only writer of the topic. It starts with a replay, so a crash loses nothing."""

    def __init__(self, servers: str) -> None:
        self.state = replay(servers)
        self._producer = KafkaProducer(bootstrap_servers=servers)

    def record(self, time_ms: int, order: str, kind: str, **details: str) -> None:
        """Check an event against the state, append it, and only then apply it.

        Raises:
            ValueError: The order is in no state for that.
        """
        before = self.state.get(order, {}).get("state")
        if kind not in NEXT_STATES.get(before, ()):
            raise ValueError(f"order {order} is {before or 'unknown'}, and cannot be {kind}")
        event = {"order": order, "type": kind, **details}
        # The key keeps an order's events in one partition, and so in order.
        value, key = json.dumps(event).encode(), order.encode()
        self._producer.send(TOPIC, value, key, timestamp_ms=time_ms).get(TIMEOUT_S)
        apply(self.state, event)

    def close(self) -> None:
        self._producer.close()
