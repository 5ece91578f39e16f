"""Storms in which logs and pages are tiny, so that members often catch up by comparing runs."""

from collections import Counter
from dataclasses import replace

import pytest

from anel.raft import backlog, log, snapshot
from anel.raft.leading.missed_keys import MissedKeys
from anel.raft.snapshot import ABSENT, DIFFERENT, EQUAL, SnapshotReceiver, SnapshotSender
from anel.simulation.script import Fault
from anel.simulation.storms.conditional_storm import any_scripted
from tests.process.kit.evidence import by_length
from tools.soak_courses import COURSES

# Each queue is one partition with many rows. Seeds 4 and 7 of ten change the ring.
SEEDS = range(1, by_length(5, 201))


@pytest.fixture
def replies(monkeypatch):
    """Shrink logs, pages and runs, and count the replies to COMPARE."""
    monkeypatch.setattr(log, "GROUP_LOG_BYTES_MAX", 4_096)
    monkeypatch.setattr(snapshot, "GROUP_PAGE_BYTES", 512)
    monkeypatch.setattr(snapshot, "GROUP_RUN_BYTES", 1_024)
    counts, compare = Counter(), SnapshotReceiver._compare

    def counted(*arguments):
        reply = compare(*arguments)
        counts[reply] += 1
        return reply

    monkeypatch.setattr(SnapshotReceiver, "_compare", counted)
    return counts


def complaints_of(seed):
    options = replace(COURSES["queues"].options(seed), faults=(Fault.CRASHES, Fault.NETWORK))
    return [f"seed {seed}: {each}" for each in any_scripted(options.script()).run().complaints]


def test_queues_keep_their_promises_while_members_compare_runs(replies):
    assert [complaint for seed in SEEDS for complaint in complaints_of(seed)] == []
    assert min(replies[EQUAL], replies[DIFFERENT], replies[ABSENT]) > 0, replies


@pytest.fixture
def hints(replies, monkeypatch):
    """Send hints for tables of any size, in turn: true ones, false ones, and none."""
    monkeypatch.setattr(snapshot, "_HINTED_ROWS_MIN", 1)
    monkeypatch.setattr(snapshot, "_HINTED_BYTES_MAX", 8_192)
    monkeypatch.setattr(
        backlog, "_SILENT_NS", -1
    )  # Or the tiny logs would outrun `MissedKeys`.
    given, hint = [], SnapshotReceiver._hint

    def varied(*arguments):
        if not (true := hint(*arguments)):
            return b""
        given.append((true, snapshot._NOTHING_NEWER, true, b"", true)[len(given) // 2 % 5])
        return given[-1]

    monkeypatch.setattr(SnapshotReceiver, "_hint", varied)
    return given


def test_queues_keep_their_promises_whatever_the_hints_say(hints, monkeypatch):
    after, known = MissedKeys.after, []

    def noted(*arguments):
        known.append(after(*arguments))
        return known[-1]

    monkeypatch.setattr(MissedKeys, "after", noted)
    assert [complaint for seed in SEEDS for complaint in complaints_of(seed)] == []
    assert {b"", snapshot._NOTHING_NEWER} < set(hints)
    assert any(known)


def test_a_sender_that_trusts_a_hint_is_caught(hints, monkeypatch):
    follow_hint = SnapshotSender._follow_hint

    def unverified(*arguments):
        yield from follow_hint(*arguments)
        return []

    monkeypatch.setattr(SnapshotSender, "_follow_hint", unverified)
    assert any(map(complaints_of, range(1, 60)))


def test_a_receiver_that_takes_every_run_for_equal_is_caught(replies, monkeypatch):
    monkeypatch.setattr(SnapshotReceiver, "_compare", lambda *_: EQUAL)
    assert any(map(complaints_of, range(1, 60)))
