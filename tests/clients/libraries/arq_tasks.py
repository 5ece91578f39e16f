"""arq: `arq arq_tasks.Settings`."""

import asyncio
import os
from typing import Any

import record
from arq import Retry, create_pool
from arq.connections import RedisSettings

ADDRESS = RedisSettings.from_dsn(os.environ["ANEL_URL"])
# This release expects a loop, which Python 3.14 does not create. Later ones need an old redis-py.
asyncio.set_event_loop(asyncio.new_event_loop())


async def work(_: dict[str, Any], number: int) -> None:
    try:
        record.do(number)
    except RuntimeError:
        raise Retry from None


class Settings:
    functions = (work,)
    redis_settings = ADDRESS


async def _send(number: int) -> None:
    async with await create_pool(ADDRESS) as pool:
        delay_s = record.DELAY_S if record.is_delayed(number) else None
        await pool.enqueue_job("work", number, _defer_by=delay_s)


def send(number: int) -> None:
    asyncio.run(_send(number))
