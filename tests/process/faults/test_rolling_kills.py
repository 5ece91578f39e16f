"""Each node of a ring in turn is killed with -9 under load and returns: nothing acked is lost.

Clients of Redis and of CQL share the ring. Half of those of CQL send timestamps.

Source: the promises of W + R > N (Dynamo, SOSP 2007, section 4.5); CORRECTNESS 3, 5 and 10.
"""

import signal
from functools import partial
from pathlib import Path

import pytest

from tests.process.kit.cql_load import KEYSPACE, TABLE, CqlLoad
from tests.process.kit.cql_pipe import ONE, CqlPipe
from tests.process.kit.evidence import by_length, tell
from tests.process.kit.kills import TIMEOUT_MS, Kill, kill_and_return
from tests.process.kit.live_ring import (
    addresses,
    all_are_up,
    cql_address,
    differences,
    get,
    is_at_rest,
    is_dead_for_all,
    started,
)
from tests.process.kit.load import LOST, Load
from tests.process.kit.up_process import UpProcess, anel
from tests.process.kit.waiting import wait_until
from tests.process.kit.wire import Refusal, Wire

KILLS = by_length(3, 20)
REST_MS = by_length(120_000, 180_000)


def wait_for_writes(loads: list[Load | CqlLoad]) -> None:
    goals = [(load, load.acknowledged + 100) for load in loads]
    wait_until(lambda: all(load.acknowledged >= goal for load, goal in goals))


def change_keyspaces(up: UpProcess, node: int, name: str) -> None:
    """Make a keyspace through one node."""
    contact = ("--contact", f"127.0.0.1:{up.port(node, 'http')}")
    made = anel("keyspace", "create", name, "--replication", "3", *contact)
    assert made.returncode == 0, made.stderr


def test_every_acknowledged_write_outlives_each_node_s_kill(tmp_path: Path) -> None:
    with started(tmp_path / "data", 3) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        with CqlPipe(cql_address(up, 0)) as pipe:
            pipe.run(KEYSPACE)
            pipe.run(TABLE)
        kills: list[Kill] = []
        made = [f"shop{turn}" for turn in range(KILLS)]
        with Load(addresses(up)) as redis, CqlLoad(up, 3) as cql:
            loads = [redis, cql]
            for turn, name in enumerate(made):
                change_keyspaces(
                    up, turn % 3, name
                )  # This node takes the last change, and dies.
                wait_for_writes(loads)
                kills.append(kill_and_return(up, turn % 3, by_command=turn % 2 == 1))
            wait_for_writes(loads)
        troubles = [*redis.troubles, *cql.troubles]
        unexplained = [it for it in troubles if not any(kill.explains(it) for kill in kills)]
        assert not unexplained, unexplained[:5]
        wait_until(lambda: is_at_rest(up), within_ms=REST_MS)
        count = sum(max(load.read_back(node) for node in range(3)) for load in loads)
        for node in range(3):
            cql.read_back(node, ONE)
            names = [keyspace["name"] for keyspace in get(up, node, "/keyspaces")]
            assert set(names) >= set(made)
        for load in loads:
            assert not load.wrong, load.wrong[:5]
    records, leaves, rows = differences(up.data, 3)
    lost = sum(trouble.code == LOST for trouble in troubles)
    longest = max(kill.dead - kill.killed for kill in kills)
    tell(
        f"rolling kills: {KILLS} kills, {redis.acknowledged} writes of Redis and "
        f"{cql.acknowledged} of CQL acknowledged, {redis.reads + cql.reads} reads, "
        f"{lost} requests lost with their connection, {len(troubles) - lost} timed out, "
        f"dead after at most {longest:.1f} s, {count} keys read back from each node, "
        f"{records} records on each, {leaves} leaves and {rows} records differ"
    )
    assert (leaves, rows) == (0, 0)


@pytest.mark.parametrize("mode", ["ONE", "first copy"])
def test_one_replica_of_three_serves_alone_and_none_ends_it_clearly(
    tmp_path: Path, mode: str
) -> None:
    data = tmp_path / "data"
    where = ("--data", str(data))
    writes = 0
    with started(data, 3) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        first_copy = ("--first-copy", "on") if mode == "first copy" else ()
        made = anel("keyspace", "create", "solo", "--replication", "3", *first_copy, *where)
        assert made.returncode == 0, made.stderr
        with CqlPipe(cql_address(up, 2)) as last:
            last.run("CREATE TABLE solo.kept (k text PRIMARY KEY, v text)")
            for k in range(50):
                keep(last, f"before{k}", "x")
            wait_until(lambda: is_at_rest(up), within_ms=REST_MS)
            for node in (0, 1):
                up.signal(node, signal.SIGKILL)
                wait_until(partial(is_dead_for_all, up, node), within_ms=TIMEOUT_MS)
                for k in range(50):
                    writes += 1
                    keep(last, f"after{k}", f"{node}")
                    assert kept(last, f"after{k}") == b"%d" % node
                    assert kept(last, f"before{k}") == b"x"
        status = anel("status", *where)
        assert status.returncode == 1
        assert "not TWO, THREE, QUORUM, ALL" in status.stdout
        up.signal(2, signal.SIGKILL)
        wait_until(lambda: up.pid(2) == 0)
        with pytest.raises(ConnectionRefusedError):
            Wire(addresses(up)[2])
        gone = anel("status", *where)
        assert gone.returncode == 1
        assert "no node answers" in gone.stderr
        assert "nothing listens there" in gone.stderr
        assert f"anel start 0 --data {data}" in up.output
        for node in (2, 0, 1):
            assert anel("start", str(node), *where).returncode == 0
        wait_until(lambda: is_at_rest(up), within_ms=REST_MS)
        for node in range(3):
            with CqlPipe(cql_address(up, node)) as pipe:
                for k in range(50):
                    assert kept(pipe, f"after{k}") == b"1"
    assert differences(data, 3)[1:] == (0, 0)
    tell(
        f"{mode}: two of three replicas killed, {writes} writes and all reads served "
        "meanwhile; all gone and back: equal"
    )


def keep(pipe: CqlPipe, key: str, value: str) -> None:
    """Write a row of a plain table at ONE."""
    pipe.run(f"INSERT INTO solo.kept (k, v) VALUES ('{key}', '{value}')", ONE)


def kept(pipe: CqlPipe, key: str) -> bytes | None:
    """Read a row of a plain table at ONE."""
    ((value,),) = pipe.run(f"SELECT v FROM solo.kept WHERE k = '{key}'", ONE).rows()
    return value


def test_at_quorum_one_replica_of_three_refuses_and_says_what_it_takes(tmp_path: Path) -> None:
    with started(tmp_path / "data", 3) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        for node in (0, 1):
            up.signal(node, signal.SIGKILL)
        with Wire(addresses(up)[2]) as wire:

            def is_final() -> str:
                reply = wire.ask(b"SET", b"k", b"x")
                return reply if isinstance(reply, Refusal) and reply.code == "X2" else ""

            text = wait_until(is_final, within_ms=TIMEOUT_MS)
            assert text.startswith("NOREPLICAS ")
            assert "SERIAL needs 2 replicas but only 1 can be reached" in text
            assert "anel status" in text
