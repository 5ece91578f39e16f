"""A write waits until a key has expired on every clock, whether or not its program names the key."""

import pytest

from anel.config import Resp
from anel.doors.resp.scripts.texts import ScriptTexts
from anel.limits import CLOCK_DRIFT_MS_MAX
from anel.runtime.host.languages import teach_scripts
from tests.kit.redis_doors import SpreadDoors
from tests.unit.doors.resp.fake_lua import Interpreters

TAKE = "return redis.call('SET', ARGV[1], 'mine', 'NX')"
DELETE_ALL = (
    "for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('DEL', key) end return 'OK'"
)
LIFE_MS = 4_000


class PostedInterpreters(Interpreters):
    """Runs each script in a later tick, as Lua's process does."""

    def __init__(self, env):
        super().__init__()
        self._env = env

    def run(self, *arguments):
        self._env.post(lambda: Interpreters.run(self, *arguments))


def ring_with_scripts():
    ring = SpreadDoors()
    for node in map(ring.node, range(3)):
        teach_scripts(node, PostedInterpreters(node.env), ScriptTexts(), Resp())
    return ring


def wait_after_expiry_ms(database, command, *, changes_leader):
    """Return how long after a lock's expiry a script that is sent at that time can take it."""
    ring = ring_with_scripts()
    client, now_ms = ring.connect(1, database), ring.doors[1].backend.now_ms
    ring.ask(client, f"SET {{t}}lock theirs PX {LIFE_MS}")
    expiry_ms = int(ring.ask(client, "PEXPIRETIME {t}lock"))
    if changes_leader:
        ring.stop(0)
        ring.elect(1)
    ring.world.run(expiry_ms + 1 - now_ms())
    assert ring.ask(client, command) == "OK"
    return now_ms() - expiry_ms


@pytest.mark.parametrize(
    ("database", "command"),
    [
        (1, ["EVAL", TAKE, 1, "{t}lock", "{t}lock"]),
        (1, ["EVAL", TAKE, 0, "{t}lock"]),
        (0, ["EVAL", TAKE, 1, "{t}other", "{t}lock"]),
        (0, ["EVAL", TAKE, 2, "a", "b", "{t}lock"]),
    ],
    ids=["named", "computed", "computed in its tag", "computed in any tag"],
)
def test_a_script_allows_for_skew_only_if_another_leader_set_the_expiry(database, command):
    assert wait_after_expiry_ms(database, command, changes_leader=True) >= CLOCK_DRIFT_MS_MAX
    assert wait_after_expiry_ms(database, command, changes_leader=False) < CLOCK_DRIFT_MS_MAX


@pytest.mark.parametrize(
    "commands",
    [["MULTI", "FLUSHDB", "EXEC"], [["EVAL", DELETE_ALL, 0]]],
    ids=["MULTI", "script"],
)
def test_a_write_that_lists_keys_is_not_starved_by_keys_that_keep_expiring(commands):
    ring = ring_with_scripts()
    client, now_ms = ring.connect(1, 1), ring.doors[1].backend.now_ms
    first_ms = now_ms() + LIFE_MS
    for number in range(100):
        ring.ask(client, f"SET key{number} value PXAT {first_ms + 200 * number}")
    ring.world.run(100)  # Until both followers have all entries.
    ring.stop(0)
    ring.elect(1)
    ring.world.run(first_ms + 1_050 - now_ms())
    for command in commands:
        ring.ask(client, command)
    assert ring.ask(client, "EXISTS key99") == "0"
