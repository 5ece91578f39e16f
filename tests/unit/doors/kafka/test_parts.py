"""A log whose older batches move into parts behaves like one that keeps them all in rows."""

import random
from functools import partial

import pytest
from msgspec.structs import replace

from anel.data import mutation, row
from anel.doors.kafka.errors import KafkaError
from anel.doors.kafka.logs import batches, commands, compaction, keeper, rows
from anel.doors.kafka.logs.access import committed_records
from anel.doors.kafka.logs.commands import Configure, Describe, Policy, Read, Search, Truncate
from anel.doors.kafka.logs.parts import LogParts, describe, placed
from anel.doors.kafka.participant import Decision, TransactionRef
from anel.doors.kafka.tables import partition_prefix
from anel.doors.kit.object_rows import object_in
from anel.errors import RequestFailed
from anel.flow import Pace
from anel.limits import KAFKA_BATCH_BYTES_MAX, KAFKA_UNUSED_PARTS_MAX, MIB
from tests.kit.kafka import batch, records_in
from tests.process.kit.evidence import by_length
from tests.unit.doors.kafka.logs_in_memory import EAGER, HOUR_MS, Log

DAY_MS = 24 * HOUR_MS


@pytest.fixture
def new_log(monkeypatch):
    return lambda **settings: Log(monkeypatch, **{"segment_bytes": 2_000} | settings)


def head_of(log):
    return object_in(log.rows[rows.HEAD], rows.Head, log.now_ms)


def parts_of(log):
    live = [each for each in log.live() if rows.part_row(0) <= each < rows.writer_row(0)]
    return [object_in(log.rows[each], commands.Part, log.now_ms) for each in live]


def check_books(log):
    """At rest exactly the parts in use are stored, and the head's sizes are right."""
    head, parts = head_of(log), parts_of(log)
    in_rows = [each for each in log.live() if rows.batch_row(0) <= each < rows.mark_row(0)]
    rows_bytes = sum(len(rows.StoredBatch(log.rows[each]).data) for each in in_rows)
    assert (head.reserved, head.unused, len(log.ring.live())) == ([], [], len(parts))
    assert head.moved_bytes == sum(part.size_bytes for part in parts)
    assert head.size_bytes == head.moved_bytes + rows_bytes


def fill(log, count=100):
    for number in range(count):
        log.append((b"%d" % number, bytes(30)))
    log.pass_time(5_000)


def committed(log, bytes_max=1 << 20):
    replies, pace = log.replies(bytes_max, is_committed=True), Pace(log.ring, 10)
    found = (log.ring.finish(partial(committed_records, *each, pace)) for each in replies)
    return [record for some in found for record, _ in some]


def first_at(log, time_ms):
    offset, end = 0, log.ask(Describe()).end
    while offset < end:
        reply = log.ask(Search(time_ms, offset, is_committed=False))
        if reply.records:
            return batches.header_of(reply.records).base_offset
        offset = reply.offset
    return None


def greatest_ms(log):
    offset, end, found = 0, log.ask(Describe()).end, -1
    while offset < end:
        reply = log.ask(Search(1 << 62, offset, is_committed=False, uses_marks=False))
        offset, found = reply.offset, max(found, reply.time_ms)
    return found


class Writers:
    """Plain and transactional producers that write the same to some logs."""

    def __init__(self, chance, *logs):
        self._chance, self._logs = chance, logs
        self._open = {}  # The pairs in each producer's open transaction, by offset.
        self._numbers, self._sequences = dict.fromkeys(range(3), 0), dict.fromkeys(range(3), 0)
        self.sent, self.committed = {}, {}

    def _ask(self, command):
        for log in self._logs:
            log.run_command(command).checked()

    def step(self):
        chance, producer = self._chance, self._chance.randrange(-2, 3)
        if producer in self._open and chance.random() < 0.4:
            return self._close(producer, commits=chance.random() < 0.5)
        values = chance.choices((None, b"%d" % len(self.sent)), k=chance.randrange(1, 4))
        pairs = [(b"%d" % chance.randrange(25), value) for value in values]
        options = {"time_ms": 10 * len(self.sent) + chance.randrange(300)}
        if producer >= 0:
            if producer not in self._open:
                self._open[producer] = {}
                self._numbers[producer] += 1
                number = self._numbers[producer]
                ref = TransactionRef("id", producer, 0, number, deadline_ms=1 << 50)
                self._ask(commands.OpenTransaction(ref))
            options |= {"producer": (producer, 0, self._sequences[producer])}
            options |= {"attributes": batches.TRANSACTIONAL}
            self._sequences[producer] += len(pairs)
        (offset,) = {log.append(*pairs, **options).checked().offset for log in self._logs}
        self.sent |= dict(enumerate(pairs, offset))
        self._open.get(producer, self.committed).update(enumerate(pairs, offset))
        return None

    def _close(self, producer, *, commits):
        self._ask(
            commands.CloseTransaction(Decision(producer, 0, self._numbers[producer], commits))
        )
        self.committed |= self._open.pop(producer) if commits else {}
        self._open.pop(producer, None)

    def end(self):
        for producer in list(self._open):
            self._close(producer, commits=False)


@pytest.mark.parametrize("seed", range(4))
def test_reads_and_searches_find_the_same_in_parts_as_in_rows(new_log, seed):
    chance = random.Random(seed)
    moving, staying = logs = new_log(), new_log(segment_bytes=1 << 30)
    writers = Writers(chance, *logs)
    for _ in range(8):
        for _ in range(25):
            writers.step()
        start = chance.randrange(staying.ask(Describe()).end // 3)
        for log in logs:
            log.ask(Truncate(start))
            log.pass_time(2_000)
        size, time_ms = chance.choice((1, 200, MIB)), chance.randrange(10 * len(writers.sent))
        assert moving.read() == staying.read()
        assert committed(moving, size) == committed(staying, size)
        assert first_at(moving, time_ms) == first_at(staying, time_ms)
        bounds = staying.ask(Describe())
        for offset in chance.sample(range(bounds.start, bounds.end), 10):
            ours, theirs = (log.ask(Read(offset, 1, is_committed=True)) for log in logs)
            assert (ours.records, ours.aborted) == (theirs.records, theirs.aborted)
    assert greatest_ms(moving) == greatest_ms(staying)
    assert len(parts_of(moving)) > 10
    assert not parts_of(staying)
    check_books(moving)


def latest(pairs):
    return {key: value for key, value in dict(pairs).items() if value is not None}


@pytest.mark.parametrize("seed", range(by_length(4, 60)))
def test_passes_that_fail_or_overtake_each_other_lose_nothing_and_leave_nothing(
    new_log, monkeypatch, seed
):
    monkeypatch.setattr(compaction, "KAFKA_COMPACTED_KEYS_MAX", 12)
    monkeypatch.setattr(compaction, "_READ_BYTES", 300)
    monkeypatch.setattr(compaction, "_READS_MAX", 9)
    monkeypatch.setattr(keeper, "KAFKA_MOVERS_MAX", 3)
    monkeypatch.setattr(rows, "KAFKA_SKIPPED_ROWS_MAX", 5)
    lag = {"max_compaction_lag_ms": (1, 20_000)[seed % 2], "min_cleanable_dirty_ratio": 1}
    retention = {"cleanup_policy": "compact,delete"} if seed % 3 == 0 else {}
    log, chance = new_log(**EAGER | lag | retention, segment_bytes=800), random.Random(seed)
    writers, late, depth = Writers(chance, log), [], []

    def check():
        stable = log.ask(Describe()).stable
        shown = [(each.offset, (each.key, each.value)) for each in committed(log)]
        wanted = sorted(each for each in writers.committed.items() if each[0] < stable)
        assert shown == sorted(set(shown) & set(wanted))
        assert latest(pair for _, pair in shown) == latest(pair for _, pair in wanted)

    def interfere(command):
        if not isinstance(command, commands.READ_ONLY) and chance.random() < 0.3:
            check()
        if len(writers.sent) < 300 and chance.random() < 0.1:
            writers.step()
        if len(depth) < 2 and chance.random() < 0.01:
            depth.append(None)
            log.now_ms += chance.choice((0, HOUR_MS))
            log.clean()
            depth.pop()
        if chance.random() < 0.005:
            raise RequestFailed("a timeout")

    def delay(change):
        if chance.random() < 0.05:
            late.append(change)
            raise RequestFailed("a timeout")

    log.before_command = log.after_command = interfere
    log.ring.before_write = delay
    while len(writers.sent) < 300:
        for _ in range(10):
            writers.step()
        log.pass_time(chance.choice((1_000, 3_000, 10_000)))
    log.before_command = log.after_command = log.ring.before_write = lambda _: None
    writers.end()
    last = b"last", b"so that all null values can go"
    writers.committed[log.append(last).offset] = last
    log.pass_time(5 * HOUR_MS)
    for change in late:
        log.ring.apply(change)
    check()
    assert len(log.read()) == len(latest(log.pairs()))
    assert head_of(log).next_part > 10
    check_books(log)


def test_compaction_merges_what_is_left_of_parts(new_log):
    log = new_log(retention_ms=-1)
    fill(log)
    before = log.read()
    assert len(parts_of(log)) > 10
    log.ask(Configure(Policy(version=2, compacts=True, active_bytes=2_000)))
    log.pass_time(5_000)
    assert (log.read(), len(parts_of(log))) == (before, 1)
    check_books(log)


def test_parts_with_another_between_them_are_not_merged(new_log):
    log = new_log()
    fill(log)
    log.ask(Configure(Policy(version=2, compacts=True)))
    first, _, third, *_ = parts_of(log)
    with pytest.raises(KafkaError, match="another pass"):
        log.ask(commands.ReplaceParts([first, third], None)).checked()


def test_retention_removes_a_part_once_its_last_batch_is_old_enough(new_log):
    log = new_log(retention_ms=DAY_MS)
    log.append(b"an hour before the others, so it has a part of its own")
    log.pass_time(HOUR_MS + 1)
    log.append(b"waits for the next one")
    log.pass_time(HOUR_MS // 2)
    fill(log)
    log.pass_time(DAY_MS - 10_000)
    assert log.ask(Describe()).start == 1
    log.pass_time(10_000)
    assert (log.live(), log.due(), log.ring.live()) == ([rows.HEAD], {}, [])
    assert sum(map(len, log.ring.rows.values())) < 100 * len(log.ring.rows)


def test_retention_by_size_keeps_at_least_that_many_bytes(new_log):
    log = new_log(retention_bytes=5_000)
    for _ in range(3):
        fill(log, 40)
    assert 5_000 <= log.ask(Describe()).size_bytes < 5_500
    check_books(log)


def test_a_deleted_log_goes_only_after_all_its_parts(new_log):
    def refuse(change):
        raise RequestFailed("no quorum")

    log = new_log(segment_bytes=14)
    fill(log, 2 * KAFKA_UNUSED_PARTS_MAX)
    log.ask(Configure(Policy(version=2, is_deleted=True)))
    log.ring.before_write = refuse
    log.pass_time(10_000)
    assert len(head_of(log).unused) == KAFKA_UNUSED_PARTS_MAX
    log.ring.before_write = lambda change: None
    log.pass_time(HOUR_MS)
    assert (log.live(), log.due(), log.ring.live()) == ([], {}, [])


def test_batches_of_the_greatest_size_move(new_log):
    log = new_log()
    for size in (3 * MIB, KAFKA_BATCH_BYTES_MAX - 100, KAFKA_BATCH_BYTES_MAX - 100):
        log.append(bytes(size))
    log.pass_time(2_000)
    assert [part.last_offset for part in parts_of(log)] == [0, 1, 2]


@pytest.mark.parametrize("damage", [lambda raw: b"", lambda raw: raw[:-1] + b"!"])
def test_a_missing_or_damaged_part_is_an_error_and_never_a_gap(new_log, damage):
    log = new_log()
    fill(log)
    log.ring.rows = {key: damage(raw) for key, raw in log.ring.rows.items()}
    with pytest.raises(RequestFailed, match="the batches from offset 0 to 4 of log"):
        log.read()


def test_a_reader_asks_again_if_its_part_was_replaced_meanwhile(new_log):
    log = new_log()
    fill(log)

    async def ask(command):
        reply = log.run_command(command)
        log.ask(Configure(Policy(version=2, compacts=True)))
        log.pass_time(5_000)
        return reply

    reply = log.ring.finish(partial(LogParts(log.ring, 0).answer, b"", Read(0, 1), ask))
    assert [each.key for each in records_in(reply.records)] == [b"0"]


def test_a_part_that_was_restored_over_its_deletion_is_read(new_log):
    log = new_log()
    fill(log)
    before, deletion = log.read(), row.encode([row.row_deletion(5, 5)])
    log.ring.rows = {key: row.merge(deletion, raw) for key, raw in log.ring.rows.items()}
    assert log.read() == before


def test_without_fsyncs_the_log_is_synced_before_a_part_is_deleted(new_log):
    log, partitions = new_log(), []
    fill(log)
    log.ring.waits_for_fsync = False
    log.ring.before_write = lambda change: partitions.append(mutation.decode(change).prefix)
    log.ask(Truncate(-1))
    log.pass_time(5_000)
    assert partitions[0] == partition_prefix(log.ring.own_table(), b"")
    check_books(log)


@pytest.mark.parametrize("step", [commands.Trim, commands.Reserve, commands.Move])
def test_a_pass_writes_nothing_into_a_table_that_a_restore_has_emptied(new_log, step):
    log = new_log()
    log.before_command = lambda command: isinstance(command, step) and log.rows.clear()
    fill(log)
    assert log.rows == {}


def write_parts(log, *runs):
    """Store runs of batches as the parts of an empty log; return the command that appends them."""
    log.run_command(Configure(log.policy))
    names, offset, written = log.ask(commands.Reserve(len(runs))).reserved, 0, []
    for run, name in zip(runs, names, strict=True):
        part, pieces = placed(run, offset, name)
        log.ring.finish(partial(LogParts(log.ring, 0).write, b"", [(name, pieces)]))
        assert part == replace(describe(b"".join(pieces), part.last_offset, 0, ()), name=name)
        written.append(part)
        offset = part.last_offset + 1
    heads = [each[: batches.HEADER_SIZE] for run in runs for each in run]
    return commands.AppendParts([commands.Append(each, log.policy) for each in heads], written)


@pytest.mark.parametrize(
    "meanwhile",
    ["nothing", "a transaction", "another batch", "the first batch", "a reservation"],
)
def test_parts_are_appended_only_if_their_batches_get_the_same_offsets(new_log, meanwhile):
    log = new_log(segment_bytes=1 << 30)
    sent = [batch((b"k", b"%d" % number), producer=(7, 0, number)) for number in range(3)]
    command = write_parts(log, sent[:2], sent[2:])
    if meanwhile == "another batch":
        log.append((b"k", b"other"))
    elif meanwhile == "the first batch":
        log.run_command(commands.Append(sent[0], log.policy))
    elif meanwhile == "a transaction":  # It has no batch yet, and so is not in the way.
        log.run_command(commands.OpenTransaction(TransactionRef("id", 1, 0, 1, 1 << 50)))
    elif meanwhile == "a reservation":
        log.run_command(commands.Reserve(1))
    before = dict(log.rows)

    if meanwhile in ("nothing", "a transaction"):
        log.run_command(command).checked()
        assert [each.value for each in log.read()] == [b"0", b"1", b"2"]
        assert log.run_command(commands.Append(sent[1], log.policy)).offset == 1
    else:
        assert log.run_command(command).code
        assert log.rows == before
    log.pass_time(5_000)
    check_books(log)


@pytest.mark.parametrize("last", [0, 5], ids=["a repeat", "a gap"])
def test_one_wrong_sequence_leaves_all_the_parts_unappended(new_log, last):
    log = new_log(segment_bytes=1 << 30)
    command = write_parts(log, *([batch(b"v", producer=(7, 0, each))] for each in (0, 1, last)))
    before = dict(log.rows)
    assert log.run_command(command).code
    assert log.rows == before


def test_appended_parts_reserve_new_names_for_the_next(new_log):
    log = new_log(segment_bytes=1 << 30)
    command = replace(write_parts(log, [batch(b"v")]), reserves=2)
    reply = log.run_command(command).checked()
    assert [name.number for name in reply.reserved] == [1, 2]
    log.pass_time(5_000)
    check_books(log)


@pytest.mark.parametrize(
    ("bytes_max", "parts_max", "count"), [(MIB, 32, 5), (MIB, 3, 3), (MIB, 1, 1), (150, 32, 2)]
)
def test_a_read_takes_the_next_parts_as_far_as_they_fit(new_log, bytes_max, parts_max, count):
    log = new_log(segment_bytes=1 << 30)
    log.run_command(write_parts(log, *([batch(b"%d" % number)] for number in range(5))))
    reply = log.ask(Read(0, bytes_max, parts_max=parts_max))
    found = records_in(b"".join((reply.records, *reply.next_records)))
    assert [each.offset for each in found] == list(range(count))
    assert reply.offset == count


def test_a_read_ends_before_a_missing_part_and_the_next_one_fails(new_log):
    log = new_log(segment_bytes=1 << 30)
    log.run_command(write_parts(log, *([batch(b"%d" % number)] for number in range(4))))
    del log.ring.rows[sorted(log.ring.rows)[2]]
    reply = log.ask(Read(0, MIB, parts_max=32))
    assert (len(reply.next_records), reply.offset) == (1, 2)
    with pytest.raises(RequestFailed):
        log.ask(Read(2, MIB, parts_max=32))
