"""What tests ask of a running ring: its state over HTTP, its stores once it has stopped."""

import json
import os
import tempfile
import time
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

from anel.data.log_entry import LOG_TABLE_ID
from anel.limits import LEAVES
from anel.storage.rocks import RocksStore
from anel.storage.summary import after
from anel.storage.syncer import ImmediateSyncer
from anel.supervisors.ports import first_taken
from anel.system.files import lock, user_id
from tests.process.kit.up_process import UpProcess
from tests.process.kit.waiting import wait_until
from tests.process.kit.wire import TIMEOUT_SECONDS

# On a busy machine an answer may take longer than the two seconds that a write has by default;
# where clients must see no error but those of a kill, that is none.
LONG_NODE_TIMEOUTS = {
    "ANEL_LIMITS_READ_TIMEOUT_MS": "10000",
    "ANEL_LIMITS_WRITE_TIMEOUT_MS": "10000",
}
AS_USERS_HAVE_THEM: dict[str, str] = {}
# All ports stay below those that clients are given, and between those of the rings that choose
# hundreds by themselves: `anel up` without an offset, and `anel chaos`. No two offsets are 1,500
# apart, as the ports of HTTP and internode are.
OFFSETS = [offset for offset in range(3_030, 23_000, 100) if offset // 1_500 % 2 == 0]
RESERVED_MAX = 4  # More rings than any test runs at once.

_reserved: list[int] = []

type Json = Any  # What a node sends; its forms stand in anel.doors.http.backend.


def started(
    data: Path,
    nodes: int,
    *arguments: str,
    variables: dict[str, str] = LONG_NODE_TIMEOUTS,
    files: str = "",
) -> UpProcess:
    """Start a ring on ports of its own."""
    return UpProcess(
        data,
        *("--nodes", str(nodes), "--port-offset", own_offset(nodes), *arguments),
        variables=variables,
        files=files,
    )


def own_offset(nodes: int) -> str:
    """Find free ports, and keep other tests from them: they look free until the nodes listen."""
    first = os.getpid() * 7
    for turn in range(len(OFFSETS)):
        offset = OFFSETS[(first + turn) % len(OFFSETS)]
        if _reserve(offset) and first_taken(nodes, offset) is None:
            return str(offset)
    raise AssertionError("no port offset is free")


def _reserve(offset: int) -> bool:
    """Lock an offset until this process has reserved several others, or ends."""
    descriptor = os.open(
        Path(tempfile.gettempdir()) / f"anel-test-{user_id()}-{offset}", os.O_CREAT
    )
    try:
        lock(descriptor)
    except BlockingIOError:
        os.close(descriptor)
        return False
    _reserved.append(descriptor)
    if len(_reserved) > RESERVED_MAX:
        os.close(_reserved.pop(0))
    return True


def get(up: UpProcess, node: int, path: str) -> Json:
    """Ask a node's HTTP door; None when it does not answer."""
    text = text_at(up, node, path)
    return json.loads(text) if text else None


def text_at(up: UpProcess, node: int, path: str) -> str:
    """Read what a node's HTTP door has there; nothing when it does not answer."""
    address = ("127.0.0.1", up.port(node, "http"))
    with closing(HTTPConnection(*address, timeout=TIMEOUT_SECONDS)) as connection:
        try:
            connection.request("GET", path)
            return connection.getresponse().read().decode()
        except OSError, HTTPException:
            return ""


def addresses(up: UpProcess) -> list[tuple[str, int]]:
    """Give the nodes' Redis doors."""
    return [("127.0.0.1", up.port(node)) for node in range(len(up.ring()["nodes"]))]


def cql_address(up: UpProcess, node: int) -> tuple[str, int]:
    """Give a node's CQL door."""
    return "127.0.0.1", up.port(node, "cql")


def metric(up: UpProcess, node: int, name: str) -> float:
    """Read one of a node's metrics, once it answers; those with labels are added up."""
    text = wait_until(lambda: text_at(up, node, "/metrics"))
    lines = [line.split() for line in text.splitlines()]
    found = [float(words[1]) for words in lines if words[0].partition("{")[0] == name]
    assert found, name
    return sum(found)


def states_at(up: UpProcess, node: int) -> dict[int, str]:
    """Give the state of each node, by its number, as one of them sees it."""
    report = get(up, node, "/status")
    if report is None:
        return {}
    number = {facts["node_id"]: facts["node"] for facts in up.ring()["nodes"]}
    return {number[other["id"]]: other["state"] for other in report["nodes"]}


def all_are_up(up: UpProcess) -> bool:
    """Tell whether every node says that every node is up."""
    count = len(up.ring()["nodes"])
    wanted = dict.fromkeys(range(count), "up")
    return all(states_at(up, node) == wanted for node in range(count))


def is_dead_for_all(up: UpProcess, dead: int) -> bool:
    """Tell whether all other nodes that have a process have given a node up."""
    others = [node for node in range(len(up.ring()["nodes"])) if up.pid(node)]
    if dead in others:
        return False
    return all(states_at(up, node).get(dead) == "dead" for node in others)


def own_reports(up: UpProcess) -> list[Json]:
    """Give what each node says of itself; a silent one is left out."""
    reports = [get(up, node, "/status") for node in range(len(up.ring()["nodes"]))]
    return [
        node
        for report in reports
        if report is not None
        for node in report["nodes"]
        if node["is_self"]
    ]


def is_at_rest(up: UpProcess) -> bool:
    """Tell whether all nodes are up and in sync, and keep no hints."""
    reports = own_reports(up)
    return len(reports) == len(up.ring()["nodes"]) and all(
        report["state"] == "up" and report["in_sync"] and report["hints"] == 0
        for report in reports
    )


def contents(data: Path, node: int) -> tuple[dict[bytes, list[int]], dict[bytes, bytes]]:
    """Read a stopped node's store: each table's leaves, and all records by key."""
    store = RocksStore.open(
        data / f"node{node}" / "store",
        syncer=ImmediateSyncer(),
        now_ns=time.monotonic_ns,
        fatal=_broken,
    )
    try:
        assert not store.recovering, store.damage
        leaves = {}
        records: dict[bytes, bytes] = {}
        for table in store.tables():
            if table == LOG_TABLE_ID:
                continue  # The ring's own log is on those who vote on it, each its part.
            summary = store.summary(table)
            while not summary.is_complete:
                store.work(time.monotonic_ns() + 10_000_000)
            leaves[table] = [summary.leaf(leaf) for leaf in range(LEAVES)]
            page = store.page(table, after(table), 1 << 30, 1 << 40)
            records |= dict(page.records)
        return leaves, records
    finally:
        store.close()


def differences(data: Path, nodes: int) -> tuple[int, int, int]:
    """Compare the stores of a stopped ring whose replication is its number of nodes.

    Returns:
        How many records there are, how many leaves differ, how many records differ.
    """
    leaves, records = contents(data, 0)
    differing_leaves = differing_records = 0
    for node in range(1, nodes):
        other_leaves, other_records = contents(data, node)
        tables = leaves.keys() | other_leaves.keys()
        nothing = [0] * LEAVES
        differing_leaves += sum(
            mine != theirs
            for table in sorted(tables)
            for mine, theirs in zip(
                leaves.get(table, nothing), other_leaves.get(table, nothing), strict=True
            )
        )
        keys = records.keys() | other_records.keys()
        differing_records += sum(records.get(key) != other_records.get(key) for key in keys)
    return len(records), differing_leaves, differing_records


def _broken(error: BaseException) -> None:
    raise error
