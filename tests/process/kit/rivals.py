"""Clients that fight for one lock, one counter of each door, and first puts, through all nodes.

Each writes down what it asked and what it was told, with times of one monotonic clock; the
judges below look at all of that afterwards. An answer counts as *done*; a refusal that says
that nothing was done counts as nothing; all else is *unknown*: it may have happened.
"""

import struct
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import pairwise
from typing import NamedTuple, Self

import redis
from redis.backoff import NoBackoff
from redis.exceptions import LockError
from redis.retry import Retry

import anel
from anel.errors import AnelError, NotReady, Overloaded, Unavailable
from tests.process.kit.cql_pipe import CqlPipe, query
from tests.process.kit.wire import TIMEOUT_SECONDS, Refusal

LOCK, COUNTER = "rivals:lock", "rivals:count"
KEYSPACE = (
    "CREATE KEYSPACE rivals WITH replication = "
    "{'class': 'SimpleStrategy', 'replication_factor': 3}"
)
TABLE = "CREATE TABLE rivals.counts (k int PRIMARY KEY, n counter)"
COUNT = query("UPDATE rivals.counts SET n = n + 1 WHERE k = 1")
LOCK_SECONDS = 2 * TIMEOUT_SECONDS  # Longer than all that a holder may have to wait for.
NOTHING_WAS_DONE = ("X2", "X3", "X4")
PAUSE_SECONDS = 0.02


class Hold(NamedTuple):
    """One time of holding the lock, in monotonic seconds.

    Attributes:
        client: Who held it.
        told: When the client was told that it has it.
        ended: When it began to give it back, or when it ended by itself.
        token: The fencing token, None when nobody could say.
    """

    client: int
    told: float
    ended: float
    token: int | None


class Tally:
    """What came of one kind of request.

    Attributes:
        done: Answered.
        unknown: It may have happened.
        refused: Nothing was done.
    """

    def __init__(self) -> None:
        self.done = 0
        self.unknown = 0
        self.refused = 0

    def note(self, code: str) -> None:
        """Count an error by Anel's code of it."""
        if code in NOTHING_WAS_DONE:
            self.refused += 1
        else:
            self.unknown += 1


class Rival(threading.Thread):
    """One client; on a lost connection it goes on to the next node.

    Attributes:
        counts: INCR over Redis.
        adds: Increments over CQL.
        numbers: What INCR answered.
        latest: The greatest value of the counter that it has been told, by INCR or GET.
        reads: For each GET of the counter, the greatest value that any client had been told when
            it was sent, and what it answered.
        holds: When it held the lock.
        firsts: Of each round: whether its first put won, lost, or is unknown (None).
    """

    def __init__(
        self,
        number: int,
        doors: Sequence[tuple[tuple[str, int], tuple[str, int]]],
        is_over: threading.Event,
        latest_of_all: Callable[[], int],
    ) -> None:
        super().__init__(name=f"rival {number}", daemon=True)
        self.number = number
        self._doors = doors
        self._is_over = is_over
        self.counts, self.adds = Tally(), Tally()
        self._latest_of_all = latest_of_all
        self.numbers: list[int] = []
        self.latest = 0
        self.reads: list[tuple[int, int]] = []
        self.holds: list[Hold] = []
        self.firsts: dict[int, bool | None] = {}
        self.error: BaseException | None = None

    def run(self) -> None:
        """Work until told to stop."""
        node = self.number
        try:
            while not self._is_over.is_set():
                with suppress(OSError, redis.ConnectionError, redis.TimeoutError):
                    self._visit(node % len(self._doors))
                self._is_over.wait(PAUSE_SECONDS)
                node += 1
        except BaseException as error:  # noqa: BLE001 - Raised where it is joined.
            self.error = error

    def _visit(self, node: int) -> None:
        """Use one node until a connection to it is lost."""
        (host, port), cql = self._doors[node]
        redis_py = redis.Redis(
            host, port, socket_timeout=TIMEOUT_SECONDS, retry=Retry(NoBackoff(), 0)
        )
        with redis_py, CqlPipe(cql) as pipe, anel.Client(f"{host}:{port}") as ring:
            redis_py.ping()
            while not self._is_over.is_set():
                self._count(redis_py)
                self._add(pipe)
                self._read(redis_py)
                self._put_first(ring)
                self._hold(redis_py)

    def _count(self, redis_py: redis.Redis) -> None:
        try:
            self.numbers.append(redis_py.incr(COUNTER))
        except redis.ConnectionError:
            self.counts.unknown += 1
            raise
        except redis.RedisError as error:
            self.counts.note(_code(error))
        else:
            self.counts.done += 1
            self.latest = self.numbers[-1]

    def _read(self, redis_py: redis.Redis) -> None:
        known = self._latest_of_all()
        with suppress(redis.ResponseError):  # A read that fails says nothing.
            self.latest = int(redis_py.get(COUNTER) or 0)
            self.reads.append((known, self.latest))

    def _add(self, pipe: CqlPipe) -> None:
        try:
            answer = pipe.ask(COUNT)
        except OSError:
            self.adds.unknown += 1
            raise
        if answer.is_error:
            self.adds.note(answer.code)
        else:
            self.adds.done += 1

    def _put_first(self, ring: anel.Client) -> None:
        round_ = len(self.firsts)
        try:
            before = ring.put(b"rivals:first:%d" % round_, b"%d" % self.number)
        except NotReady, Overloaded, Unavailable:
            return  # Nothing was done: once more, later.
        except AnelError:
            self.firsts[round_] = None
        else:
            self.firsts[round_] = before is None

    def _hold(self, redis_py: redis.Redis) -> None:
        lock = redis_py.lock(LOCK, timeout=LOCK_SECONDS)
        token = b"%d:%d" % (self.number, len(self.holds))
        asked = time.monotonic()
        try:
            if not lock.acquire(blocking=False, token=token):
                return
        except redis.ConnectionError:
            self._give_up(token)
            raise
        except redis.RedisError as error:
            if _code(error) not in NOTHING_WAS_DONE:
                self._give_up(token)
            return
        told = time.monotonic()
        fence: int | None = None
        with suppress(redis.ResponseError, redis.ConnectionError, redis.TimeoutError):
            fence = redis_py.execute_command("ANEL.FENCE", LOCK, token)  # type: ignore[no-untyped-call]
        ended = min(time.monotonic(), asked + LOCK_SECONDS)
        self.holds.append(Hold(self.number, told, ended, fence))
        try:
            lock.release()
        except redis.ConnectionError:
            self._give_up(token)
            raise
        except LockError:
            pass  # It was given back, though an answer was lost.
        except redis.RedisError:
            self._give_up(token)

    def _give_up(self, token: bytes) -> None:
        """Give back what may be held, through any node; else it would end by itself, late."""
        give_up(self._doors, token)


def give_up(doors: Sequence[tuple[tuple[str, int], tuple[str, int]]], token: bytes) -> None:
    """Release a lock that one may hold, once some node says whether one does."""
    for (host, port), _ in doors:
        with (
            suppress(redis.RedisError),
            redis.Redis(
                host, port, socket_timeout=TIMEOUT_SECONDS, retry=Retry(NoBackoff(), 0)
            ) as other,
        ):
            lock = other.lock(LOCK, timeout=LOCK_SECONDS)
            lock.local.token = token
            with suppress(LockError):
                lock.release()
            return


def _code(error: redis.RedisError) -> str:
    # redis-py takes the word LOADING away with its meaning kept in the class.
    if isinstance(error, redis.exceptions.BusyLoadingError):
        return "X4"
    return Refusal(str(error)).code


class Rivals:
    """All of them, while a `with` block lasts."""

    def __init__(
        self, count: int, doors: Sequence[tuple[tuple[str, int], tuple[str, int]]]
    ) -> None:
        self._is_over = threading.Event()
        self.clients = [
            Rival(number, doors, self._is_over, self._latest) for number in range(count)
        ]

    def _latest(self) -> int:
        return max(client.latest for client in self.clients)

    def __enter__(self) -> Self:
        for client in self.clients:
            client.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        for client in self.clients:
            client.join(8 * TIMEOUT_SECONDS)
            assert not client.is_alive(), f"{client.name} hangs"
            if client.error is not None:
                raise client.error

    def total(self, of: Callable[[Rival], Tally]) -> tuple[int, int]:
        """Add up what was done, and what is unknown."""
        tallies = [of(client) for client in self.clients]
        return sum(each.done for each in tallies), sum(each.unknown for each in tallies)

    @property
    def holds(self) -> list[Hold]:
        """All times of holding the lock, in order."""
        return sorted(
            (hold for client in self.clients for hold in client.holds),
            key=lambda hold: hold.told,
        )

    def winners(self) -> dict[int, list[int]]:
        """Of each round of first puts: who was told to be the first."""
        found: dict[int, list[int]] = {}
        for client in self.clients:
            for round_, is_first in client.firsts.items():
                found.setdefault(round_, [])
                if is_first:
                    found[round_].append(client.number)
        return found


def flaws_of_counter(value: int, done: int, unknown: int) -> list[str]:
    """Judge a counter: acknowledged <= value <= acknowledged + unknown."""
    if done <= value <= done + unknown:
        return []
    return [f"the counter is {value}, {done} were acknowledged and {unknown} are unknown"]


def flaws_of_numbers(numbers: Sequence[int], value: int) -> list[str]:
    """Judge what INCR answered: no number twice, none above the end."""
    flaws = [] if len(set(numbers)) == len(numbers) else ["a number was answered twice"]
    return flaws + [f"{number} is above {value}" for number in numbers if number > value][:1]


def flaws_of_reads(reads: Sequence[tuple[int, int]]) -> list[str]:
    """Judge what GET answered: nothing older than what somebody had been told before."""
    return [f"GET gave {read} after {known} was known" for known, read in reads if read < known]


def flaws_of_holds(holds: Sequence[Hold]) -> list[str]:
    """Judge a lock: never held by two, and its token only grows."""
    flaws = [
        f"{one} and {other} hold it together"
        for one, other in pairwise(holds)
        if other.told < one.ended
    ]
    tokens = [hold.token for hold in holds if hold.token is not None]
    flaws += [
        f"the token {other} came after {one}" for one, other in pairwise(tokens) if other <= one
    ]
    return flaws


def flaws_of_firsts(winners: dict[int, list[int]], values: dict[int, int]) -> list[str]:
    """Judge first puts: one winner at most, whose value is there."""
    return [
        f"round {round_}: first were {found}, and there is {values[round_]}"
        for round_, found in sorted(winners.items())
        if len(found) > 1 or (found and found != [values[round_]])
    ]


def cql_count(address: tuple[str, int]) -> int:
    """Read the CQL counter, serially."""
    serial = 8
    with CqlPipe(address) as pipe:
        rows = pipe.run("SELECT n FROM rivals.counts WHERE k = 1", serial).rows()
    assert rows
    assert rows[0][0] is not None
    (count,) = struct.unpack(">q", rows[0][0])
    assert isinstance(count, int)
    return count
