"""The Python client of the DHT API: set, put, update, get and delete, through any node.

    with anel.Client("127.0.0.1:6379", "127.0.0.1:6380") as ring:
        ring.put(b"key", b"value")

::

    call            key absent                   key holds w
    set(k, v)       stores v                     stores v
    put(k, v)       stores v, returns None       unchanged, returns w
    update(k, v)    unchanged, returns None      stores v, returns w
    get(k)          returns None                 returns w
    delete(k)       returns None                 removes, returns w

Every call is atomic and linearizable: if several puts race for a key, one returns None. An
empty value, b"", is a value. Keys and values are bytes, bytearray, memoryview, or str for its
UTF-8 bytes; anything else is a TypeError, and nothing is sent.

`AsyncClient` is the same for asyncio. Both connect to the Redis door (ports 6379 + k of `anel
up`), so they share their keys with Redis clients. docs/reference/python.md has examples, and
what each error means.
"""

from anel.client.asynchronous import AsyncClient
from anel.client.contacts import NoNodeAnswers
from anel.client.synchronous import Client

__all__ = ("AsyncClient", "Client", "NoNodeAnswers")
