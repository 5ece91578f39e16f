"""Under test: each key is told of once, at the end that it was given last."""

from anel.doors.kit.deadlines import Deadlines
from tests.unit.doors.resp.fake_node import FakeNode

GIVEN = [(b"a", 12), (b"b", 6), (b"a", 18), (b"b", 6), (b"c", 40), (b"c", 25)]  # Seconds.
HEARD = [(6, [b"b"]), (6, []), (6, [b"a"]), (7, [b"c"]), (20, [])]


def test_the_last_end_counts() -> None:
    node = FakeNode()
    ended: list[bytes] = []
    deadlines = Deadlines(node, lambda key, _: ended.append(key), capacity=3)
    began_ms = node.now_ms() - 1
    for key, after_s in GIVEN:
        assert deadlines.set(key, began_ms + 1_000 * after_s)
    assert not deadlines.set(b"one too many", began_ms)
    for after_s, expected in HEARD:
        ended.clear()
        node.ring_timers(1_000 * after_s)
        assert ended == expected
    assert node.timers == []
