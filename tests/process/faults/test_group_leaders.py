"""A leader is killed, or stands still: its keys wait until the next one leads, and none is lost.

How long they wait is told, not judged: a machine that tests may stand still by itself.
"""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.process.kit.evidence import tell
from tests.process.kit.kills import TIMEOUT_MS, kill_and_return, stand_still
from tests.process.kit.live_ring import addresses, all_are_up, started
from tests.process.kit.redis_client import redis_client
from tests.process.kit.up_process import UpProcess
from tests.process.kit.waiting import wait_until
from tests.process.kit.wire import TIMEOUT_SECONDS

NODES = 3
KEYS = 8  # Each node leads some, most likely.
MORE = 20


class Counting(threading.Thread):
    """Counts one key up without a pause, through a node that stays.

    Attributes:
        times: When each count was answered, monotonic seconds.
        unknown: How many may have happened.
    """

    def __init__(self, key: str, address: tuple[str, int], is_over: threading.Event) -> None:
        super().__init__(name=key, daemon=True)
        self._key, self._address, self._is_over = key, address, is_over
        self.times: list[float] = []
        self.unknown = 0

    def run(self) -> None:
        """Count until told to stop."""
        retry = Retry(NoBackoff(), 0)
        with redis.Redis(*self._address, socket_timeout=TIMEOUT_SECONDS, retry=retry) as node:
            while not self._is_over.is_set():
                with suppress(redis.RedisError):
                    self.unknown += 1
                    node.incr(self._key)
                    self.unknown -= 1
                    self.times.append(time.monotonic())

    def wait_after(self, moment: float) -> float:
        """Return the longest time between two answers, the later one after a moment."""
        pairs = zip(self.times, self.times[1:], strict=False)
        return max(later - one for one, later in pairs if later > moment)


def be_killed(up: UpProcess, node: int) -> None:
    """Kill a node's process, and start it again."""
    kill_and_return(up, node, by_command=False)


@pytest.mark.parametrize("happens", [be_killed, stand_still], ids=lambda each: each.__name__)
def test_no_count_is_lost_with_its_leader(
    tmp_path: Path, happens: Callable[[UpProcess, int], None]
) -> None:
    with started(tmp_path / "data", NODES) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        doors = addresses(up)
        counted = dict.fromkeys((f"key{number}" for number in range(KEYS)), (0, 0))
        waits: list[float] = []
        for node in range(NODES):
            is_over = threading.Event()
            stay = [door for number, door in enumerate(doors) if number != node]
            clients = [
                Counting(key, stay[number % len(stay)], is_over)
                for number, key in enumerate(counted)
            ]
            for client in clients:
                client.start()
            wait_until(lambda: all(len(each.times) > MORE for each in clients))  # noqa: B023
            began = time.monotonic()
            happens(up, node)
            ended = time.monotonic()
            wait_until(lambda: all(each.times[-1] > ended for each in clients))  # noqa: B023
            is_over.set()
            for client in clients:
                client.join(TIMEOUT_SECONDS)
                done, unknown = counted[client.name]
                counted[client.name] = done + len(client.times), unknown + client.unknown
            waits.append(max(client.wait_after(began) for client in clients))
        with redis_client(up, 0) as door:
            values = {key: int(door.get(key) or 0) for key in counted}
    tell(
        f"a leader of groups, {happens.__name__}: the longest wait of {KEYS} keys was "
        + ", ".join(f"{wait * 1000:.0f} ms" for wait in waits)
    )
    for key, (done, unknown) in counted.items():
        assert done <= values[key] <= done + unknown, key
