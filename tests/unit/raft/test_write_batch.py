"""Under test: anel.raft.write_batch, where the disk cannot keep up."""

from anel.doors.resp.layout import prefix_of_tag, string_row, suffix_of
from anel.doors.resp.programs.payload import one_command
from anel.errors import AnelError
from anel.limits import GROUP_LOG_MS
from anel.raft.groups import IDLE_MS
from anel.raft.ranges.ownership import Forget
from anel.raft.write_batch import WAITING_BYTES_MAX
from anel.simulation.ring import table_of
from anel.simulation.workloads.conditional_clients import Workload, partition_of
from anel.simulation.world import Weather
from anel.storage.memory import MemoryStore
from tests.kit.groups import GroupRing

# A follower that gets entries out of order is sent no more until its disk has answered.
IN_ORDER = Weather(delay_ms_min=0.5, delay_ms_max=0.5)
BIG = 20_000


def write(town: GroupRing, count: int, size: int) -> None:
    """Set many keys that the last node does not lead, and see it done."""
    answers: list[bytes | AnelError] = []
    machine = town.ring.machines[town.indexes[0]]
    table = table_of(town.node(0)).id
    partitions = (partition_of(index, Workload.COUNT) for index in range(2 * count))
    followed = [each for each in partitions if not leads(town, prefix_of_tag(table, each.tag))]
    for partition in followed[:count]:
        payload = one_command([b"set", partition.tag, b"x" * size], protocol=2, is_read=False)
        town.clients.submit(machine, partition, payload, answers.append, writes=True)
        town.world.run(2)
    assert town.world.run(1_000, lambda: len(answers) == count)
    assert all(isinstance(answer, bytes) for answer in answers), answers


def leads(town: GroupRing, prefix: bytes) -> bool:
    """Return whether the last node leads the group of a partition."""
    member = town.groups(2).owner_of(prefix)
    return member is not None and member.lead is not None


def slow_disk(town: GroupRing, index: int) -> MemoryStore:
    """Have a node's disk refuse rows."""
    store = town.ring.machines[town.indexes[index]].store
    store.is_slow = True
    return store


def test_a_disk_that_cannot_keep_up_is_tried_now_and_then() -> None:
    town = GroupRing()
    town.add(0)
    store = slow_disk(town, 2)
    tries = []
    real = store.write_rows

    def write_rows(*args: object) -> None:
        tries.append(args)
        real(*args)  # type: ignore[arg-type]

    store.write_rows = write_rows  # type: ignore[method-assign]
    write(town, 100, 10)
    before = len(tries)
    town.world.run(500)
    assert len(tries) - before <= 51


def test_what_waits_for_a_disk_is_bounded_and_comes_later() -> None:
    town = GroupRing()
    town.add(0)
    town.world.weather = IN_ORDER
    store = slow_disk(town, 2)
    write(town, 3 * WAITING_BYTES_MAX // BIG, BIG)
    journal = town.member(2).host.batch
    assert WAITING_BYTES_MAX < journal.waiting_bytes < 2 * WAITING_BYTES_MAX
    store.is_slow = False
    town.world.run(2_000)
    for member in town.groups(2).members.values():
        leader = next(
            each
            for index in range(3)
            if (each := town.groups(index).members[member.group.id]).lead is not None
        )
        assert member.log.applied == leader.log.last


def test_entries_on_one_key_that_wait_for_a_disk_are_bounded() -> None:
    town = GroupRing()
    town.add(0)
    town.world.weather = IN_ORDER
    slow_disk(town, 2)
    for _ in range(2 * WAITING_BYTES_MAX // BIG):
        town.run(0, b"set", town.partition.tag, b"x" * BIG)
        town.world.run(10)
    journal = town.member(2).host.batch
    assert journal.is_backlogged
    assert journal.waiting_bytes < WAITING_BYTES_MAX + 4 * BIG


def test_what_waits_for_a_disk_is_not_read_once_it_is_truncated() -> None:
    town = GroupRing()
    town.add(0)
    town.world.run(200)
    town.ring.machines[town.indexes[0]].store.is_slow = True
    assert town.add(0).answer == 2
    ended: list[AnelError | None] = []
    answers: list[object] = []

    def truncated(failure: AnelError | None) -> None:
        ended.append(failure)
        key = prefix_of_tag(table.id, town.partition.tag)
        journal = town.member(0).host.batch
        answers.extend(journal.row(each) for each in journal.waiting(key, key + b"\xff"))

    table = table_of(town.node(0))
    town.node(0).coordinator.truncate(table, truncated)
    assert town.world.run(3_000, lambda: bool(ended))
    assert (ended, answers) == ([None], [])


def test_a_row_of_the_future_that_waits_for_a_disk_goes_with_a_truncation() -> None:
    town = GroupRing()
    store, table = slow_disk(town, 2), table_of(town.node(2))
    journal, prefix = town.member(2).host.batch, prefix_of_tag(table.id, b"k")
    late = string_row(b"v", town.node(2).clock.now() + 60_000_000)
    journal.merge(prefix, [(suffix_of(b"k"), late)])
    journal.write()
    assert journal.row(prefix + suffix_of(b"k")) == late
    ended: list[AnelError | None] = []
    town.node(0).coordinator.truncate(table, ended.append)
    assert town.world.run(3_000, lambda: ended == [None])
    store.is_slow = False
    town.world.run(100)
    assert not journal.is_held_up
    assert store.get(prefix + suffix_of(b"k")) is None


def test_a_group_stays_in_memory_until_its_log_is_cut_and_written() -> None:
    """Its entries are read from the store when it wakes, and nobody cuts them while it rests."""
    town = GroupRing()
    town.add(0)
    town.world.run(IDLE_MS)
    member, members = town.member(0), town.groups(0).members
    assert member.lead is not None
    member.lead.propose(Forget(member.log.ownership.spans))
    town.world.run(1_000)
    assert member.lead is None
    assert town.group.id in members
    store, journal = slow_disk(town, 0), member.host.batch
    journal.merge(town.prefix, [(suffix_of(b"k"), string_row(b"v", 1))])
    journal.write()
    town.world.run(max(GROUP_LOG_MS, IDLE_MS))
    assert member.log.compacted == member.log.last
    assert town.group.id in members
    store.is_slow = False
    assert town.world.run(1_000, lambda: town.group.id not in members)


def with_a_full_leader(*slow: int) -> GroupRing:
    """Return a town whose leader has taken no entries for two seconds."""
    town = GroupRing()
    town.add(0)
    slow_disk(town, 0)
    for _ in range(5):
        town.run(0, b"append", town.partition.tag, b"x" * (WAITING_BYTES_MAX // 4))
        town.world.run(20)
        if town.member(0).host.batch.is_backlogged:
            break
    for index in slow:
        slow_disk(town, index)
        journal = town.member(index).host.batch
        journal.merge(town.prefix, [(suffix_of(b"k"), string_row(b"v", 1))])
        journal.write()
    town.world.run(2_000)
    return town


def test_a_leader_whose_disk_takes_no_entries_lets_another_one_lead() -> None:
    town = with_a_full_leader()
    assert town.run(1, b"del", town.partition.tag) == b":1\r\n"
    town.ring.machines[town.indexes[0]].store.is_slow = False
    assert town.world.run(3_000, lambda: town.leaders() == [0])


def test_it_goes_on_serving_reads_where_no_other_could_be_elected() -> None:
    assert with_a_full_leader(1).leaders() == [0]


def test_it_lets_another_one_lead_as_soon_each_time() -> None:
    town = GroupRing()
    journal = town.member(0).host.batch
    for _ in range(5):
        store = slow_disk(town, 0)
        while not journal.is_backlogged:
            town.run(0, b"set", town.partition.tag, b"x" * (WAITING_BYTES_MAX // 4))
            town.world.run(20)
        assert town.world.run(1_500, lambda: town.leaders() in ([1], [2]))
        store.is_slow = False
        assert town.world.run(
            90_000, lambda: town.leaders() == [0]
        )  # After an ever longer wait.
        town.world.run(1_000)
