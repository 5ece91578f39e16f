"""A retry finds its result although large values have pushed its entry out of the log."""

import sys

import pytest

from anel.internode.messages import MessageType
from anel.programs.callers import OUTCOME_TIMEOUT_MS
from anel.raft import log, retries
from tests.kit.links import of_kind
from tests.kit.redis_doors import Doors

LARGE = "v" * 5_000


@pytest.fixture
def ring(monkeypatch):
    monkeypatch.setattr(log, "GROUP_LOG_BYTES_MAX", 2 * len(LARGE))
    ring = Doors(ring={"group_layout": "per-set", "bundles": True})
    ring.ask(0, f"SET large {LARGE}", f"RPUSH jobs {LARGE} {LARGE}")
    return ring


def retried(ring, command, lost=MessageType.GROUP_RESPONSE):
    ring.loses = of_kind(lost)
    pending = ring.begin(1, command, settle_ms=30)
    index = ring.member(0).log.last
    for _ in range(5):
        ring.ask(0, f"GETSET large {LARGE}")
    assert ring.member(0).log.compacted > index
    ring.heal()
    return pending.reply()


@pytest.mark.parametrize("lost", [MessageType.GROUP_REQUEST, MessageType.GROUP_RESPONSE])
def test_a_retry_beside_large_values_and_replies_takes_effect_once(ring, monkeypatch, lost):
    monkeypatch.setattr(retries, "_RETAINED_BYTES_MAX", len(LARGE))
    assert retried(ring, "INCR count", lost) == "1"
    assert ring.ask(0, "GET count") == "1"
    ring.world.run(OUTCOME_TIMEOUT_MS + 5_000)
    results = ring.member(0).log.results
    assert (sys.getsizeof(results._by_id), results._retained_bytes) == (sys.getsizeof({}), 0)


def test_a_large_result_is_kept_while_there_is_room(ring):
    assert retried(ring, "LPOP jobs") == LARGE
    assert ring.ask(0, "LLEN jobs") == "1"


def test_a_retry_whose_large_result_is_gone_is_in_doubt_and_does_not_run_again(
    ring, monkeypatch
):
    monkeypatch.setattr(retries, "_RETAINED_BYTES_MAX", len(LARGE))
    assert "X12" in str(retried(ring, "LPOP jobs"))
    assert ring.ask(0, "LLEN jobs") == "1"


def test_a_retry_beyond_the_bound_of_results_is_in_doubt_and_does_not_run_again(
    ring, monkeypatch
):
    monkeypatch.setattr(retries, "_RETAINED_BYTES_MAX", 300)
    assert "X12" in str(retried(ring, "INCR count"))
    assert ring.ask(0, "GET count") == "1"


def test_an_empty_entry_that_leaves_the_log_early_puts_no_program_in_doubt():
    results = retries.ResultCache(0)
    results.retain(1, stamp=50, appended_ns=10)
    results.expire(9)
    assert results.forgotten == 0
    results.expire(10)
    assert results.forgotten == 50
