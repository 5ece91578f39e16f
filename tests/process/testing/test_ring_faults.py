"""Under test: what a ring in this process can be made to suffer beside kills and partitions."""

import json
import time
import urllib.request
from collections.abc import Callable

import pytest

from anel.errors import DiskFailed
from anel.node.node import Node
from anel.testing.local_ring import LocalRing
from tests.process.kit.redis_wire import answers, ask
from tests.process.kit.waiting import wait_until

OK, X = b"+OK\r\n", b"$1\r\nx\r\n"


def seconds_to_set(ring: LocalRing, node: int) -> float:
    began = time.monotonic()
    assert ask(ring.nodes[node].address(), b"SET", b"k", b"x") == OK
    return time.monotonic() - began


def test_a_slow_node_makes_its_clients_wait_until_it_is_healed(ring: LocalRing) -> None:
    ring.slow(0, 150)
    assert seconds_to_set(ring, 0) >= 0.15
    ring.heal()
    wait_until(lambda: seconds_to_set(ring, 0) < 0.15)


def test_a_skewed_clock_is_the_nodes_own_and_lasts_through_a_restart(ring: LocalRing) -> None:
    def is_ahead_by(seconds: int) -> bool:
        began = time.time()  # The answer may be long under way.
        told = int(ask(ring.nodes[1].address(), b"TIME").split(b"\r\n")[2])
        return began - 2 <= told - seconds <= time.time() + 2

    ring.skew(1, -60_000)
    assert is_ahead_by(-60)
    ring.nodes[1].kill()
    ring.nodes[1].start()
    assert is_ahead_by(-60)
    ring.heal()
    assert is_ahead_by(0)


def test_a_ring_whose_disks_are_full_refuses_writes_until_there_is_room(
    ring: LocalRing,
) -> None:
    first, last = ring.nodes[0].address(), ring.nodes[2].address()
    ring.fill_disk(1)
    wait_until(lambda: answers(first, b"SET", b"k", b"x", reply=OK))  # Two are a quorum.
    ring.fill_disk(2)
    assert ask(first, b"SET", b"k", b"y").startswith(b"-")
    ring.nodes[2].kill()
    with pytest.raises(DiskFailed):
        ring.nodes[2].start()
    ring.heal()
    wait_until(lambda: answers(last, b"SET", b"k", b"x", reply=OK))
    wait_until(lambda: answers(ring.nodes[1].address(), b"GET", b"k", reply=X))


def test_a_leader_stops_at_a_refused_write_and_the_others_go_on(ring: LocalRing) -> None:
    wait_until(lambda: answers(ring.nodes[0].address(), b"SET", b"k", b"y", reply=OK))
    leader = wait_until(lambda: next((n for n in ring.nodes if n.server.node.groups.led), None))
    # A failed fsync stops a node too, but an idle one may not ask for any.
    leader.server.store.commit._fatal = lambda _: None
    ring.fill_disk(leader.index)
    other = ring.nodes[leader.index - 1].address()
    wait_until(lambda: answers(other, b"SET", b"k", b"x", reply=OK))
    wait_until(lambda: not leader.server.is_running)


def test_what_a_dead_node_lacks_is_in_the_debt_of_the_others_once(ring: LocalRing) -> None:
    def debt(node: Node, tell: Callable[[int], None]) -> None:
        tell(node.debt.now().writes)

    def owed() -> int:
        return ring.ask(0, debt) + ring.ask(1, debt)

    ring.nodes[2].kill()
    for k in range(30):
        address = ring.nodes[k % 2].address()
        wait_until(lambda: answers(address, b"SET", b"debt%d" % k, b"x", reply=OK))  # noqa: B023
    # Some keys of the tests before may be owed too, but none twice.
    wait_until(lambda: 30 <= owed() < 40, within_ms=60_000)
    url = ring.nodes[0].url("http") + "/status"
    with urllib.request.urlopen(url) as answer:
        behind = json.load(answer)["behind"]
    assert [line for line in behind if line.endswith("writes of its Raft groups")]
    ring.nodes[2].start()
    wait_until(lambda: owed() == 0, within_ms=120_000)


@pytest.mark.parametrize("one_way", [False, True])
def test_a_cut_link_is_relayed_until_it_is_healed(
    ring: LocalRing, one_way: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    def relayed() -> int:
        return sum(len(each.server.node.health.relays.in_use()) for each in ring.nodes)

    # The cases share a ring, whose link would count as flapping in the second.
    monkeypatch.setattr("anel.node.health.relays.PASSES_NEEDED_IF_FLAPPING", 3)
    ring.cut_link(1, 0, one_way=one_way)
    assert ring.until(lambda: relayed() == (1 if one_way else 2))
    for node in ring.nodes:
        wait_until(lambda node=node: answers(node.address(), b"SET", b"k", b"x", reply=OK))
    ring.heal()
    assert ring.until(lambda: not relayed())
    with pytest.raises(ValueError, match="two ends"):
        ring.cut_link(1, 1)
