"""taskiq: `taskiq worker taskiq_tasks:broker`, and `taskiq scheduler` for those with a countdown."""

import asyncio
import os
from datetime import UTC, datetime, timedelta
from functools import cache

import record
from taskiq import SimpleRetryMiddleware, TaskiqScheduler
from taskiq_redis import ListRedisScheduleSource, RedisAsyncResultBackend, RedisStreamBroker

URL = os.environ["ANEL_URL"]

broker = (
    RedisStreamBroker(URL)
    .with_result_backend(RedisAsyncResultBackend(URL))
    .with_middlewares(SimpleRetryMiddleware(default_retry_count=3))
)
if record.REDELIVERY_S:
    broker.idle_timeout = record.REDELIVERY_S * 1000
    broker.unacknowledged_lock_timeout = 10  # Else the lock of a dead worker stays.
schedules = ListRedisScheduleSource(URL)
scheduler = TaskiqScheduler(broker, [schedules])


@broker.task(retry_on_error=True)
async def work(number: int) -> None:
    record.do(number)


async def _send(number: int) -> None:
    if record.is_delayed(number):
        at = datetime.now(UTC) + timedelta(seconds=record.DELAY_S)
        await work.schedule_by_time(schedules, at, number)
    else:
        await work.kiq(number)


@cache
def loop() -> asyncio.AbstractEventLoop:
    """Return the sender's event loop, with a broker that has made its group of consumers."""
    made = asyncio.new_event_loop()
    made.run_until_complete(broker.startup())
    return made


def send(number: int) -> None:
    loop().run_until_complete(_send(number))
