"""XREAD BLOCK resolves its `$`s at one moment, and then gets every later entry."""

import pytest

from tests.kit.redis_doors import Doors

ROOMS = [f"room:{number}" for number in range(200)]


@pytest.mark.parametrize("copies", [1, 3])
def test_a_reader_of_many_streams_gets_an_entry_that_is_added_soon_after(copies):
    ring = Doors(copies=copies)
    ring.ask(0, f"XADD {ROOMS[-1]} 1 old 1")
    read = ["XREAD", "BLOCK", 5000, "STREAMS", *ROOMS, *"$" * len(ROOMS)]
    reader = ring.begin(1, read, settle_ms=30)  # Too short for a round trip to each stream.
    ring.ask(2, f"XADD {ROOMS[-1]} 2 new 1")
    assert reader.reply() == [[ROOMS[-1], [["2-0", ["new", "1"]]]]]


def test_each_id_keeps_its_meaning():
    ring = Doors()
    ring.ask(0, "XADD a 1 f v", "XADD a 2 f v", "XADD emptied MAXLEN 0 5 f v", "SET text 1")
    assert ring.ask(1, "XREAD BLOCK 0 STREAMS a a $ +") == [["a", [["2-0", ["f", "v"]]]]]
    assert "WRONGTYPE" in str(ring.ask(1, "XREAD BLOCK 0 STREAMS a text $ $"))

    reader = ring.begin(1, "XREAD BLOCK 0 STREAMS a emptied absent a $ + $ 9")
    additions = (
        "XADD a 3 f v",
        "XADD emptied 6 f v",
        "XADD emptied 7 f v",
        "XADD absent 1 f v",
    )
    ring.ask(2, "MULTI", *additions, "EXEC")
    ids = [(key, [id_ for id_, _ in entries]) for key, entries in reader.reply()]
    assert ids == [("a", ["3-0"]), ("emptied", ["6-0", "7-0"]), ("absent", ["1-0"])]
