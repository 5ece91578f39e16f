"""Django's and Flask's caches and socket.io at work while another node is killed again and again.

python busy_caches.py URL URL: writes through the first node, and prints the number of each round.
When its input ends it looks through the second node for all that was acknowledged.
"""

import asyncio
import select
import sys
from contextlib import suppress

import django
import socketio
from aiohttp import web
from django.conf import settings
from django.core.cache import caches
from flask import Flask
from flask_caching import Cache
from redis import RedisError

ONE, OTHER = sys.argv[1:]
BACKEND = "django.core.cache.backends.redis.RedisCache"
KEPT_S = 3_600


def flask_cache(url: str) -> Cache:
    return Cache(Flask("judge"), config={"CACHE_TYPE": "RedisCache", "CACHE_REDIS_URL": url})


async def serve(url: str) -> tuple[socketio.AsyncServer, str]:
    server = socketio.AsyncServer(client_manager=socketio.AsyncRedisManager(url))
    app = web.Application()
    server.attach(app)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    return server, f"http://127.0.0.1:{runner.addresses[0][1]}"


async def main() -> None:
    urls = {"default": ONE, "other": OTHER}
    settings.configure(
        CACHES={name: {"BACKEND": BACKEND, "LOCATION": url} for name, url in urls.items()}
    )
    django.setup()
    pairs = [(caches["default"], caches["other"]), (flask_cache(ONE), flask_cache(OTHER))]
    (sender, _), (_, address) = await serve(ONE), await serve(OTHER)
    client = socketio.AsyncClient()
    heard: list[int] = []
    client.on("news", heard.append)
    await client.connect(address)
    while not heard:  # The first ones may come before the other server listens.
        await sender.emit("news", -1)
        await asyncio.sleep(0.1)
    rounds, acknowledged = 0, []
    while not select.select([sys.stdin], [], [], 0)[0]:
        for writer, reader in pairs:
            with suppress(RedisError):  # Not acknowledged, so not owed.
                writer.set(f"key{rounds}", rounds, KEPT_S)
                acknowledged.append((reader, rounds))
        await sender.emit("news", rounds)
        await asyncio.sleep(0)
        print(rounds, flush=True)
        rounds += 1
    assert len(acknowledged) > rounds
    lost = [number for reader, number in acknowledged if reader.get(f"key{number}") != number]
    assert not lost, lost
    async with asyncio.timeout(60):
        while rounds - 1 not in heard:
            await asyncio.sleep(0.1)
    assert [number for number in heard if number >= 0] == list(range(rounds))
    await client.disconnect()
    print(
        f"{rounds} events heard, {len(acknowledged)} of {2 * rounds} writes acknowledged and found"
    )


asyncio.run(main())
