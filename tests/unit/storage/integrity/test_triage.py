"""What a failed read costs: nothing, a restart on the same store, or the store."""

from random import Random

import pytest

from anel.errors import CorruptData
from anel.storage.integrity.triage import LASTING_NS, Condition
from anel.storage.memory import MemoryStore
from anel.storage.summary import leaf_of
from tests.unit.storage.parts import part, write
from tests.unit.storage.rows import END, TABLE, key_of, put
from tests.unit.storage.test_large_rows import add


@pytest.fixture
def clock():
    return [0]


@pytest.fixture
def store(clock):
    store = MemoryStore(lambda: clock[0])
    store.apply(put(1))
    store.when_durable(lambda: None)
    return store


def failure_of(store, count=2, **kind):
    store.glitch(count, **kind)
    with pytest.raises(CorruptData) as raised:
        store.get(key_of(1))
    return raised.value


@pytest.mark.parametrize("has_bad_bytes", [False, True])
def test_one_failed_read_goes_unnoticed(store, has_bad_bytes):
    for read in (store.get, lambda key: store.page(TABLE, END, 9, 99).records):
        store.glitch(1, has_bad_bytes=has_bad_bytes)
        assert read(key_of(1))
    assert not store.must_restart


@pytest.mark.parametrize("has_bad_bytes", [False, True])
def test_a_halted_store_takes_no_write_reports_no_sync_and_is_kept(store, has_bad_bytes):
    failure_of(store, has_bad_bytes=has_bad_bytes)
    with pytest.raises(CorruptData, match="restarts"):
        store.apply(put(2))
    store.when_durable(pytest.fail)
    store = store.crash(Random(1))
    assert (store.damage, store.must_restart) == ("", False)
    assert store.get(key_of(1))
    assert not store.get(key_of(2))


def test_a_reader_can_dismiss_only_its_own_failure(store):
    store.triage.dismiss(failure_of(store))
    assert not store.must_restart
    failure_of(store)
    store.triage.dismiss(CorruptData("a row cannot be decoded"))
    store.triage.dismiss(failure_of(store))
    assert store.must_restart


def test_the_time_in_which_other_files_fail_too_does_not_count(store, clock):
    failure_of(store)
    triage = store.triage
    for condition in (Condition.UNREADABLE, Condition.DISK_FAILING, Condition.UNREADABLE):
        clock[0] += LASTING_NS
        triage.observe(condition)
        assert triage.verdict(can_be_refilled=True) is None
    clock[0] += LASTING_NS
    triage.observe(Condition.UNREADABLE)
    assert triage.verdict(can_be_refilled=False) is None
    assert "Input/output error" in str(triage.verdict(can_be_refilled=True))
    assert triage.verdict(can_be_refilled=True) is None  # Or the next store would follow.


def test_the_scrub_outlives_an_outage_and_ends_no_round_during_it(store, clock):
    def work(seconds):
        for _ in range(seconds):
            clock[0] += 10**9
            store.work(clock[0] + 1)

    store.fail_reads(is_down=True)
    work(5_000)
    assert store.triage.unreadable
    assert (store.must_restart, store.upkeep.scrubs_finished) == (False, 0)
    store.fail_reads(is_down=False)
    work(5_000)
    assert not store.triage.unreadable
    assert store.upkeep.scrubs_finished


def work_for(store, clock, seconds):
    for _ in range(seconds):
        clock[0] += 10**9
        store.work(clock[0] + 1)
        assert not store.must_restart


def test_a_large_row_in_a_bad_sector_holds_up_no_other_rewrite(store, clock):
    for number in (2, 3):
        store.apply(add(number, range(100), 1))
        store.apply(add(number, range(100, 101), 2))
    store.break_sector(key_of(2))
    work_for(store, clock, 25)
    assert list(store.large.waiting) == [key_of(2)]


def test_an_audit_that_meets_a_bad_sector_holds_up_no_other_upkeep(store, clock):
    store.parts.takes_table = TABLE.__eq__
    write(store, 2, part(2))
    store.upkeep.checkpoint_all()
    store.apply(put(3))
    store.when_durable(lambda: None)
    store.disk.files.clear()
    store.break_sector(key_of(2))
    store = store.crash(Random(1))
    work_for(store, clock, 25)
    assert store.triage.unreadable
    assert store.summary(TABLE).is_known(leaf_of(key_of(3)))
    store._faults.bad_sectors.clear()
    work_for(store, clock, 25)
    assert list(store.parts.lost) == [key_of(2)]
