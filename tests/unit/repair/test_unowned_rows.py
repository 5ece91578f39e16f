"""What lies where nobody asks any more is given to who is asked, and only then removed."""

from collections.abc import Callable
from typing import Any

import pytest

from anel.data import mutation, row
from anel.data.consistency import ConsistencyLevel
from anel.data.log_entry import EntryKind
from anel.env import NodeId
from anel.flow import pause
from anel.limits import LEAVES
from anel.metadata.log import Decided, Make
from anel.paxos.acceptor_state import AcceptorState
from anel.paxos.ballot import ballot_at
from anel.paxos.value import Change, pack_value
from anel.repair.exchange import Exchange
from anel.repair.unowned_rows import UnownedRows
from anel.simulation.checkers.inspection import strays
from anel.simulation.ring import PLAIN, suffix_of
from tests.kit.ring import WholeRing


def put_at_one(town: WholeRing, index: int, key: bytes) -> None:
    """Write a row into one node's store alone, as a write at ONE may have left it."""
    node = town.node(index)
    now = node.clock.now()
    value = row.encode([row.cell(b"value", b"alone", now)])
    prefix = town.ring.prefix(town.ring.plain_table(node), key)
    node.store.apply(mutation.one_row(now, prefix, suffix_of(key), value))


def given_up_key(town: WholeRing, index: int) -> bytes:
    """Find a key whose copy at a node goes to the newcomer; call it once the ring changes."""
    node = town.node(index)
    for number in range(10_000):
        key = b"alone%d" % number
        token = mutation.token_of(
            mutation.one_row(
                1, town.ring.prefix(town.ring.plain_table(node), key), suffix_of(key), b""
            )
        )
        sides = node.ring.token_map.sides(token, town.replication(index, PLAIN))
        if sides and node.settings.node in sides.old and node.settings.node not in sides.new:
            return key
    raise AssertionError("no range leaves this node")


def grown(town: WholeRing) -> bytes:
    """Have a node join; put a row beside what it takes over, at the last moment."""
    town.ring.add()
    assert town.world.run(10_000, lambda: town.node(0).ring.view.change is not None)
    key = given_up_key(town, 0)
    assert town.world.run(10_000, lambda: town.node(0).ring.view.change is None)
    put_at_one(town, 0, key)
    town.world.run(6_000)
    return key


def test_a_row_that_only_a_former_owner_has_is_not_lost() -> None:
    town = WholeRing(4, rows=10)
    key = grown(town)
    assert town.read(key) == b"alone"
    assert town.ring.held(town.ring.machines[0], key) is None
    assert town.node(0).unowned_rows.removed


def test_without_the_handing_over_it_would_be(monkeypatch: pytest.MonkeyPatch) -> None:
    async def nothing(*_: object) -> str:
        return ""

    monkeypatch.setattr(UnownedRows, "_give", nothing)
    town = WholeRing(4, rows=10)
    assert town.read(grown(town)) is None


def test_rows_wait_for_an_owner_that_is_away() -> None:
    town = WholeRing(4, rows=10)
    town.ring.add()
    town.becomes(0, 1, 2, 3, 4)
    town.world.run(3_000)
    key = b"elsewhere"
    owners = {machine.index for machine in town.ring.replicas(key)}
    (stranger,) = {0, 1, 2, 3, 4} - owners - {max({0, 1, 2, 3, 4} - owners)}
    town.ring.crash(min(owners))
    town.world.run(5_000)
    put_at_one(town, stranger, key)
    node = town.node(stranger)
    node.unowned_rows.rows_came()
    town.world.run(5_000)
    assert "to take over rows" in node.unowned_rows.waiting_for
    assert town.ring.held(town.ring.machines[stranger], key) == b"alone"
    town.ring.start(min(owners))
    town.world.run(10_000)
    assert town.read(key) == b"alone"


def test_a_hint_that_comes_after_its_range_has_moved_reaches_the_new_owner() -> None:
    town = WholeRing(3, replication=1, rows=0)
    owner, keeper = town.ring.machines[1:]
    keys = [b"h%d" % number for number in range(100)]
    keys = [key for key in keys if town.ring.replicas(key) == [owner]]
    town.ring.crash(owner.index)
    town.world.run(3_000)
    for key in keys:
        town.write(key, ConsistencyLevel.ANY, through=keeper.index)
    town.world.cut(keeper.settings.node, owner.settings.node)
    town.world.cut(owner.settings.node, keeper.settings.node)
    town.ring.start(owner.index)
    town.world.run(3_000)
    newcomer = town.ring.add()
    town.becomes(0, 1, 2, newcomer)
    town.world.run(5_000)  # The former owner has looked for what is others' by now.
    assert town.ring.hints()
    assert any(town.ring.replicas(key)[0].index == newcomer for key in keys)
    town.world.heal()
    town.world.run(30_000)
    last = {write.key: write.value for write in town.clients.history.writes}
    assert {key: town.read(key, ConsistencyLevel.ONE) for key in keys} == last


def test_a_repair_under_way_leaves_no_rows_with_who_has_given_them_away(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    # Deleted and purged meanwhile, they came back with the range.
    town = WholeRing(3, replication=2, rows=100)
    node = town.node(0)
    reconcile_page = Exchange._reconcile_page

    async def slowly(self: Exchange, *page: object) -> bytes:
        if self._services.node == node.settings.node and self._pushes and self._pulls:
            await pause(node.env, 4_000)  # In which the ring changes, and all is tidied.
        return await reconcile_page(self, *page)

    monkeypatch.setattr(Exchange, "_reconcile_page", slowly)
    town.world.run(3_000)
    node.store.remove(
        town.ring.plain_table(node).id, 0, LEAVES - 1
    )  # So that it has much to repair.
    town.world.run(4_000)
    town.becomes(0, 1, 2, town.ring.add())
    town.world.run(60_000)
    assert node.unowned_rows.is_clean
    assert strays(town.ring) == []


def test_a_deleted_row_does_not_come_back_with_its_range() -> None:
    # A former owner took the hints for it, and kept them past the deletion and its purge.
    town = WholeRing(4, rows=0)
    owner, keeper = town.ring.machines[1:3]
    town.keys = [b"h%d" % number for number in range(40)]
    town.ring.crash(owner.index)
    town.world.run(3_000)
    for key in town.keys:
        town.write(key, through=keeper.index)
    town.world.cut(keeper.settings.node, owner.settings.node)
    town.world.cut(owner.settings.node, keeper.settings.node)
    town.ring.start(owner.index)
    newcomer = town.ring.add()
    town.becomes(0, 1, 2, 3, newcomer)
    town.world.run(3_000)
    town.world.heal()
    town.world.run(5_000)
    for key in town.keys:
        town.clients.write(keeper, key, delete=True)
    town.world.run(6_000)
    nodes = [town.node(index) for index in range(5)]
    for node in nodes:
        node.purging.interval_s = 1
    assert town.world.run(90_000, lambda: all(node.purging.rounds for node in nodes))
    for node in nodes:
        node.purging.interval_s = 0
    town.leave(newcomer)
    town.becomes(0, 1, 2, 3)
    town.world.run(10_000)
    assert [key for key in town.keys if town.read(key) is not None] == []


def takes_over(town: WholeRing, index: int, key: bytes) -> Callable[[], bool]:
    """Hand a node a partition's Paxos state; return a function that says whether it is kept."""
    node = town.node(index)
    prefix = town.ring.prefix(town.ring.plain_table(node), key)
    ballot = ballot_at(node.clock.now(), node.settings.node)
    value = pack_value([Change(ballot, [])])
    node.acceptor.take_over(prefix, AcceptorState(ballot, ballot, value), None)
    return lambda: node.acceptor.state(prefix).top >= ballot


def test_what_was_accepted_for_a_range_that_came_back_is_not_forgotten(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    # While a node looked through what is others', some of it became its own again.
    clear = UnownedRows._clear
    first: list[UnownedRows] = []

    async def slowly(self: UnownedRows, *args: Any) -> str:
        if self._services.node == NodeId(b"%016d" % 1) and not first:
            first.append(self)
            await pause(self._env, 8_000)
        return await clear(self, *args)

    monkeypatch.setattr(UnownedRows, "_clear", slowly)
    town = WholeRing(4, rows=0)
    town.ring.create_plain_table()
    machine = town.ring.machines[0]
    keys = [b"p%d" % number for number in range(20)]
    keys = [key for key in keys if machine not in town.ring.replicas(key)]
    town.leave(3)
    town.becomes(0, 1, 2)
    known = [takes_over(town, 0, key) for key in keys]
    town.world.run(6_000)
    assert keys
    assert all(is_known() for is_known in known)


def test_who_is_about_to_leave_answers_for_no_hint_any_more() -> None:
    # It held nothing for others, and asked to be let go. The hint then went with it.
    town = WholeRing(4, replication=1, rows=0)
    town.ring.create_plain_table()
    town.leave(3)
    assert town.world.run(10_000, lambda: town.node(0).ring.view.change is not None)
    assert town.world.run(10_000, lambda: town.node(0).ring.view.change is None)
    leaver, owner = town.ring.machines[3], town.ring.machines[1]
    keys = [b"h%d" % number for number in range(100)]
    key = next(key for key in keys if town.ring.replicas(key) == [owner])
    log = town.node(3).log
    propose = log.propose
    asked: list[EntryKind] = []

    def proposing(kind: EntryKind, make: Make, done: Decided) -> None:
        if not asked:
            town.ring.crash(owner.index)
            town.clients.write(leaver, key, ConsistencyLevel.ANY)
        asked.append(kind)
        propose(kind, make, done)

    log.propose = proposing  # type: ignore[method-assign]
    assert town.world.run(10_000, lambda: leaver.is_gone)
    assert asked
    assert town.clients.history.acknowledged() == 0
