"""Redis clients that read and append to logs across hash tags, using many kinds of requests.

A log is a string or a list, and its entries are requests' numbers (`checkers.appends`). LMOVE
takes numbered tokens from a supply, so the order of its pops is one more log.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from io import BytesIO
from random import Random
from typing import Any, Protocol

from anel.config.settings import Resp
from anel.doors.resp.programs.script_runs import Script
from anel.doors.resp.protocol.reply import array, bulk, bulks
from anel.doors.resp.scripts.texts import ScriptTexts
from anel.env import Env
from anel.errors import AnelError, InvalidRequest
from anel.flow import Signal
from anel.node.node import Node
from anel.runtime.host.languages import teach_scripts
from anel.simulation.checkers.appends import Request, check_appends
from anel.simulation.checkers.bank import Result
from anel.simulation.ring import SimulatedRing
from anel.simulation.workloads.client_flows import TIMEOUT_MS, ClientFlows, Try
from anel.simulation.workloads.conditional_actions import RELEASE
from anel.simulation.workloads.conditional_collections import REFUSED, TURN, DoorCalls
from anel.simulation.world import MS

FOLLOW = (
    "-- Read the log KEYS[1], and by its length choose one of ARGV[2..] to read and append to."
)
PROLONG = "redis.call('RPUSH', KEYS[1], 'x') return redis.call('PERSIST', KEYS[1])"
EXTEND = "-- Read the logs KEYS[1] and KEYS[2], and add ARGV[1] to the second in style ARGV[2]."
DAWDLE = "-- Read the log KEYS[1], wait ARGV[2] ms, then read KEYS[2] and append ARGV[1] to it."
ANNOUNCE = (
    "for at = 2, #KEYS do redis.call('INCR', KEYS[at]) end "
    "local now, count = redis.call('TIME'), redis.call('INCR', KEYS[1]); "
    "redis.call('PUBLISH', ARGV[1], count) return {count, now}"
)
STAMP = "-- Set KEYS[1] to the TIME in microseconds, and return that."
STYLES = ("append", "append", "append", "rewrite", "rewrite", "renew", "hang")
"""A rewrite deletes the log and creates it anew, a renewal sets only its expiry, and a script
that hangs after its append is aborted."""
_TTL_MS = 3_600_000
_SUPPLY, _TOKENS = "supply", 100
_PAIR, _SHORT_LIVED = ("left", "right"), "short-lived"
_SCRIPT_MS_MAX = 20  # A script runs for up to this long, while others may change its keys.
_SHORT_SCRIPT_MS_MAX = 2


class Connection:
    """A client's connection to one node; a reply that does not come reads as `-UNKNOWN`."""

    def __init__(self, ring: SimulatedRing, doors: DoorCalls, through: int) -> None:
        self._world, machine = ring.world, ring.machines[through]
        self._session = doors.connect(machine, self._receive) if machine.serves else None
        self.replies: list[Any] = []
        self._awaited: tuple[int, Signal[Any]] = 0, Signal()
        self._env = machine.env
        self.through = through

    @property
    def is_answered(self) -> bool:
        """Whether every command that was sent has its reply."""
        return len(self.replies) >= self._awaited[0]

    def send(self, *commands: Sequence[object]) -> Signal[Any]:
        """Send commands in one pipeline, and return a signal that fires with the last reply."""
        answered: Signal[Any] = Signal()
        self._awaited = len(self.replies) + len(commands), answered
        words = ([str(word).encode() for word in command] for command in commands)
        if self._session is not None and self._env is not None:
            self._env.post(partial(self._session.receive, b"".join(map(bulks, words))))
        self._watch(answered, self._world.now_ns + TIMEOUT_MS * MS)
        return answered

    def _watch(self, answered: Signal[Any], deadline_ns: int) -> None:
        is_open = self._session is not None and self._env is not None and self._env.is_alive
        if not is_open or self._world.now_ns >= deadline_ns:
            answered.fire(ConnectionError("-UNKNOWN no reply"))
        elif self._awaited[1] is answered and not self.is_answered:
            self._world.schedule(200 * MS, partial(self._watch, answered, deadline_ns))

    def _receive(self, data: bytes) -> None:
        source = BytesIO(data)
        while source.tell() < len(data):
            self.replies.append(parse(source))
        count, answered = self._awaited
        if len(self.replies) >= count:
            answered.fire(self.replies[count - 1])


def parse(source: BytesIO) -> Any:
    """Read one reply of RESP2; an error is returned as a `ConnectionError`."""
    line = source.readline().decode().rstrip()
    kind, rest = line[0], line[1:]
    if kind in "*$" and rest == "-1":
        return None
    if kind == "*":
        return [parse(source) for _ in range(int(rest))]
    if kind == "$":
        return source.read(int(rest) + 2)[:-2].decode()
    return ConnectionError(line) if kind == "-" else rest


def read_of(log: str) -> tuple[object, ...]:
    return ("GET", log) if log.startswith("string") else ("LRANGE", log, 0, -1)


def append_to(log: str, number: object) -> tuple[object, ...]:
    return ("APPEND", log, f"{number} ") if log.startswith("string") else ("RPUSH", log, number)


def _entries(reply: str | list[str] | None) -> list[str]:
    return reply if isinstance(reply, list) else (reply or "").split()


class Answered(Protocol):
    """The fields of a request that its reply determines."""

    number: int
    result: Result
    ended_ns: float


class RedisClients(ClientFlows):
    """Clients that connect to the Redis doors of one ring."""

    async def connect(self, random: Random, through: int | None = None) -> Connection:
        index = await self._route(random, 1, Try(through), [])
        return Connection(self._ring, DoorCalls(), index)

    def _end(self, request: Answered, reply: Any) -> bool:
        """Record how a request ended; return whether it succeeded."""
        inner = reply if isinstance(reply, list) else [reply]
        error = next((str(each) for each in inner if isinstance(each, ConnectionError)), "")
        if not error:
            request.result = Result.DONE
        elif (
            isinstance(reply, ConnectionError) and error.encode().startswith(REFUSED)
        ) or error.startswith("-EXECABORT"):
            request.result = Result.REFUSED
        elif not isinstance(reply, ConnectionError) or not error.startswith(
            ("-UNKNOWN", "-ERR X")
        ):
            self._ring.complaints.append(f"request {request.number} got {error}")
        if request.result is not Result.UNKNOWN:
            request.ended_ns = self._world.now_ns
        return not error


class LogClients(RedisClients):
    """The clients of one ring, and their history."""

    def __init__(self, ring: SimulatedRing, count: int) -> None:
        super().__init__(ring)
        self._strings = [f"string{number}" for number in range(count)]
        self._lists = [f"list{number}" for number in range(count)]
        self._logs = self._strings + self._lists
        self._seen: dict[int, dict[str, list[str]]] = {}
        self._movers: dict[str, int] = {}  # The request that took each token.
        self.requests: list[Request] = []

    async def prepare(self) -> None:
        """Fill the list from which LMOVE takes its numbered tokens, before faults begin."""
        connection = await self.connect(Random(0))
        tokens = [f"t{number}" for number in range(_TOKENS)]
        assert await connection.send(("RPUSH", _SUPPLY, *tokens)) == str(_TOKENS)

    async def visit(self, random: Random) -> None:
        """Send a few requests on one connection."""
        connection = await self.connect(random)
        kinds = (self._single, self._multi, self._mget, self._watch, self._script)
        for _ in range(random.randint(1, 2)):
            kind = random.choice((*kinds, self._multi, self._move, self._expire))
            await kind(connection, random)
            if self.requests[-1].result is Result.UNKNOWN:
                return

    def _begin(
        self, connection: Connection, text: str, appends: Sequence[str] | None
    ) -> Request:
        began_ns = self._world.now_ns
        self.requests.append(
            Request(len(self.requests), text, connection.through, began_ns, appends)
        )
        return self.requests[-1]

    def _saw(self, request: Request, logs: Sequence[str], replies: Sequence[Any]) -> None:
        self._seen[request.number] = dict(zip(logs, map(_entries, replies), strict=False))

    async def _single(self, connection: Connection, random: Random) -> None:
        log, appends = random.choice(self._logs), random.random() < 0.6
        request = self._begin(
            connection, f"{'append to' if appends else 'read'} {log}", [log] * appends
        )
        reply = await connection.send(
            append_to(log, request.number) if appends else read_of(log)
        )
        if self._end(request, reply) and not appends:
            self._saw(request, [log], [reply])

    async def _multi(self, connection: Connection, random: Random) -> None:
        reads = random.sample(self._logs, random.choice((0, 1, 2, 3)))
        appends = random.sample(self._logs, random.choice((0, 2, 2, 3) if reads else (2, 3)))
        request = self._begin(connection, f"MULTI read {reads}, append to {appends}", appends)
        commands = [*map(read_of, reads), *(append_to(log, request.number) for log in appends)]
        if random.random() < 0.3:  # Forces evaluation of all commands at the coordinator.
            commands.append(("SINTER", "no", "members"))
        reply = await connection.send(("MULTI",), *commands, ("EXEC",))
        if self._end(request, reply):
            self._saw(request, reads, reply)

    async def _mget(self, connection: Connection, random: Random) -> None:
        del random
        request = self._begin(connection, "MGET", ())
        reply = await connection.send(("MGET", *self._strings, *_PAIR))
        if self._end(request, reply):
            self._saw(request, self._strings, reply)
            if None not in reply[-2:] and reply[-2] != reply[-1]:
                self._ring.complaints.append(
                    f"request {request.number} saw half a pair: {reply}"
                )

    async def _watch(self, connection: Connection, random: Random) -> None:
        watched, log = random.sample(self._logs, 2)
        watch = self._begin(connection, f"WATCH {watched}", ())
        if not self._end(watch, await connection.send(("WATCH", watched))):
            return
        read = self._begin(connection, f"read {watched}", ())
        if not self._end(read, seen := await connection.send(read_of(watched))):
            await connection.send(("UNWATCH",))
            return
        await self.sleep(random.random() * 30)
        request = self._begin(connection, f"append to {log} if {watched} is unchanged", [log])
        self._saw(request, [watched], [seen])
        reply = await connection.send(("MULTI",), append_to(log, request.number), ("EXEC",))
        if self._end(request, reply) and reply is None:
            request.result = Result.CANCELLED

    async def _script(self, connection: Connection, random: Random) -> None:
        first = random.choice(self._logs)
        request = self._begin(connection, f"script from {first}", None)
        reply = await connection.send(("EVAL", FOLLOW, 1, first, request.number, *self._logs))
        if self._end(request, reply):
            request.appends = [reply[0]]
            self._saw(request, [first, reply[0]], reply[1:])

    async def _move(self, connection: Connection, random: Random) -> None:
        log, wait = random.choice(self._lists), random.choice(((), (0.05,)))
        request = self._begin(connection, f"LMOVE to {log}", [_SUPPLY, log])
        name = "BLMOVE" if wait else "LMOVE"
        token = await connection.send((name, _SUPPLY, log, "LEFT", "RIGHT", *wait))
        if self._end(request, token) and token is None:
            request.result = Result.CANCELLED
        elif (
            request.result is Result.DONE
            and self._movers.setdefault(token, request.number) != request.number
        ):
            self._ring.complaints.append(f"request {request.number} moved {token} again")

    async def _expire(self, connection: Connection, random: Random) -> None:
        request = self._begin(connection, "write keys that expire", ())
        ttl_ms = random.choice((5, 100, 1_000))
        commands: list[Sequence[object]] = [
            ("SET", key, request.number, "PX", ttl_ms) for key in _PAIR
        ]
        if random.random() < 0.5:
            commands += ("RPUSH", _SHORT_LIVED, "a", "b"), ("PEXPIRE", _SHORT_LIVED, ttl_ms)
        else:
            commands.append(("EVAL", PROLONG, 1, _SHORT_LIVED))
        self._end(request, await connection.send(("MULTI",), *commands, ("EXEC",)))

    # ------------------------------------------------------------------ afterwards

    async def audit(self) -> list[str]:
        """Read all logs after the liveness phase, and return the violations."""
        connection = await self.connect(Random(0))
        reads = [*map(read_of, [*self._logs, _SUPPLY, _SHORT_LIVED]), ("LLEN", _SHORT_LIVED)]
        reply = await connection.send(("MULTI",), *reads, ("EXEC",))
        if not isinstance(reply, list):
            return [f"the last read got {reply}"]
        *logs, supply, elements, length = reply
        final = dict(zip(self._logs, map(_entries, logs), strict=True))
        taken = [f"t{number}" for number in range(_TOKENS - len(supply))]
        complaints = [*self._find_movers(final, taken)]
        if len(elements) != int(length):
            complaints.append(f"a list of length {length} has {len(elements)} elements")
        if complaints:
            return complaints
        for number, seen in self._seen.items():
            self.requests[number].seen = {
                log: self._numbers(each) for log, each in seen.items()
            }
        numbered = {
            log: self._numbers(each) for log, each in (final | {_SUPPLY: taken}).items()
        }
        return check_appends(self.requests, numbered)

    def _find_movers(self, final: dict[str, list[str]], taken: list[str]) -> Iterator[str]:
        """Find the request that moved each taken token, and yield a complaint if there is none.

        A token that no reply named is attributed to the earliest unanswered LMOVE to its list.
        """
        logs = {entry: log for log, entries in final.items() for entry in entries}
        for token in taken:
            unanswered = (
                each.number
                for each in self.requests
                if each.result is Result.UNKNOWN
                and each.appends == [_SUPPLY, logs.get(token)]
                and each.number not in self._movers.values()
            )
            if (mover := self._movers.get(token, next(unanswered, None))) is None:
                yield f"no request explains why {token} has left the supply"
            else:
                self._movers[token] = mover
        yield from (
            f"{each} is still in the supply"
            for each in logs
            if each[0] == "t" and each not in taken
        )

    def _numbers(self, entries: list[str]) -> list[int]:
        return [int(each) if each.isdigit() else self._movers.get(each, -1) for each in entries]


def open_scripts(node: Node) -> None:
    """Register the scripts of all simulated clients with a simulated node."""
    teach_scripts(node, _Interpreter(node.env), ScriptTexts(), Resp())


class _Interpreter:
    """Imitates the Lua process: scripts start after a delay and take some time."""

    def __init__(self, env: Env) -> None:
        self._env = env

    def pause(self) -> None:
        """Do nothing, since a command takes no simulated time."""

    def kill(self, *, is_function: bool) -> int:
        return 0

    def run(
        self,
        script: Script,
        null: bytes,
        call: Callable[[list[bytes]], bytes],
        done: Callable[[bytes | AnelError], None],
        is_shared: bool,
    ) -> None:
        def ask(command: Sequence[object]) -> bytes:
            return call([str(word).encode() for word in command])

        def pause(then: Callable[[], None]) -> None:
            is_short = script.text in (EXTEND.encode(), ANNOUNCE.encode())
            ms_max = _SHORT_SCRIPT_MS_MAX if is_short else _SCRIPT_MS_MAX
            self._env.set_timer(self._env.random.randint(1, ms_max), then)

        def dawdle() -> None:
            first, log, number, ms = (each.decode() for each in script.keys + script.arguments)
            seen = ask(read_of(first))

            def finish() -> None:
                reply = array([seen, ask(read_of(log))])
                ask(append_to(log, number))
                pause(partial(done, reply))

            self._env.set_timer(int(ms), finish)

        def begin() -> None:
            first = script.keys[0].decode()
            reply: bytes | AnelError
            if script.text == EXTEND.encode():
                reply = _extend(
                    ask, *(each.decode() for each in script.keys + script.arguments)
                )
            elif script.text == ANNOUNCE.encode():
                for other in script.keys[1:]:
                    ask(("INCR", other.decode()))
                now, count = ask(("TIME",)), ask(("INCR", first))
                ask(("PUBLISH", script.arguments[0].decode(), count[1:-2].decode()))
                reply = array([count, now])
            elif script.text == STAMP.encode():
                seconds, micros = parse(BytesIO(ask(("TIME",))))
                ask(("SET", first, stamp := f"{seconds}{micros:0>6}"))
                reply = bulk(stamp.encode())
            elif script.text == RELEASE:
                is_held = ask(("GET", first)) == bulk(script.arguments[0])
                reply = ask(("DEL", first)) if is_held else b":0\r\n"
            elif script.text == TURN:
                reply = ask(("RPOPLPUSH", first, first))
            elif script.text == PROLONG.encode():
                ask(("RPUSH", first, "x"))
                reply = ask(("PERSIST", first))
            else:
                number, *logs = (each.decode() for each in script.arguments)
                seen = ask(read_of(first))
                log = logs[(int(number) + len(seen)) % len(logs)]
                reply = array([bulk(log.encode()), seen, ask(read_of(log))])
                ask(append_to(log, number))
            pause(partial(done, reply))

        pause(dawdle if script.text == DAWDLE.encode() else begin)


def _extend(
    ask: Callable[[Sequence[object]], bytes], other: str, log: str, number: str, style: str
) -> bytes | AnelError:
    seen = [ask(read_of(other)), ask(read_of(log))]
    if style == "renew":
        ask(("PEXPIRE", log, _TTL_MS))
        return array(seen)
    if style == "rewrite" and not seen[1].startswith(b"-"):
        ask(("DEL", log))
        for entry in _entries(parse(BytesIO(seen[1]))):
            ask(append_to(log, entry))
    ask(append_to(log, number))
    return InvalidRequest("the script took longer than 1 s") if style == "hang" else array(seen)
