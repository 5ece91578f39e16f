"""Checkpoints of one instant: who takes part, how long writes wait, and when a backup fails."""

from functools import partial

import pytest

from anel.backup.losses import TAKEN_META
from anel.coordinator.fence import Stage, TruncateStep
from anel.data.consistency import ConsistencyLevel
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.errors import BackupFailed, DiskFailed
from anel.limits import BACKUP_PAUSE_MS_MAX, CHECKPOINTS_MAX
from anel.node.checkpoints import ATTEMPTS, CheckpointStep, Instant, Order, State
from anel.simulation.ring import Parts
from anel.storage.integrity.notes import MISSED_PURGE
from anel.storage.memory import MemoryStore
from tests.kit.ring import WholeRing

ID = "1a"


class Files:
    """Notes the ids of a node's checkpoints, and calls `when_taken`."""

    def __init__(self):
        self.ids = []
        self.when_taken = lambda: None

    def prepare(self, id_, done):
        self.ids.append(id_)
        done(None)

    def take(self, id_):
        self.when_taken()

    def keep(self, instant, done):
        done(None)

    def drop(self, id_):
        self.ids.remove(id_)


class Ring(WholeRing):
    def __init__(self, nodes=3, durability="group"):
        def prepare(node):
            node.checkpoints.participant.files = Files()

        store = partial(MemoryStore, durability=durability)
        super().__init__(nodes, replication=min(nodes, 3), rows=1, parts=Parts(store, prepare))

    def files(self, index):
        return self.node(index).checkpoints.participant.files

    def take(self, through=0, stopped=()):
        take = self.node(through).checkpoints.take
        outcome = self.outcome(lambda done: take(done, [self.ids[n] for n in stopped]), 120_000)
        self.world.run(100)
        return outcome

    def obey(self, index, step, id_=ID):
        return self.node(index).checkpoints.participant.obey(Order(step, id_))

    def pause(self, index, id_=ID):
        self.obey(index, CheckpointStep.PREPARE, id_)
        return self.obey(index, CheckpointStep.PAUSE, id_)


def test_all_nodes_keep_a_checkpoint_until_it_is_dropped():
    ring = Ring()
    instant = ring.take()
    assert (instant.nodes, instant.missing) == ([node.hex() for node in ring.ids], [])
    assert instant.pause_ms < 10
    assert [ring.files(index).ids for index in range(3)] == [[instant.id]] * 3
    ring.node(1).checkpoints.drop(instant.id)
    ring.world.run(100)
    assert not any(ring.files(index).ids for index in range(3))


@pytest.mark.parametrize("durability", ["group", "periodic", "none"])
def test_a_pause_holds_writes_back_and_ends_by_itself(durability):
    ring = Ring(durability=durability)
    for index in range(3):
        assert ring.pause(index).state is State.PAUSED
    ring.clients.write(ring.ring.machines[0], b"k", ConsistencyLevel.ONE)
    ring.world.run(BACKUP_PAUSE_MS_MAX - 1)
    assert ring.clients.history.acknowledged() == 1
    ring.world.run(20)
    assert ring.clients.history.acknowledged() == 2
    assert "its pause ended" in ring.obey(0, CheckpointStep.RESUME).error
    assert ring.node(0).store.waits is (durability == "group")


def test_a_late_copy_of_the_order_pauses_nobody_again():
    ring = Ring(1)
    ring.pause(0)
    ring.obey(0, CheckpointStep.RESUME)
    assert ring.obey(0, CheckpointStep.PAUSE).state is State.TAKEN


def test_one_backup_cannot_end_or_prolong_the_pause_of_another():
    ring = Ring(1)
    ring.pause(0)
    assert "another backup" in ring.pause(0, "2b").error
    ring.obey(0, CheckpointStep.DROP, "2b")
    assert ring.obey(0, CheckpointStep.RESUME).state is State.TAKEN


@pytest.mark.parametrize("is_one_absent", [False, True])
def test_an_undecided_truncation_holds_up_only_a_backup_that_lacks_a_node(is_one_absent):
    ring = Ring()
    node = ring.node(1)
    step = TruncateStep(node.ring.epoch, REDIS_TABLE_ID, b"id", Stage.FENCE, deadline=1 << 62)
    node.replica.fences.take(step, lambda _: None)
    if is_one_absent:
        ring.ring.crash(2)
    assert ("interrupted truncation" in str(ring.take())) is is_one_absent


def hang(ring, index):
    """Hang a disk, so that its node's checkpoint is completed only once the disk is mended."""
    store = ring.node(index).store
    ring.ring.hang_disk(index)
    store.put_meta(TAKEN_META, b"")
    ring.files(index).keep = lambda _, done: store.when_durable(lambda: done(None), forced=True)


@pytest.mark.parametrize("through", [0, 2])
@pytest.mark.parametrize("is_noticed", [True, False])
def test_a_node_whose_disk_hangs_is_left_out(through, is_noticed):
    ring, paused = Ring(), []
    ring.files(2).when_taken = lambda: paused.append(2)
    hang(ring, 2)
    if is_noticed:
        assert ring.world.run(30_000, lambda: ring.node(through).membership.stalled)
    assert ring.take(through).missing == [ring.ids[2].hex()]
    assert bool(paused) is not is_noticed


@pytest.mark.parametrize(
    ("nodes", "hung", "for_ms"), [(3, [2], 8_000), (3, [1, 2], 40_000), (1, [0], 40_000)]
)
def test_a_stalled_disk_is_waited_for_briefly_or_while_it_is_needed(nodes, hung, for_ms):
    ring = Ring(nodes)
    for index in hung:
        hang(ring, index)
    outcomes = ring.begin(ring.node(0).checkpoints.take)
    ring.world.run(for_ms)
    for index in hung:
        ring.ring.mend_disk(index)
    assert ring.world.run(30_000, lambda: outcomes)
    assert outcomes[0].missing == []


def test_two_backups_at_once_both_succeed():
    ring = Ring()
    other = ring.begin(ring.node(1).checkpoints.take)
    assert isinstance(ring.take(), Instant)
    ring.world.run(30_000, lambda: bool(other))
    assert isinstance(other[0], Instant)


def test_a_backup_fails_if_a_pause_always_ends_too_early():
    ring, takes = Ring(), []

    def stall_the_coordinator():
        takes.append(None)
        ring.ring.machines[0].env.stall(BACKUP_PAUSE_MS_MAX * 1_000_000)

    ring.files(1).when_taken = stall_the_coordinator
    assert isinstance(ring.take(), BackupFailed)
    assert len(takes) == ATTEMPTS
    assert not any(ring.files(index).ids for index in range(3))


def test_a_node_that_restarts_in_its_pause_spoils_that_attempt():
    ring, spoiled = Ring(), []

    def restart():
        spoiled.extend(ring.files(0).ids)
        ring.ring.crash(2)
        ring.ring.start(2)

    ring.files(2).when_taken = lambda: ring.world.schedule(1, restart)
    assert ring.take().id not in spoiled
    assert spoiled


def test_a_cut_off_node_is_left_out_and_cannot_coordinate():
    ring = Ring()
    ring.cut((0, 2), (2, 0), (1, 2), (2, 1))
    assert ring.take().missing == [ring.ids[2].hex()]
    assert "no majority" in ring.take(through=2).text


def test_most_nodes_are_not_enough_if_the_others_are_a_majority_of_some_range():
    ring = Ring(5)
    ring.ring.crash(3)
    ring.ring.crash(4)
    assert "no majority" in ring.take().text
    assert len(ring.take(stopped=[3]).nodes) == 3


def test_a_replica_that_is_being_refilled_does_not_stand_in_for_an_absent_one():
    ring = Ring()
    ring.ring.crash(2)
    ring.ring.lose_disk(1)
    assert isinstance(ring.take(), BackupFailed)


@pytest.mark.parametrize(("refilled", "outcome"), [(1, Instant), (2, BackupFailed)])
def test_a_whole_backup_needs_most_replicas_to_have_their_rows(monkeypatch, refilled, outcome):
    ring = Ring()
    stores = [ring.node(index).store for index in range(refilled)]
    is_recovering = property(lambda store: store in stores)
    monkeypatch.setattr(MemoryStore, "recovering", is_recovering, raising=False)
    take = partial(ring.node(2).checkpoints.take, must_be_whole=True)
    assert isinstance(ring.outcome(take, 120_000), outcome)
    assert isinstance(ring.take(through=2), Instant)


def test_a_disk_that_refuses_fails_the_backup_and_pauses_nobody_for_long():
    ring = Ring()

    def refuse():
        raise DiskFailed("no space left")

    ring.files(1).when_taken = refuse
    assert "no space left" in ring.take().text
    ring.write(b"k")


def test_checkpoints_that_nobody_drops_are_bounded_and_ids_name_no_other_folder():
    ring = Ring(1)
    ids = [ring.take().id for _ in range(CHECKPOINTS_MAX + 1)]
    assert ring.obey(0, CheckpointStep.PREPARE, "../store").state is State.FAILED
    assert ring.files(0).ids == ids[1:]


def test_a_store_that_is_being_set_aside_gives_no_checkpoint():
    ring = Ring()
    ring.node(0).store.distrust(MISSED_PURGE)
    report = ring.pause(0)
    assert report.state is State.FAILED
    assert "an old copy: it was put back" in report.error
