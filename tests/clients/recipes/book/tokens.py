"""One-time tokens, names and ids: each is given out once."""

from tests.clients.recipes.crowd import CLIENTS

EACH = 6
CLAIM_NAME = """
if redis.call('HSETNX', KEYS[1], ARGV[1], ARGV[2]) == 0 then return 0 end
redis.call('SADD', KEYS[2], ARGV[1])
return 1
"""
NEXT_TIMED_ID = """
local now = redis.call('TIME')
local id = now[1] .. string.format('%06d', now[2])
redis.call('RPUSH', KEYS[1], id)
return id
"""


def one_time_tokens(crowd):
    """Everyone tries to redeem every token."""
    tokens = [crowd.key(number) for number in range(EACH)]

    def issue(client):
        if client.number < len(tokens):
            client.set(tokens[client.number], client.number, ex=3600)

    crowd.each(issue)
    redeemed = crowd.gather(lambda client: filter(None, map(client.getdel, tokens)))
    assert len(set(redeemed)) == len(redeemed)
    assert len(redeemed) == len(tokens) or not crowd.is_certain


def idempotency_keys(crowd):
    """Everyone sends the same payments. Each is charged once, and all get its first receipt."""

    def pay(client):
        for payment in range(EACH):
            receipt = b"%d by %d" % (payment, client.number)
            earlier = client.set(crowd.key(payment), receipt, nx=True, get=True, ex=3600)
            if earlier is None:
                client.rpush(charges, receipt)
            yield earlier or receipt

    charges = crowd.key("charges")
    receipts = set(crowd.gather(pay))
    assert len(receipts) == EACH
    assert sorted(crowd.last.lrange(charges, 0, -1)) == sorted(receipts)


def unique_names(crowd):
    """The index of names and each user's own record agree on who got which name."""

    def sign_up(client):
        claim = client.register_script(CLAIM_NAME)
        keys = [index, crowd.key(client.number)]
        return {name for name in names if claim(keys, [name, client.number])}

    index, names = crowd.key("names"), [b"ana", b"bo", b"cy"]
    won = crowd.each(sign_up)
    assert sorted(name for each in won for name in each) == names
    assert won == [crowd.last.smembers(crowd.key(number)) for number in range(CLIENTS)]
    assert all(name in won[int(owner)] for name, owner in crowd.last.hgetall(index).items())


def sequential_ids(crowd):
    def draw(client):
        ids = [client.incr(crowd.key("next")) for _ in range(EACH)]
        assert ids == sorted(ids)
        return ids

    ids = crowd.gather(draw)
    assert len(set(ids)) == len(ids)
    assert max(ids) == CLIENTS * EACH or not crowd.is_certain


def timed_ids(crowd):
    """An event's id is the server's time in microseconds, so a log is sorted by its ids."""

    def append(client):
        next_id = client.register_script(NEXT_TIMED_ID)
        return [next_id([log]) for _ in range(EACH)]

    log = crowd.key("log")
    ids = crowd.gather(append)
    assert crowd.last.lrange(log, 0, -1) == sorted(set(ids))
