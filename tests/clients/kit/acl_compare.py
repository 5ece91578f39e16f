"""Random users and their rules, given to Anel and to a real redis-server: both must allow the same.

    python -m tests.clients.kit.acl_compare [--rounds 2000] [--seed 1]

The answers to ACL SETUSER and ACL DRYRUN must be equal, and what ACL GETUSER tells.
"""

import argparse
import random
import sys
from collections.abc import Iterator
from hashlib import sha256

import redis

from anel.doors.resp.command_table import BY_NAME
from tests.clients.kit.redis_server import RedisServer
from tests.unit.doors.resp.acl.people import Superuser

SHOWN_MAX = 40
_KEYS = ["a", "b", "aa", "ab", "ba", "user:1", "user:2", "{t}a", "{t}b"]
_PATTERNS = ["*", "a*", "?", "[ab]", "user:*", "a", "b?", "{t}*", "", "x y", "\\*", "a)"]
_CATEGORIES = [
    *("all", "read", "write", "string", "keyspace", "fast", "slow", "dangerous", "admin"),
    *("connection", "transaction", "scripting", "hash", "nosuch"),
]
_PASSWORDS = ["one", "two", "three", ""]
_MODES = ["~", "~", "~", "%R~", "%W~", "%RW~", "%r~", "%X~"]
_OURS = ("anel.fence", "anel.order")
_COMMANDS = {
    each.name: each
    for command in BY_NAME.values()
    for each in (command, *command.subcommands)
    if each.name not in _OURS and command.name != "sentinel"  # Only a sentinel has it.
    if each.since < "7.4"
}


def rules(seeded: random.Random) -> Iterator[str]:
    """Yield the words of one ACL SETUSER."""
    for _ in range(seeded.randint(1, 6)):
        yield _rule(seeded)


def _rule(seeded: random.Random) -> str:
    sign = seeded.choice("++-")
    password = seeded.choice(_PASSWORDS)
    match seeded.randrange(12):
        case 0:
            return seeded.choice(["on", "ON", "off", "nopass", "resetpass", "reset", "foo", ""])
        case 1:
            return seeded.choice(["allkeys", "resetkeys", "resetchannels", "allchannels"])
        case 2:
            return seeded.choice(["allcommands", "nocommands", "clearselectors", "AllKeys"])
        case 3 | 4:
            mode = seeded.choice(_MODES)  # Redis takes %RW~* for one pattern more, not for ~*.
            return mode + seeded.choice(_PATTERNS[mode == "%RW~" :])
        case 5:
            return "&" + seeded.choice(_PATTERNS)
        case 6 | 7:
            return f"{sign}@{seeded.choice(_CATEGORIES)}"
        case 8 | 9:
            name = seeded.choice([*_COMMANDS, "select|0", "select|1", "nosuch", "client|no"])
            return sign + seeded.choice([name, name.upper()])
        case 10:
            return seeded.choice("><") + password
        case _:
            if seeded.random() < 0.4:
                digest = sha256(password.encode()).hexdigest()
                return seeded.choice("#!") + seeded.choice([digest, digest, digest[:9]])
            inner = [_rule(seeded) for _ in range(seeded.randint(0, 3))]
            # A pattern that ends so could not be told from the selector's end.
            return f"({' '.join(rule for rule in inner if not rule.endswith(')'))})"


def command(seeded: random.Random) -> list[str]:
    """Make up a command to ask ACL DRYRUN about."""
    name, _, sub = seeded.choice(
        [*_COMMANDS, "set", "get", "mget", "copy", "select"]
    ).partition("|")
    words = [name, *([sub] if sub else [])]
    words += seeded.choices([*_KEYS, "0", "1", "GET"], k=seeded.randint(0, 4))
    if (
        len(words) == 2 and name == "pfmerge"
    ):  # Redis looks at the first key only before others.
        words.append("a")
    return words


def compare(server: RedisServer, rounds: int, seed: int) -> list[str]:
    """Return the differences that so many users show."""
    seeded = random.Random(seed)
    ours = Superuser()
    found: list[str] = []
    with redis.Redis(port=server.port) as theirs:
        for _ in range(rounds):
            words = ["ACL", "SETUSER", f"user{seeded.randrange(5)}", *rules(seeded)]
            found += _differing(theirs, ours, words)
            asked = [["ACL", "GETUSER", words[2]]]
            asked += (["ACL", "DRYRUN", words[2], *command(seeded)] for _ in range(8))
            for each in asked:
                found += _differing(theirs, ours, each, words)
            if seeded.random() < 0.05:
                found += _differing(theirs, ours, ["ACL", "DELUSER", words[2]])
    return found


def _differing(
    theirs: redis.Redis, ours: Superuser, words: list[str], after: list[str] | None = None
) -> Iterator[str]:
    expected, got = _asked(theirs, words), ours.ask(*words)
    if words[1] == "GETUSER":
        expected, got = _comparable(expected), _comparable(got)
    if expected != got:
        yield f"{words} after {after}:\n    redis {expected!r}\n    anel  {got!r}"


def _asked(client: redis.Redis, words: list[str]) -> object:
    connection = client.connection_pool.get_connection()
    try:
        connection.send_command(*words)
        return connection.read_response()
    except redis.ResponseError as error:
        return str(error)
    finally:
        client.connection_pool.release(connection)


def _comparable(user: object) -> object:
    """Leave out what may differ: the passwords but their number."""
    if isinstance(user, list):
        user = dict(zip(user[::2], user[1::2], strict=True))
    if not isinstance(user, dict):
        return user
    pairs = dict(user)
    if b"passwords" in pairs:
        pairs[b"passwords"] = len(pairs[b"passwords"])
        pairs[b"selectors"] = list(map(_comparable, pairs[b"selectors"]))
    return pairs


def main() -> int:
    """Compare, and print each difference."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=2_000)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    with RedisServer() as server:
        differences = compare(server, options.rounds, options.seed)
    print("\n".join(differences[:SHOWN_MAX]))
    print(f"{options.rounds} users, {len(differences)} differences")
    return bool(differences)


if __name__ == "__main__":
    sys.exit(main())
