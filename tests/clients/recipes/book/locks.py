"""Locks, and the ways to do without one: no update is lost, and nothing is given out twice."""

import time
from random import Random

import redis_lock

from tests.clients.recipes.crowd import CLIENTS

TURNS = 2
ACQUIRE_SEAT = """
local now = redis.call('TIME')[1]
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now - 3600)
if redis.call('ZCARD', KEYS[1]) >= tonumber(ARGV[2]) then return 0 end
return redis.call('ZADD', KEYS[1], now, ARGV[1])
"""
RESERVE = """
for i = 2, #KEYS do
    if tonumber(redis.call('GET', KEYS[i])) < 1 then return 0 end
end
for i = 2, #KEYS do
    redis.call('DECR', KEYS[i])
    redis.call('RPUSH', KEYS[1], KEYS[i])
end
return 1
"""


def _check_lock(crowd, make_lock):
    def add(client):
        for _ in range(TURNS):
            with make_lock(client, crowd.key("lock")):
                client.set(total, int(client.get(total) or 0) + 1)

    total = crowd.key("total")
    crowd.each(add)
    assert int(crowd.last.get(total)) == CLIENTS * TURNS


def polling_lock(crowd):
    _check_lock(crowd, lambda client, name: client.lock(name))


def blocking_lock(crowd):
    """A waiter that misses its signal tries again after `expire`."""
    _check_lock(
        crowd, lambda client, name: redis_lock.Lock(client, name, expire=60, auto_renewal=True)
    )


def semaphore(crowd):
    def use(client):
        acquire = client.register_script(ACQUIRE_SEAT)
        for _ in range(TURNS):
            while not acquire([holders], [client.number, seats]):
                time.sleep(0.02)
            yield client.incr(inside)
            client.decr(inside)
            assert client.zrem(holders, client.number) == 1

    seats, holders, inside = 3, crowd.key("holders"), crowd.key("inside")
    assert max(crowd.gather(use)) <= seats


def leader_election(crowd):
    """In each term all clients name the same leader, and only that one has won."""

    def elect(client):
        for term in terms:
            has_won = client.set(crowd.key(term), client.number, nx=True, ex=3600)
            leader = int(client.get(crowd.key(term)))
            assert bool(has_won) == (leader == client.number)
            yield term, leader

    terms = range(5)
    assert sorted(term for term, _ in set(crowd.gather(elect))) == list(terms)


def optimistic_transfers(crowd):
    """Money moves under WATCH. No account is overdrawn, and every audit finds the same sum."""

    def work(client):
        def transfer(pipeline):
            have, has = map(int, pipeline.mget(payer, payee))
            amount = min(have, 7)
            pipeline.multi()
            pipeline.set(payer, have - amount).set(payee, has + amount)

        chance = Random(client.number)
        for _ in range(TURNS):
            payer, payee = chance.sample(accounts, 2)
            client.transaction(transfer, payer, payee)
            yield list(map(int, client.mget(accounts)))

    accounts = [crowd.key(number) for number in range(12)]
    crowd.first.mset(dict.fromkeys(accounts, 10))
    for balances in crowd.gather(work):
        assert sum(balances) == 120
        assert min(balances) >= 0


def stock_reservation(crowd):
    """An order takes both of its articles or neither, and nothing is oversold."""

    def order(client):
        reserve, chance = client.register_script(RESERVE), Random(client.number)
        for _ in range(TURNS):
            wanted = chance.sample(articles, 2)
            if reserve([crowd.key(f"order:{client.number}"), *wanted]):
                yield from wanted

    articles = [crowd.key(name) for name in ("lamp", "desk", "book", "pen")]
    crowd.first.mset(dict.fromkeys(articles, 10))
    sold = crowd.gather(order)
    left = list(map(int, crowd.last.mget(articles)))
    assert left == [10 - sold.count(article) for article in articles]
    assert min(left) == 0
    orders = [crowd.last.lrange(crowd.key(f"order:{n}"), 0, -1) for n in range(CLIENTS)]
    assert [article.decode() for each in orders for article in each] == sold
