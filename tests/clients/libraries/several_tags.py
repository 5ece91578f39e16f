"""Libraries whose scripts and transactions use keys of several hash tags, as judges.

python several_tags.py URL URL: two nodes of a ring; each step is named as it ends.
"""

import asyncio
import sys
from concurrent.futures import ThreadPoolExecutor

import django
import redis_lock
from channels_redis.core import RedisChannelLayer
from channels_redis.pubsub import RedisPubSubChannelLayer
from django.conf import settings
from django.db import connection
from django.test.utils import CaptureQueriesContext
from redis import Redis

ONE, OTHER = sys.argv[1:]


def cacheops() -> None:
    """Cache queries, and see them invalidated by a save, by model and altogether."""
    settings.configure(
        INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth", "cacheops"],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
        CACHEOPS_REDIS=ONE,
        CACHEOPS={"auth.*": {"ops": "all", "timeout": 600, "lock": True}},
    )
    django.setup()
    from cacheops import invalidate_all, invalidate_model
    from django.contrib.auth.models import Group
    from django.core.management import call_command

    def names() -> tuple[list[str], int]:
        with CaptureQueriesContext(connection) as queries:
            return [group.name for group in Group.objects.order_by("name")], len(queries)

    call_command("migrate", verbosity=0)
    group = Group.objects.create(name="a")
    assert [names(), names()] == [(["a"], 1), (["a"], 0)]
    group.name = "b"
    group.save()
    assert [names(), names()] == [(["b"], 1), (["b"], 0)]
    invalidate_model(Group)
    assert [names(), names()] == [(["b"], 1), (["b"], 0)]
    invalidate_all()
    assert names() == (["b"], 1)


def channels() -> None:
    """Send to a group from one node, and receive in order at another."""

    def subscribers() -> int:
        with Redis.from_url(ONE) as client:
            return client.pubsub_numsub("asgi__group__room")[0][1]

    async def chat(kind: type[RedisChannelLayer | RedisPubSubChannelLayer]) -> None:
        sender, *receivers = (kind(hosts=[url]) for url in (ONE, ONE, OTHER))
        members = [(layer, await layer.new_channel()) for layer in receivers]
        for layer, name in members:
            await layer.group_add("room", name)
        while kind is RedisPubSubChannelLayer and subscribers() < len(members):
            await asyncio.sleep(0.01)  # That layer does not await its subscriptions.
        for number in range(10):
            await sender.group_send("room", {"type": "say", "number": number})
        for layer, name in members:
            assert [(await layer.receive(name))["number"] for _ in range(10)] == [*range(10)]
        for layer in (sender, *receivers):
            await layer.flush()

    for kind in (RedisChannelLayer, RedisPubSubChannelLayer):
        asyncio.run(asyncio.wait_for(chat(kind), 120))


def locks() -> None:
    """Count under python-redis-lock from two nodes."""

    def count(url: str) -> None:
        client = Redis.from_url(url)
        for _ in range(10):
            with redis_lock.Lock(client, "counting", expire=60):
                client.set("count", int(client.get("count") or 0) + 1)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(count, (ONE, OTHER) * 2))
    client = Redis.from_url(ONE)
    assert client.get("count") == b"40"
    assert redis_lock.Lock(client, "left").acquire()
    redis_lock.Lock(client, "left").reset()
    assert redis_lock.Lock(client, "left").acquire(blocking=False)
    redis_lock.reset_all(client)
    assert not client.exists("lock:left")


for step in (cacheops, channels, locks):
    step()
    print(step.__name__, flush=True)
