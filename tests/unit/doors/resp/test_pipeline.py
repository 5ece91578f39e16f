"""Pipeline: who waits for whom among the commands of one connection."""

from anel.doors.resp.command_table import BY_NAME
from anel.doors.resp.pipeline import Pipeline, Turn

GET = BY_NAME["get"]


def test_replies_are_taken_in_order() -> None:
    pipeline = Pipeline()
    first, second = pipeline.begin([b"a"]), pipeline.begin([b"b"])
    pipeline.reply(b"3")
    taken: list[bytes] = []
    pipeline.end(second, b"2")
    pipeline.take(taken)
    assert taken == []
    pipeline.end(first, b"1")
    pipeline.take(taken)
    assert taken == [b"1", b"2", b"3"]
    assert not pipeline.queue


def test_turns_on_one_key_follow_each_other() -> None:
    pipeline = Pipeline()
    first = pipeline.begin([b"a"])
    pipeline.wait([b"a"], GET, [b"2"])
    pipeline.wait([b"a"], GET, [b"3"])
    (second,) = pipeline.end(first, b"")
    assert second.words == [b"2"]
    (third,) = pipeline.end(second, b"")
    assert third.words == [b"3"]
    assert pipeline.end(third, b"") == []
    assert not pipeline.busy


def test_a_turn_on_many_keys_waits_for_all_of_them() -> None:
    pipeline = Pipeline()
    begun = [pipeline.begin([b"a", b"a"]), pipeline.begin([b"b"])]
    pipeline.wait([b"a", b"b", b"a", b"c"], GET, [b"all"])
    pipeline.wait([b"c"], GET, [b"c"])
    assert ended(pipeline, begun[0]) == []
    assert ended(pipeline, begun[1]) == [[b"all"]]
    assert set(pipeline.busy) == {b"a", b"b", b"c"}


def ended(pipeline: Pipeline, turn: Turn) -> list[list[bytes]]:
    return [ready.words for ready in pipeline.end(turn, b"")]
