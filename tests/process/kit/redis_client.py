"""redis-py as tests use it: patient, and no retry hides an error or does a command twice."""

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.process.kit.live_ring import addresses
from tests.process.kit.up_process import UpProcess
from tests.process.kit.wire import TIMEOUT_SECONDS


def redis_client(up: UpProcess, node: int) -> redis.Redis:
    """Make a client of one node."""
    host, port = addresses(up)[node]
    return redis.Redis(host, port, socket_timeout=TIMEOUT_SECONDS, retry=Retry(NoBackoff(), 0))
