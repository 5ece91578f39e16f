"""Under test: anel.derived.hot_keys finds the hot keys among many, in bounded memory."""

from types import SimpleNamespace

import pytest

from anel.derived.hot_keys import KEY_BYTES_MAX, HotKeys

MINUTE_NS = 60 * 10**9


def play(hot_keys, requests):
    for key, is_write in requests:
        if next(hot_keys.turns):
            hot_keys.note(key, is_write=is_write)


@pytest.mark.parametrize("period", [2, 8, 10, 64])
def test_a_key_that_comes_in_a_fixed_turn_is_counted_fairly_among_many_others(period):
    hot_keys, count = HotKeys(int), 200_000
    play(
        hot_keys, ((b"%d" % n if n % period else b"hot", not n % period) for n in range(count))
    )
    key, reads, writes = hot_keys.hottest(1)[0]
    assert (key, reads) == (b"hot", 0)
    assert writes == pytest.approx(count / period, rel=0.25)


def test_a_key_is_remembered_for_an_hour_and_a_long_one_is_cut():
    now = SimpleNamespace(ns=0)
    hot_keys = HotKeys(lambda: now.ns)
    play(hot_keys, [(b"k" * 100_000, False)] * 1_000)
    now.ns = 30 * MINUTE_NS
    play(hot_keys, [(b"later", False)] * 200)
    assert [key for key, _, _ in hot_keys.hottest(5)] == [b"later"]
    assert [key for key, _, _ in hot_keys.hottest(60)] == [b"k" * KEY_BYTES_MAX, b"later"]
    now.ns = 100 * MINUTE_NS
    assert hot_keys.hottest(60) == []
