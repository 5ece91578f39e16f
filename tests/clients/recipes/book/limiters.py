"""Rate limiters: of more requests than the limit, exactly the limit pass."""

import limits
from limits import strategies

from tests.clients.recipes.crowd import CLIENTS

LIMIT, TRIES = 50, 6
assert CLIENTS * TRIES > LIMIT

SLIDING_LOG = """
local now = redis.call('TIME')
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now[1] - 3600)
if redis.call('ZCARD', KEYS[1]) >= tonumber(ARGV[1]) then return 0 end
redis.call('ZADD', KEYS[1], now[1], now[1] .. ':' .. now[2])
redis.call('EXPIRE', KEYS[1], 3600)
return 1
"""
TOKEN_BUCKET = """
local time, size = redis.call('TIME'), tonumber(ARGV[1])
local now = time[1] + time[2] / 1e6
local state = redis.call('HMGET', KEYS[1], 'tokens', 'at')
local tokens = math.min(size, (state[1] or size) + (now - (state[2] or now)) / 86400)
if tokens < 0.5 then return 0 end
redis.call('HSET', KEYS[1], 'tokens', tokens - 1, 'at', now)
return 1
"""


def _check_limits(crowd, strategy):
    def visit(client):
        limiter = strategy(limits.storage.storage_from_string(client.url))
        return [limiter.hit(rule, crowd.key("ana")) for _ in range(TRIES)]

    rule = limits.parse(f"{LIMIT}/day")
    assert sum(crowd.gather(visit)) == LIMIT


def _check_script(crowd, source):
    def visit(client):
        admit = client.register_script(source)
        return [admit([crowd.key("ana")], [LIMIT]) for _ in range(TRIES)]

    admitted = sum(crowd.gather(visit))
    assert admitted <= LIMIT
    assert admitted == LIMIT or not crowd.is_certain


def fixed_window(crowd):
    _check_limits(crowd, strategies.FixedWindowRateLimiter)


def moving_window(crowd):
    _check_limits(crowd, strategies.MovingWindowRateLimiter)


def sliding_window_counter(crowd):
    _check_limits(crowd, strategies.SlidingWindowCounterRateLimiter)


def sliding_log(crowd):
    """Each admitted request is stored under the server's time, so equal times let more pass."""
    _check_script(crowd, SLIDING_LOG)


def token_bucket(crowd):
    """The bucket gains one token a day."""
    _check_script(crowd, TOKEN_BUCKET)
