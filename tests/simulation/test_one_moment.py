"""KEYS, DBSIZE and FLUSHDB see one moment where one Raft group has the database."""

from random import Random

import pytest

from anel.data.mutation import PARTITION_DELETION, Deletion, encode_deletion, one_row
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.derived import key_snapshot
from anel.derived.key_snapshot import KeySnapshot
from anel.doors.resp.layout import place
from anel.doors.resp.programs import all_keys, whole_database
from anel.internode.messages import MessageType
from anel.limits import CLOCK_DRIFT_MS_MAX
from anel.notices import Notice
from anel.programs.transactions.steps import Finish
from anel.raft.leading.long_program import LongProgram
from anel.storage.records import RecordStore
from tests.kit.redis_doors import Doors
from tests.kit.schedules import each_bug, each_schedule
from tests.kit.slicing import slice_finely
from tests.simulation.seeds import seeds

JOBS = 24
NAMES = sorted(f"job{number}:0" for number in range(JOBS))


def one_group(seed=7, database=0, **options):
    """Return a ring with some jobs, on which FLUSHDB cannot truncate."""
    ring = Doors(seed, **options)
    ring.ask(ring.connect(0, 2), "SET other 1")
    ring.ask(ring.connect(0, database), ["MSET", *(word for it in NAMES for word in (it, 1))])
    return ring


def read_slowly(patch, pause_ms=1):
    slice_finely(patch, pause_ms=pause_ms)
    patch.setattr(
        "anel.programs.rows.PROGRAM_STEPS_MAX", 16
    )  # So that a RENAME is still short.
    patch.setattr(key_snapshot, "_PAGE_FIRST", 4)
    patch.setattr(key_snapshot, "_PAGE_MAX", 4)


def rename_all(old=0, new=1):
    return ["MULTI", *(f"RENAME job{it}:{old} job{it}:{new}" for it in range(JOBS)), "EXEC"]


def rows_read(patch):
    """Return a list that gets the number of live rows in each page that a snapshot reads."""
    counts, real = [], KeySnapshot._keys_in
    patch.setattr(
        KeySnapshot, "_keys_in", lambda self, rows: counts.append(len(rows)) or real(self, rows)
    )
    return counts


# ---------------------------------------------------------------------- hard schedules


def keys_change_during_the_listing(patch):
    ring = one_group()
    read_slowly(patch, pause_ms=40)
    listing = ring.begin(1, "KEYS *", settle_ms=60)
    for number in range(JOBS):
        ring.begin(0, f"RENAME job{number}:0 job{number}:1", settle_ms=0)
    return [] if sorted(listing.reply()) == NAMES else ["it shows later writes"]


def a_renewal_is_in_flight_at_the_expiry(patch):
    ring = one_group()
    ring.ask(0, "SET lock 1 PX 40")
    read_slowly(patch, pause_ms=60)
    listing = ring.begin(0, "KEYS lock", settle_ms=15)
    ring.delays = lambda *link: link[2][0] == MessageType.GROUP_APPEND
    renewal = ring.begin(0, "PERSIST lock", settle_ms=120)
    ring.deliver()
    assert renewal.reply() == "1"
    return [] if listing.reply() == ["lock"] else ["it misses a key that never expired"]


def a_transaction_with_locks_is_half_written(_):
    ring = one_group()
    gate = ring.hold(0, Finish, passing=1)
    ring.groups(0).has_bundles = False
    ring.begin(0, "RENAME job0:0 job0:1")
    assert gate.held
    size = ring.begin(1, "DBSIZE", settle_ms=300)
    gate.open()
    return [] if size.reply() == str(JOBS) else ["it counts half of a transaction"]


def changes_are_ignored(patch):
    patch.setattr(KeySnapshot, "on_change", lambda *_: None)


def entries_in_flight_are_ignored(patch):
    patch.setattr(LongProgram, "hold_all", lambda *_: None)


def locks_are_ignored(patch):
    patch.setattr("anel.raft.leading.all_keys.filter", lambda *_: (), raising=False)


SCHEDULES = {
    keys_change_during_the_listing: (changes_are_ignored,),
    a_renewal_is_in_flight_at_the_expiry: (entries_in_flight_are_ignored,),
    a_transaction_with_locks_is_half_written: (locks_are_ignored,),
}


@each_schedule(SCHEDULES)
def test_a_hard_schedule_shows_one_moment(schedule, monkeypatch):
    assert schedule(monkeypatch) == []


@each_bug(SCHEDULES)
def test_a_planted_bug_does_not(schedule, plant, monkeypatch):
    plant(monkeypatch)
    assert schedule(monkeypatch) != []


# ---------------------------------------------------------------------- KEYS and DBSIZE


@pytest.mark.parametrize(("database", "copies"), [(0, 3), (1, 3), (0, 1)])
def test_a_long_listing_holds_up_no_write_and_causes_no_election(database, copies, monkeypatch):
    ring = one_group(database=database, copies=copies)
    elections = sum(ring.groups(index).counters.elections for index in range(3))
    read_slowly(monkeypatch, pause_ms=2_000)
    listing = ring.begin(ring.connect(1, database), "KEYS *", settle_ms=4_500)
    assert ring.begin(ring.connect(0, database), "SET late 1", "DEL job3:0").is_answered
    assert not listing.is_answered
    assert sorted(listing.reply(60_000)) == NAMES
    assert sum(ring.groups(index).counters.elections for index in range(3)) == elections


def test_dbsize_reads_the_keys_once_and_counts_none_that_has_expired(monkeypatch):
    ring = one_group()
    assert ring.ask(1, "SET brief 1 PX 500", "RPUSH list a b", "DBSIZE") == str(JOBS + 2)
    ring.world.run(100)
    read = rows_read(monkeypatch)
    assert ring.ask(2, "DEL job0:0", "SET a 1", "SET b 1", "DBSIZE") == str(JOBS + 3)
    ring.world.run(500)
    assert ring.ask(1, "DBSIZE") == str(JOBS + 2)
    commands = "SET a 2", "DEL b", "SET brief 1", "SET c 1", "DBSIZE"
    assert ring.ask(1, "MULTI", *commands, "EXEC")[-1] == str(JOBS + 3)
    assert read == []


@pytest.mark.parametrize("database", [0, 1])
def test_keys_and_dbsize_outwait_a_stall_as_other_reads_do(database):
    ring = one_group(database=database)
    ring.delays = lambda *_: True
    listing = ring.begin(ring.connect(1, database), "KEYS *")
    size = ring.begin(ring.connect(1, database), "DBSIZE", settle_ms=5_500)
    ring.deliver()
    assert (sorted(listing.reply()), size.reply()) == (NAMES, str(JOBS))


def test_a_second_listing_seeks_past_the_deleted_keys(monkeypatch):
    ring, pages = one_group(), rows_read(monkeypatch)
    ring.ask(0, ["MSET", *range(1_000)], "FLUSHDB", "KEYS *")
    pages.clear()
    assert ring.ask(0, "KEYS *") == []
    assert len(pages) <= 3


def test_a_count_that_nobody_asks_for_ends(monkeypatch):
    monkeypatch.setattr("anel.derived.tally._CHANGES_MIN", 0)
    ring = one_group()
    ring.ask(0, "DBSIZE")
    ring.world.run(100)
    assert any(ring.groups(index).store.observers for index in range(3))
    ring.ask(0, *rename_all())
    ring.world.run(100)
    assert not any(ring.groups(index).store.observers for index in range(3))
    assert ring.ask(0, "DBSIZE") == str(JOBS)


def test_a_key_that_cql_has_deleted_by_its_partition_is_neither_listed_nor_counted(monkeypatch):
    ring = one_group()
    ring.ask(0, "DBSIZE")
    read_slowly(monkeypatch, pause_ms=40)
    listing = ring.begin(1, "KEYS *", settle_ms=60)
    stamp, (prefix, _) = ring.node(0).clock.now(), place(REDIS_TABLE_ID, b"job0:0")
    deletion = one_row(
        stamp, prefix, PARTITION_DELETION, encode_deletion(Deletion(stamp, stamp))
    )
    for index in range(3):
        ring.groups(index).store.apply(deletion)
    assert sorted(listing.reply()) == NAMES[1:]
    size = ring.begin(1, "DBSIZE", settle_ms=60)
    ring.begin(0, "DEL job1:0 job2:0", "SET job0:0 again")
    assert size.reply() == str(JOBS - 1)


def test_a_listing_that_changes_spoil_finally_holds_its_database(monkeypatch):
    ring = one_group()
    read_slowly(monkeypatch, pause_ms=10)
    monkeypatch.setattr(key_snapshot, "_KEPT_BYTES_MAX", 0)
    listing = ring.begin(1, "KEYS job*", settle_ms=0)
    for number in range(1_000):
        if listing.is_answered:
            break
        ring.ask(0, f"SET new{number} 1")
    assert sorted(listing.reply(0)) == NAMES


# ---------------------------------------------------------------------- FLUSHDB


@pytest.mark.parametrize("database", [0, 1])
def test_a_transaction_lists_and_counts_its_own_changes_around_a_flush(database):
    ring = one_group(database=database)
    commands = "DEL job0:0", "SET a 1", "KEYS job[01]:*", "DBSIZE", "FLUSHDB", "SET b 1"
    replies = ring.ask(
        ring.connect(1, database), "MULTI", *commands, "KEYS *", "DBSIZE", "EXEC"
    )
    assert replies == ["1", "OK", ["job1:0"], str(JOBS), "OK", "OK", ["b"], "1"]
    assert ring.ask(ring.connect(2, database), "KEYS *") == ["b"]
    assert ring.node(1).transactions.counters.committed == 0


def test_a_long_flush_lets_other_databases_go_on(monkeypatch):
    ring = one_group()
    read_slowly(monkeypatch, pause_ms=50)
    flush, prefix = ring.begin(1, "FLUSHDB"), place(REDIS_TABLE_ID, b"kept")[0]
    assert ring.world.run(5_000, lambda: ring.member(0).lead.is_held(prefix, None))
    same, other = ring.begin(0, "SET kept 1"), ring.begin(ring.connect(0, 2), "INCR other")
    assert (flush.is_answered, same.is_answered, other.is_answered) == (False, False, True)
    assert (flush.reply(), same.reply(), ring.ask(2, "KEYS *")) == ("OK", "OK", ["kept"])


def test_a_flush_of_too_many_keys_gives_notice_and_ends_with_one_step(monkeypatch):
    monkeypatch.setattr(whole_database, "FLUSHED_KEYS_MAX", JOBS // 2)
    monkeypatch.setattr("anel.doors.resp.server.flush.RANGE_RECORDS_MAX", 6)
    ring = one_group()
    flush, turn = ring.begin(1, "FLUSHDB", settle_ms=0), 0
    while not flush.is_answered:
        ring.ask(0, *(f"RENAME job{it}:{turn} job{it}:{turn + 1}" for it in range(8)))
        turn += 1
    assert (flush.reply(), ring.ask(2, "KEYS *")) == ("OK", [])
    assert ring.doors[1].backend.notices.counts[Notice.REDIS_SPLIT_COMMAND] == 1


@pytest.mark.parametrize(
    ("database", "bytes_max"),
    [(0, 400), (0, 1_200), (1, 400)],
    ids=["rows", "rows with their prefixes", "one partition"],
)
def test_a_flush_of_too_many_bytes_goes_by_pages_at_once(database, bytes_max, monkeypatch):
    ring = one_group(database=database)
    monkeypatch.setattr("anel.doors.resp.server.flush.RANGE_RECORDS_MAX", 4)
    for module in ("raft.cross_partition", "raft.evaluation", "doors.resp.programs.key_view"):
        monkeypatch.setattr(f"anel.{module}.GROUP_CHANGE_BYTES_MAX", bytes_max)
    client = ring.connect(1, database)
    assert ring.begin(client, "FLUSHDB").reply(within_ms=1_000) == "OK"
    assert ring.ask(client, "KEYS *") == []
    assert ring.doors[1].backend.notices.counts[Notice.REDIS_SPLIT_COMMAND] == 1


def with_strings(patch, database, size_bytes):
    """Return a ring on which a step of FLUSHDB may delete four large strings, and a client."""
    patch.setattr(whole_database, "FLUSHED_LARGE_BYTES_MAX", 4_500)
    patch.setattr(all_keys, "LARGE_STRING_BYTES", 500)
    patch.setattr("anel.doors.resp.server.flush.RANGE_RECORDS_MAX", 4)
    ring = one_group(database=database)
    client = ring.connect(1, database)
    ring.ask(client, *(f"SET {name} {'v' * size_bytes}" for name in NAMES))
    return ring, client


@pytest.mark.parametrize("database", [0, 1])
def test_no_replica_loads_more_large_strings_than_a_step_of_a_flush_may_delete(
    database, monkeypatch
):
    ring, client = with_strings(monkeypatch, database, 1_000)
    write_rows, loaded = RecordStore.write_rows, []

    def note(self, rows, changes):
        loaded.append(sum(len(old) for old, _ in rows.values()))
        write_rows(self, rows, changes)

    monkeypatch.setattr(RecordStore, "write_rows", note)
    assert "send it by itself" in str(ring.ask(client, "MULTI", "FLUSHDB", "EXEC"))
    assert ring.ask(client, "DBSIZE") == str(JOBS)
    assert (ring.ask(client, "FLUSHDB"), ring.ask(client, "KEYS *")) == ("OK", [])
    assert 1_000 < max(loaded) <= 4_500
    assert ring.doors[1].backend.notices.counts[Notice.REDIS_SPLIT_COMMAND] == 1


@pytest.mark.parametrize("database", [0, 1])
def test_small_or_expired_strings_do_not_split_a_flush(database, monkeypatch):
    ring, client = with_strings(monkeypatch, database, 400)
    ring.ask(client, *(f"SET large{it} {'v' * 1_000}" for it in range(4)))
    ring.ask(client, f"SET brief {'v' * 1_000} PX 1")
    ring.world.run(2 * CLOCK_DRIFT_MS_MAX)
    assert ring.ask(client, "MULTI", "FLUSHDB", "DBSIZE", "EXEC") == ["OK", "0"]


def test_a_flush_ends_the_wait_of_a_consumer_at_another_node():
    ring = one_group()
    ring.ask(0, "XGROUP CREATE s g 0 MKSTREAM")
    reader = ring.begin(2, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
    ring.ask(1, "FLUSHDB")
    assert isinstance(reader.reply(500), ConnectionError)


# ---------------------------------------------------------------------- a storm


class Storm:
    """Workers rename each job to its next number, so every moment has each job exactly once."""

    def __init__(self, seed):
        self.random, self.database = Random(seed), seed % 2
        self.ring = one_group(seed, self.database, copies=1 if seed % 5 == 4 else 3)
        self.known = [0] * JOBS  # The highest number that a reply has shown for each job.
        self.pending, self.answered = [], 0

    def send(self, check, *commands):
        client = self.ring.connect(self.random.randrange(3), self.database)
        self.pending.append((self.ring.begin(client, *commands, settle_ms=0), check))

    def collect(self):
        waiting, self.pending = self.pending, []
        for pending, check in waiting:
            if not pending.is_answered:
                self.pending.append((pending, check))
            elif not isinstance(reply := pending.reply(), ConnectionError):
                check(reply)

    def move(self):
        job = self.random.randrange(JOBS)
        number = self.known[job]

        def check(_):
            self.known[job] = max(self.known[job], number + 1)

        self.send(check, f"RENAME job{job}:{number} job{job}:{number + 1}")

    def look(self):
        least = list(self.known)

        def check_keys(keys):
            found = sorted(tuple(map(int, key[3:].split(":"))) for key in keys)
            assert [job for job, _ in found] == list(range(JOBS))
            assert all(number >= least[job] for job, number in found)
            self.known = [max(self.known[job], number) for job, number in found]
            self.answered += 1

        def check_size(size):
            assert size == str(JOBS)

        def check_both(replies):
            check_keys(replies[1])
            check_size(replies[2])

        first = self.random.choice(("EXISTS job0:0", "DEL absent"))
        self.send(
            *self.random.choice((
                (check_keys, "KEYS *"),
                (check_size, "DBSIZE"),
                (check_both, "MULTI", first, "KEYS *", "DBSIZE", "EXEC"),
            ))
        )  # fmt: skip

    def strike(self):
        ring, index = self.ring, self.random.randrange(3)
        if self.random.random() < 0.5 and ring.member(0).others:
            ring.campaign(index)
            return
        ring.stop(index)
        self.pending = [it for it in self.pending if it[0].client.door is not ring.doors[index]]
        ring.world.run(self.random.choice((10, 1_500)))
        ring.start(index)

    def play(self):
        for turn in range(90):
            self.random.choice((self.move, self.move, self.look))()
            if turn % 30 == 20:
                self.strike()
            self.ring.world.run(self.random.choice((0, 1, 3, 20)))
            self.collect()
        assert self.ring.world.run(30_000, lambda: self.collect() or not self.pending)
        assert self.answered
        flush = self.ring.begin(self.ring.connect(0, self.database), "FLUSHDB", settle_ms=0)
        while not flush.is_answered:
            self.move()
            self.ring.world.run(1)
            self.collect()
        assert flush.reply() == "OK"
        assert self.ring.ask(self.ring.connect(1, self.database), "KEYS *") == []
        assert self.ring.ask(self.ring.connect(1, 2), "KEYS *") == ["other"]


@pytest.mark.sim
@pytest.mark.parametrize("seed", seeds(5))
def test_jobs_that_move_are_seen_once_through_elections_and_restarts(seed, monkeypatch):
    if seed % 3:
        read_slowly(monkeypatch)
    Storm(seed).play()
