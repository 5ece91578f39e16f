"""The schedules in which purged rows came back in the model, each with what prevents it.

Random storms rarely meet them, so each is played on purpose; and each is played again without
its rule, to see that it would be noticed.
"""

import logging
from collections.abc import Callable, Iterator

import pytest

from anel.data import mutation, row
from anel.data.schema.schema import REDIS
from anel.doors.resp.layout import expiring_row
from anel.env import NodeId
from anel.errors import Overloaded
from anel.internode.messages import Origin, Status, pack_move
from anel.node.purge_barrier import PurgeBarrier
from anel.raft.write_batch import WriteBatch
from anel.repair import leaves
from anel.repair.batch_log import pack_batch
from anel.repair.purge_bounds import PurgeBounds
from anel.repair.purging import SETTLE_US, Phase, Purging
from anel.simulation.ring import COLUMN, SimulatedRing, suffix_of, table_of
from anel.simulation.world import World
from anel.storage.sorted_map import SortedMap

KEY = b"key"
ROUND_MS = 60_000
Patch = pytest.MonkeyPatch


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


class Case:
    """Three replicas of one row that was written long ago, and purges on demand."""

    def __init__(self) -> None:
        self.world = World(7)
        self.ring = SimulatedRing(self.world, 3)
        self.ring.purge_interval_s = 0
        self.ring.start_all()
        self.world.run(2_000)
        self.machines = self.ring.machines
        self.written = self.stamp()
        self.value = row.encode([row.cell(COLUMN, b"old", self.written)])
        for index in range(3):
            self.put(index, self.value)

    def stamp(self) -> int:
        node = self.machines[0].node
        assert node is not None
        return node.clock.now()

    def change(self, value: bytes, issued: int) -> bytes:
        node = self.ring.living()[0].node
        assert node is not None
        prefix = self.ring.prefix(table_of(node), KEY)
        return mutation.one_row(issued, prefix, suffix_of(KEY), value)

    def put(self, index: int, value: bytes) -> None:
        """Write to one replica's store only."""
        self.machines[index].store.apply(self.change(value, self.written))

    def delete_at(self, *indexes: int) -> None:
        stamp = self.stamp()
        for index in indexes:
            self.put(index, row.encode([row.row_deletion(stamp, stamp)]))

    def begin_purge(self) -> None:
        self.world.run(6_000)  # So that all of the above lies before the instant.
        self.ring.purge_interval_s = 1
        for machine in self.machines:
            if machine.node is not None:
                machine.node.purging.interval_s = 1

    def purge(self) -> bool:
        """Let all nodes go through one instant; tell whether they did."""
        self.begin_purge()
        before = self.instant()
        # The first purge of a ring waits for a minute of calm.
        done = self.world.run(SETTLE_US // 1000 + ROUND_MS, lambda: self.instant() > before)
        self.ring.purge_interval_s = 0
        for machine in self.machines:
            if machine.node is not None:
                machine.node.purging.interval_s = 0
        return done

    def instant(self) -> int:
        """Up to when every node has purged."""
        nodes = [machine.node for machine in self.machines]
        return min(node.replica.bounds.dropped_to if node else 0 for node in nodes)

    def seen(self) -> list[bytes | None]:
        """What each replica alone would answer."""
        return [self.ring.held(machine, KEY, REDIS) for machine in self.machines]

    def send(self, index: int, change: bytes, origin: Origin) -> Status:
        """Deliver a late mutation to one replica."""
        node = self.machines[index].node
        assert node is not None
        heard: list[Status] = []
        node.replica.mutate(
            node.ring.epoch, origin, change, lambda status, _: heard.append(status)
        )
        self.world.run(100)
        return heard[0]


def without_ordinary_repair(patch: Patch) -> None:
    """Let replicas be compared for purges only, as where there is very much to compare."""
    real = Purging._sweep

    async def sweep(self: Purging) -> bool:
        self._anti_entropy.start()
        try:
            return await real(self)
        finally:
            self._anti_entropy.stop()

    patch.setattr(Purging, "_sweep", sweep)


def test_what_is_deleted_leaves_every_store() -> None:
    case = Case()
    case.delete_at(0, 1, 2)
    assert case.purge()
    assert [machine.store.get(_key(case)) for machine in case.machines] == [None] * 3


def test_a_redis_key_that_has_ended_leaves_every_store() -> None:
    case = Case()
    stamp = case.stamp()
    for machine in case.machines:
        machine.store.apply(case.change(expiring_row(b"v", stamp, 1), stamp))
    assert case.purge()
    assert [machine.store.get(_key(case)) for machine in case.machines] == [None] * 3


def _key(case: Case) -> bytes:
    return mutation.decode(case.change(case.value, 1)).prefix + suffix_of(KEY)


def test_a_node_that_lags_in_the_first_purge_can_still_hand_over_rows() -> None:
    """A former owner waits for that before it closes, so a refusal would stop purges for ever."""
    case = Case()
    *others, lagging = (machine.node for machine in case.machines)
    lagging.purging._is_held = lambda: True
    case.begin_purge()
    assert case.world.run(
        ROUND_MS, lambda: all(node.purging.progress.phase == Phase.CLOSED for node in others)
    )
    for node in others:
        node.anti_entropy.stop()  # They must not pull the row.
    case.put(2, row.encode([row.cell(COLUMN, b"only here", case.written + 1)]))
    assert case.world.run(ROUND_MS, lambda: case.seen() == [b"only here"] * 3)


def play_missed_tombstone(patch: Patch) -> list[bytes | None]:
    without_ordinary_repair(patch)
    case = Case()
    for machine in case.machines:
        assert machine.node is not None
        machine.node.anti_entropy.stop()
    case.delete_at(0, 1)  # The third never heard of it, nor has anyone a hint.
    assert case.purge()
    return case.seen()


def test_a_replica_that_missed_a_tombstone_gets_it_first(monkeypatch: Patch) -> None:
    assert play_missed_tombstone(monkeypatch) == [None, None, None]


def test_it_would_come_back_were_the_tombstone_dropped_early(monkeypatch: Patch) -> None:
    async def sweep(_: Purging) -> bool:
        return True

    monkeypatch.setattr(Purging, "_sweep", sweep)
    monkeypatch.setattr("tests.simulation.test_purge_cases.without_ordinary_repair", _nothing)
    assert play_missed_tombstone(monkeypatch) == [None, None, b"old"]


def _nothing(_: Patch) -> None:
    pass


def late_write(case: Case) -> Status:
    return case.send(1, case.change(case.value, case.written), Origin.CLIENT)


def late_hint(case: Case) -> Status:
    return case.send(1, case.change(case.value, case.written), Origin.HINT)


def late_repair(case: Case) -> Status:
    """The read that sends it began after the instant, and before all had the tombstone."""
    node = case.machines[0].node
    assert node is not None
    issued = node.replica.bounds.purged + 1
    assert issued < node.replica.bounds.fence
    return case.send(1, case.change(case.value, issued), Origin.REPAIR)


def late_move(case: Case) -> Status:
    """Of an exchange that read the row before all had the tombstone."""
    node = case.machines[1].node
    assert node is not None
    peer = case.machines[0].settings.node
    refused = node.replica.bounds.refused
    change = case.change(case.value, 1)
    read_at = node.replica.bounds.purged + 1
    node.replica.on_move(peer, pack_move(1, node.ring.epoch, read_at, change))
    case.world.run(100)
    return Status.TOO_OLD if node.replica.bounds.refused > refused else Status.OK


LATE = pytest.mark.parametrize("late", [late_write, late_hint, late_repair, late_move])


@LATE
def test_a_late_copy_of_what_was_purged_is_refused(late: Callable[[Case], Status]) -> None:
    case = Case()
    case.delete_at(0, 1, 2)
    assert case.purge()
    assert late(case) is Status.TOO_OLD
    assert case.seen() == [None] * 3


@LATE
def test_it_would_come_back_without_the_fence(
    monkeypatch: Patch, late: Callable[[Case], Status]
) -> None:
    case = Case()
    case.delete_at(0, 1, 2)
    assert case.purge()
    monkeypatch.setattr(PurgeBounds, "lets_pass", lambda *_: True)
    for machine in case.machines:
        assert machine.node is not None
        machine.node.replica.bounds.key = b""
    assert late(case) is Status.OK
    assert case.seen()[1] == b"old"


def play_hint_for_any(case: Case) -> list[bytes | None]:
    """A write that only a hint keeps, as ANY allows, while a purge wants to go past it."""
    node = case.machines[0].node
    assert node is not None
    stamp = node.clock.now()
    change = case.change(row.encode([row.cell(COLUMN, b"new", stamp)]), stamp)
    target = case.machines[2].settings.node
    node.hint_replay.stop()  # It takes its time.
    node.hints.keep(target, change, for_any=True, done=None)
    case.begin_purge()
    case.world.run(90_000)  # A minute after the ring came to rest, and some more.
    node.hint_replay.start()
    case.world.run(ROUND_MS)
    return case.seen()


def test_a_purge_waits_for_a_write_that_only_a_hint_keeps() -> None:
    assert play_hint_for_any(Case()) == [b"new"] * 3


def test_that_write_would_be_lost_if_it_did_not(monkeypatch: Patch) -> None:
    async def wait(_: PurgeBarrier, __: int) -> None:
        pass

    monkeypatch.setattr(PurgeBarrier, "wait", wait)
    monkeypatch.setattr(PurgeBarrier, "wait_for_kept", wait)
    assert play_hint_for_any(Case()) == [b"old"] * 3


def play_left_batch(case: Case) -> list[bytes | None]:
    """A logged batch that its coordinator leaves to others, while a purge goes round."""
    case.begin_purge()
    nodes = [machine.node for machine in case.machines if machine.node is not None]
    assert case.world.run(
        90_000, lambda: all(node.purging.progress.phase == Phase.SYNCED for node in nodes)
    )
    stamp = nodes[0].clock.now()
    change = case.change(row.encode([row.cell(COLUMN, b"new", stamp)]), stamp)
    nodes[0].batches.keep(bytes(24), pack_batch([change]), lambda _: None)
    assert case.world.run(ROUND_MS, lambda: nodes[0].purging.progress.phase == Phase.DROPPED)
    case.world.run(10_000)
    return case.seen()


def test_a_purge_waits_for_a_batch_that_is_still_to_be_written() -> None:
    assert play_left_batch(Case()) == [b"new"] * 3


def test_that_batch_would_be_refused_if_it_did_not(monkeypatch: Patch) -> None:
    async def written(_: PurgeBarrier) -> None:
        pass

    monkeypatch.setattr(PurgeBarrier, "_written", written)
    assert play_left_batch(Case()) == [b"old"] * 3


class Reading:
    """A read that holds the answer of a replica that lacked the tombstone."""

    def on_reply(self, peer: NodeId, message: bytes) -> None: ...
    def on_link_down(self, peer: NodeId) -> None: ...
    def on_deadline(self) -> None: ...


def play_straddling_read(case: Case) -> bool:
    """Tell whether a purge has removed anything while the read was under way."""
    case.delete_at(0, 1, 2)
    case.begin_purge()
    node = case.machines[0].node
    assert node is not None
    purging = node.purging
    assert case.world.run(ROUND_MS, lambda: purging.progress.phase == Phase.CLOSED)
    node.requests.start(Reading(), 30_000)
    case.world.run(25_000)
    return any(machine.store.get(_key(case)) is None for machine in case.machines)


def test_a_purge_waits_for_reads_that_began_before_all_had_the_tombstone() -> None:
    assert not play_straddling_read(Case())


def test_such_a_read_would_straddle_it_otherwise(monkeypatch: Patch) -> None:
    async def end_requests(_: Purging) -> None:
        pass

    monkeypatch.setattr(Purging, "_end_requests", end_requests)
    assert play_straddling_read(Case())


def play_rebuilt_node(case: Case) -> list[bytes | None]:
    """A node loses its disk, and an old write reaches it before anything else does."""
    case.delete_at(0, 1, 2)
    assert case.purge()
    case.ring.lose_disk(2)
    machine = case.machines[2]
    assert case.world.run(5_000, lambda: machine.serves)
    case.send(2, case.change(case.value, case.written), Origin.HINT)
    case.world.run(ROUND_MS)
    return case.seen()


def test_a_rebuilt_node_takes_nothing_before_it_knows_what_to_refuse() -> None:
    assert play_rebuilt_node(Case()) == [None] * 3


def test_an_old_write_would_come_back_through_it_otherwise(monkeypatch: Patch) -> None:
    monkeypatch.setattr(PurgeBounds, "forget", lambda _: None)
    assert play_rebuilt_node(Case())[2] == b"old"


def test_a_rebuilt_node_that_starts_again_knows_no_more_than_before() -> None:
    case = Case()
    case.delete_at(0, 1, 2)
    assert case.purge()
    case.ring.lose_disk(2)
    machine = case.machines[2]
    for other in case.machines[:2]:
        case.world.cut(machine.settings.node, other.settings.node)
        case.world.cut(other.settings.node, machine.settings.node)
    for _ in range(2):
        assert case.world.run(5_000, lambda: machine.serves)
        assert case.send(2, case.change(case.value, case.written), Origin.HINT) is not Status.OK
        assert case.seen()[2] is None
        case.world.run(1_000)  # What it wrote is on disk.
        case.ring.crash(2)
        case.ring.start(2)


def play_newcomer(case: Case) -> list[bytes | None]:
    """A node joins, and a late copy of what was purged is the first that it hears."""
    case.delete_at(0, 1, 2)
    assert case.purge()
    newcomer = case.ring.add()
    assert case.world.run(10_000, lambda: case.machines[newcomer].serves)
    case.send(newcomer, case.change(case.value, case.written), Origin.HINT)
    case.world.run(ROUND_MS)
    return case.seen()


def test_a_newcomer_refuses_what_the_others_refuse() -> None:
    assert play_newcomer(Case()) == [None] * 4


def test_an_old_write_would_come_back_through_a_newcomer_otherwise(monkeypatch: Patch) -> None:
    async def learn(_: Purging, __: NodeId) -> bool:
        return True

    monkeypatch.setattr(Purging, "learn_from", learn)
    assert b"old" in play_newcomer(Case())


def play_old_copy(case: Case, *, is_awaited: bool = False) -> list[bytes | None]:
    """The disk of a node is put back as it was before a deletion."""
    case.purge()  # The first: it has met purges before.
    store = case.machines[2].store
    records, states = SortedMap(), SortedMap()
    for kept, space in ((records, store._records), (states, store._states)):
        for key, value in space.values.items():
            kept.put(key, value)
    case.delete_at(0, 1, 2)
    assert case.purge()
    case.world.run(3_000)  # The others hear that it has finished.
    case.ring.crash(2)
    if is_awaited:
        case.begin_purge()
        first = case.machines[0].node
        assert case.world.run(ROUND_MS, lambda: first.purging.progress.phase == Phase.CLEAR)
    case.machines[2].store.adopt(records, states, set())
    case.ring.start(2)
    case.world.run(ROUND_MS)
    return case.seen()


def test_an_old_copy_of_a_disk_is_filled_anew() -> None:
    assert play_old_copy(Case()) == [None] * 3


def test_an_old_copy_is_also_noticed_while_the_next_purge_waits_for_it() -> None:
    assert play_old_copy(Case(), is_awaited=True) == [None] * 3


def test_a_deleted_row_would_come_back_with_it_otherwise(monkeypatch: Patch) -> None:
    monkeypatch.setattr(Purging, "_is_old_copy", lambda _: False)
    monkeypatch.setattr(leaves, "verdict_on_purge", lambda *_: leaves.ComparisonStatus.COMPARED)
    assert play_old_copy(Case()) == [b"old"] * 3


def test_a_node_that_is_away_holds_up_the_purge_and_is_named() -> None:
    case = Case()
    case.delete_at(0, 1, 2)
    case.ring.crash(2)
    case.world.run(90_000)  # A minute after the ring came to rest, and some more.
    assert not case.purge()
    node = case.machines[0].node
    assert node is not None
    assert case.machines[2].settings.node[:4].hex() in node.purging.waiting_for
    assert "down" in node.purging.waiting_for
    case.ring.start(2)
    assert case.purge()


def test_deletions_of_after_the_instant_stay() -> None:
    case = Case()
    case.begin_purge()
    node = case.machines[0].node
    assert node is not None
    assert case.world.run(ROUND_MS, lambda: node.purging.progress.phase != Phase.DROPPED)
    stamp = case.stamp()
    deletion = case.change(row.encode([row.row_deletion(stamp, stamp)]), stamp)
    assert [case.send(index, deletion, Origin.CLIENT) for index in range(3)] == [Status.OK] * 3
    assert case.world.run(ROUND_MS, lambda: case.instant() > case.written)
    assert all(machine.store.get(_key(case)) for machine in case.machines)


def play_held_up_batch(case: Case, patch: Patch) -> bytes | None:
    """A Raft batch has merged a new cell with a covered one, and the store makes it wait."""
    node = case.machines[0].node
    stamp, prefix = case.stamp(), case.ring.prefix(table_of(node), KEY)
    deletion = mutation.encode_deletion(mutation.Deletion(stamp, stamp))
    for machine in case.machines:
        machine.store.apply(
            mutation.encode(stamp, prefix, [(mutation.PARTITION_DELETION, deletion)])
        )
    case.begin_purge()
    assert case.world.run(
        ROUND_MS,
        lambda: (
            node.purging.progress.instant > stamp and node.purging.progress.phase == Phase.READY
        ),
    )

    def overloaded(*_: object) -> None:
        raise Overloaded("a write stall")

    with patch.context() as stall:
        stall.setattr(node.store, "write_rows", overloaded)
        other = row.encode([row.cell(b"other", b"new", case.stamp())])
        node.groups.batch.merge(prefix, [(suffix_of(KEY), other)])
        node.groups.batch.write()
        case.world.run(5_000)
    assert case.world.run(ROUND_MS, lambda: node.replica.bounds.dropped_to > stamp)
    case.world.run(100)
    return case.seen()[0]


def test_a_purge_waits_for_rows_that_a_stalled_store_holds_up(monkeypatch: Patch) -> None:
    assert play_held_up_batch(Case(), monkeypatch) is None


def test_they_would_bring_a_covered_cell_back_otherwise(monkeypatch: Patch) -> None:
    monkeypatch.setattr(WriteBatch, "may_hold_covered_rows", False)
    assert play_held_up_batch(Case(), monkeypatch) == b"old"
