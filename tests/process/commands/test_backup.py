"""A ring is backed up while it serves, and comes back in one of another size."""

import json
import shutil
import time
from pathlib import Path

import pytest
import redis
from cassandra.cluster import Session

from anel.limits import CLOCK_DRIFT_MS_MAX
from tests.process.faults.test_damaged_folders import (
    AT_ONCE,
    IN_ORDER,
    TIMEOUT_MS,
    start_node,
    stop_node,
)
from tests.process.kit.cql_client import driver
from tests.process.kit.live_ring import all_are_up, get, is_at_rest, started
from tests.process.kit.redis_client import redis_client
from tests.process.kit.up_process import UpProcess, anel
from tests.process.kit.waiting import wait_until

SCHEMA = """
CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};
CREATE TYPE shop.place (street text, number int);
CREATE TABLE shop.orders (who text, at int, shop text static, places map<text, frozen<place>>,
    note text, gone int, PRIMARY KEY (who, at)) WITH CLUSTERING ORDER BY (at DESC);
CREATE TABLE shop.stock (item text PRIMARY KEY, count int, tags set<text>) WITH serial = true;
CREATE TABLE shop.views (page text, day int, seen counter, PRIMARY KEY (page, day));
ALTER TABLE shop.orders DROP gone
"""
QUERIES = (
    "SELECT who, at, shop, places, note, writetime(note) FROM shop.orders",
    "SELECT item, count, tags FROM shop.stock",
    "SELECT page, day, seen FROM shop.views",
)
KEYS = {b"plain": -1, b"set-ex": 5000, b"expire": 6000, b"{tag}a": -1, b"persisted": -1}


def fill(session: Session) -> None:
    for statement in SCHEMA.split(";"):
        session.execute(statement)
    for k in range(40):
        session.execute(
            "INSERT INTO shop.orders (who, at, shop, places, note) VALUES "
            f"('José {k % 7}', {k}, 'north', {{'home': {{street: 'Rua', number: {k}}}}}, '{k}')"
        )
        session.execute(
            "INSERT INTO shop.stock (item, count, tags) VALUES (%s, %s, {'a', 'b'})",
            (f"item {k}", k),
        )
        session.execute(
            "UPDATE shop.views SET seen = seen + %s WHERE page = %s AND day = %s",
            (k + 1, f"page {k % 5}", k),
        )
    session.execute("DELETE FROM shop.orders WHERE who = 'José 3' AND at > 10 AND at < 30")
    session.execute("DELETE FROM shop.stock WHERE item = 'item 7'")
    session.execute("UPDATE shop.stock SET count = 99 WHERE item = 'item 8' IF count = 8")


def rows(up: UpProcess) -> list[list[str]]:
    with driver(up, 0) as session:
        return [sorted(map(repr, session.execute(query))) for query in QUERIES]


def keys(up: UpProcess) -> dict[bytes, tuple[bytes | None, bool]]:
    with redis_client(up, 0) as door:
        return {key: (door.get(key), door.ttl(key) > 0) for key in [*KEYS, b"deleted"]}


def put_keys(up: UpProcess) -> None:
    with redis_client(up, 0) as door:
        for key in [*KEYS, b"deleted"]:
            door.set(
                key, b"value of " + key, ex=5000 if key in (b"set-ex", b"persisted") else None
            )
        door.expire(b"expire", 6000)
        door.persist(b"persisted")
        door.delete(b"deleted")


def test_a_backup_comes_back_in_a_ring_of_another_size(tmp_path: Path) -> None:
    data, other = tmp_path / "data", tmp_path / "other"
    with started(data, 3) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        with driver(up, 0) as session:
            fill(session)
        put_keys(up)
        made = anel("backup", "--data", str(data), "--to", str(tmp_path / "backup"), "--json")
        assert made.returncode == 0, made.stderr
        assert list(json.loads(made.stdout)["nodes"]) == ["node0", "node1", "node2"]
        before, before_keys = rows(up), keys(up)
        assert before_keys[b"expire"] == (b"value of expire", True)
        assert before_keys[b"deleted"] == (None, False)
    shutil.rmtree(tmp_path / "backup" / "node1")  # A quorum of the copies is enough.
    restore = ("restore", str(tmp_path / "backup"), "--data", str(other))
    with started(other, 2) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        done = anel(*restore, "--json")
        assert done.returncode == 0, done.stderr
        assert rows(up) == before
        assert keys(up) == before_keys
        again = anel(*restore)
        assert again.returncode == 1
        assert "is not empty" in again.stderr
        merged = json.loads(anel(*restore, "--merge", "--json").stdout)["tables"]
        assert merged["shop.stock"] == {"written": 0, "same": 39, "kept": 0, "skipped": 1}
        assert rows(up) == before


def collections(door: redis.Redis) -> list[object]:
    return [
        (door.llen("list"), door.lrange("list", 0, -1), door.ttl("list") > 0),
        (door.hlen("hash"), door.hgetall("hash")),
        (door.scard("set"), door.smembers("set")),
        (door.zcard("zset"), door.zrange("zset", 0, -1, withscores=True)),
        (door.xlen("stream"), door.xrange("stream"), door.xinfo_groups("stream")),
        (door.get("string"), door.exists("deleted")),
    ]


def test_a_redis_key_is_restored_whole_or_kept_whole(tmp_path: Path) -> None:
    data, backup = tmp_path / "data", str(tmp_path / "backup")

    def restore(*options: str) -> dict[str, int]:
        done = anel("restore", backup, "--data", str(data), "--json", *options)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)["tables"]["redis.data"]

    with started(data, 1) as up, redis_client(up, 0) as door:
        door.rpush("list", *range(1_200))  # Too many for one request.
        door.expire("list", 6000)
        door.hset("hash", mapping={"a": 1, "b": 2})
        door.sadd("set", "a", "b")
        door.zadd("zset", {"a": 1, "b": 2})
        door.xadd("stream", {"field": "value"})
        door.xgroup_create("stream", "group", 0)
        door.set("string", "value")
        door.sadd("deleted", "a")
        door.delete("deleted")
        before = collections(door)
        assert anel("backup", "--data", str(data), "--to", backup).returncode == 0

        door.sadd("set", "added later")
        door.delete("list", "hash", "set", "zset", "stream")  # The elements stay on disk.
        door.pexpire("string", 1)
        wait_until(lambda: not door.exists("string"))
        time.sleep(CLOCK_DRIFT_MS_MAX / 1000)  # Until it has expired by every possible clock.
        counts = restore()
        assert collections(door) == before
        assert not door.sismember("set", "added later")
        assert counts["skipped"] == 3
        assert counts["written"] + counts["skipped"] == restore("--check")["rows"]
        assert restore("--merge") == counts | {"written": 0, "same": counts["written"]}

        door.lset("list", 700, "changed")
        door.hdel("hash", "a")
        door.zrem("zset", "a")
        door.zadd("zset", {"c": 3})  # The head is as it was.
        changed = collections(door)
        door.delete("set")
        merged = restore("--merge")
        assert collections(door) == changed
        assert door.zscore("zset", "a") is None
        assert (merged["written"], merged["kept"]) == (5, 1_201 + 1 + 7)


def test_keys_that_a_ring_could_not_serve_are_refused(tmp_path: Path) -> None:
    backup = str(tmp_path / "backup")
    with started(tmp_path / "data", 1) as up, redis_client(up, 0) as door:
        door.rpush("list", "a")
        assert anel("backup", "--data", str(up.data), "--to", backup).returncode == 0
    with started(tmp_path / "single", 1, "--redis-database-0", "single") as up:
        refused = anel("restore", backup, "--data", str(up.data))
        assert refused.returncode == 1
        assert "--redis-database-0 spread" in refused.stderr


def test_an_old_store_put_back_is_refilled_and_never_served(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with started(data, 3) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        put_keys(up)
        made = anel("backup", "--data", str(data), "--node", "1", "--to", str(tmp_path / "old"))
        assert made.returncode == 0, made.stderr
        with redis_client(up, 0) as door:
            door.set(b"plain", b"newer")
            door.delete(b"expire")
        stop_node(up, 1, IN_ORDER)
        live = data / "node1" / "store" / "live"
        shutil.rmtree(live)
        live.mkdir()
        shutil.copytree(tmp_path / "old" / "node1" / "db", live / "db")
        start_node(up, 1)
        wait_until(lambda: is_at_rest(up), within_ms=TIMEOUT_MS)
        log = (data / "node1" / "anel.log").read_text()
        assert "store damaged: the file synced is missing" in log
        with redis_client(up, 1) as door:
            assert door.get(b"plain") == b"newer"
            assert door.get(b"expire") is None


def test_a_whole_folder_put_back_from_an_earlier_start_is_refilled(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with started(data, 3) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        put_keys(up)
        for turn in range(2):
            stop_node(up, 1, IN_ORDER)
            if not turn:
                sockets = shutil.ignore_patterns(
                    "*.sock"
                )  # Python does not always remove them.
                shutil.copytree(data / "node1", tmp_path / "old", ignore=sockets)
            with redis_client(up, 0) as door:
                door.set(b"plain", b"newer")
            start_node(up, 1)
            wait_until(lambda: is_at_rest(up), within_ms=TIMEOUT_MS)
        stop_node(up, 1, IN_ORDER)
        shutil.rmtree(data / "node1")
        shutil.copytree(tmp_path / "old", data / "node1")
        start_node(up, 1)
        log = data / "node1" / "anel.log"
        wait_until(lambda: "the data folder is an old copy" in log.read_text())
        wait_until(lambda: is_at_rest(up), within_ms=TIMEOUT_MS)
        with redis_client(up, 1) as door:
            assert door.get(b"plain") == b"newer"
        stop_node(up, 1, IN_ORDER)
        start_node(up, 1)
        wait_until(lambda: is_at_rest(up), within_ms=TIMEOUT_MS)
        assert log.read_text().count("store damaged") == 2  # Met, and set aside; not again.


@pytest.mark.parametrize("is_voter", [False, True])
def test_the_loss_of_an_only_copy_is_accepted_on_request(
    tmp_path: Path, is_voter: bool
) -> None:
    data = tmp_path / "data"
    names = [b"key:%d" % k for k in range(60)]
    with started(data, 2, "--replication", "1", "--redis-groups", "many") as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        with redis_client(up, 0) as door:
            for name in names:
                door.set(name, b"there")
        assert "no loss to accept" in accept_loss(up, "0")
        # The log of a ring of two has one voter: the node with the smaller id.
        by_id = sorted((0, 1), key=lambda node: get(up, node, "/status")["node"])
        damaged = by_id[0 if is_voter else 1]
        stop_node(up, damaged, AT_ONCE)
        (data / f"node{damaged}" / "store" / "live" / "synced").unlink()
        start_node(up, damaged)
        if is_voter:
            wait_until(lambda: "--begin-log-anew" in next_step(up, damaged))
            begin = ("ring", "--begin-log-anew", "--data", str(data))
            wait_until(lambda: anel(*begin).returncode == 0)
        wait_until(lambda: "accept the loss" in next_step(up, damaged))
        assert accept_loss(up, str(damaged)) == ""
        wait_until(lambda: is_at_rest(up), within_ms=TIMEOUT_MS)
        with redis_client(up, damaged) as door:
            kept = door.mget(names)
            assert 0 < kept.count(b"there") < len(names)
            assert all(door.set(name, b"again") for name in names)


def next_step(up: UpProcess, node: int) -> str:
    """Give a node's advice; none while it starts."""
    report = get(up, node, "/status")
    return "" if report is None else str(report["next_step"])


def accept_loss(up: UpProcess, node: str) -> str:
    """Run the command; give its error."""
    return anel("accept-loss", node, "--yes", "--data", str(up.data)).stderr


def test_a_backup_is_one_instant_however_many_nodes_run(tmp_path: Path) -> None:
    data = tmp_path / "data"

    def back_up(name: str, *options: str) -> tuple[bool, int, int]:
        """Return whether it is one instant, how many copies it has, and how many nodes paused."""
        made = anel(
            "backup", "--data", str(data), "--to", str(tmp_path / name), "--json", *options
        )
        assert made.returncode == 0, made.stderr
        answer = json.loads(made.stdout)
        paused = answer["nodes"]["node0"].get("instant", {"nodes": []})["nodes"]
        return answer["is_instant"], len(answer["nodes"]), len(paused)

    with started(data, 3) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        put_keys(up)
        assert back_up("all")[:2] == (True, 3)
        assert back_up("one", "--node", "0") == (False, 1, 0)
        wait_until(lambda: not list(data.glob("node*/checkpoints/*")), within_ms=TIMEOUT_MS)
        stop_node(up, 1, AT_ONCE)
        stop_node(up, 2, AT_ONCE)
        assert back_up("two are dead") == (True, 3, 1)
    assert back_up("stopped") == (True, 3, 0)
    checked = anel("restore", str(tmp_path / "two are dead"), "--check", "--data", str(data))
    assert checked.returncode == 0
    assert checked.stderr.startswith("only the backup is checked")
