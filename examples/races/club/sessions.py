"""Sessions that each visit prolongs."""

import json
import time
from uuid import uuid4


async def log_in(redis, user):
    session = uuid4().hex
    await redis.set(f"session:{session}", json.dumps({"user": user}), ex=1800)
    return session


async def visit(redis, session):
    stored = await redis.get(f"session:{session}")
    if stored is None:
        return None
    data = json.loads(stored) | {"seen": time.time()}
    await redis.set(f"session:{session}", json.dumps(data), ex=1800)
    return data["user"]


async def log_out(redis, session):
    await redis.delete(f"session:{session}")
