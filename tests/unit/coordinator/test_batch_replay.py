"""BatchReplay: batches that their coordinators left behind are written by their keepers."""

from collections.abc import Iterator

import pytest

from anel.coordinator.batches.batch_replay import PAUSE_MS, BatchReplay
from anel.data.schema.schema import Keyspace
from anel.internode.messages import MessageType, pack_batch_store
from anel.limits import WRITE_TIMEOUT_MS
from anel.repair.batch_log import PREFIX, BatchLog, pack_batch
from tests.unit.coordinator.cluster import TABLE, Cluster, node_id

VALUES = {b"a": b"1", b"k": b"2", b"z": b"3"}
DUE_MS = 2 * WRITE_TIMEOUT_MS + PAUSE_MS
BATCH = node_id(0) + bytes(8)


class Gone:
    """Which tables were dropped."""

    def __init__(self) -> None:
        self.tables: list[bytes] = []

    def is_dropped(self, table: bytes) -> bool:
        return table in self.tables


class World:
    """A cluster whose every node replays."""

    def __init__(self, nodes: int = 3) -> None:
        self.cluster = Cluster(nodes)
        self.gone = Gone()
        self.replays = [
            BatchReplay(node.coordinator.services, node.batches, self.gone)
            for node in self.cluster.nodes
        ]
        for replay in self.replays:
            replay.start()
        for node in self.cluster.nodes:
            node.hints.is_slow = False

    def kill(self, number: int) -> None:
        """Let nothing more of a node reach the others, nor anything reach it."""
        for other in range(len(self.cluster.nodes)):
            if other != number:
                self.cluster.cut(number, other)
        self.cluster.dead = [number]
        self.replays[number].stop()

    def held(self) -> list[list[bytes | None]]:
        return [[node.has(key=key) for key in VALUES] for node in self.cluster.nodes]

    def kept(self) -> list[int]:
        return [len(node.batches) for node in self.cluster.nodes]


@pytest.fixture
def world() -> Iterator[World]:
    world = World()
    yield world
    for replay in world.replays:
        replay.stop()


def left_behind(world: World) -> None:
    """Kill node 0 once its batch is in the log of both others and none of it is written."""
    for node in world.cluster.nodes[1:]:
        node.mute(MessageType.MUTATE)
    world.cluster.nodes[0].put_batch(VALUES)
    world.cluster.run()
    world.kill(0)
    for node in world.cluster.nodes[1:]:
        node.hear(MessageType.MUTATE)


def test_all_of_a_batch_appears_though_its_coordinator_died(world: World) -> None:
    left_behind(world)
    assert world.kept() == [0, 1, 1]
    assert world.held()[1:] == [[None] * 3] * 2
    world.cluster.advance(DUE_MS)
    assert world.held()[1:] == [list(VALUES.values())] * 2
    assert world.kept() == [0, 0, 0]
    assert sum(replay.replayed for replay in world.replays) == 2
    assert 0 in world.cluster.nodes[1].hints.targets


def test_a_batch_is_left_alone_while_its_coordinator_may_still_finish_it(
    world: World,
) -> None:
    left_behind(world)
    world.cluster.advance(2 * WRITE_TIMEOUT_MS - 10)
    assert world.kept() == [0, 1, 1]
    assert world.held()[1:] == [[None] * 3] * 2


def test_the_batches_of_an_earlier_process_are_replayed(world: World) -> None:
    left_behind(world)
    node = world.cluster.nodes[2]
    reborn = BatchLog(node.env, node.store)
    reborn.load()
    assert len(reborn) == 1
    world.replays[2].stop()
    replay = BatchReplay(node.coordinator.services, reborn, world.gone)
    replay.start()
    world.replays[1].stop()
    world.cluster.advance(DUE_MS)
    assert world.held()[1:] == [list(VALUES.values())] * 2
    assert len(reborn) == 0
    replay.stop()


def test_a_replay_never_hides_what_was_written_after_the_batch(world: World) -> None:
    left_behind(world)
    later = world.cluster.nodes[1].put(b"newer", key=b"a")
    world.cluster.run()
    assert later == [None]
    world.cluster.advance(DUE_MS)
    assert world.held()[1] == [b"newer", b"2", b"3"]


def test_a_batch_whose_hints_are_dropped_is_tried_again(world: World) -> None:
    left_behind(world)
    for node in world.cluster.nodes[1:]:
        node.hints.has_room = False
    world.cluster.advance(DUE_MS)
    assert world.kept() == [0, 1, 1]
    assert [replay.put_off for replay in world.replays] == [0, 1, 1]
    world.cluster.dead = []
    world.cluster.mend()
    world.cluster.advance(3 * DUE_MS)
    assert world.kept() == [0, 0, 0]
    assert world.held() == [list(VALUES.values())] * 3


def test_a_batch_of_a_dropped_table_is_void(world: World) -> None:
    left_behind(world)
    for node in world.cluster.nodes:
        node.schema.tables.clear()
    world.cluster.advance(DUE_MS)
    assert world.kept() == [0, 1, 1]  # The table may only be unknown yet.
    world.gone.tables.append(TABLE.id)
    world.cluster.advance(2 * DUE_MS)
    assert world.kept() == [0, 0, 0]
    assert world.held()[1] == [None] * 3


def test_a_batch_from_before_a_truncation_is_void(world: World) -> None:
    left_behind(world)
    for node in world.cluster.nodes:
        node.schema.truncated(TABLE.id, node.clock.now() + 1_000)
    world.cluster.advance(DUE_MS)
    assert world.kept() == [0, 0, 0]
    assert world.held()[1] == [None] * 3


def test_a_keyspace_without_replicas_keeps_its_batch(world: World) -> None:
    left_behind(world)
    node = world.cluster.nodes[1]
    keyspace = node.schema.keyspaces.pop("shop")
    node.schema.keyspaces["other"] = Keyspace("other", keyspace.replication)
    world.cluster.advance(DUE_MS)
    assert world.replays[1].replayed == 1  # The keyspace is gone, its table is not unknown.


def test_a_batch_that_cannot_be_read_stays_and_is_complained_about(world: World) -> None:
    node = world.cluster.nodes[1]
    node.receive(node_id(0), pack_batch_store(1, BATCH, pack_batch([b"mutation"])))
    node.store.put_meta(PREFIX + BATCH, b"\x09")
    world.cluster.advance(DUE_MS)
    assert len(node.batches) == 1
    assert "batch format 9" in world.replays[1].last_error


def test_stop_ends_a_replay_at_its_present_step(world: World) -> None:
    left_behind(world)
    world.cluster.hold(1, 2)
    world.cluster.advance(DUE_MS)
    for replay in world.replays:
        replay.stop()
    world.cluster.advance(4 * DUE_MS)
    assert world.replays[1].replayed == 0
