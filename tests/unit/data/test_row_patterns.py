"""A row that is read by its pattern shows what its decoded entries show."""

from random import Random

from anel.data import row
from anel.data.row import Entry, Kind
from anel.data.row_patterns import Patterns


def some_row(chance: Random, kinds: list[Kind]) -> bytes:
    entries = {}
    for name, kind in zip((b"", b"a", b"b"), kinds, strict=False):
        at, expiry_ms = chance.randrange(1, 4), chance.randrange(1, 9)
        is_expiring = kind in (Kind.EXPIRING, Kind.EXPIRING_LIVENESS)
        entry = Entry(
            kind,
            name if kind <= Kind.COLLECTION_DELETION else b"",
            b"",
            at,
            chance.randbytes(chance.randrange(3)) if kind <= Kind.EXPIRING else b"",
            expiry_ms * is_expiring,
            int(is_expiring),
            0 if kind in (Kind.CELL, Kind.LIVENESS) else chance.choice((at, 7)),
        )
        entries[entry.slot] = entry
    return row.encode(entries.values())


def test_a_pattern_gives_the_live_cells_or_nothing() -> None:
    chance, patterns, recognised = Random(1), Patterns(), 0
    for _ in range(60):
        kinds = chance.choices(list(Kind), (4, 4, 2, 1, 1, 1, 1), k=chance.randint(1, 3))
        for _ in range(100):
            raw, now_ms = some_row(chance, kinds), chance.randrange(4)
            if (shape := patterns.simple_shape(raw, now_ms)) is not None:
                recognised += raw[1] != row.SIMPLE
                simple = row.decode(row.simple_row(shape, 0, row.plain_values(raw)))
                assert {(each.name, each.kind > 2, each.value) for each in simple} == {
                    (each.name, each.kind > 2, each.value)
                    for each in row.live_entries(row.decode(raw), now_ms)
                }
                assert simple
    assert recognised > 300


def test_rows_with_a_time_to_live_are_recognised_until_they_expire() -> None:
    patterns = Patterns()
    rows = [row.encode([row.expiring_cell(b"a", b"v", at, 1000 + at)]) for at in range(1, 9)]
    plain = row.shape_of(row.encode([row.cell(b"a", b"", 0)]))
    shapes = [patterns.simple_shape(raw, 0) for raw in rows]
    assert shapes == [None, None] + 6 * [plain]
    assert [patterns.simple_shape(raw, 1004) for raw in rows] == 4 * [None] + 4 * [plain]
