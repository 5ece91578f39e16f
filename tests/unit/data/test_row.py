"""Rows: reconciling keeps the laws on bytes, and readers see what the rules say."""

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from itertools import combinations, pairwise, permutations
from operator import attrgetter

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from anel.data import row
from anel.data.row import Entry, Kind
from anel.errors import CorruptData
from tests.unit.data.planted import assert_fails

STAMPS = st.integers(-2, 3)
ISSUED = st.integers(1, 4)
NAMES = st.sampled_from([b"", b"a", b"b"])
PATHS = st.sampled_from([b"", b"1"])
VALUES = st.sampled_from([b"", b"x", b"y"])
EXPIRIES = st.integers(1, 3)


def entries_of(kind: Kind, **fields: st.SearchStrategy[object]) -> st.SearchStrategy[Entry]:
    """Draw entries of a kind; the fields not given are empty or 0, as they must be."""
    drawn = {"name": st.just(b""), "path": st.just(b""), "timestamp": STAMPS, **fields}
    return st.fixed_dictionaries(drawn).map(lambda given: Entry(kind, **given))  # type: ignore[arg-type]


TIMES = {"expiry_ms": EXPIRIES, "ttl_s": EXPIRIES, "issued": ISSUED}
CELLS = entries_of(Kind.CELL, name=NAMES, path=PATHS, value=VALUES)
EXPIRING = entries_of(Kind.EXPIRING, name=NAMES, path=PATHS, value=VALUES, **TIMES)
TOMBSTONES = st.builds(row.tombstone, NAMES, STAMPS, ISSUED, PATHS)
COLLECTIONS = entries_of(
    Kind.COLLECTION_DELETION,
    name=NAMES,
    path=st.sampled_from([b"", row.PRUNING]),
    issued=ISSUED,
)
LIVENESS = st.builds(row.liveness, STAMPS)
EXPIRING_LIVENESS = entries_of(Kind.EXPIRING_LIVENESS, **TIMES)
DELETIONS = st.builds(row.row_deletion, STAMPS, ISSUED)
ENTRIES = st.lists(
    st.one_of(CELLS, EXPIRING, TOMBSTONES, COLLECTIONS, LIVENESS, EXPIRING_LIVENESS, DELETIONS),
    max_size=7,
    unique_by=lambda entry: entry.slot,
)
SIMPLE = st.builds(
    lambda at, one, two, marker: row.encode(
        [row.cell(b"a", one, at), row.cell(b"b", two, at), row.liveness(at)][: 2 + marker]
    ),
    STAMPS,
    VALUES,
    VALUES,
    st.booleans(),
)
ROWS = st.one_of(ENTRIES.map(row.encode), SIMPLE)


def by_the_rules(*rows: bytes) -> bytes:
    """Reconcile slot by slot, taking the entry of the greatest rank: the definition."""
    best: dict[tuple[bytes, int, bytes], Entry] = {}
    for entry in (entry for one in rows for entry in row.decode(one)):
        if entry.slot not in best or entry.rank > best[entry.slot].rank:
            best[entry.slot] = entry
    return row.encode(best.values())


@given(ROWS, ROWS)
def test_merging_is_what_the_rules_say(one: bytes, other: bytes) -> None:
    assert row.merge(one, other) == by_the_rules(one, other)


@given(ROWS, ROWS)
def test_merging_is_commutative(one: bytes, other: bytes) -> None:
    assert row.merge(one, other) == row.merge(other, one)


@given(ROWS, ROWS, ROWS)
def test_merging_is_associative(one: bytes, two: bytes, three: bytes) -> None:
    assert row.merge(row.merge(one, two), three) == row.merge(one, row.merge(two, three))


@given(ROWS, ROWS)
def test_merging_is_idempotent(one: bytes, other: bytes) -> None:
    merged = row.merge(one, other)
    assert row.merge(merged, other) == merged == row.merge(merged, one)


@given(SIMPLE, SIMPLE)
def test_the_fast_path_of_simple_rows_is_the_slow_one(one: bytes, other: bytes) -> None:
    assert row.merge(one, other) == by_the_rules(one, other)


def test_the_laws_catch_a_deletion_that_removes_what_it_covers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    merge = row.merge

    def hasty(old: bytes, new: bytes) -> bytes:
        entries = row.decode(merge(old, new))
        if entries and entries[0].kind is Kind.ROW_DELETION:
            entries = [entry for entry in entries if not entry.timestamp < entries[0].timestamp]
        return row.encode(entries)

    monkeypatch.setattr(row, "merge", hasty)
    assert_fails(test_merging_is_what_the_rules_say, ROWS, ROWS)


def test_the_laws_catch_a_fast_path_that_ignores_equal_stamps(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    slow = row.merge

    def hasty(old: bytes, new: bytes) -> bytes:
        if old and new and row._same_simple_shape(old, new):
            return new if new[2:10] >= old[2:10] else old
        return slow(old, new)

    monkeypatch.setattr(row, "merge", hasty)
    assert_fails(test_merging_is_commutative, ROWS, ROWS)


def test_of_two_rows_of_one_shape_the_later_wins_without_being_decoded(monkeypatch) -> None:
    def head(value: bytes, at: int) -> bytes:
        return row.encode([row.cell(b"a", value, at - 1), row.tombstone(b"due", at, at)])

    old, new = head(b"z", 10), head(b"a", 11)
    assert row.merged((old, new)) == new
    monkeypatch.setattr(row, "_flatten", None)
    assert row.merge(old, new) == row.merge(new, old) == new


def prunes(deletion: Entry, other: Entry) -> bool:
    return (
        deletion.slot == (other.name, 2, row.PRUNING)
        and other.slot[1] >= 2
        and other != deletion
        and other.timestamp <= deletion.timestamp
    )


def one_collection() -> list[bytes]:
    """List rows of one entry each: an element in every kind and age, and both deletions."""
    entries = [
        entry
        for at in (1, 2, 3)
        for entry in (
            row.cell(b"m", b"x", at, b"1"),
            row.tombstone(b"m", at, 9 - at, b"1"),
            Entry(Kind.EXPIRING, b"m", b"1", at, b"x", 5, 5, 9 - at),
            Entry(Kind.COLLECTION_DELETION, b"m", b"", at, issued=at),
            Entry(Kind.COLLECTION_DELETION, b"m", row.PRUNING, at, issued=at),
        )
    ]
    return [row.encode([entry]) for entry in entries]


def test_a_collection_is_pruned_alike_in_every_order_and_readers_see_no_difference() -> None:
    for rows in combinations(one_collection(), 3):
        [merged] = {
            row.merge(row.merge(one, two), three) for one, two, three in permutations(rows)
        }
        assert merged == row.merged(rows)
        entries = sorted((row.decode(each)[0] for each in rows), key=attrgetter("rank"))
        unpruned = list({entry.slot: entry for entry in entries}.values())
        assert row.live(row.decode(merged), 0) == seen_by_the_rules(unpruned, 0, None)


def test_the_order_would_matter_if_pruning_kept_covered_tombstones(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    pruned = row._pruned

    def sparing(flats):
        kept = pruned(flats)
        return [flat for flat in flats if flat in kept or flat[-1] == Kind.TOMBSTONE]

    monkeypatch.setattr(row, "_pruned", sparing)
    with pytest.raises(ValueError, match="too many values"):
        test_a_collection_is_pruned_alike_in_every_order_and_readers_see_no_difference()


@given(ENTRIES)
def test_entries_survive_their_bytes(entries: list[Entry]) -> None:
    ordered = sorted(entries, key=lambda entry: entry.slot)
    kept = [each for each in ordered if not any(prunes(other, each) for other in entries)]
    assert row.decode(row.encode(entries)) == kept
    assert row.encode(reversed(entries)) == row.encode(entries)


@given(ROWS)
def test_bytes_survive_their_entries(data: bytes) -> None:
    assert row.encode(row.decode(data)) == data


@pytest.mark.parametrize("size", [65_535, 65_536])
def test_long_paths_survive_their_bytes(size: int) -> None:
    entries = [row.cell(b"s", b"", 1, b"p" * size), row.cell(b"s", b"x", 1, b"q")]
    data = row.encode(entries)
    row.check(data)
    assert row.decode(data) == entries
    other = row.encode([row.cell(b"s", b"y", 2, b"p" * size)])
    assert row.decode(row.merge(data, other)) == [
        row.cell(b"s", b"y", 2, b"p" * size),
        entries[1],
    ]


def test_a_tombstone_beats_an_expiring_cell_beats_a_plain_one() -> None:
    plain = row.encode([row.cell(b"a", b"z", 5)])
    expiring = row.encode([Entry(Kind.EXPIRING, b"a", b"", 5, b"a", 9, 9, 5)])
    dead = row.encode([row.tombstone(b"a", 5, 5)])
    for order in permutations([plain, expiring, dead]):
        assert row.merge(row.merge(order[0], order[1]), order[2]) == dead
    assert row.merge(plain, expiring) == expiring == row.merge(expiring, plain)
    later = row.encode([row.cell(b"a", b"", 6)])
    assert row.merge(dead, later) == later


def test_of_equal_records_the_greater_expiry_then_value_then_issued_wins() -> None:
    entries = [
        Entry(Kind.EXPIRING, b"a", b"", 5, b"x", 8, 3, 5),
        Entry(Kind.EXPIRING, b"a", b"", 5, b"x", 8, 3, 6),
        Entry(Kind.EXPIRING, b"a", b"", 5, b"y", 8, 3, 5),
        Entry(Kind.EXPIRING, b"a", b"", 5, b"a", 9, 3, 5),
    ]
    rows = [row.encode([entry]) for entry in entries]
    for lower, higher in pairwise(rows):
        assert row.merge(lower, higher) == higher == row.merge(higher, lower)


# Restamping.


@given(ROWS, st.integers(-5, 50), st.integers(1, 50))
def test_restamping_shifts_every_timestamp_alike(
    data: bytes, timestamp: int, issued: int
) -> None:
    assume(data)
    shift = timestamp - row.stamp_of(data)
    moved = row.restamp(data, timestamp, issued)
    assert row.stamp_of(moved) == timestamp
    for before, after in zip(row.decode(data), row.decode(moved), strict=True):
        assert after.timestamp == before.timestamp + shift
        has_issued = before.kind not in {Kind.CELL, Kind.LIVENESS}
        assume(before.issued or not has_issued)
        assert after.issued == (issued if has_issued else 0)
        assert after[:3] == before[:3]
        assert after[4:7] == before[4:7]
    assert row.encode(row.decode(moved)) == moved


# What hides a new row.


def covers(deletion: Entry, other: Entry) -> bool:
    if deletion.kind is Kind.ROW_DELETION:
        return other.kind is not Kind.ROW_DELETION
    is_cell = other.kind in {Kind.CELL, Kind.EXPIRING, Kind.TOMBSTONE}
    return deletion.kind is Kind.COLLECTION_DELETION and deletion.name == other.name and is_cell


def hides(old: Entry, new: Entry) -> bool:
    if old.slot == new.slot:
        return old.rank > new.rank
    if covers(old, new):
        return old.timestamp >= new.timestamp
    return covers(new, old) and old.timestamp > new.timestamp


def hiding_by_the_rules(old: bytes, new: bytes) -> int | None:
    pairs = [(theirs, ours) for theirs in row.decode(old) for ours in row.decode(new)]
    return max(
        (theirs.timestamp for theirs, ours in pairs if hides(theirs, ours)), default=None
    )


@given(ROWS, ROWS)
def test_what_hides_a_new_row_is_what_the_rules_say(old: bytes, new: bytes) -> None:
    assume(new)
    expected = None if old == new else hiding_by_the_rules(old, new)
    assert row.dominant(old, new) == expected


@given(ROWS, ROWS)
def test_a_row_issued_again_above_what_hides_it_is_not_hidden(old: bytes, new: bytes) -> None:
    assume(new)
    least = min(entry.timestamp for entry in row.decode(new))
    again = row.restamp(new, 50 + row.stamp_of(new) - least)
    assert row.dominant(old, again) is None


def test_the_comparison_catches_a_deletion_that_is_forgotten(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(row, "_areas_over", lambda _: ())
    assert_fails(test_what_hides_a_new_row_is_what_the_rules_say, ROWS, ROWS)


# Reading.


def seen_by_the_rules(
    entries: Sequence[Entry], now_ms: int, covered_to: int | None
) -> row.LiveRow:
    def is_covered(entry: Entry) -> bool:
        if covered_to is not None and entry.timestamp <= covered_to:
            return True
        return any(
            covers(other, entry) and other.timestamp >= entry.timestamp for other in entries
        )

    def lives(entry: Entry) -> bool:
        has_expired = entry.expiry_ms != 0 and entry.expiry_ms <= max(now_ms, row.SPENT_MS)
        return not has_expired and not is_covered(entry)

    markers = {Kind.LIVENESS, Kind.EXPIRING_LIVENESS}
    cells = {
        (entry.name, entry.path): entry
        for entry in entries
        if entry.kind in {Kind.CELL, Kind.EXPIRING} and lives(entry)
    }
    exists = bool(cells) or any(entry.kind in markers and lives(entry) for entry in entries)
    return row.LiveRow(exists, cells)


@given(ROWS, st.integers(0, 4), st.none() | STAMPS)
def test_readers_see_what_the_rules_say(
    data: bytes, now_ms: int, covered_to: int | None
) -> None:
    entries = row.decode(data)
    assert row.live(entries, now_ms, covered_to) == seen_by_the_rules(
        entries, now_ms, covered_to
    )


@given(ROWS)
def test_a_row_is_deleted_where_its_deletion_covers_every_entry(data: bytes) -> None:
    entries = row.decode(data)
    deleted_at = [entry.timestamp for entry in entries if entry.kind is Kind.ROW_DELETION]
    covers_all = bool(deleted_at) and all(e.timestamp <= deleted_at[0] for e in entries)
    assert row.is_deleted(data) == covers_all


def test_a_cell_expires_in_its_millisecond() -> None:
    data = row.encode([Entry(Kind.EXPIRING, b"a", b"", 1, b"v", 2, 2, 1)])
    assert row.live(row.decode(data), 1).exists
    assert not row.live(row.decode(data), 2).exists


def microseconds(minute: int) -> int:
    return int(datetime(2020, 2, 2, 13, minute, tzinfo=UTC).timestamp()) * 1_000_000


JOSE = (
    ("José", b"Nome", microseconds(45)),
    ("30", b"Idade", microseconds(45)),
    ("33", b"Idade", microseconds(50)),
    ("333444554433", b"Telefone", microseconds(55)),
)


@pytest.mark.parametrize("order", list(permutations(JOSE)))
def test_a_person_written_in_pieces_reads_the_same_in_every_order_of_arrival(
    order: Iterable[tuple[str, bytes, int]],
) -> None:
    stored = b""
    for value, name, timestamp in order:
        stored = row.merge(stored, row.encode([row.cell(name, value.encode(), timestamp)]))
    cells = row.live(row.decode(stored), 0).cells
    assert {name: cells[name, b""].value.decode() for name, _ in cells} == {
        b"Nome": "José",
        b"Idade": "33",
        b"Telefone": "333444554433",
    }


# Rows of one fixed shape, as doors write them.


def test_a_simple_row_is_written_by_its_shape() -> None:
    entries = [row.cell(b"a", b"1", 7), row.cell(b"b", b"", 7, b"path")]
    data = row.encode(entries)
    shape = row.shape_of(data)
    assert row.simple_row(shape, 7, [b"1", b""]) == data


def test_an_inserted_row_is_simple_and_its_marker_has_no_value() -> None:
    data = row.encode([row.liveness(7), row.cell(b"a", b"1", 7), row.cell(b"b", b"", 7)])
    shape = row.shape_of(data)
    assert row.simple_row(shape, 7, [b"1", b""]) == data


@pytest.mark.parametrize(
    "marker", [row.liveness(6), Entry(Kind.EXPIRING_LIVENESS, b"", b"", 7, expiry_ms=9)]
)
def test_a_row_whose_marker_is_older_or_expires_is_not_simple(marker: Entry) -> None:
    data = row.encode([marker, row.cell(b"a", b"1", 7)])
    assert data[1] != row.SIMPLE


# Damage.


def test_nothing_is_no_row() -> None:
    assert row.encode([]) == b""
    assert row.decode(b"") == []
    data = row.encode([row.liveness(1)])
    assert row.merge(b"", data) == data == row.merge(data, b"")
    assert row.dominant(b"", data) is None


def test_an_unknown_format_is_refused() -> None:
    data = row.encode([row.liveness(1)])
    with pytest.raises(CorruptData, match="row format 2 is unknown"):
        row.decode(b"\x02" + data[1:])


@given(ROWS, st.data())
def test_a_cut_row_is_refused(data: bytes, draw: st.DataObject) -> None:
    assume(len(data) > 1)
    size = draw.draw(st.integers(1, len(data) - 1))
    with pytest.raises(CorruptData):
        row.decode(data[:size])


@given(ROWS, st.data())
def test_any_bytes_are_a_row_or_refused(data: bytes, draw: st.DataObject) -> None:
    assume(data)
    at = draw.draw(st.integers(0, len(data) - 1))
    byte = draw.draw(st.integers(0, 255))
    broken = data[:at] + bytes([byte]) + data[at + 1 :]
    try:
        row.decode(broken)
    except CorruptData:
        return


TURNS = st.lists(
    st.tuples(st.sampled_from(["", "a", "ab", "b", "_a"]), st.integers(1, 12), VALUES),
    max_size=8,
)


@given(TURNS, st.booleans())
def test_rows_written_and_deleted_by_turns_merge_as_any_others(
    turns: list[tuple[str, int, bytes]], in_order: bool
) -> None:
    stored, written = b"", []
    for names, stamp, value in sorted(turns, key=lambda turn: turn[1]) if in_order else turns:
        entries = [
            row.liveness(stamp) if name == "_" else row.cell(name.encode(), value, stamp)
            for name in names
        ]
        written.append(row.encode(entries or [row.row_deletion(stamp, stamp)]))
        stored = row.merge(stored, written[-1])
        best = {}
        for entry in sorted(
            (e for each in written for e in row.decode(each)), key=attrgetter("rank")
        ):
            best[entry.slot] = entry
        assert stored == row.encode(best.values())
        upper = row.over_deletion(stored)
        assert row.live(row.decode(upper), 0) == row.live(row.decode(stored), 0)
