"""Every Redis type, in the spread database 0 and in database 1; scripts and functions; roles."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from hashlib import sha1
from tempfile import NamedTemporaryFile
from types import MappingProxyType

import redis
from redis.exceptions import NoPermissionError

from tests.acceptance.clients import TIMEOUT_S, Clients, Login
from tests.acceptance.sample import SECRET, Manual, Sample
from tests.process.kit.waiting import wait_until

FAR_S = 2_900_000_000  # The year 2061.


class Key(Sample):
    """A sample that is one key; it has a predecessor, which was deleted."""

    is_in_0_2 = True
    has_elements = True

    def __init__(self, database: int) -> None:
        self.name = f"redis-{type(self).__name__.lower()}-db{database}"
        self.key = f"{SECRET}:{type(self).__name__}"
        self._database = database

    def write(self, clients: Clients) -> None:
        door = clients.redis(self._database)
        if self.has_elements:
            door.hset(self.key, "predecessor", "gone")
        else:  # The recorded rings without Raft groups hold only strings.
            door.set(self.key, "predecessor")
        door.delete(self.key)
        self.fill(door)

    def change(self, clients: Clients, number: int) -> None:
        self.alter(clients.redis(self._database), number)

    def read(self, clients: Clients) -> object:
        door = clients.redis(self._database)
        return self.content(door), door.type(self.key), door.expiretime(self.key)

    def fill(self, door: redis.Redis) -> None:
        raise NotImplementedError

    def alter(self, door: redis.Redis, number: int) -> None:
        raise NotImplementedError

    def content(self, door: redis.Redis) -> object:
        raise NotImplementedError


class String(Key):
    has_elements = False

    def fill(self, door):
        door.set(self.key, f"{SECRET} \0\xff", exat=FAR_S)

    def alter(self, door, number):
        door.append(self.key, number)

    def content(self, door):
        return door.get(self.key)


class Counter(Key):
    has_elements = False

    def fill(self, door):
        door.incrby(self.key, 41)
        door.expireat(self.key, FAR_S + 1)

    def alter(self, door, number):
        door.incr(self.key)

    def content(self, door):
        return self.key, door.get(self.key)


class Bitmap(Key):
    has_elements = False

    def fill(self, door):
        door.set(self.key, SECRET)
        door.setbit(self.key, 100, 1)

    def alter(self, door, number):
        door.setbit(self.key, 100 + number, 1)

    def content(self, door):
        return door.get(self.key), door.bitcount(self.key)


class LargeString(String):
    """A string that has gone into pieces."""

    is_in_0_2 = False

    def fill(self, door):
        door.set(self.key, SECRET * 50_000, exat=FAR_S)
        door.setrange(self.key, 131_068, "across two pieces")

    def alter(self, door, number):
        door.append(self.key, number)
        door.setbit(self.key, 8 * number, 1)

    def content(self, door):
        value, part = door.get(self.key), door.getrange(self.key, 131_050, 131_100)
        return (
            sha1(value or b"", usedforsecurity=False).hexdigest(),
            part,
            door.strlen(self.key),
        )


class HyperLogLog(Key):
    has_elements = False

    def fill(self, door):
        door.pfadd(self.key, *range(20))

    def alter(self, door, number):
        door.pfadd(self.key, *(f"{number} {each}" for each in range(5)))

    def content(self, door):
        return self.key, door.pfcount(self.key)


class List(Key):
    def fill(self, door):
        door.rpush(self.key, "popped", f"{SECRET} a", "removed", b"\0", "")
        door.lpop(self.key)
        door.lrem(self.key, 0, "removed")
        door.expireat(self.key, FAR_S)

    def alter(self, door, number):
        door.rpush(self.key, f"{SECRET} {number}")
        door.lpop(self.key)

    def content(self, door):
        return door.lrange(self.key, 0, -1), door.llen(self.key), door.lindex(self.key, -1)


class LongList(List):
    """More rows than fit into one page or request."""

    is_in_0_2 = False  # It had them, but what `tests/formats` keeps is to stay small.

    def fill(self, door):
        door.rpush(self.key, *(f"{SECRET} {number}" for number in range(1_100)))


class Hash(Key):
    def fill(self, door):
        door.hset(self.key, mapping={"a": SECRET, "b": "", b"\0": "zero", "removed": "gone"})
        door.hdel(self.key, "removed")

    def alter(self, door, number):
        door.hset(self.key, f"field {number}", SECRET)
        door.hdel(self.key, "b")

    def content(self, door):
        one_by_one = door.hmget(self.key, "a", "b", "removed", "predecessor")
        return sorted(door.hgetall(self.key).items()), door.hlen(self.key), one_by_one


class LargeHash(Hash):
    """A hash that has outgrown its head row."""

    is_in_0_2 = False

    def fill(self, door):
        super().fill(door)
        door.hset(self.key, mapping={f"further {number}": number for number in range(40)})


class ExpiringHash(Hash):
    """A hash with fields that will expire, and one that has."""

    is_in_0_2 = False
    since = (0, 10)

    def fill(self, door):
        super().fill(door)
        door.hsetex(self.key, "removed", "gone", px=1)
        door.hexpireat(self.key, FAR_S, "a", "b")
        door.expireat(self.key, FAR_S + 1)
        wait_until(lambda: not door.hexists(self.key, "removed"))

    def alter(self, door, number):
        super().alter(door, number)
        door.hexpireat(self.key, FAR_S + number, "a")

    def content(self, door):
        return super().content(door), door.hpexpiretime(self.key, "a", "b", b"\0")


class Set(Key):
    def fill(self, door):
        door.sadd(self.key, "removed", SECRET, "b", b"\0")
        door.srem(self.key, "removed")

    def alter(self, door, number):
        door.sadd(self.key, f"{SECRET} {number}")
        door.srem(self.key, "b")

    def content(self, door):
        one_by_one = door.smismember(self.key, SECRET, "b", "removed")
        return sorted(door.smembers(self.key)), door.scard(self.key), one_by_one


class SortedSet(Key):
    def fill(self, door):
        door.zadd(self.key, {SECRET: 1.5, "b": -2, "moved": 0, "removed": 3})
        door.zincrby(self.key, 10, "moved")
        door.zrem(self.key, "removed")

    def alter(self, door, number):
        door.zadd(self.key, {f"{SECRET} {number}": number})
        door.zrem(self.key, "b")

    def content(self, door):
        return (
            door.zrange(self.key, 0, -1, withscores=True),
            door.zcard(self.key),
            door.zmscore(self.key, [SECRET, "b", "removed"]),
            door.zrank(self.key, "moved"),
        )


class Leaderboard(SortedSet):
    """A sorted set that is large enough to have an index of ranks."""

    is_in_0_2 = False

    def fill(self, door):
        door.zadd(self.key, {f"player {number}": number % 50 for number in range(600)})
        super().fill(door)

    def content(self, door):
        by_rank = door.zrange(self.key, 300, 309)
        return *super().content(door), by_rank, door.zcount(self.key, 10, 30)


class Geo(Key):
    def fill(self, door):
        door.geoadd(self.key, (-9.14, 38.72, SECRET, -8.61, 41.15, "Porto"))

    def alter(self, door, number):
        door.geoadd(self.key, (-9.0, 39.0, f"{SECRET} {number}"))

    def content(self, door):
        near = door.geosearch(self.key, longitude=-9, latitude=39, radius=500, unit="km")
        return sorted(near), door.geohash(self.key, "Porto")


class Stream(Key):
    def fill(self, door):
        for number in range(1, 5):
            door.xadd(self.key, {"field": f"{SECRET} {number}"}, id=f"{number}-0")
        door.xgroup_create(self.key, "workers", 0)
        door.xreadgroup("workers", "ana", {self.key: ">"}, count=2)
        door.xack(self.key, "workers", "1-0")
        door.xdel(self.key, "4-0")

    def alter(self, door, number):
        door.xadd(self.key, {"field": f"{SECRET} {number}"})
        door.xack(self.key, "workers", "2-0")

    def content(self, door):
        pending = door.xpending_range(self.key, "workers", "-", "+", 10)
        return (
            door.xrange(self.key),
            door.xlen(self.key),
            door.xinfo_stream(self.key)["last-generated-id"],
            door.xinfo_groups(self.key),
            [consumer["name"] for consumer in door.xinfo_consumers(self.key, "workers")],
            [
                (each["message_id"], each["consumer"], each["times_delivered"])
                for each in pending
            ],
        )


class Consumers(Sample):
    """The times at which consumers were seen and active; some never were active."""

    name = "redis-consumers"
    since = (0, 7)
    _KEY = f"{SECRET}:Consumers"

    def write(self, clients: Clients) -> None:
        clients.redis().xgroup_create(self._KEY, "workers", 0, mkstream=True)
        self.change(clients, -1)

    def change(self, clients: Clients, number: int) -> None:
        door = clients.redis()
        door.xgroup_createconsumer(self._KEY, "workers", f"{SECRET} {number}")
        door.xadd(self._KEY, {"field": SECRET})
        door.xreadgroup("workers", f"{SECRET} {number - 1}", {self._KEY: ">"})

    def read(self, clients: Clients) -> object:
        (group,) = clients.redis().xinfo_stream(self._KEY, full=True)["groups"]
        return group["consumers"]


class Scripts(Sample):
    """Scripts of SCRIPT LOAD; each change loads one more."""

    name = "redis-scripts"
    _NOT_COPIED = Manual(
        "reference/resp.md",
        "A node that was away, joined later or lost its disk answers `-NOSCRIPT`",
    )
    exempt = MappingProxyType(
        dict.fromkeys(
            ("lost_disk", "join", "leave", "replace", "heal", "pass", "status"), _NOT_COPIED
        )
    )

    def __init__(self) -> None:
        self._texts = [f"return '{SECRET}'"]

    def write(self, clients: Clients) -> None:
        clients.redis().script_load(self._texts[0])

    def change(self, clients: Clients, number: int) -> None:
        self._texts.append(f"return '{SECRET} {number}'")
        clients.redis().script_load(self._texts[-1])

    def read(self, clients: Clients) -> object:
        door = clients.redis()
        first, *later = (sha1(text.encode()).hexdigest() for text in self._texts)
        known = sum(door.script_exists(*later)) if later else 0
        return door.evalsha(first, 1, f"{SECRET}:script"), known


class Limited(Sample):
    """A database's size limit and its policy, with a key under them."""

    name = "redis-limit"
    since = (0, 7)

    def write(self, clients: Clients) -> None:
        clients.redis(5).config_set("maxmemory-policy", "volatile-lru")
        self.change(clients, -1)

    def change(self, clients: Clients, number: int) -> None:
        clients.redis(5).set(SECRET, f"{SECRET} {number}")
        clients.redis(5).config_set("maxmemory", 1_000_000 + number)

    def read(self, clients: Clients) -> object:
        door = clients.redis(5)
        return door.get(SECRET), sorted(door.config_get("maxmemory*").items())


class Functions(Sample):
    """Libraries of functions; a change replaces one and deletes another."""

    name = "redis-functions"

    def write(self, clients: Clients) -> None:
        for name in ("kept", "replaced", "deleted"):
            self._load(clients, name, 0)

    def change(self, clients: Clients, number: int) -> None:
        self._load(clients, "replaced", number + 1)
        if clients.redis().function_list("deleted"):
            clients.redis().function_delete("deleted")

    def read(self, clients: Clients) -> object:
        door = clients.redis()
        return door.fcall("kept", 0), door.fcall("replaced", 0), door.function_dump()

    def _load(self, clients: Clients, name: str, number: int) -> None:
        body = f"redis.register_function('{name}', function() return '{SECRET} {number}' end)"
        clients.redis().function_load(f"#!lua name={name}\n{body}", replace=True)


class Roles(Sample):
    """A user with ACL rules, and one that may read because it is a member of another role."""

    name = "roles"
    is_in_0_2 = True
    _NO_REQUEST = Manual(
        "reference/http.md", "changes of roles and of the schema are not among them"
    )
    _IN_THE_LOG = Manual(
        "reference/security.md", "on one that was away about a second after its start"
    )
    exempt = MappingProxyType(
        {"requests": _NO_REQUEST, "failures": _NO_REQUEST, "status": _IN_THE_LOG}
    )
    _RULED, _MEMBER = Login("ruled", "first password"), Login("member", "second password")

    def write(self, clients: Clients) -> None:
        setuser = partial(clients.redis().execute_command, "ACL SETUSER")
        setuser("ruled", "on", f">{self._RULED.password}", f"~{SECRET}:*", "+get")
        setuser("dropped", "on")
        clients.redis().acl_deluser("dropped")
        clients.anel("role", "add", "readers", "--no-login")
        clients.anel("role", "grant", "readers", "select", "--on", "redis.data")
        with NamedTemporaryFile("w") as file:
            print(self._MEMBER.password, file=file, flush=True)
            clients.anel("role", "add", "member", "--password-file", file.name)
        clients.anel("role", "grant", "member", "readers")

    def change(self, clients: Clients, number: int) -> None:
        clients.redis().execute_command("ACL SETUSER", "ruled", f"~{SECRET}{number}:*")

    def read(self, clients: Clients) -> object:
        door = clients.redis()
        found = [door.acl_getuser("ruled")["keys"], door.acl_getuser("dropped")]
        for login in (self._RULED, self._MEMBER):
            with clients.logged_in_as(login) as theirs:
                found.append(theirs.redis().get(f"{SECRET}:absent"))
                try:
                    theirs.redis().delete(f"{SECRET}:absent")
                except NoPermissionError:
                    found.append("may not write")
        return found


_TYPES = (
    String,
    Counter,
    Bitmap,
    HyperLogLog,
    List,
    LongList,
    Hash,
    Set,
    SortedSet,
    Leaderboard,
    Geo,
    Stream,
)
SAMPLES = [
    *(kind(database) for database in (0, 1) for kind in _TYPES),
    LargeString(0),
    LargeHash(0),
    ExpiringHash(0),
    Consumers(),
    Scripts(),
    Functions(),
    Limited(),
    Roles(),
]

_LISTENING = (
    "CLIENT TRACKING ON BCAST",
    "PSUBSCRIBE *",
    "PSUBSCRIBE __key*",
    "MONITOR",
)
_LISTING = (
    *("KEYS *", "SCAN 0 COUNT 1000", "RANDOMKEY", "SELECT 1", "KEYS *", "SCAN 0 COUNT 1000"),
    *(
        "ACL LIST",
        "ACL LOG",
        "CLIENT LIST",
        "SLOWLOG GET",
        "INFO everything",
        "FUNCTION LIST WITHCODE",
        "FUNCTION DUMP",
    ),
)
_LAST = "NO-SUCH-COMMAND"  # Its error ends the replies, whatever the role may do.


def is_refusal(error: Exception) -> bool:
    return isinstance(error, NoPermissionError)


@contextmanager
def eavesdrop(clients: Clients) -> Iterator[list[bytes]]:
    heard: list[bytes] = []
    name, password = clients.login

    def ask(connection: socket.socket, *commands: str) -> None:
        lines = (*commands, _LAST)
        connection.sendall("".join(f"{line}\r\n" for line in lines).encode())
        received = b""
        while _LAST.encode() not in received.upper() and (piece := connection.recv(1 << 16)):
            received += piece
        heard.append(received)

    with ExitStack() as stack:
        connections = []
        for command in ("PING", *_LISTENING):
            connection = socket.create_connection(clients.address("resp"), TIMEOUT_S)
            connections.append(stack.enter_context(connection))
            ask(connection, f'HELLO 3 AUTH {name} "{password}"', command)
        yield heard
        ask(connections[0], *_LISTING)
        for connection in connections[1:]:
            ask(connection)
