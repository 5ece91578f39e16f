"""Under test: events of commands that `tests/clients/redis/test_keyspace_events.py` meets seldom."""

import pytest

from anel.doors.resp.programs.changes import Touch, changes

GONE = Touch(b"a", True, False, None)


@pytest.mark.parametrize(
    ("words", "touch", "events"),
    [
        (b"lpop a", GONE, [b"lpop", b"del"]),
        (b"brpop a 0", GONE, [b"rpop", b"del"]),
        (b"bzpopmin a 0", GONE, [b"zpopmin", b"del"]),
        (b"lmpop 1 a RIGHT", GONE, [b"rpop", b"del"]),
        (b"zadd a INCR 1 m", Touch(b"a", False, True, None), [b"new", b"zincr"]),
        (b"pexpireat a 1", GONE, [b"del"]),
        (b"zunionstore a 1 b", GONE, [b"del"]),
    ],
)
def test_events(words: bytes, touch: Touch, events: list[bytes]) -> None:
    assert [change.event for change in changes(words.split(), [touch])] == events
