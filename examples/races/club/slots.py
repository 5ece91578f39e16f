"""Limits how many requests of a customer are in progress at once."""

from uuid import uuid4

LIMIT = 2


async def enter(redis, customer):
    if await redis.hlen(f"active:{customer}") >= LIMIT:
        return None
    ticket = uuid4().hex
    await redis.hset(f"active:{customer}", ticket, 1)
    return ticket
