"""Plans: a command on keys cut by hash tag, and its replies put together again."""

from functools import partial

import pytest

from anel.doors.resp.databases import SPREAD
from anel.doors.resp.plan import ACROSS_TAGS, Part, Spread, items_of, plan_of
from anel.errors import InvalidRequest

spread_plan = partial(plan_of, database=SPREAD)
KEYS = [b"a", b"{t}b", b"{t}c", b"a", b"{t}b"]


def test_keys_of_one_tag_are_one_part_as_it_was_sent() -> None:
    words = [b"del", b"{t}a", b"{t}b", b"{t}a"]
    plan = spread_plan(words, words[1:], writes=True, spread=Spread.COUNTED)
    assert plan.parts == (Part(b"t", [b"{t}a", b"{t}b"], words),)
    assert plan.reply([b":2\r\n"]) == b":2\r\n"


def test_what_is_counted_is_summed() -> None:
    plan = spread_plan([b"exists", *KEYS], KEYS, writes=False, spread=Spread.COUNTED)
    assert [part.words for part in plan.parts] == [
        [b"exists", b"a", b"a"],
        [b"exists", b"{t}b", b"{t}c", b"{t}b"],
    ]
    assert plan.reply([b":2\r\n", b":1\r\n"]) == b":3\r\n"


def test_what_is_joined_comes_in_the_order_of_the_keys() -> None:
    plan = spread_plan([b"mget", *KEYS], KEYS, writes=False, spread=Spread.JOINED)
    assert [part.words[1:] for part in plan.parts] == [[b"a"], [b"{t}b", b"{t}c"]]
    replies = [b"*1\r\n$1\r\nA\r\n", b"*2\r\n$-1\r\n$4\r\n$-1\r\r\n"]
    assert plan.reply(replies) == (b"*5\r\n$1\r\nA\r\n$-1\r\n$4\r\n$-1\r\r\n$1\r\nA\r\n$-1\r\n")


def test_of_a_key_written_twice_the_last_value_counts() -> None:
    words = [b"mset", b"a", b"1", b"{t}b", b"2", b"a", b"3"]
    plan = spread_plan(words, words[1::2], writes=True, spread=Spread.WRITTEN)
    assert plan.parts == [
        Part(b"a", [b"a"], [b"mset", b"a", b"3"]),
        Part(b"t", [b"{t}b"], [b"mset", b"{t}b", b"2"]),
    ]
    assert plan.reply([b"+OK\r\n", b"+OK\r\n"]) == b"+OK\r\n"


def test_very_many_keys_of_one_tag_take_several_programs() -> None:
    keys = [b"{t}%d" % at for at in range(10_000)]
    for spread in (Spread.COUNTED, Spread.JOINED):
        plan = spread_plan([b"any", *keys, *keys], [*keys, *keys], writes=True, spread=spread)
        assert max(len(part.keys) for part in plan.parts) <= 4_096
        assert {part.tag for part in plan.parts} == {b"t"}
        assert list(dict.fromkeys(key for part in plan.parts for key in part.keys)) == keys
    pairs = [word for value in (b"old", b"new") for key in keys for word in (key, value)]
    plan = spread_plan([b"mset", *pairs], pairs[::2], writes=True, spread=Spread.WRITTEN)
    assert [len(part.keys) for part in plan.parts] == [4_096, 4_096, 1_808]
    assert {value for part in plan.parts for value in part.words[2::2]} == {b"new"}


def test_a_program_writes_no_more_than_a_row_may_have() -> None:
    mib = bytes(1 << 20)
    pairs = [word for at in range(40) for word in (b"{t}%d" % at, mib)]
    plan = spread_plan([b"mset", *pairs], pairs[::2], writes=True, spread=Spread.WRITTEN)
    assert [len(part.keys) for part in plan.parts] == [15, 15, 10]


def test_the_first_error_is_the_reply() -> None:
    plan = spread_plan([b"del", *KEYS], KEYS, writes=True, spread=Spread.COUNTED)
    assert plan.reply([b":1\r\n", b"-ERR x\r\n"]) == b"-ERR x\r\n"


def test_a_command_that_needs_several_tags_at_once_is_one_part() -> None:
    plan = spread_plan([b"rename", b"a", b"b"], [b"a", b"b"], writes=True)
    assert plan.parts[0].tag == ACROSS_TAGS
    assert [part.words for part in plan.parts] == [[b"rename", b"a", b"b"]]


def test_a_key_too_long_is_refused_before_anything_is_asked() -> None:
    with pytest.raises(InvalidRequest, match="too long"):
        spread_plan([b"get", b"k" * 70_000], [b"k" * 70_000], writes=False)


def test_items_are_cut_whatever_they_hold() -> None:
    items = [b"$2\r\n\r\n\r\n", b"_\r\n", b"$-1\r\n", b"$0\r\n\r\n", b"$2\r\n*1\r\n"]
    assert items_of(b"*5\r\n" + b"".join(items)) == items
