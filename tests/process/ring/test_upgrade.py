"""The folder of a ring of an earlier release is opened by this one; both doors read all of it.

tests/formats keeps such a folder: a ring of three that knew no CQL, one of whose nodes was
killed and missed the last writes (tests.formats.make_ring says how it was made). Afterwards its
nodes are restarted in turn, in order and under load.
"""

import fcntl
import json
import shutil
import signal
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from anel.system.files import user_id
from tests.formats.make_ring import HERE, NODES
from tests.process.kit.cql_client import driver
from tests.process.kit.kills import TIMEOUT_MS
from tests.process.kit.live_ring import (
    addresses,
    all_are_up,
    differences,
    get,
    is_at_rest,
    own_reports,
    started,
)
from tests.process.kit.load import Load, Trouble
from tests.process.kit.redis_client import redis_client
from tests.process.kit.up_process import UpProcess, anel, is_running
from tests.process.kit.waiting import wait_until

SAMPLES = (1, 2)  # Only the second has Raft groups; the first gets them when it opens.
DAY_S = 86_400  # Between a reading and its check; the expiries are decades away.
WHOLE = "SELECT tag, key, element, type, value, ttl(value) AS left_s FROM redis.data"


@pytest.fixture(autouse=True)
def _alone() -> Iterator[None]:
    """Wait for other runs of these tests: copies of one ring do not run side by side."""
    with (Path(tempfile.gettempdir()) / f"anel-test-{user_id()}-upgrade").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


class Kept(NamedTuple):
    """What an earlier release wrote: values and seconds of expiry; keys that must be gone."""

    present: dict[bytes, tuple[bytes, int | None]]
    absent: list[bytes]

    @classmethod
    def of(cls, number: int) -> Kept:
        """Read what stands beside the folder of a format."""
        told = json.loads((HERE / f"ring-{number}.json").read_text())
        present = {
            bytes.fromhex(key): (bytes.fromhex(value), expiry)
            for key, (value, expiry) in told["present"].items()
        }
        return cls(present, [bytes.fromhex(key) for key in told["absent"]])

    def check(self, found: dict[bytes, tuple[bytes, int | None]]) -> None:
        """Compare with what was read: the value, and how many seconds it is to stay."""
        values = {key: value for key, (value, _) in self.present.items()}
        assert {key: value for key, (value, _) in found.items()} == values
        now_s = time.time()
        for key, (_, expiry_s) in self.present.items():
            left_s = found[key][1]
            assert (left_s is None) == (expiry_s is None), key
            if left_s is not None and expiry_s is not None:
                assert abs(now_s + left_s - expiry_s) < DAY_S, key


def check_by_redis(up: UpProcess, kept: Kept) -> None:
    """Read every key through every node."""
    for node in range(NODES):
        with redis_client(up, node) as client:
            keys = list(kept.present)
            left = [client.ttl(key) for key in keys]
            values = zip(client.mget(keys), left, strict=True)
            none = -1
            kept.check(
                {
                    key: (value, None if left_s == none else left_s)
                    for key, (value, left_s) in zip(keys, values, strict=True)
                }
            )
            assert client.exists(*kept.absent) == 0


def check_by_cql(up: UpProcess, kept: Kept) -> None:
    """Scan the Redis door's table through every node; its definition is an ordinary one."""
    for node in range(NODES):
        with driver(up, node) as session:
            rows = session.execute(WHOLE).all()
            assert {(row.element, row.type) for row in rows} == {(b"", 0)}
            mine = [row for row in rows if row.key in kept.present or row.key in kept.absent]
            assert {row.tag for row in mine if b"{tag}" in row.key} == {b"tag"}
            kept.check({row.key: (row.value, row.left_s) for row in mine})


class Restart(NamedTuple):
    """One node's absence, in monotonic seconds."""

    node: int
    began: float
    ended: float

    def explains(self, trouble: Trouble) -> bool:
        """Return whether it is this node's client that met this, at that time.

        Of others only one whose command was on its way to this node as it closed.
        """
        overlaps = trouble.began <= self.ended and trouble.ended >= self.began
        return overlaps and (trouble.node == self.node or trouble.code == "X12")


def restart(up: UpProcess, node: int) -> Restart:
    """Stop a node in order and start it; wait until it has all that it missed."""
    began = time.monotonic()
    pid = up.signal(node, signal.SIGTERM)
    wait_until(lambda: not is_running(pid), within_ms=TIMEOUT_MS)
    back = anel("start", str(node), "--data", str(up.data))
    assert back.returncode == 0, back.stderr
    ended = time.monotonic()
    settle(up)
    return Restart(node, began, ended)


def settle(up: UpProcess) -> None:
    """Wait until all nodes are up for all, in sync, and no hint is left."""
    try:
        wait_until(lambda: all_are_up(up) and is_at_rest(up), within_ms=TIMEOUT_MS)
    except AssertionError as error:
        raise AssertionError(own_reports(up)) from error


def change_by_cql(up: UpProcess) -> None:
    """Make a table, which writes the schema in the present format."""
    with driver(up, 0) as session:
        session.execute("CREATE TABLE pairs.numbers (name text PRIMARY KEY, number int)")
        session.execute("INSERT INTO pairs.numbers (name, number) VALUES ('one', 1)")


@pytest.mark.parametrize("number", SAMPLES)
def test_a_ring_of_an_earlier_release_is_read_by_both_doors_and_restarted_in_turn(
    number: int, tmp_path: Path
) -> None:
    kept = Kept.of(number)
    shutil.copytree(HERE / f"ring-{number}", tmp_path / "data")
    with started(tmp_path / "data", NODES) as up:
        settle(up)
        assert [space["name"] for space in get(up, 1, "/keyspaces")] == ["pairs", "redis"]
        check_by_redis(up, kept)
        check_by_cql(up, kept)
        change_by_cql(up)
        with Load(addresses(up)) as load:
            restarts = [restart(up, node) for node in range(NODES)]
        others = [
            trouble
            for trouble in load.troubles
            if not any(restart.explains(trouble) for restart in restarts)
        ]
        assert not others, others
        settle(up)
        assert load.acknowledged > 0
        for node in range(NODES):
            load.read_back(node)
        assert not load.wrong, load.wrong[:5]
        check_by_redis(up, kept)
        check_by_cql(up, kept)
        with driver(up, 2) as session:
            assert session.execute("SELECT number FROM pairs.numbers").one().number == 1


@pytest.mark.parametrize("number", SAMPLES[:1])
def test_hints_of_an_earlier_release_reach_the_node_that_missed_the_writes(
    number: int, tmp_path: Path
) -> None:
    shutil.copytree(HERE / f"ring-{number}", tmp_path / "data")
    with started(tmp_path / "data", NODES) as up:
        settle(up)
    records, leaves, rows = differences(tmp_path / "data", NODES)
    assert records >= len(Kept.of(number).present)
    assert (leaves, rows) == (0, 0)


@pytest.mark.parametrize("number", SAMPLES[:1])
def test_conditions_are_judged_on_what_an_earlier_release_wrote_without_them(
    number: int, tmp_path: Path
) -> None:
    kept = Kept.of(number)
    shutil.copytree(HERE / f"ring-{number}", tmp_path / "data")
    with started(tmp_path / "data", NODES) as up:  # Hints are still on their way.
        doors = [redis_client(up, node) for node in range(NODES)]
        for index, (key, (value, _)) in enumerate(sorted(kept.present.items())):
            door = doors[index % NODES]
            assert door.set(key, b"other", nx=True) is None
            assert door.append(key, b"!") == len(value) + 1
            assert door.set(key, value, xx=True, get=True, keepttl=True) == value + b"!"
        for index, key in enumerate(kept.absent):
            assert doors[index % NODES].set(key, b"other", xx=True) is None
            assert doors[index % NODES].incr(key) == 1
            assert doors[(index + 1) % NODES].getdel(key) == b"1"
        check_by_redis(up, kept)
        settle(up)
        check_by_redis(up, kept)
        check_by_cql(up, kept)
        for door in doors:
            door.close()
