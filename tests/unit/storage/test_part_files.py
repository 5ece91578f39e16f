"""Large parts lie in files, which no reader notices, and whose damage costs only themselves."""

import errno
import os
import shutil
from random import Random

import pytest

from anel.data import mutation, row
from anel.errors import CorruptData, Overloaded
from anel.limits import LEAVES
from anel.storage.memory import MemoryStore
from anel.storage.parts import file_queue, folder, lost
from anel.storage.summary import record_hash
from anel.storage.upkeep import Upkeep
from tests.process.kit.evidence import by_length
from tests.unit.storage.parts import (
    SIZE,
    Steps,
    deletion,
    files_in,
    open_parts,
    part,
    settle,
    write,
)
from tests.unit.storage.rows import END, TABLE, delete_partition, key_of, prefix, put


@pytest.fixture
def reopen(tmp_path):
    """Open the store; any later call first closes it as a crash would."""
    stores = []

    def opened(**options):
        if stores:
            stores.pop().close(flush=False)
        stores.append(open_parts(tmp_path, **options))
        return stores[0]

    yield opened
    stores[0].close()


def with_parts(store, count=3):
    for number in range(count):
        write(store, number, part(number))
    return store


def digest(store):
    return store.summary(TABLE).span(0, LEAVES - 1)


def purge(store, instant):
    assert not store.purge({TABLE: None}, instant).go_on(1)


def remove(store, last=LEAVES - 1):
    while store.remove(TABLE, 0, last):
        pass


def failing(code):
    def fail(*_, **__):
        raise OSError(code, os.strerror(code))

    return fail


def draw_change(random):
    number, stamp, seed = random.randrange(8), random.randrange(1, 8), random.randrange(2)
    other_cell = row.encode([row.cell(b"other", b"x", stamp)])
    rows = deletion(stamp), row.encode([row.row_deletion(stamp, stamp)]), other_cell
    value = random.choice([*rows, *[part(seed, stamp)] * 6])

    def merge_as_a_snapshot_does(store):
        old = store.get(key := key_of(number)) or b""
        store.parts.stage(
            [(key, value)], lambda: store.write_rows({key: (old, row.merge(old, value))}, ())
        )

    changes = {
        lambda store: write(store, number, value): 20,
        merge_as_a_snapshot_does: 5,
        lambda store: store.apply(delete_partition(number, stamp)): 1,
        lambda store: purge(store, stamp): 3,
        lambda store: remove(store, LEAVES // 4): 1,
        lambda store: store.truncate(TABLE): 1,
    }
    return random.choices(list(changes), list(changes.values()))[0]


@pytest.mark.parametrize("seed", by_length(range(2), range(40)))
def test_a_store_with_files_reads_and_hashes_like_one_without(reopen, tmp_path, seed):
    store, model, random = reopen(), MemoryStore(int), Random(seed)
    model.parts.tables[TABLE] = None  # The fast path would leave deleted values to the purge.
    for step in range(1, 200):
        change = draw_change(random)
        assert change(store) == change(model)
        if step % 50 == 0:
            store.when_durable(lambda: None)
            store = reopen()
        settle(store)
        bounds = TABLE, END, random.randint(1, 20), random.randint(1, 8 * SIZE)
        records = model.page(*bounds).records
        assert store.page(*bounds).records == records
        assert store.page_back(*bounds).records == model.page_back(*bounds).records
        assert [record_hash(*it) for it in store.outline(*bounds).records] == [
            record_hash(*it) for it in records
        ]
        keys = list(map(key_of, range(8)))
        assert (
            store.get_many(keys)
            == list(map(store.get_unverified, keys))
            == model.get_many(keys)
        )
        assert digest(store) == digest(model)
        stubs = sum(store.parts.stub_at(key) is not None for key in keys)
        assert (
            stubs
            == len(files_in(tmp_path))
            == store.parts.count
            == store.parts.size_bytes / SIZE
        )
    assert store.parts.totals.next_number


def test_starting_deleting_purging_and_removing_read_no_file(reopen, tmp_path, monkeypatch):
    with_parts(reopen(), 6)
    monkeypatch.delattr(folder, "read_part")
    monkeypatch.setattr(Upkeep, "_begin_scrub", lambda _: False)
    settle(store := reopen())
    write(store, 0, deletion(10))
    store.apply(delete_partition(1, 10), False)
    purge(store, 20)
    assert len(files_in(tmp_path)) == len(store.outline(TABLE, END, 9, 9 * SIZE).records) == 4
    remove(store)
    assert files_in(tmp_path) == []


def test_a_part_keeps_its_file_over_a_deletion_and_under_a_new_timestamp(reopen, tmp_path):
    write(store := reopen(), 0, deletion(5))
    write(store, 0, part(0))
    [file] = files_in(tmp_path)
    purge(store, 7)
    write(store, 0, part(0, 20))
    assert (store.get(key_of(0)), files_in(tmp_path)) == (part(0, 20), [file])


def test_only_the_thread_writes_files(reopen, tmp_path):
    store = with_parts(reopen(filer=(filer := Steps())))
    store.apply(put(9, bytes(SIZE)))
    assert files_in(tmp_path) == []
    filer.finish()
    assert len(files_in(tmp_path)) == 3


def test_queued_files_are_bounded_and_count_as_used_space(reopen, monkeypatch):
    monkeypatch.setattr(file_queue, "QUEUED_BYTES_MAX", 3 * SIZE)
    usage = shutil.disk_usage(".")
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage)
    used = (store := reopen(filer=Steps())).disk_bytes()
    with_parts(store)
    assert store.disk_bytes() - used == usage.free - store.free_bytes() == 3 * SIZE
    with pytest.raises(Overloaded):
        write(store, 3, part(3))


def test_the_last_inodes_are_left_to_rocksdb(reopen, tmp_path):
    store = reopen(filer=(filer := Steps()))
    store.free_inodes = lambda: 1_026
    with_parts(store)
    filer.finish()
    assert (len(files_in(tmp_path)), store.get(key_of(2))) == (2, part(2))


@pytest.mark.parametrize("newer", [deletion(20), part(2, 20)], ids=["deletion", "part"])
def test_a_row_that_is_written_while_a_parts_file_is_synced_wins(reopen, tmp_path, newer):
    store = reopen(filer=(filer := Steps()))
    write(store, 0, part(1))
    store.apply(mutation.one_row(1, prefix(0), mutation.ROW, newer))
    filer.finish()
    assert (store.get(key_of(0)), files_in(tmp_path)) == (newer, [])


def test_an_index_sees_the_value_of_a_new_part(reopen):
    store, seen = reopen(), []
    store.derive(TABLE, lambda key, old, new: seen.append(new) or ())
    write(store, 0, part(1))
    assert (seen, store.parts.count) == ([part(1)], 1)


@pytest.mark.parametrize("call", ["os.fsync", "os.write", f"{folder.__name__}.sync_folder"])
def test_a_file_that_cannot_be_written_loses_nothing_and_goes(reopen, tmp_path, call):
    store = with_parts(reopen(), 1)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(call, failing(errno.ENOSPC))
        store.commit.hold()
        write(store, 1, part(1))
    store.commit.release()
    assert (len(files_in(tmp_path)), reopen().get(key_of(1))) == (1, part(1))


def test_no_file_goes_while_a_checkpoint_holds_the_folder(reopen, tmp_path):
    now = [0]
    store = with_parts(reopen(now_ns=lambda: now[0]))
    held = folder.hold(tmp_path / "live/parts")
    write(store, 0, deletion(10))
    assert len(files_in(tmp_path)) == 3
    os.close(held)
    now[0] = 10**9
    settle(store)
    assert len(files_in(tmp_path)) == 2


DAMAGES = {
    "changed": lambda file: file.write_bytes(bytes(SIZE)),
    "cut": lambda file: os.truncate(file, 4_096),
    "missing": os.unlink,
}


@pytest.mark.parametrize("damage", DAMAGES)
def test_a_lost_part_is_a_missed_write_that_stays_on_record(reopen, tmp_path, damage):
    store, model = with_parts(reopen()), with_parts(MemoryStore(int), 2)
    DAMAGES[damage](files_in(tmp_path)[2])
    assert store.page(TABLE, END, 9, 9 * SIZE) == model.page(TABLE, END, 9, 9 * SIZE)
    assert digest(store) == digest(model)
    write(store, 2, deletion(5))  # An older deletion settles nothing.
    settle(store := reopen())
    assert (list(store.parts.lost), store.recovering) == ([key_of(2)], False)
    assert len(files_in(tmp_path)) == 3 - (damage == "missing")
    write(store, 2, part(2))
    assert (len(files_in(tmp_path)), reopen().parts.lost) == (3, {})


def test_a_start_finds_a_missing_file_and_a_deletion_gives_it_up(reopen, tmp_path):
    with_parts(reopen())
    files_in(tmp_path)[1].unlink()
    settle(store := reopen())
    assert list(store.parts.lost) == [key_of(1)]
    write(store, 1, deletion(10))
    assert store.parts.lost == {}


def test_the_scrub_finds_a_damaged_file(reopen, tmp_path):
    now = [0]
    store = with_parts(reopen(now_ns=lambda: now[0]))
    DAMAGES["changed"](files_in(tmp_path)[1])
    while now[0] < 2e9 * store.scrub_period_s:
        now[0] += 10**8
        store.work(now[0] + 1)
    assert (list(store.parts.lost), store.scrub_corrections) == ([key_of(1)], 0)


def test_an_unreadable_sector_loses_a_part_but_a_lack_of_descriptors_does_not(
    reopen, monkeypatch
):
    store = with_parts(reopen())
    monkeypatch.setattr(folder, "open", failing(errno.EMFILE), raising=False)
    with pytest.raises(CorruptData):
        store.get(key_of(0))
    monkeypatch.setattr(folder, "open", failing(errno.EIO))
    assert store.get(key_of(1)) is None
    assert (list(store.parts.lost), store.found_corrupt) == ([key_of(1)], False)


def test_any_number_of_lost_parts_stays_on_record_with_their_files(
    reopen, tmp_path, monkeypatch, caplog
):
    monkeypatch.setattr(lost, "_PAGE_RECORDS", 7)
    store = with_parts(reopen(), 130)
    for file in files_in(tmp_path):
        DAMAGES["changed"](file)
    assert store.page(TABLE, END, 9, 9 * SIZE).records == []
    assert len(caplog.records) == 101  # The first hundred, and the 128th.
    settle(store := reopen())
    assert sorted(store.parts.lost) == sorted(map(key_of, range(130)))
    assert (store.recovering, len(files_in(tmp_path))) == (False, 130)
    write(store, 7, deletion(10))
    assert (len(store.parts.lost), key_of(7) in store.parts.lost) == (129, False)
    store.truncate(TABLE)
    settle(store)
    assert (len(store.parts.lost), files_in(tmp_path), reopen().parts.lost) == (0, [], {})


def test_one_missing_file_makes_a_running_store_look_for_others(reopen, tmp_path):
    store = with_parts(reopen())
    shutil.rmtree(tmp_path / "live/parts")
    assert store.get(key_of(0)) is None
    while store.parts.work(1):
        pass
    assert len(store.parts.lost) == 3


@pytest.mark.parametrize("is_deleted_first", [False, True])
def test_a_partitions_tombstone_ends_the_loss_of_what_it_covers(
    reopen, tmp_path, is_deleted_first
):
    store = with_parts(reopen(), 2)
    deletions = delete_partition(0, 10), delete_partition(1, 9)
    for each in deletions * is_deleted_first:
        store.apply(each)
    for file in files_in(tmp_path):
        file.unlink()
    assert store.get_many([key_of(0), key_of(1)]) == [None, None]
    for each in deletions:
        store.apply(each)
    purge(store, 10)
    assert list(store.parts.lost) == [key_of(1)]


def test_no_write_joins_a_queue_in_which_it_would_time_out(reopen):
    now = [0]
    store = with_parts(reopen(filer=Steps(), now_ns=lambda: now[0]))
    now[0] = 60 * 10**9
    with pytest.raises(Overloaded):
        write(store, 3, part(3))
