"""Limits how many requests of a customer are in progress at once."""

from uuid import uuid4

LIMIT = 2


async def enter(redis, customer):
    async with redis.lock(f"lock:{customer}", timeout=10, sleep=0.01):
        if await redis.hlen(f"active:{customer}") >= LIMIT:
            return None
        ticket = uuid4().hex
        await redis.hset(f"active:{customer}", ticket, 1)
        return ticket
