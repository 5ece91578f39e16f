"""One log, its retention and its compaction, on a partition in memory with a clock to move."""

import random

import pytest
from msgspec.structs import replace

from anel.doors.kafka.errors import Code
from anel.doors.kafka.logs import commands, compaction, records, rows
from anel.doors.kafka.logs.batches import TRANSACTIONAL, split
from anel.doors.kafka.logs.commands import Append, Configure, Policy, Read, Search, Truncate
from anel.doors.kafka.participant import Decision, TransactionRef
from anel.limits import KAFKA_BATCH_BYTES_MAX, KAFKA_PRODUCER_EXPIRY_MS
from tests.kit.kafka import batch, records_in
from tests.unit.doors.kafka.logs_in_memory import EAGER, HOUR_MS, Log


@pytest.fixture
def new_log(monkeypatch):
    return lambda **settings: Log(monkeypatch, **settings)


def test_retention_removes_batches_of_the_greatest_size(new_log, monkeypatch):
    log = new_log(retention_ms=HOUR_MS)
    monkeypatch.setattr("anel.doors.kafka.logs.moving.must_move", lambda _: False)
    for _ in range(2):
        log.append(bytes(KAFKA_BATCH_BYTES_MAX - 100))
    log.pass_time(HOUR_MS + 1)
    assert log.read() == []


def test_a_producer_is_fenced_by_a_newer_epoch_which_starts_at_zero(new_log):
    log = new_log()
    codes = [
        log.append(b"x", producer=(1, epoch, sequence)).code
        for epoch, sequence in ((1, 0), (1, 2), (0, 1), (2, 1), (2, 0), (1, 1))
    ]
    assert codes == [0, 45, 47, 45, 0, 47]
    assert len(log.read()) == 2


def test_a_repeated_batch_gets_its_first_offset_and_is_stored_once(new_log):
    log = new_log()
    replies = [log.append(b"x", producer=(1, 0, sequence)) for sequence in (0, 1, 1, 0, 2)]
    assert [reply.code for reply in replies] == [0] * 5
    assert [reply.offset for reply in replies] == [0, 1, 1, 0, 2]
    assert len(log.read()) == 3


def test_a_silent_producer_is_forgotten(new_log):
    log = new_log()
    log.append(b"x", producer=(1, 0, 0))
    log.now_ms += KAFKA_PRODUCER_EXPIRY_MS + 1
    assert log.append(b"x", producer=(1, 0, 9)).offset == 1


def test_a_batch_behind_a_failed_first_one_does_not_begin_in_its_place(new_log):
    log = new_log()
    second = Append(batch(b"second", producer=(1, 0, 1)), log.policy, may_begin=False)
    assert log.ask(second).code == Code.OUT_OF_ORDER_SEQUENCE_NUMBER
    log.append(b"first", producer=(1, 0, 0))
    assert log.ask(second).offset == 1


def test_retention_by_time_counts_from_the_append_and_frees_the_bytes(new_log):
    log = new_log(retention_ms=HOUR_MS)
    for _ in range(600):
        log.append(bytes(5_000), time_ms=1)
    log.pass_time(HOUR_MS // 2)
    log.append(b"young", time_ms=1)
    assert len(log.read()) == 601
    log.pass_time(HOUR_MS // 2)
    assert [each.offset for each in log.read()] == [600]
    assert log.ask(Read(599, 1)).code == Code.OFFSET_OUT_OF_RANGE
    assert log.stored_bytes() < 600 * 50
    log.pass_time(HOUR_MS)
    assert (log.live(), log.due()) == ([rows.HEAD], {})
    assert log.append(b"next").offset == 601


@pytest.mark.parametrize("segment_bytes", [1 << 30, 4_000], ids=["rows", "parts"])
@pytest.mark.parametrize("earlier", [0, 5], ids=["first", "behind others"])
def test_a_record_is_kept_for_its_retention_after_a_later_timestamp(
    new_log, segment_bytes, earlier
):
    log = new_log(retention_ms=60_000, segment_bytes=segment_bytes)
    for _ in range(earlier):
        log.append(bytes(900), time_ms=1)
    for _ in range(20):
        log.append(bytes(900), time_ms=log.now_ms + HOUR_MS)
    log.pass_time(HOUR_MS + 59_000)
    assert [each.offset for each in log.read()] == list(range(earlier, earlier + 20))
    log.pass_time(5_000)
    assert log.read() == []


@pytest.mark.parametrize("time_ms", [10**15, 2**63 - 1])
def test_a_future_record_that_compaction_removes_holds_no_others_back(new_log, time_ms):
    log = new_log(cleanup_policy="compact,delete", retention_ms=HOUR_MS, segment_ms=60_000)
    log.append((b"k", b"from a wrong clock"), time_ms=time_ms)
    log.append((b"k", b"right"), time_ms=log.now_ms)
    log.pass_time(65_000)
    assert log.pairs() == [(b"k", b"right")]
    log.pass_time(HOUR_MS)
    assert log.read() == []


def test_retention_by_size_keeps_at_least_that_many_bytes(new_log):
    size_bytes = len(batch(bytes(1_000)))
    log = new_log(retention_bytes=3 * size_bytes + 1)
    for _ in range(10):
        log.append(bytes(1_000))
    log.pass_time(2_000)
    assert [each.offset for each in log.read()] == [6, 7, 8, 9]


def test_a_shorter_retention_applies_to_an_idle_log_and_a_stale_policy_does_not(new_log):
    log = new_log()
    log.append(b"old")
    log.ask(Configure(replace(log.policy, version=2, retention_ms=5_000)))
    log.append(b"through a node with the old settings")
    log.pass_time(6_000)
    assert log.read() == []


def test_deleted_records_are_hidden_at_once_and_removed_by_whole_batches(new_log):
    log = new_log(retention_ms=-1)
    log.append(b"a", b"b")
    log.append(b"c", b"d")
    assert [log.ask(Truncate(offset)).start for offset in (3, 1)] == [3, 3]
    assert log.ask(Truncate(5)).code == Code.OFFSET_OUT_OF_RANGE
    log.pass_time(2_000)
    assert (log.live(), log.pairs()) == ([rows.batch_row(3), rows.HEAD], [(None, b"d")])


def test_a_deleted_log_refuses_stale_nodes_and_then_leaves_nothing(new_log):
    log = new_log()
    for _ in range(700):
        log.append(b"x")
    log.ask(Configure(Policy(version=2, is_deleted=True)))
    for _ in range(2):
        assert log.append(b"late").code == Code.UNKNOWN_TOPIC_OR_PARTITION
        log.pass_time(5_000)
    log.pass_time(HOUR_MS)
    assert (log.live(), log.due()) == ([], {})


def test_a_search_by_time_finds_the_first_batch_without_reading_the_whole_log(new_log):
    log, chance = new_log(), random.Random(1)
    times = [10 * number + chance.randrange(500) for number in range(1_500)]
    for time_ms in times:
        log.append(b"x", time_ms=time_ms)
    for wanted in (0, *chance.sample(times, 30), max(times) + 1):
        reply = log.ask(Search(wanted, 0, is_committed=False))
        expected = [offset for offset, time_ms in enumerate(times) if time_ms >= wanted][:1]
        assert [each.offset for each in records_in(reply.records)] == expected


def test_new_records_stay_uncompacted_like_those_of_an_active_segment(new_log):
    log = new_log(cleanup_policy="compact", segment_ms=HOUR_MS)
    log.append((b"k", b"1"), (b"k", b"2"))
    log.pass_time(HOUR_MS - 1)
    assert len(log.read()) == 2
    log.pass_time(2_000)
    assert log.read() == [records.Record(1, 1_001, b"k", b"2")]
    assert log.due() == {}


def test_compaction_waits_for_a_whole_segment_whatever_the_log_has_stored(new_log):
    log = new_log(cleanup_policy="compact")
    assert log.policy.active_bytes == 1 << 30
    log.ask(Configure(replace(log.policy, active_bytes=100)))  # Of the same version.
    for _ in range(5):
        log.append((b"k", bytes(100)))
    log.pass_time(HOUR_MS)
    assert len(log.read()) == 5


def test_a_pass_for_null_values_neither_compacts_nor_delays_the_active_segment(new_log):
    log = new_log(cleanup_policy="compact", segment_ms=HOUR_MS, delete_retention_ms=60_000)
    log.append((b"gone", b"1"), (b"gone", None))
    log.append((b"kept", b"1"))
    log.pass_time(HOUR_MS + 2_000)
    assert log.pairs() == [(b"gone", None), (b"kept", b"1")]
    newest = [(b"k", bytes([n]) * 100) for n in range(3)]
    for pair in newest:
        log.append(pair)
    log.pass_time(HOUR_MS - 1)
    assert log.pairs() == [(b"kept", b"1"), *newest]
    log.pass_time(2_000)
    assert log.pairs() == [(b"kept", b"1"), newest[-1]]


def test_compaction_spares_records_younger_than_the_minimum_lag(new_log):
    log = new_log(cleanup_policy="compact", segment_ms=1, min_compaction_lag_ms=HOUR_MS)
    log.append((b"k", b"1"), (b"k", b"2"))
    log.pass_time(HOUR_MS // 2)
    log.append((b"k", b"3"))
    log.pass_time(HOUR_MS // 2 + 2_000)
    assert log.pairs() == [(b"k", b"2"), (b"k", b"3")]


@pytest.mark.parametrize("min_lag_s", [0, 30, 50, 80, 100])
@pytest.mark.parametrize("written_s", [10, 45, 75, 95])
def test_a_record_that_a_pass_spared_still_goes_within_the_maximum_lag(
    new_log, min_lag_s, written_s
):
    lags = {"min_compaction_lag_ms": 1_000 * min_lag_s, "max_compaction_lag_ms": 100_000}
    log = new_log(cleanup_policy="compact", **lags)
    log.append((b"other", b"1"))
    log.pass_time(1_000 * written_s)
    log.append((b"k", b"old"), (b"k", b"new"))
    for age_s in range(101):
        assert age_s >= min_lag_s or (b"k", b"old") in log.pairs()
        log.pass_time(1_000)
    assert log.pairs() == [(b"other", b"1"), (b"k", b"new")]


@pytest.mark.parametrize("min_lag_ms", [0, 10_000])
def test_more_keys_than_one_pass_takes_do_not_multiply_the_maximum_lag(
    new_log, monkeypatch, min_lag_ms
):
    monkeypatch.setattr(compaction, "KAFKA_COMPACTED_KEYS_MAX", 1)
    monkeypatch.setattr(compaction, "_READ_BYTES", 1)
    lags = {"min_compaction_lag_ms": min_lag_ms, "max_compaction_lag_ms": HOUR_MS}
    log, keys = new_log(cleanup_policy="compact", **lags), (b"a", b"b", b"c")
    for key in keys:
        log.append((key, b"old"), (key, b"new"))
    log.pass_time(HOUR_MS + 3_000)  # The passes are a second apart.
    assert log.pairs() == [(key, b"new") for key in keys]


def test_an_open_transaction_does_not_restart_the_maximum_lag(new_log):
    log = new_log(cleanup_policy="compact", max_compaction_lag_ms=HOUR_MS)
    log.append((b"k", b"old"))
    log.ask(commands.OpenTransaction(TransactionRef("id", 1, 0, 1, deadline_ms=1 << 50)))
    log.append((b"k", b"new"), producer=(1, 0, 0), attributes=TRANSACTIONAL).checked()
    log.pass_time(HOUR_MS + 5_000)
    assert (b"k", b"old") in log.pairs()
    log.ask(commands.CloseTransaction(Decision(1, 0, 1, True)))
    log.pass_time(1_000)
    assert (b"k", b"old") not in log.pairs()


def test_a_null_value_outlives_the_older_values_by_the_delete_retention(new_log):
    log = new_log(**EAGER | {"max_compaction_lag_ms": 5 * HOUR_MS})
    log.append((b"k", b"1"))
    log.append((b"k", None))
    log.append((b"other", b"2"))
    log.pass_time(6 * HOUR_MS - 1)
    assert log.pairs() == [(b"k", None), (b"other", b"2")]
    log.pass_time(2_000)
    assert (log.pairs(), log.due()) == ([(b"other", b"2")], {})


@pytest.mark.parametrize("segment_bytes", [1 << 30, 14], ids=["rows", "parts"])
@pytest.mark.parametrize("last", [(b"k", None), (None, b"from before the topic was compacted")])
def test_the_last_record_stays_until_another_follows(new_log, segment_bytes, last):
    log = new_log(**EAGER, segment_bytes=segment_bytes)
    log.append((b"k", b"1"), (b"inner", None))
    log.append((b"k", b"2"), (b"k", None), last)
    log.pass_time(3 * HOUR_MS)
    assert (log.read()[-1].offset, log.pairs()[-1], log.due()) == (4, last, {})
    assert b"2" not in dict(log.pairs()).values()
    assert b"inner" not in dict(log.pairs())
    log.append((b"next", b"3"))
    log.pass_time(HOUR_MS + 3_000)
    assert (log.pairs(), log.due()) == ([(b"next", b"3")], {})


def test_a_reader_of_committed_records_always_finds_a_batch_below_its_end(new_log):
    """That batch is an aborted one while a later transaction is open, and then a marker."""
    log = new_log(**EAGER)
    for producer in (1, 2):
        log.ask(commands.OpenTransaction(TransactionRef("id", producer, 0, 1, 1 << 50)))
        log.append((b"k", b"v"), producer=(producer, 0, 0), attributes=TRANSACTIONAL).checked()
    for producer, last_offset in ((1, 0), (2, 3)):
        log.ask(commands.CloseTransaction(Decision(producer, 0, 1, commits=False)))
        log.pass_time(3 * HOUR_MS)
        reply = log.ask(Read(0, 1_000, is_committed=True))
        assert [header.last_offset for header, _ in split(reply.records)] == [last_offset]
        assert reply.stable == last_offset + 1
    assert log.due() == {}


def test_a_null_value_stays_behind_a_batch_that_is_too_large_to_compact(new_log, monkeypatch):
    log = new_log(**EAGER)
    log.append((b"a", b"old"), (b"b", b"other"))  # As from before the topic was compacted.
    log.append((b"a", None))
    with monkeypatch.context() as patch:
        patch.setattr(records, "KAFKA_UNPACKED_RECORDS_MAX", 1)
        log.pass_time(3 * HOUR_MS)
    assert dict(log.pairs()) == {b"a": None, b"b": b"other"}


def test_a_read_stops_in_a_long_gap_and_says_where_to_go_on(new_log, monkeypatch):
    monkeypatch.setattr(rows, "KAFKA_SKIPPED_ROWS_MAX", 10)
    log = new_log(**EAGER)
    for number in range(30):
        log.append((b"k", b"%d" % number))
    log.pass_time(2_000)
    reply = log.ask(Read(0, 1_000))
    assert (reply.records, reply.offset, log.pairs()) == (b"", 11, [(b"k", b"29")])


def test_a_pass_that_another_has_overtaken_brings_no_record_back(new_log):
    log = new_log(**EAGER)
    log.append((b"a", b"old"), (b"b", b"old"), (b"c", b"kept"))
    log.append((b"a", b"new"))

    def overtake(command):
        if isinstance(command, commands.Rewrite):
            log.before_command = lambda command: None
            log.append((b"b", None))
            log.append((b"d", b"last"))
            log.pass_time(2 * HOUR_MS)

    log.before_command = overtake
    log.pass_time(2_000)
    assert log.pairs() == [(b"c", b"kept"), (b"a", b"new"), (b"d", b"last")]


@pytest.mark.parametrize("seed", range(10))
def test_a_compacted_log_always_replays_to_the_latest_value_of_each_key(
    new_log, monkeypatch, seed
):
    monkeypatch.setattr(compaction, "KAFKA_COMPACTED_KEYS_MAX", 5)
    monkeypatch.setattr(compaction, "_READ_BYTES", 300)
    log, chance, sent = new_log(**EAGER), random.Random(seed), []

    def latest(pairs):
        return {key: value for key, value in dict(pairs).items() if value is not None}

    def interfere(command):
        if chance.random() < 0.1 and len(sent) < 150:
            values = chance.choices((None, b"%d" % len(sent)), k=chance.randrange(1, 5))
            pairs = [(b"%d" % chance.randrange(12), value) for value in values]
            log.append(*pairs, attributes=chance.randrange(5))
            sent.extend(pairs)
        if isinstance(command, commands.Trim | commands.EndCompaction):
            assert all(sent[each.offset] == each[2:4] for each in log.read())
            assert latest(log.pairs()) == latest(sent)

    log.before_command = interfere
    while len(sent) < 150:
        interfere(None)
        log.pass_time(chance.choice((100, 1_000, 1_000, 1_000, HOUR_MS)))
    log.append((b"last", b"so that all null values can go"))
    sent.append((b"last", b"so that all null values can go"))
    log.pass_time(3 * HOUR_MS)
    assert sorted(log.pairs()) == sorted(latest(sent).items())
    stored = sum(len(log.ask(Read(offset, 1)).records) for offset in last_offsets(log))
    assert log.ask(commands.Describe()).size_bytes == stored


def last_offsets(log):
    end, live = log.ask(commands.Describe()).end, set(log.live())
    return [offset for offset in range(end) if rows.batch_row(offset) in live]


@pytest.mark.parametrize("is_new", [True, False])
def test_an_empty_log_refuses_to_open_a_transaction_that_has_ended(is_new, monkeypatch):
    """A producer was fenced while the step that opens its transaction was on its way."""
    log = Log(monkeypatch)
    if not is_new:
        log.append((b"k", b"v"))
        log.ask(Truncate(-1))
    log.ask(commands.CloseTransaction(Decision(7, epoch=1, number=1, commits=False)))
    late = TransactionRef("id", 7, epoch=0, number=1, deadline_ms=log.now_ms + HOUR_MS)
    assert log.ask(commands.OpenTransaction(late)).code == Code.CONCURRENT_TRANSACTIONS
    assert not log.ask(commands.OpenTransaction(replace(late, epoch=1, number=2))).code
