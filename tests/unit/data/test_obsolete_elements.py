"""Elements of keys that ended: the purge takes them with their head, and none that count."""

import pytest

from anel.data import mutation
from anel.data.obsolete_elements import ObsoleteElements
from anel.data.redis_rows import KEY_EXPIRY, key_version_of
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.resp.element_rows import Element, State, element_row, elements_start
from anel.doors.resp.layout import Head, KeyType, head_row, prefix_of_tag, suffix_of
from anel.doors.resp.programs.evaluator import evaluate
from anel.doors.resp.programs.payload import one_command
from anel.programs.program import Moment
from anel.programs.rows import Rows
from anel.storage.memory import MemoryStore

PREFIX = prefix_of_tag(REDIS_TABLE_ID, b"t")


class StoredRows(Rows):
    def __init__(self, store, named):
        self._store = store
        super().__init__({named: self._read(named)})

    def _read(self, suffix):
        return self._store.get(PREFIX + suffix) or b""

    def _scan(self, start, end, backward, _bytes_max):
        found = self._store.page(PREFIX + start, PREFIX + end, 1_000, 1 << 20).records
        return iter(sorted(((key[len(PREFIX) :], raw) for key, raw in found), reverse=backward))


def run(store: MemoryStore, stamp: int, text: str) -> None:
    words = text.encode().split()
    key = words[1]
    rows = StoredRows(store, suffix_of(key))
    payload = one_command(words, protocol=2, is_read=False)
    outcome = evaluate(payload, rows, Moment(stamp, stamp // 1000, 0))
    store.apply(mutation.encode(stamp, PREFIX, outcome.records))


def purged(store: MemoryStore, instant: int) -> int:
    purge = store.purge({REDIS_TABLE_ID: KEY_EXPIRY}, instant)
    while purge.go_on(1):
        pass
    return store.summary(REDIS_TABLE_ID).rows


def test_a_purge_clears_what_deleted_overwritten_and_expired_keys_leave() -> None:
    store = MemoryStore(lambda: 0)
    for stamp, text in enumerate(
        (
            "rpush {t}gone a b c d",
            "hset {t}over f v g w",
            "sadd {t}ended a b",
            "zadd {t}kept 1 a 2 b",
            "rpush {t}anew old old old",
            "del {t}gone",
            "set {t}over x",
            "pexpireat {t}ended 50",
            "del {t}anew",
            "rpush {t}anew new",
        ),
        start=10_001,
    ):
        run(store, stamp, text)
    assert purged(store, 10_003) > 20  # Nothing of it is settled yet.
    # A string; a head with two members, their places and scores; a head and an element.
    assert purged(store, 100_000) == 1 + 7 + 2


@pytest.mark.parametrize(
    ("ends", "left"),
    [("set {t}k x", 1), ("rename {t}other {t}k", 2), ("del {t}k {t}other;rpush {t}k b", 2)],
)
def test_later_purges_find_what_ended_since(ends: str, left: int) -> None:
    store = MemoryStore(lambda: 0)
    run(store, 10_001, "rpush {t}k a b c")
    if "other" in ends:
        run(store, 10_002, "rpush {t}other a")
    purged(store, 20_000)
    for stamp, text in enumerate(ends.split(";"), start=30_001):
        run(store, stamp, text)
    purged(store, 30_001)  # What the key holds now may not be settled yet.
    assert purged(store, 40_000) == left


def test_an_element_stays_until_its_head_is_on_all_replicas() -> None:
    head = head_row(Head(KeyType.LIST, State(key_version=150, length=1).pack(), 150, None))
    element = element_row(Element(b"old"), 50)
    suffix = elements_start(b"k", 50) + b"p\0\0"
    for instant, is_left_over in ((100, False), (200, True)):
        obsolete = ObsoleteElements(instant, key_version_of)
        assert not obsolete.is_left_over(suffix_of(b"k"), head, head)
        assert obsolete.is_left_over(suffix, element, element) is is_left_over
    assert not obsolete.is_left_over(elements_start(b"k", 150) + b"p\0\0", element, element)
