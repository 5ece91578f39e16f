"""Caches and sessions: nobody keeps a value that a later write has replaced."""

import redis
from dogpile.cache import make_region

from tests.clients.recipes.crowd import CLIENTS
from tests.process.kit.waiting import wait_until

CHANGES = 5


def stampede_protection(crowd):
    """All ask for a missing value at once. It is computed once, and once more after a deletion."""

    def region_of(client):
        arguments = {"url": client.url, "distributed_lock": True, "thread_local_lock": False}
        return make_region().configure("dogpile.cache.redis", arguments=arguments)

    def ask(client):
        return region_of(client).get_or_create(key, lambda: client.incr(crowd.key("computed")))

    key = crowd.key("report")
    assert crowd.each(ask) == [1] * CLIENTS
    region_of(crowd.last).delete(key)
    assert crowd.each(ask) == [2] * CLIENTS


def versioned_cache(crowd):
    """A writer changes a price, and then the version in its cache key; no older one is served."""

    def shop(client):
        for _ in range(CHANGES):
            written = client.incr(price)
            client.incr(version)
            key = crowd.key(f"page:{client.get(version).decode()}")
            if (page := client.get(key)) is None:
                page = client.get(price)
                client.set(key, page, ex=3600)
            assert int(page) >= written

    price, version = crowd.key("price"), crowd.key("version")
    crowd.each(shop)


def client_side_cache(crowd):
    """Clients keep a value until the server invalidates it, and all come to see the last one."""

    def read(client):
        with redis.Redis.from_url(client.url, protocol=2).pubsub() as listener:
            listener.execute_command("CLIENT", "ID")
            reader = redis.Redis.from_url(client.url).client()
            reader.client_tracking_on(listener.parse_response())
            listener.subscribe("__redis__:invalidate")
            listener.parse_response()
            reader.get(price)
            client.incr(price)
            while int(reader.get(price)) < CLIENTS:
                wait_until(lambda: listener.get_message(timeout=1))

    price = crowd.key("price")
    crowd.each(read)


def autosave(crowd):
    """Each editor saves a draft paragraph by paragraph, corrects it, and later finds that.

    Under a flood a draft waits for so long that redis-py sends it again.
    """

    def edit(client):
        key = crowd.key(client.number)
        draft, paragraphs = client.pipeline(transaction=False), range(64 + client.number)
        for paragraph in paragraphs:
            draft.hset(key, paragraph, "draft")
        draft.execute()
        client.hset(key, mapping=dict.fromkeys(paragraphs, "final"))
        return key

    def check():
        assert [set(crowd.last.hvals(key)) for key in keys] == [{b"final"}] * len(keys)

    keys = crowd.each(edit)
    return check


def shopping_cart(crowd):
    """Everyone adds two articles to one cart, and removes the first. Sessions end by deletion."""

    def shop(client):
        session = crowd.key(f"session:{client.number}")
        client.pipeline().hset(session, "cart", cart).expire(session, 3600).execute()
        for article in ("lamp", "desk"):
            client.hincrby(cart, f"{article} {client.number}", 1)
        client.hdel(cart, f"lamp {client.number}")
        assert 0 < crowd.last.ttl(session) <= 3600
        client.delete(session)
        assert not crowd.first.exists(session)

    cart = crowd.key("cart")
    crowd.each(shop)
    assert crowd.last.hgetall(cart) == {b"desk %d" % number: b"1" for number in range(CLIENTS)}
