"""A ring of real processes grows, shrinks, loses a node for good and restarts, under load.

Clients are cassandra-driver's with its default retries. ANEL_LONG=1 goes from 3 nodes to 8,
with all of Unicode loaded, and with 1, 16 and 64 vnodes a node.
"""

import shutil
import signal
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from anel.env import NodeId
from anel.errors import NotReady
from anel.limits import VNODES_PER_NODE
from anel.ring.ring_view import Change, Location, Member, RingView, ring_view
from anel.ring.sources import move_of, sources_of
from anel.ring.token_map import TokenMap
from anel.testing import cluster
from tests.process.kit.driver_load import DriverLoad
from tests.process.kit.evidence import IS_LONG, by_length, tell
from tests.process.kit.live_ring import (
    AS_USERS_HAVE_THEM,
    LONG_NODE_TIMEOUTS,
    all_are_up,
    contents,
    get,
    is_at_rest,
    metric,
    started,
)
from tests.process.kit.redis_wire import ask
from tests.process.kit.up_process import UpProcess, anel, is_running
from tests.process.kit.waiting import wait_until

NODES = 3
ADDED = by_length(2, 5)
VNODES = (1, 16, 64) if IS_LONG else (16,)
ROWS = by_length(300, 200_000)  # All there are.
LARGE_ROWS, LARGE_ROW_BYTES = by_length(300, 16_000), 16_384  # 262 MB on each node.
COPIES = 3
OPERATIONS = by_length(200, 5_000)  # Between two changes.
WAIT_MS = 120_000
BALANCE = 0.15
MOVED = 1.3  # Times what a perfect ring would have to move.
EVEN_FROM = 16  # Vnodes: with one each a newcomer halves a range, and others stay whole.
BUSY_MACHINE_SECONDS = 300.0


def order(up: UpProcess, load: DriverLoad, *words: str, waits: bool = True) -> None:
    done = anel(*words, "--data", str(up.data), within_s=BUSY_MACHINE_SECONDS)
    assert done.returncode == 0, done.stderr
    if waits:
        load.go_on(OPERATIONS)


def load_on(
    up: UpProcess, rows: int = ROWS, *, row_bytes: int = 0, knows_replicas: bool = True
) -> DriverLoad:
    wait_until(lambda: all_are_up(up), within_ms=WAIT_MS)
    doors = [node["cql"].rpartition(":") for node in up.ring()["nodes"]]
    return DriverLoad(
        [(host, int(port)) for host, _, port in doors],
        rows,
        row_bytes=row_bytes,
        knows_replicas=knows_replicas,
    )


def numbers(up: UpProcess) -> list[int]:
    return [node["node"] for node in up.ring()["nodes"]]


def judge(load: DriverLoad, what: str) -> None:
    try:
        assert not load.failures, load.failures[:5]
        keys = load.check_all()
        assert not load.wrong + load.failures, (load.wrong + load.failures)[:5]
        tell(f"{what}: {load.operations} operations, none failed, {keys} rows right")
    finally:
        load.close()


def imbalance(up: UpProcess) -> float:
    """Tell how far the node that is furthest from it is from an even share, as a part of it."""
    nodes: list[dict[str, Any]] = get(up, 0, "/status")["nodes"]
    return max(abs(float(node["share"]) * len(nodes) - 1) for node in nodes)


class Moved:
    """Bytes that changes of the ring have cost, also those of nodes that are gone by now."""

    def __init__(self, up: UpProcess) -> None:
        self._up = up
        self._of: dict[int, float] = {}

    def look(self) -> float:
        """Ask every node that is there; give the sum."""
        for place, number in enumerate(numbers(self._up)):
            self._of[number] = metric(self._up, place, "anel_ring_moved_bytes_total")
        return sum(self._of.values())


def view_at(up: UpProcess, epoch: int) -> RingView:
    """Give the ring as it is, as far as tokens go."""
    tokens: dict[str, list[int]] = {}
    for part in get(up, 0, "/ring")["ranges"]:
        tokens.setdefault(part["node"], []).append(int(part["token"]))
    members = tuple(
        Member(NodeId(bytes.fromhex(node)), ("", 0), Location(), tuple(own))
        for node, own in tokens.items()
    )
    return ring_view(bytes(16), epoch, members)


def donors(before: RingView, after: RingView) -> set[NodeId]:
    """List who gave rows to the nodes that came."""
    moving = TokenMap(before.begun(Change("", after.members)))
    return {
        source
        for part in moving.ranges(COPIES)
        if part.sides is not None
        for node in part.sides.new
        for source in sources_of(
            node, move_of(part.sides, COPIES, lambda _: None), is_able=lambda _: True
        )
    }


def least_moved() -> float:
    """Tell how many times all rows an even ring moves to grow and shrink so."""
    most = NODES + ADDED
    return COPIES * (ADDED / most + sum(1 / nodes for nodes in range(NODES + 1, most + 1)))


@pytest.mark.parametrize("vnodes", VNODES)
def test_a_ring_grows_and_shrinks_and_no_client_notices(tmp_path: Path, vnodes: int) -> None:
    capacity = str(vnodes / VNODES_PER_NODE)
    with started(tmp_path / "data", NODES, "--capacity", ",".join([capacity] * NODES)) as up:
        load = load_on(up)
        moved = Moved(up)
        with load:
            load.go_on(OPERATIONS)
            before, quiet, began = view_at(up, 1), load.p99_ms(0), time.monotonic()
            order(up, load, "add", "--nodes", str(ADDED), "--capacity", capacity)
            busy = load.p99_ms(began)
            gave = donors(before, view_at(up, 2))
            uneven = imbalance(up)
            for number in range(ADDED):  # The first ones go, so that the newcomers stay.
                moved.look()
                order(up, load, "leave", str(number))
        assert numbers(up) == list(range(ADDED, NODES + ADDED))
        uneven = max(uneven, imbalance(up))
        cost = moved.look()
        judge(load, f"{vnodes} vnodes: {NODES} to {NODES + ADDED} to {NODES} nodes")
    _, records = contents(up.data, ADDED)
    size = sum(len(key) + len(value) for key, value in records.items())
    ratio = cost / (least_moved() * size)
    tell(
        f"{cost / 1e6:.0f} MB moved, {ratio:.2f} times the least; {uneven:.0%} from even; "
        f"{len(gave)} gave rows; worst node's p99 {max(quiet.values()):.0f} ms before, "
        f"{max(busy.values()):.0f} ms meanwhile"
    )
    if vnodes >= EVEN_FROM:
        assert uneven < BALANCE
        assert not IS_LONG or ratio < MOVED  # Of few rows the questions are most of it.


def test_a_node_that_dies_for_good_is_replaced_under_load(tmp_path: Path) -> None:
    with started(tmp_path / "data", NODES) as up:
        load = load_on(up)
        with load:
            order(up, load, "kill", "1")
            order(up, load, "replace", "1")
        assert numbers(up) == [0, 2, 3]
        judge(load, "a dead node replaced")


def test_a_ring_becomes_a_chain_and_two_nodes_leave_it_under_load(tmp_path: Path) -> None:
    with started(tmp_path / "data", 5) as up:
        load = load_on(up)
        with load:
            plan = anel("ring", "--token-layout", "chain", "--dry-run", "--data", str(up.data))
            assert "% of all copies" in plan.stdout, plan.stderr
            order(up, load, "ring", "--token-layout", "chain")
            assert len(get(up, 0, "/ring")["ranges"]) == 5
            order(up, load, "leave", "3", "4")
        assert numbers(up) == [0, 1, 2]
        judge(load, "a chain that two nodes left")


def test_a_node_that_loses_its_folder_is_restored_under_load(tmp_path: Path) -> None:
    # So many large rows at once are refused by nodes that let writes wait for long.
    variables = AS_USERS_HAVE_THEM if IS_LONG else LONG_NODE_TIMEOUTS
    with started(tmp_path / "data", NODES, variables=variables) as up:
        load = load_on(up, LARGE_ROWS, row_bytes=LARGE_ROW_BYTES)
        with load:
            order(up, load, "kill", "1")
            shutil.rmtree(up.data / "node1")
            began = time.monotonic()
            order(up, load, "replace", "1", waits=False)
            ended = time.monotonic()
            load.go_on(OPERATIONS)
        quiet, busy = load.p99_ms(ended), load.p99_ms(began, ended)
        judge(load, "a lost folder restored")
    _, records = contents(up.data, NODES)
    size = sum(len(key) + len(value) for key, value in records.items())
    tell(
        f"{size / 1e6:.0f} MB in {ended - began:.1f} s, {(ended - began) / size * 1e9:.0f} s a "
        f"GB; worst node's p99 {max(busy.values()):.0f} ms meanwhile, "
        f"{max(quiet.values()):.0f} ms after it"
    )


def test_every_node_restarts_under_load(tmp_path: Path) -> None:
    with started(tmp_path / "data", NODES) as up:
        load = load_on(up)
        with load:
            for number in range(NODES):
                pid = up.signal(number, signal.SIGTERM)
                wait_until(lambda pid=pid: not is_running(pid))  # type: ignore[misc]
                order(up, load, "start", str(number))
                wait_until(lambda: is_at_rest(up), within_ms=WAIT_MS)
        judge(load, "rolling restart")


def test_a_ring_routed_by_chord_loses_a_node_and_gains_one_under_load(tmp_path: Path) -> None:
    with started(tmp_path / "data", 5, "--routing", "chord") as up:
        load = load_on(up, knows_replicas=False)
        with load:
            order(up, load, "kill", "1")
            order(up, load, "add")
            order(up, load, "start", "1")
        judge(load, "by Chord: a node killed, and one joined")
        places = range(len(numbers(up)))
        lookups, hops = (
            sum(metric(up, place, name) for place in places)
            for name in ("anel_lookups_total", "anel_lookup_hops_total")
        )
        tell(f"{lookups:.0f} look-ups of {hops / lookups:.2f} hops")
        path = "/lookup?table=grown.rows&trace=1&key="
        far = next(key for key in range(ROWS) if get(up, 0, f"{path}{key}").get("hops"))
        words = ("--table", "grown.rows", "--trace", "--from", "0", "--data", str(up.data))
        shown = wait_until(lambda: anel("lookup", str(far), *words).stdout)
        assert "path of a first request, by Chord" in shown
        tell(shown)


def test_nodes_of_a_test_join_leave_and_are_replaced() -> None:
    with cluster(3) as ring:
        address = ring.nodes[0].address()
        assert ask(address, b"SET", b"k", b"x") == b"+OK\r\n"
        assert ring.add().state == "serving"
        ring.nodes[1].leave()
        ring.nodes[2].kill()
        heir = ring.replace(2)
        ring.restore()
        assert [node.state for node in ring.nodes] == [
            "serving",
            "left",
            "left",
            "serving",
            "serving",
        ]
        assert ask(heir.address(), b"GET", b"k") == b"$1\r\nx\r\n"


def test_a_node_that_was_removed_while_it_was_away_does_not_come_back_to_serve() -> None:
    with cluster(3) as ring:
        away, present = ring.nodes[2], ring.nodes[0]
        away.kill()
        membership = present.server.node.membership
        wait_until(lambda: not membership.is_alive(away.id), within_ms=WAIT_MS)
        contact = "{}:{}".format(*present.address("http"))
        done = anel("remove", away.id.hex(), "--contact", contact)
        assert done.returncode == 0, done.stderr
        with suppress(NotReady):  # It serves for a moment if nobody tells it in time.
            away.start()
        wait_until(lambda: away.state == "left", within_ms=WAIT_MS)
        assert away.server.departure is not None
        assert "was removed from its ring" in away.server.departure.text


def test_a_ring_that_lost_most_voters_changes_its_schema_after_a_word_of_its_operator() -> None:
    with cluster(3) as ring:
        node, *lost = ring.nodes
        for each in lost:
            each.kill()
        membership = node.server.node.membership
        wait_until(lambda: not any(membership.is_alive(each.id) for each in lost))
        contact = ("--contact", "{}:{}".format(*node.address("http")))
        create = ("keyspace", "create", "shop", "--replication", "1", *contact)
        assert "--begin-log-anew" in anel(*create).stderr
        begin = ("ring", "--begin-log-anew", *contact)
        asked = anel(*begin)
        assert asked.returncode == 1
        words = asked.stderr.partition("for good, add ")[2].split()
        assert words.count("--without") == len(lost)
        assert anel(*begin, *words).returncode == 0
        assert anel(*create).returncode == 0
        lost[0].start()
        wait_until(lambda: lost[0].server.node.schema.keyspace("shop") is not None)
