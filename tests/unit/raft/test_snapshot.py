"""Under test: anel.raft.snapshot: rows on their way to a node that lacks them."""

from random import Random

import pytest

from anel.data import row
from anel.data.mutation import (
    PARTITION_DELETION,
    ROW,
    TABLE_SIZE,
    Deletion,
    encode,
    encode_deletion,
    prefix_of,
    token_of_key,
)
from anel.internode.messages import MessageType
from anel.limits import GROUP_LOG_MS, GROUP_RUN_BYTES, KIB
from anel.raft import snapshot
from anel.raft.leader import Leader
from anel.raft.leading import missed_keys
from anel.raft.leading.page_stream import AHEAD
from anel.raft.messages import SNAPSHOT
from anel.raft.snapshot import SnapshotReceiver, SnapshotSender
from anel.repair import anti_entropy
from anel.simulation.workloads.conditional_clients import Partition
from anel.storage.memory import MemoryStore
from tests.kit.groups import GroupRing

TABLES = 70
KEYS, VALUE_BYTES = 400, 16 * KIB
SCATTERED = range(10, KEYS, 20)  # Some of every run.


def catch_up(changed, meanwhile=()):
    """Let a member miss changes to a large partition; return whether it has them, and the pages sent."""
    town, random = GroupRing(), Random(1)

    def write(numbers):
        for number in numbers:
            key = b"{%s}%04d" % (town.partition.tag, number)
            town.partition = Partition(town.partition.tag, town.partition.workload, (key,))
            assert town.run(0, b"set", key, random.randbytes(VALUE_BYTES)) == b"+OK\r\n"

    def rows(index):
        store = town.member(index).host.store
        return store.page(town.prefix, town.prefix + b"\xff", 1 << 30, 1 << 30).records

    def watch(source, peer, message):
        if message[0] == MessageType.GROUP_SNAPSHOT:
            pages.append(message)
        return message[0] == MessageType.LEAVES  # Anti-entropy would hide a fault.

    write(range(KEYS))
    town.stop(2)
    write(changed)
    town.world.run(GROUP_LOG_MS + 1_000)
    pages = []
    town.loses = watch
    town.start(2)
    town.ring.machines[town.indexes[2]].store.work(1 << 62)  # It reads its dirty leaves again.
    assert town.world.run(5_000, lambda: bool(pages))
    write(meanwhile)
    assert town.world.run(5_000, lambda: town.member(2).log.applied == town.member(0).log.last)
    return rows(2) == rows(0), pages


def test_a_member_is_sent_only_the_runs_of_a_large_partition_that_it_missed() -> None:
    is_equal, pages = catch_up([150, KEYS, KEYS + 1])
    assert is_equal
    assert 3 * VALUE_BYTES < sum(map(len, pages)) < 3 * GROUP_RUN_BYTES < KEYS * VALUE_BYTES / 4


def test_comparing_runs_by_their_keys_alone_is_caught(monkeypatch) -> None:
    hash_of = snapshot.hash_of
    monkeypatch.setattr(snapshot, "hash_of", lambda run: hash_of((key, b"") for key, _ in run))
    assert not catch_up([150])[0]


@pytest.fixture
def hints(monkeypatch):
    monkeypatch.setattr(snapshot, "_HINTED_ROWS_MIN", 1)


def kinds_of(pages):
    return {SNAPSHOT.unpack_from(page)[-1] & ~AHEAD for page in pages}


@pytest.mark.parametrize("knows_keys", [True, False])
def test_a_hint_brings_only_the_missed_rows(hints, monkeypatch, knows_keys) -> None:
    if knows_keys:
        monkeypatch.setattr(SnapshotSender, "_read_run", lambda *_: pytest.fail("it scans"))
    else:
        monkeypatch.setattr(missed_keys, "MEMORY_BYTES_MAX", 0)
    is_equal, pages = catch_up(SCATTERED)
    assert is_equal
    assert sum(map(len, pages)) < 1.5 * len(SCATTERED) * VALUE_BYTES
    assert snapshot.COMPARE not in kinds_of(pages)


def test_writes_during_the_snapshot_do_not_make_it_scan(hints, monkeypatch) -> None:
    monkeypatch.setattr(SnapshotSender, "_read_run", lambda *_: pytest.fail("it scans"))
    is_equal, pages = catch_up(range(100), meanwhile=range(KEYS, KEYS + 30))
    assert is_equal
    assert any(b"}%04d" % KEYS in page for page in pages)


def test_a_leaf_with_many_missed_rows_is_compared_and_still_not_sent_whole(hints, monkeypatch):
    monkeypatch.setattr(snapshot, "_HINTED_BYTES_MAX", 0)
    monkeypatch.setattr(missed_keys, "MEMORY_BYTES_MAX", 0)
    is_equal, pages = catch_up(SCATTERED)
    assert is_equal
    assert sum(map(len, pages)) < 2 * len(SCATTERED) * VALUE_BYTES
    assert snapshot.COMPARE in kinds_of(pages)


def test_a_wrong_hint_costs_no_row(hints, monkeypatch) -> None:
    monkeypatch.setattr(SnapshotReceiver, "_hint", lambda *_: snapshot._NOTHING_NEWER)
    assert catch_up(SCATTERED)[0]


def test_a_newer_row_is_not_sent_without_the_older_tombstone_over_it(
    hints, monkeypatch
) -> None:
    town = GroupRing()
    town.loses = lambda _source, _peer, message: message[0] == MessageType.LEAVES
    town.add(0)
    town.world.run(1_000)
    town.stop(2)
    town.add(0)
    prefix = prefix_of(town.prefix[:TABLE_SIZE], token_of_key(town.prefix), b"deleted")
    now = town.member(0).log.last_stamp
    records = [
        (PARTITION_DELETION, encode_deletion(Deletion(9, 9))),
        (ROW + b"k\0\0\0\0", row.encode([row.cell(b"a", b"", 5), row.cell(b"b", b"", now)])),
    ]
    for index in (0, 1):
        town.member(index).host.store.apply(encode(9, prefix, records))
    town.world.run(GROUP_LOG_MS + 1_000)
    merge, arrived = SnapshotReceiver._merge, []

    def note(receiver, page):
        assert receiver.is_catching_up(prefix[:TABLE_SIZE])
        arrived.extend((key[len(prefix) :], it) for key, it in page if key.startswith(prefix))
        return merge(receiver, page)

    monkeypatch.setattr(SnapshotReceiver, "_merge", note)
    town.start(2)
    assert town.world.run(5_000, lambda: town.member(2).log.applied == town.member(0).log.last)
    assert arrived[:2] == records
    assert not town.groups(2).receiver.is_catching_up(prefix[:TABLE_SIZE])


def test_anti_entropy_waits_for_a_snapshot_but_not_forever(monkeypatch) -> None:
    town = GroupRing()
    town.add(0)
    monkeypatch.setattr(anti_entropy, "SNAPSHOT_WAIT_S", 6)
    monkeypatch.setattr(town.groups(2).receiver, "is_catching_up", lambda _: True)
    suffix, value = ROW + b"k\0\0\0\0", row.encode([row.cell(b"v", b"", 5)])
    town.member(0).host.store.apply(encode(9, town.prefix, [(suffix, value)]))
    store = town.member(2).host.store
    assert not town.world.run(6_000, lambda: bool(store.get(town.prefix + suffix)))
    assert town.world.run(15_000, lambda: bool(store.get(town.prefix + suffix)))


def test_a_pass_over_many_tables_lets_others_run(monkeypatch: pytest.MonkeyPatch) -> None:
    """The tables have the same row, and no changes after the first pass."""
    town = GroupRing()
    town.add(0)
    member = town.member(0)
    context, store = member.host, member.host.store
    key, value = store.page(b"", b"\xff" * 40, 1_000, 1 << 20).records[-1]
    ids = [b"table%011d" % number for number in range(TABLES)]
    rows = [(each + key[TABLE_SIZE:], value) for each in ids]
    context.batch.merge_stored(rows)
    context.batch.write()
    looked: list[int] = []  # Each time that it goes on.
    summary, go_on = MemoryStore.summary, SnapshotSender.send_next

    def look(store: MemoryStore, table: bytes) -> object:
        if looked:
            looked[-1] += 1
        return summary(store, table)

    def begin(copy: SnapshotSender) -> None:
        looked.append(0)
        go_on(copy)
        slices.append(looked.pop())

    slices: list[int] = []
    assert isinstance(member.lead, Leader)
    node = member.others[0]
    member.lead.tracker.followers[node].snapshot = SnapshotSender(
        member, node, member.log.ownership.spans, lambda: None
    )
    other = town.member(town.group.members.index(node)).host.store
    town.world.run(1_000)
    assert all(other.summary(each).rows for each in ids)
    monkeypatch.setattr(MemoryStore, "summary", look)
    monkeypatch.setattr(SnapshotSender, "send_next", begin)
    town.world.run(200)
    assert sum(slices) > 2 * TABLES
    assert max(slices) < TABLES


def test_the_log_does_not_wait_for_a_member_that_answers_but_takes_no_rows() -> None:
    town = GroupRing()
    town.stop(2)
    town.add(0)
    town.world.run(GROUP_LOG_MS + 1_000)
    town.start(2)
    store = town.ring.machines[town.indexes[2]].store
    store.is_slow = True
    lead, log = town.member(0).lead, town.member(0).log
    assert isinstance(lead, Leader)
    assert town.world.run(2_000, lambda: bool(lead.replicator.snapshots))
    town.add(0)
    assert town.world.run(3 * GROUP_LOG_MS, lambda: log.compacted == log.last)
    store.is_slow = False
    assert town.world.run(3_000, lambda: town.member(2).log.applied == log.last)


def test_a_transfer_starts_over_if_its_receiver_purges_the_tombstone_over_its_rows(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    town = GroupRing()
    town.loses = lambda _source, _peer, message: message[0] == MessageType.LEAVES
    town.stop(2)
    town.add(0)
    prefix = prefix_of(town.prefix[:TABLE_SIZE], token_of_key(town.prefix), b"deleted")
    tombstone = PARTITION_DELETION, encode_deletion(Deletion(9, 9))
    rows = [
        (ROW + b"%04d" % k, row.encode([row.cell(b"v", bytes(KIB), 5)])) for k in range(600)
    ]
    for index in (0, 1):
        town.member(index).host.store.apply(encode(9, prefix, [tombstone, *rows]))
    town.world.run(GROUP_LOG_MS + 1_000)
    merge, purges = SnapshotReceiver._merge, []

    def merge_and_purge(receiver, records):
        is_merged, store = merge(receiver, records), receiver._host.store
        if not purges and store.get(prefix + PARTITION_DELETION):
            purges.append(store.purge({prefix[:TABLE_SIZE]: None}, 10).go_on(1 << 62))
        return is_merged

    monkeypatch.setattr(SnapshotReceiver, "_merge", merge_and_purge)
    town.start(2)
    assert town.world.run(5_000, lambda: town.member(2).log.applied == town.member(0).log.last)
    store = town.member(2).host.store
    assert purges
    assert store.get(prefix + rows[-1][0])
    assert store.get(prefix + PARTITION_DELETION)


def test_transfers_that_are_refused_again_and_again_are_not_kept(monkeypatch) -> None:
    town = GroupRing()
    town.stop(2)
    town.add(0)
    town.world.run(GROUP_LOG_MS + 1_000)
    monkeypatch.setattr(SnapshotReceiver, "_is_outdated", lambda *_: True)
    town.start(2)
    town.world.run(3_000)
    assert len(town.groups(2).receiver._transfers) <= 1
