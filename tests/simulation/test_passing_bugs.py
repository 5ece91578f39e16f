"""Under test: each safeguard of CORRECTNESS 33, by a scenario that ends badly without it."""

from collections.abc import Callable
from functools import partial

import msgspec
import pytest

from anel.backup.reading import copies
from anel.data.consistency import ConsistencyLevel
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.cql.call import Rows
from anel.errors import AnelError
from anel.internode.messages import REPLY, MessageType
from anel.node import passed_node, validator
from anel.node.passed_node import PassedNode
from anel.raft import snapshot
from anel.raft.dispatch import Dispatcher
from anel.raft.groups import Groups
from anel.raft.log import GroupLog
from anel.raft.messages import ROW, SNAPSHOT
from anel.repair.serial_purging import SerialPurging
from anel.ring.ring import Ring
from anel.simulation import ring as simulated_ring
from anel.simulation.workloads.cql_clients import CqlClients, decode_rows
from anel.storage.store import Record
from anel.storage.summary import after
from tests.kit.passing import PassingRing
from tests.simulation.storms.backup_storm import MemoryCopy

Patch = pytest.MonkeyPatch
HEAL_S = 2
AMPLE_MS = 8_000  # What a bug allows has happened by then.
RAFT = {kind for kind in MessageType if kind.name.startswith("GROUP_")} - {
    MessageType.GROUP_RANGES
}
PROBES = {MessageType.PING, MessageType.PING | REPLY}


class Scenario(PassingRing):
    """A ring with one Raft group, and the steps that the scenarios share."""

    def __init__(self) -> None:
        super().__init__(ring={"group_layout": "per-set"}, heal_after_s=HEAL_S)
        self.until(lambda: not any(machine.store.undo for machine in self.ring.machines))
        self._cql = CqlClients(self.ring, ConsistencyLevel.ALL)

    def machine(self, index):
        return self.ring.machines[self.indexes[index]]

    def records(self, index) -> list[Record]:
        store = self.machine(index).store
        return store.page(REDIS_TABLE_ID, after(REDIS_TABLE_ID), 100, 1 << 20).records

    def has_deleted_row(self, index) -> bool:
        return any(b"gone" in key for key, _ in self.records(index))

    def lose(self, kinds, between=(0, 1, 2)) -> None:
        self.loses = lambda one, other, sent: sent[0] in kinds and {one, other} <= {*between}

    def is_marked(self, dead, within_ms=2 * AMPLE_MS) -> bool:
        """Ask for a purge, and return whether the others pass a dead node."""
        others = [index for index in range(3) if index != dead]
        for index in others:
            self.node(index).disk_space.wanted_purge = self.wish()
        return self.world.run(within_ms, lambda: all(map(self.passed, others)))

    def bring_back(self, index) -> None:
        self.start(index)
        self.until(lambda: bool(self.passed(index)))

    def read_at_preferred_leader(self):
        self.until(lambda: self.is_back(0) and self.leaders() == [0])
        return self.ask(0, "GET gone")

    def snapshot_pages(self, sender, records: list[Record]) -> list[bytes]:
        """Return the first pages of a snapshot whose rows a node has read just now."""
        page = partial(SNAPSHOT.pack, MessageType.GROUP_SNAPSHOT, self.group.id, 1, 1)
        spans = msgspec.msgpack.encode((0, ()))
        rows = b"".join(ROW.pack(len(key), len(value)) + key + value for key, value in records)
        read_at = self.node(sender).clock.now().to_bytes(8, "big")
        return [
            page(1, snapshot.TABLE) + REDIS_TABLE_ID + spans,
            page(2, snapshot.ROWS) + read_at + rows,
        ]

    def receive(self, index, sender, messages) -> None:
        for message in messages:
            self.node(index).receive(self.ids[sender], message)

    def cql(self, index, text, level=None):
        answers = []
        self._cql.run(self.machine(index), text, answers.append, level=level)
        self.until(lambda: bool(answers))
        return answers[0]

    def create_table(self, copies_, options="") -> None:
        replication = f"{{'class': 'SimpleStrategy', 'replication_factor': {copies_}}}"
        self.until(
            lambda: all(len(self.node(at).membership.live_peers()) == 2 for at in range(3))
        )
        for text in (
            f"CREATE KEYSPACE k WITH replication = {replication}",
            f"CREATE TABLE k.t (p int PRIMARY KEY) {options}",
            "INSERT INTO k.t (p) VALUES (1)",
        ):
            assert not isinstance(outcome := self.cql(0, text), AnelError), outcome


def _before(owner: object, method: str, event: Callable[[], None]) -> None:
    """Let something happen just before the next call of a method."""

    def call(*arguments):
        delattr(owner, method)
        event()
        return getattr(owner, method)(*arguments)

    setattr(owner, method, call)


# ------------------------------------------------------------------ the scenarios


def a_node_returns():
    ring = Scenario()
    ring.stop(0)
    ring.purge_without(0)
    ring.bring_back(0)
    return ring.read_at_preferred_leader()


def the_power_fails_after_the_drop():
    ring = Scenario()
    ring.stop(0)
    ring.purge_without(0)
    ring.bring_back(0)
    _before(ring.node(0).store, "remove", partial(ring.ring.hang_disk, ring.indexes[0]))
    ring.until(lambda: not ring.records(0))
    ring.world.run(AMPLE_MS, lambda: not ring.passed(1))
    ring.stop(0, unsynced_stays=False)
    ring.ring.mend_disk(ring.indexes[0])
    ring.start(0)
    ring.until(lambda: ring.node(0).ring.epoch == ring.node(1).ring.epoch)
    return ring.read_at_preferred_leader()


def a_late_page_arrives_during_the_drop():
    ring = Scenario()
    pages = ring.snapshot_pages(1, ring.records(1))
    ring.stop(0)
    ring.purge_without(0)
    ring.bring_back(0)
    # The rows are gone by then, and the fence is not yet raised.
    _before(ring.node(0).serial_purging, "adopt", partial(ring.receive, 0, 1, pages))
    return ring.read_at_preferred_leader()


def a_deposed_leader_sends_a_page():
    ring = Scenario()
    ring.cut_off(0)
    ring.purge_without(0)
    ring.receive(1, 0, ring.snapshot_pages(0, ring.records(0)))
    return ring.has_deleted_row(1)


def only_raft_reaches_a_passed_node():
    ring = Scenario()
    ring.cut_off(0)
    ring.purge_without(0)
    ring.loses = lambda one, other, sent: 0 in (one, other) and sent[0] not in RAFT | PROBES
    ring.until(lambda: 0 not in ring.leaders())
    ring.world.run(AMPLE_MS, lambda: ring.leaders() == [0])
    return ring.ask(1, "GET gone")


def a_backup_has_the_copy_of_a_passed_node():
    ring = Scenario()
    ring.stop(0)
    ring.purge_without(0)
    return _has_gone(ring, [MemoryCopy(ring.machine(index).store) for index in range(3)])


def a_backup_has_an_old_image():
    ring = Scenario()
    ring.stop(0)
    image = MemoryCopy(ring.machine(0).store)
    ring.purge_without(0)
    ring.bring_back(0)
    ring.until(lambda: ring.is_back(0) and not ring.passed(1))
    return _has_gone(ring, [image, *(MemoryCopy(ring.machine(at).store) for at in (1, 2))])


def _has_gone(ring, stores):
    backup = copies.Copies(list(map(copies.NodeCopy.of, ring.ids, stores, strict=False)))
    table = next(table for table in backup.tables() if table.id == REDIS_TABLE_ID)
    assert not backup.gap(table)
    return any(b"gone" in key for key, _ in backup.records(table))


def it_hears_of_a_purge_before_its_second_mark():
    ring = Scenario()
    ring.stop(0)
    assert ring.is_marked(0)
    ring.bring_back(0)
    ring.until(lambda: all(map(ring.is_back, range(3))) and not ring.machine(0).store.undo)
    ring.stop(0)
    ring.purge_without(0)
    store = ring.machine(0).store
    with Patch.context() as patch:
        patch.setattr(
            Ring, "adopt", lambda *_: False
        )  # The others have the latest view already.
        ring.ring.start(ring.indexes[0])
        ring.world.run(AMPLE_MS, lambda: store.found_corrupt)
    return store.found_corrupt


def only_a_shorter_log_is_left():
    """Nodes 0 and 2 commit a write. Node 2 forgets it, and then node 0 dies."""
    ring = Scenario()
    ring.lose(RAFT, between=(0, 1))
    assert ring.ask(0, "SET kept 2") == "OK"
    ring.stop(2)
    assert ring.is_marked(2)
    ring.lose(RAFT)
    ring.bring_back(2)
    ring.node(2).passed_node._may_keep_rows = lambda: False  # As if it had missed a purge.
    ring.until(lambda: not ring.passed(2) and not ring.passed(1))
    ring.stop(0)
    ring.heal()
    ring.campaign(1)
    ring.world.run(AMPLE_MS / 2, lambda: bool(ring.leaders()))
    return ring.leaders()


def _overtake_a_return_with_the_rows() -> Scenario:
    """Node 0 has missed no purge when it asks to end its mark, but has when that is decided."""
    ring = Scenario()
    ring.stop(0)
    with Patch.context() as patch:
        patch.setattr(SerialPurging, "_is_due", lambda *_: False)
        assert ring.is_marked(0)
        ring.lose({MessageType.GROUP_RANGES}, between=(0, 1))
        ring.bring_back(0)
        proposals = []
        patch.setattr(ring.node(0).log, "propose", lambda *asked: proposals.append(asked))
        ring.until(lambda: bool(proposals))
    assert ring.has_deleted_row(0)
    ring.cut_off(0)
    ring.purge_without(0)
    ring.heal()
    ring.until(lambda: not any(ring.node(index).membership.dead for index in range(3)))
    ring.node(0).log.propose(*proposals[0])
    ring.until(lambda: not ring.passed(0))
    assert ring.has_deleted_row(0)
    return ring


def a_purge_overtakes_a_return_with_the_rows():
    ring = _overtake_a_return_with_the_rows()
    store = ring.machine(0).store
    ring.until(lambda: ring.is_back(0))
    return ring.has_deleted_row(0), store.found_corrupt


def a_backup_has_the_copy_of_such_a_node():
    ring = _overtake_a_return_with_the_rows()
    ring.machine(0).store.put_meta(passed_node.META, b"\1")  # As if it had begun to drop.
    return _has_gone(ring, [MemoryCopy(ring.machine(index).store) for index in range(3)])


def a_witness_has_lost_its_disk():
    """Return how many rows the new disk has when the passed node drops its own."""
    ring = Scenario()
    ring.stop(0)
    ring.purge_without(0)
    ring.ring.lose_disk(ring.indexes[1])
    ring.bring_back(0)
    ring.until(lambda: not ring.has_deleted_row(0))
    return len(ring.records(1))


def a_node_is_elected_right_after_its_return():
    ring = Scenario()
    ring.stop(2)
    assert ring.is_marked(2)
    ring.bring_back(2)
    ring.until(lambda: not ring.passed(2))
    ring.lose({MessageType.LEAVES})  # Anti-entropy would bring the rows in the end.
    ring.until(lambda: ring.is_back(2))
    ring.elect(2)
    return ring.ask(2, "GET kept")


def a_plain_row_is_deleted_meanwhile():
    with Patch.context() as patch:
        patch.setattr(simulated_ring, "HINTS_BYTES_MAX_PER_NODE", 0)
        ring = Scenario()
    ring.create_table(3, "WITH gc_grace_seconds = 0")
    ring.stop(0)
    ring.cql(1, "DELETE FROM k.t WHERE p = 1", ConsistencyLevel.QUORUM)
    ring.purge_without(0)
    ring.bring_back(0)
    ring.until(lambda: ring.is_back(0))
    return len(decode_rows(ring.cql(0, "SELECT p FROM k.t")))


def the_only_replica_of_a_range_dies():
    ring = Scenario()
    ring.create_table(1, "WITH serial = true")
    ring.stop(2)
    ring.is_marked(2, AMPLE_MS)
    ring.start(2)
    ring.world.run(AMPLE_MS / 2)
    return isinstance(ring.cql(0, "SELECT p FROM k.t"), Rows)


def _stop_the_witnesses() -> Scenario:
    """Node 2 hears of its mark, and the others die before it asks them."""
    ring = Scenario()
    ring.stop(2)
    assert ring.is_marked(2)
    ring.lose({MessageType.GROUP_RANGES})
    ring.bring_back(2)
    ring.until(lambda: ring.node(2).log.position == ring.node(0).log.position)
    ring.stop(0)
    ring.stop(1)
    ring.heal()
    return ring


def _empty_their_disks(ring: Scenario) -> None:
    for index in ring.indexes[:2]:
        ring.ring.lose_disk(index)


def no_witness_is_left():
    ring = _stop_the_witnesses()
    _empty_their_disks(ring)
    ring.world.run(AMPLE_MS / 2, lambda: not ring.records(2))
    return len(ring.records(2))


def the_loss_of_all_other_copies_is_accepted():
    ring = _stop_the_witnesses()
    ring.until(lambda: len(ring.node(2).membership.dead) == 2)
    answers = []
    ring.node(2).log_recovery.begin(ring.ids[:2], answers.append)
    ring.until(lambda: bool(answers))
    assert answers == [None]
    _empty_their_disks(ring)
    ring.until(lambda: len(dict(ring.node(0).ring.view.incarnations or ())) == 2)
    for node in map(ring.node, range(2)):
        node.groups.accept_loss()
        node.refill.accept_loss()
    returning = ring.node(2).passed_node
    ring.until(lambda: "lost all other copies" in returning.obstacle or not ring.records(2))
    return len(ring.records(2))


def an_old_image_is_put_back_after_the_return():
    ring = Scenario()
    image = ring.machine(0).store.copy()
    ring.stop(0)
    ring.purge_without(0)
    ring.bring_back(0)
    assert ring.read_at_preferred_leader() is None
    ring.stop(0)
    ring.machine(0).store = image
    ring.start(0)
    # A node that sets its store aside leads a new group in the end.
    ring.until(lambda: bool((owner := ring.groups(0).owner_of(ring.prefix)) and owner.lead))
    return ring.ask(1, "GET gone")


# ------------------------------------------------------------------ the bugs


async def _nothing(*_) -> None:
    pass


def it_keeps_its_rows(patch: Patch):
    patch.setattr(PassedNode, "_remove", _nothing)


def it_ends_the_mark_before_the_sync(patch: Patch):
    patch.setattr(passed_node, "synced", _nothing)


def it_takes_rows_while_marked(patch: Patch):
    def on_snapshot(self, peer, message):
        self._receiver.on_snapshot(peer, message, None)

    usual = Dispatcher.on_snapshot
    patch.setattr(
        Dispatcher,
        "on_snapshot",
        lambda self, *sent: (usual if self._takes_rows() else on_snapshot)(self, *sent),
    )


def its_raft_messages_count(patch: Patch):
    ring_changed = Groups.ring_changed

    def forget_marks(groups, *arguments):
        ring_changed(groups, *arguments)
        groups.passed = ()

    patch.setattr(Groups, "ring_changed", forget_marks)


def a_backup_merges_its_copy(patch: Patch):
    patch.setattr(copies, "_unpassed", lambda every, _: every)
    a_backup_merges_old_images(patch)


def a_backup_merges_old_images(patch: Patch):
    patch.setattr(copies, "_present_at", lambda _, every: every)


def it_takes_itself_for_an_old_copy(patch: Patch):
    patch.setattr(SerialPurging, "_may_be_passed", lambda _: False)


def it_votes_for_a_shorter_log(patch: Patch):
    patch.setattr(GroupLog, "acknowledged", GroupLog.end)


def it_does_not_look_for_a_purge_again(patch: Patch):
    may_keep = PassedNode._may_keep_rows
    patch.setattr(PassedNode, "_may_keep_rows", lambda self: self._keeps_rows or may_keep(self))


def a_backup_goes_by_the_mark_alone(patch: Patch):
    patch.setattr(copies, "KEEPS_META", b"no such state")


def it_waits_for_no_refill(patch: Patch):
    patch.setattr(PassedNode, "_copying_elsewhere", lambda _: "")


def it_leads_without_its_rows(patch: Patch):
    patch.setattr(GroupLog, "forget", lambda _: None)


def the_plain_purge_passes_it_too(patch: Patch):
    patch.setattr(SerialPurging, "_covers", lambda *_: True)


def a_range_with_one_copy_is_passed(patch: Patch):
    patch.setattr(validator, "check_mark", lambda *_: None)


def it_needs_no_witness(patch: Patch):
    patch.setattr(PassedNode, "_next_step", lambda *_: passed_node._Step.DROP)


def a_restarted_range_is_a_witness(patch: Patch):
    next_step = PassedNode._next_step
    patch.setattr(
        PassedNode, "_next_step", lambda self, replies, _: next_step(self, replies, 1 << 62)
    )


def only_the_plain_purge_notices_old_images(patch: Patch):
    patch.setattr(SerialPurging, "_is_old_copy", lambda _: False)
    patch.setattr(PassedNode, "_is_old_copy", lambda *_: False)


CASES: list[tuple[Callable[[], object], object, Callable[[Patch], None], object]] = [
    (a_node_returns, None, it_keeps_its_rows, "1"),
    (the_power_fails_after_the_drop, None, it_ends_the_mark_before_the_sync, "1"),
    (a_late_page_arrives_during_the_drop, None, it_takes_rows_while_marked, "1"),
    (a_deposed_leader_sends_a_page, False, its_raft_messages_count, True),
    (only_raft_reaches_a_passed_node, None, its_raft_messages_count, "1"),
    (a_backup_has_the_copy_of_a_passed_node, False, a_backup_merges_its_copy, True),
    (a_backup_has_an_old_image, False, a_backup_merges_old_images, True),
    (it_hears_of_a_purge_before_its_second_mark, False, it_takes_itself_for_an_old_copy, True),
    (only_a_shorter_log_is_left, [], it_votes_for_a_shorter_log, [1]),
    (
        a_purge_overtakes_a_return_with_the_rows,
        (False, False),
        it_does_not_look_for_a_purge_again,
        (True, False),
    ),
    (a_backup_has_the_copy_of_such_a_node, False, a_backup_goes_by_the_mark_alone, True),
    (a_witness_has_lost_its_disk, 1, it_waits_for_no_refill, 0),
    (a_node_is_elected_right_after_its_return, "1", it_leads_without_its_rows, None),
    (a_plain_row_is_deleted_meanwhile, 0, the_plain_purge_passes_it_too, 1),
    (the_only_replica_of_a_range_dies, True, a_range_with_one_copy_is_passed, False),
    (no_witness_is_left, 2, it_needs_no_witness, 0),
    (the_loss_of_all_other_copies_is_accepted, 2, a_restarted_range_is_a_witness, 0),
    (
        an_old_image_is_put_back_after_the_return,
        None,
        only_the_plain_purge_notices_old_images,
        "1",
    ),
]
"""Each scenario with its outcome, and a bug with the outcome that it causes."""


@pytest.mark.parametrize(("scenario", "outcome"), [case[:2] for case in CASES])
def test_a_scenario_ends_well(scenario, outcome):
    assert scenario() == outcome


@pytest.mark.parametrize(("scenario", "plant", "outcome"), [(it[0], *it[2:]) for it in CASES])
def test_a_planted_bug_is_caught(scenario, plant, outcome, monkeypatch):
    plant(monkeypatch)
    assert scenario() == outcome
