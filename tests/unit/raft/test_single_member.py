"""Under test: anel.raft.single_member: programs of the only copy change rows, and no log."""

from random import Random

import pytest

from anel.coordinator.fence import Stage, TruncateStep
from anel.doors.resp.layout import place, prefix_of_tag, string_row
from anel.doors.resp.protocol.reply import bulks
from anel.errors import Overloaded
from anel.raft import single_member
from anel.raft.member import Member
from anel.raft.single_member import SingleMemberPath
from anel.raft.write_batch import WriteBatch
from anel.simulation.checkers.sequential import UNKNOWN, Action, Add, Get
from anel.simulation.ring import SimulatedRing, table_of
from anel.simulation.workloads.conditional_clients import (
    ConditionalClients,
    Request,
    Result,
    Workload,
    partition_of,
)
from anel.simulation.workloads.conditional_collections import DoorCalls
from anel.simulation.world import World


class OneNode:
    """A node that is a ring, and its client."""

    def __init__(self) -> None:
        self.world = World(7)
        self.ring = SimulatedRing(self.world, 1, replication=1, bundles=True)
        self.ring.start_all()
        self.machine = self.ring.machines[0]
        assert self.world.run(1_000, lambda: self.machine.serves and bool(self.member.lead))
        self.world.run(100)
        self.clients = ConditionalClients(self.ring)
        self.partition = partition_of(0, Workload.COUNT)

    @property
    def member(self) -> Member:
        node = self.machine.node
        assert node is not None
        member = node.groups.owner_of(prefix_of_tag(table_of(node).id, b"p0"))
        assert member is not None
        return member

    def ask(self, action: Action) -> Request:
        return self.clients.ask(self.machine, self.partition, action)

    def skip_fsyncs(self) -> None:
        """Acknowledge writes as `durability = "none"` does."""
        store = self.machine.store
        store.commit.durability = "none"
        store.commit.tracks = store.waits = False

    def send(self, *commands: bytes) -> bytearray:
        """Send a pipeline on a new connection; return the buffer that receives its replies."""
        replies = bytearray()
        session = DoorCalls().connect(self.machine, replies.extend)
        session.receive(b"".join(bulks(command.split()) for command in commands))
        return replies

    def run(self, *commands: bytes) -> list[bytes]:
        replies = self.send(*commands)
        self.world.run(100)
        return bytes(replies).split()

    def lose_power(self, seed: int) -> None:
        """Start again on what was synced, and on a random part of the later writes."""
        self.machine.random, self.machine.sync_ms = Random(seed), 1
        self.ring.crash(0)
        self.ring.start(0)
        assert self.world.run(5_000, lambda: self.machine.serves and bool(self.member.lead))


def refuse(*_: object) -> None:
    raise Overloaded("the disk cannot keep up")


@pytest.fixture
def logged(monkeypatch: pytest.MonkeyPatch) -> None:
    """Send writes on several tags through the log, which they take behind a script."""
    monkeypatch.setattr(single_member, "_is_redis_write", lambda _: False)


def test_programs_of_one_tick_see_each_other_and_no_entry_is_logged() -> None:
    one = OneNode()
    last = one.member.log.last
    requests = [one.ask(Add(1)) for _ in range(3)]
    one.world.run(20)
    assert [request.answer for request in requests] == [1, 2, 3]
    assert one.member.log.last == last


def test_nobody_hears_of_a_change_before_it_is_on_disk() -> None:
    one = OneNode()
    one.machine.sync_ms = 50
    count = one.ask(Add(1))
    one.world.run(1)
    total = one.ask(Get())
    one.world.run(10)
    assert count.ended == total.ended  # Neither has an answer.
    one.world.run(200)
    assert (count.answer, total.answer) == (1, 1)


def test_a_disk_that_stands_still_leaves_nobody_without_an_answer() -> None:
    one = OneNode()
    one.machine.sync_ms = 60_000
    requests = [one.ask(Add(1)), one.ask(Add(1))]
    one.world.run(1)
    requests.append(one.ask(Get()))
    one.world.run(7_000)
    assert [each.result for each in requests] == [Result.UNKNOWN, Result.UNKNOWN, Result.EMPTY]


def test_a_read_waits_for_rows_that_the_disk_does_not_take(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    one = OneNode()
    monkeypatch.setattr(one.machine.store, "write_rows", refuse)
    count = one.ask(Add(1))
    one.world.run(50)
    total = one.ask(Get())
    one.world.run(50)
    assert (count.answer, total.answer) == (UNKNOWN, UNKNOWN)
    monkeypatch.undo()
    one.world.run(100)
    assert (count.answer, total.answer) == (1, 1)


def test_a_program_on_a_table_that_is_being_truncated_waits_for_that() -> None:
    one = OneNode()
    node = one.machine.node
    assert node is not None
    table = table_of(node)
    node.replica.fences.take(
        TruncateStep(node.ring.epoch, table.id, b"fence", Stage.FENCE), lambda _: None
    )
    count = one.ask(Add(1))
    one.world.run(100)
    assert count.answer != 1
    node.replica.fences.take(
        TruncateStep(node.ring.epoch, table.id, b"fence", Stage.RELEASE), lambda _: None
    )
    one.world.run(100)
    assert count.answer == 1


@pytest.mark.parametrize("syncs", [True, False])
@pytest.mark.usefixtures("logged")
def test_a_pipelined_get_sees_the_logged_write_before_it(syncs: bool) -> None:
    one = OneNode()
    if not syncs:
        one.skip_fsyncs()
    # Without the PING, the commands would share one program.
    assert one.run(b"SET a 1", b"MSET a 2 b 2", b"PING", b"GET a")[-1] == b"2"


@pytest.mark.usefixtures("logged")
def test_a_pipelined_set_outlasts_the_logged_write_before_it() -> None:
    one = OneNode()
    one.skip_fsyncs()
    assert one.run(b"MSET a 1 b 1", b"PING", b"SET a 2") == [b"+OK", b"+PONG", b"+OK"]
    assert one.run(b"GET a") == [b"$1", b"2"]


@pytest.mark.usefixtures("logged")
def test_a_client_that_has_overwritten_part_of_an_entry_sees_the_rest() -> None:
    one = OneNode()
    one.skip_fsyncs()
    last = one.member.log.last
    one.send(b"MSET a 1 b 1")
    assert one.world.run(100, lambda: one.member.log.last > last)
    assert one.member.log.applied == last
    assert one.run(b"SET a 2", b"GET b", b"GET a") == [b"+OK", b"$1", b"1", b"$1", b"2"]
    assert not one.member.host.unapplied


@pytest.mark.usefixtures("logged")
def test_a_get_waits_for_a_logged_renewal_of_a_key_that_has_expired_meanwhile() -> None:
    one = OneNode()
    one.run(b"SET lease mine PX 150")
    one.machine.sync_ms = 200
    one.send(b"MULTI", b"PEXPIRE lease 60000", b"SET other 1", b"EXEC")
    one.world.run(100)
    replies = one.send(b"GET lease")
    one.world.run(1_000)
    assert replies.split() == [b"$4", b"mine"]


# What Celery sends when a worker takes a task, and when it has done it.
TAKE = (b"MULTI", b"ZADD index 1 task", b"HSET unacked task body", b"EXEC")
FINISH = (b"MULTI", b"ZREM index task", b"HDEL unacked task", b"EXEC")


def test_a_transaction_on_several_tags_takes_no_entry() -> None:
    one = OneNode()
    last = one.member.log.last
    assert one.run(*TAKE)[-2:] == one.run(*FINISH)[-2:] == [b":1", b":1"]
    assert one.member.log.last == last


def test_writes_that_change_nothing_do_not_wait_for_the_disk() -> None:
    one = OneNode()
    one.run(b"SET lock mine")
    one.machine.sync_ms = 60_000
    assert one.run(b"INCR unrelated") == []
    assert one.run(b"RPOP queue", b"SETNX lock yours", b"DEL a b") == [b"$-1", b":0", b":0"]


def test_transactions_and_commands_of_one_tick_see_each_other() -> None:
    one = OneNode()
    both = (b"MULTI", b"INCR a", b"INCR b", b"EXEC")
    for commands in (both, (b"INCR b",), both, (b"MSETNX c 1 b 0",)):
        one.send(*commands)
    one.world.run(100)
    assert one.run(b"MGET a b c") == b"*3 $1 2 $1 3 $-1".split()


def check_power_loss(
    *, witness: bytes = b"", gap_ms: int = 0, is_held_up: bool = False
) -> None:
    """A transaction is whole or absent, and it is whole once it or a witness of it was answered."""
    for seed in range(6):
        one = OneNode()
        one.machine.sync_ms = 60_000
        with pytest.MonkeyPatch.context() as patch:
            # As for clients of different roles, the witness does not wait for the first batch.
            patch.setattr("anel.doors.resp.execution.batching._batch_key", lambda _: None)
            if is_held_up:
                patch.setattr(one.machine.store, "write_rows", refuse)
            written = one.send(b"MSETNX a 1 b 1")
            if gap_ms:
                one.world.run(gap_ms)
            refused = one.send(witness) if witness else b""
            one.world.run(50)
        one.lose_power(seed)
        allowed = [[b":2"]] if written or refused else [[b":2"], [b":0"]]
        assert one.run(b"EXISTS a b") in allowed, "lost or torn"


def answers_before_the_fsync(patch: pytest.MonkeyPatch) -> None:
    def answer(_, answers):
        for request, result in answers:
            request.done(result)

    patch.setattr(SingleMemberPath, "_answer_later", answer)


def each_partition_is_a_write(patch: pytest.MonkeyPatch) -> None:
    merge = WriteBatch.merge
    patch.setattr(
        WriteBatch, "merge", lambda batch, *rest: merge(batch, *rest) or batch.flush()
    )


def unchanged_answers_at_once(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(SingleMemberPath, "_are_durable", lambda *_: True)


def only_the_first_partition_counts(patch: pytest.MonkeyPatch) -> None:
    real = SingleMemberPath._are_durable
    patch.setattr(SingleMemberPath, "_are_durable", lambda path, seen: real(path, [*seen][:1]))


def only_the_store_is_asked(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(
        SingleMemberPath, "_are_durable", lambda _, seen: all(it.are_durable for it in seen)
    )


def the_store_is_asked_before_the_write(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(WriteBatch, "flush", lambda _: None)


@pytest.mark.parametrize(
    ("plant", "schedule"),
    [
        (answers_before_the_fsync, {}),
        (each_partition_is_a_write, {}),
        (unchanged_answers_at_once, {"witness": b"SETNX b 2", "gap_ms": 5}),
        (only_the_first_partition_counts, {"witness": b"MSETNX c 2 b 2", "gap_ms": 5}),
        (only_the_store_is_asked, {"witness": b"MSETNX c 2 b 2", "is_held_up": True}),
        (the_store_is_asked_before_the_write, {"witness": b"MSETNX c 2 b 2"}),
    ],
)
def test_a_power_loss_belies_no_answer_unless_a_bug_is_planted(monkeypatch, plant, schedule):
    check_power_loss(**schedule)
    plant(monkeypatch)
    with pytest.raises(AssertionError, match="lost or torn"):
        check_power_loss(**schedule)


def test_plain_sets_of_a_pipeline_share_one_write_and_are_shown_only_after_its_fsync() -> None:
    outcomes = set()
    for seed in range(8):
        one = OneNode()
        one.machine.sync_ms = 500
        written = one.send(b"SET a 0", b"SET a 1", b"GET a", b"SET b 1")
        read = one.send(b"GET b")
        one.world.run(1)
        assert not written + read
        one.lose_power(seed)
        outcomes.add(b" ".join(one.run(b"GET a", b"GET b")))
    assert outcomes == {b"$-1 $-1", b"$1 1 $1 1"}


def test_plain_sets_of_a_pipeline_replace_a_row_from_the_future() -> None:
    one = OneNode()
    node = one.machine.node
    assert node is not None
    later = string_row(b"later", node.clock.now() + 300_000)
    node.store.write_rows({b"".join(place(table_of(node).id, b"b")): (b"", later)}, ())
    assert one.run(b"SET a 1", b"SET b 2") == [b"+OK", b"+OK"]
    assert one.run(b"GET a", b"GET b") == [b"$1", b"1", b"$1", b"2"]
