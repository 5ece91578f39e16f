"""Reads that skip gaps come through hard schedules, and fail them with a planted bug."""

from anel.coordinator import page
from anel.coordinator.one_partition.linearizable import LinearizablePage
from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import prefix_of_key, suffix_in
from anel.doors.cql.statements.select import select_run
from anel.internode.messages import MessageType
from anel.storage.gaps import Gaps
from anel.storage.summary import after
from tests.kit.redis_doors import SpreadDoors
from tests.kit.schedules import each_bug, each_schedule
from tests.kit.shop import Shop


def sorted_set_with_two_gaps():
    """Return a ring and a key that node 0 leads; deleted rows lie on both sides of `middle`."""
    ring = SpreadDoors()
    key = ring.partition.tag.decode()
    gone = [score for score in range(1, 100) if score != 50]
    ring.ask(0, f"ZADD {key} 0 first 50 middle 100 last")
    ring.ask(0, ["ZADD", key, *(word for score in gone for word in (score, score))])
    ring.ask(0, ["ZREM", key, *gone])
    ring.world.run(500)  # A follower that is behind would pass its reads to the leader.
    for index in range(3):
        ring.ask(index, f"ZRANGE {key} 0 -1")
    return ring, key


def complaints_unless(found, expected):
    return [] if found == expected else [f"read {found}, not {expected}"]


def member_is_added_inside_a_gap(_):
    ring, key = sorted_set_with_two_gaps()
    ring.ask(0, f"ZADD {key} 40.5 new")
    found = [ring.ask(index, f"ZRANGE {key} 0 -1") for index in range(3)]
    return complaints_unless(found, 3 * [["first", "new", "middle", "last"]])


def repair_brings_only_the_deletion_of_a_later_entry(_):
    """A member moves while a read waits at a follower, which learns only that it has left.

    Another scan finds the deletion and joins the gaps. The read then skips it, so only the gap's
    stamp can tell that this follower's rows are ahead of its log.
    """
    ring, key = sorted_set_with_two_gaps()
    ring.loses = lambda _, peer, message: peer == 2 and message[0] == MessageType.GROUP_APPEND
    ring.delays = lambda _, peer, message: (
        peer == 2 and message[0] == MessageType.GROUP_READ_POINT_REPLY
    )
    read = ring.begin(2, f"ZRANGE {key} 0 -1", settle_ms=10)
    ring.ask(0, f"ZADD {key} 60.5 middle")
    store, bounds = ring.node(2).store, (ring.prefix, after(ring.prefix))
    records = ring.node(0).store.page(*bounds, 999, 1 << 30).records
    deletions = [(suffix_in(at), raw) for at, raw in records if row.is_deleted(raw)]
    store.apply_with(ring.prefix, deletions, ())
    store.gaps.learn(store.page(*bounds, 999, 1 << 30), *bounds, backward=False)
    ring.deliver()
    return complaints_unless(read.reply(), ["first", "middle", "last"])


class Queue:
    """A partition whose rows 0 to 99 were deleted, and in which every node knows that gap."""

    def __init__(self, options=""):
        self.shop = shop = Shop()
        shop.ask(
            "CREATE KEYSPACE k WITH replication = "
            "{'class': 'SimpleStrategy', 'replication_factor': 3}"
        )
        shop.ask(f"CREATE TABLE k.t (p int, c int, PRIMARY KEY (p, c)) {options}")
        shop.ask(f"DELETE FROM k.t WHERE p = 0 AND c IN {tuple(range(100))}")
        shop.world.run(100)
        for index in range(3):
            self.read(index, ConsistencyLevel.ONE)

    def read(self, through, level=ConsistencyLevel.QUORUM):
        return self.shop.numbers_in(
            "SELECT c FROM k.t WHERE p = 0 LIMIT 1", through, level=level
        )

    def write_to(self, indexes, number, entry_at):
        """Give some replicas a row directly, as if the others had missed the write."""
        nodes = [self.shop.ring.machines[index].node for index in indexes]
        key, value = self.rows_of(0)[number][0], row.encode([entry_at(nodes[0].clock.now())])
        for node in nodes:
            node.store.apply_with(prefix_of_key(key), [(suffix_in(key), value)], ())

    def rows_of(self, index):
        node = self.shop.ring.machines[index].node
        table = node.schema.table("k", "t").id
        return node.store.page(table, after(table), 100, 1 << 30).records


def one_replica_lacks_a_row_inside_its_gap(_):
    queue = Queue("WITH serial = true")
    queue.write_to((1, 2), 70, row.liveness)
    return complaints_unless(queue.read(0), [70])


def one_replica_lacks_a_row_inside_the_gap_of_a_scan(patch):
    """The scan goes on where its page ends, as those of other doors do."""
    patch.setattr(select_run, "partition_cut_by", lambda _: b"")
    queue = Queue("WITH serial = true")
    queue.write_to((1, 2), 70, row.liveness)
    return complaints_unless(queue.shop.numbers_in("SELECT c FROM k.t LIMIT 1"), [70])


def one_replica_lacks_a_deletion_inside_the_others_gap(_):
    queue = Queue("WITH serial = true")
    queue.write_to((0,), 70, row.liveness)
    queue.write_to((1, 2), 70, lambda stamp: row.row_deletion(stamp + 1_000, stamp))
    return complaints_unless(queue.read(0), [])


def only_one_replica_has_a_deletion_in_a_plain_table(_):
    """A quorum read that leaves a row out must leave its deletion on a quorum (rule 10)."""
    queue = Queue()
    queue.write_to((0,), 70, lambda stamp: row.row_deletion(stamp, stamp))
    queue.read(0)
    is_repaired = queue.rows_of(0) in (queue.rows_of(1), queue.rows_of(2))
    return [] if is_repaired else ["the deletion is still on one replica"]


# ---------------------------------------------------------------------- planted bugs


def gap_hides_a_new_row(patch):
    patch.setattr(Gaps, "_split", lambda *_: None)


def gap_forgets_its_stamp(patch):
    add = Gaps._add
    patch.setattr(Gaps, "_add", lambda gaps, gap: add(gaps, gap._replace(newest=0)))


def page_trusts_the_gap_of_one_replica(patch):
    def farthest(replies, _bound, **_):
        return max(reply.past_gap or b"" for reply in replies)

    patch.setattr(page, "past_gaps", farthest)


def skipped_deletions_are_taken_for_absent(patch):
    patch.delattr(LinearizablePage, "_reconcile")


def every_page_skips_gaps(patch):
    patch.setattr(page.PageOperation, "_may_skip_gaps", lambda _: True)


SCHEDULES = {
    member_is_added_inside_a_gap: (gap_hides_a_new_row,),
    repair_brings_only_the_deletion_of_a_later_entry: (gap_forgets_its_stamp,),
    one_replica_lacks_a_row_inside_its_gap: (),
    one_replica_lacks_a_deletion_inside_the_others_gap: (
        skipped_deletions_are_taken_for_absent,
    ),
    one_replica_lacks_a_row_inside_the_gap_of_a_scan: (page_trusts_the_gap_of_one_replica,),
    only_one_replica_has_a_deletion_in_a_plain_table: (every_page_skips_gaps,),
}


@each_schedule(SCHEDULES)
def test_reads_come_through(schedule, monkeypatch):
    assert schedule(monkeypatch) == []


@each_bug(SCHEDULES)
def test_a_planted_bug_is_caught(schedule, plant, monkeypatch):
    plant(monkeypatch)
    assert schedule(monkeypatch)
