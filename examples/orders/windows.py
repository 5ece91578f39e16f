"""Stream processing by Quix Streams: how often each product was ordered in each minute.

It runs in an environment of its own (requirements.txt):  python windows.py HOST:PORT ORDERS
"""

import sys
import warnings
from datetime import UTC, datetime, timedelta
from tempfile import TemporaryDirectory
from typing import Any

with warnings.catch_warnings(record=True):  # One of its dependencies warns of another.
    from quixstreams import Application

QUIET_S = 60  # It gives up if the events stop coming for this long.


def count_by_minute(servers: str, orders: int) -> dict[tuple[int, str], int]:
    """Count the first `orders` orders of the topic, by the start of their minute and product."""
    counts: dict[tuple[int, str], int] = {}

    def note(window: dict[str, Any], product: str, *_: object) -> None:
        counts[window["start"], product] = window["value"]

    with TemporaryDirectory() as folder:
        app = Application(
            broker_address=servers,
            consumer_group="orders-by-minute",
            auto_offset_reset="earliest",
            state_dir=folder,
            loglevel="WARNING",
        )
        events = app.dataframe(app.topic("order-events"))
        placed = events.filter(lambda event: event["type"] == "placed").group_by("product")
        # Partitions are read at different speeds, so a minute stays open for late events.
        minutes = placed.tumbling_window(timedelta(minutes=1), grace_ms=timedelta(hours=1))
        minutes.count().current().update(note, metadata=True)
        app.run(count=orders, timeout=QUIET_S)
    return counts


if __name__ == "__main__":
    found = count_by_minute(sys.argv[1], int(sys.argv[2]))
    for (start_ms, product), count in sorted(found.items()):
        print(f"    {datetime.fromtimestamp(start_ms / 1000, UTC):%H:%M}  {product}  {count}")
