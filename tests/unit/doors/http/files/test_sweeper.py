"""What no file has is removed, after its time; what any file has stays."""

from anel.backup.node.restore_service import Restoring
from anel.data.mutation import TABLE_SIZE
from anel.doors.kit.backups.restore_orders import Put
from anel.doors.kit.parts.sweeper import MARK, Sweeper
from anel.doors.kit.ring import spawn
from anel.errors import AnelError
from anel.files.rows import LISTS, PART_BYTES, PARTS, cells_of
from tests.unit.doors.http.files.test_endpoint import WAIT_MS, Library

AGE_MS = 5_000
SHARED, OLD, NEW = (bytes((letter,)) * PART_BYTES for letter in b"son")


def rows_of(library: Library, name: str) -> int:
    """Count the living rows of a table."""
    store = library.browsers[0].node.files
    found: list[bytes] = []
    ended: list[AnelError | None] = []

    def take(key: bytes, raw: bytes) -> None:
        if cells_of(raw, 0):
            found.append(key)

    spawn(lambda: store.scan(name, take), ended.append)
    assert library.world.run(WAIT_MS, lambda: bool(ended))
    assert ended == [None]
    return len(found)


def sweep(library: Library, sweeper: Sweeper) -> int:
    ended: list[AnelError | int] = []
    spawn(sweeper.sweep, ended.append)
    assert library.world.run(WAIT_MS, lambda: bool(ended))
    assert isinstance(ended[0], int), ended
    return ended[0]


def test_parts_go_with_the_last_file_that_has_them() -> None:
    library = Library()
    store = library.browsers[1].node.files
    store.lease_ms = 0
    sweeper = Sweeper(store, store.versions_in_use, AGE_MS)
    library.ask("PUT", "a", SHARED + OLD)
    library.ask("PUT", "b", SHARED)
    library.ask("PUT", "a", SHARED + NEW)
    assert rows_of(library, PARTS) == 3 + 3  # Each version has a torrent.
    assert rows_of(library, LISTS) == 3 + 2 + 3
    assert sweep(library, sweeper) == 3  # It learns which have no name.
    assert rows_of(library, PARTS) == 6
    library.world.run(2 * AGE_MS, lambda: False)
    assert sweep(library, sweeper) == 0
    assert (rows_of(library, PARTS), rows_of(library, LISTS)) == (4, 5)
    assert library.ask("GET", "a", at=2)[2] == SHARED + NEW
    library.ask("DELETE", "a")
    sweep(library, sweeper)
    library.world.run(2 * AGE_MS, lambda: False)
    library.ask("PUT", "c", NEW)  # Used again, just before it goes.
    sweep(library, sweeper)
    assert library.ask("GET", "b", at=2)[2] == SHARED
    assert library.ask("GET", "c", at=2)[2] == NEW
    assert rows_of(library, PARTS) == 4


def test_a_restored_mark_gives_the_restore_another_hour() -> None:
    library = Library()
    store = library.browsers[1].node.files
    store.lease_ms = 0
    sweeper = Sweeper(store, store.versions_in_use, AGE_MS)
    library.ask("PUT", "a", b"replaced")
    library.ask("DELETE", "a")
    library.world.run(AGE_MS, lambda: False)
    sweep(library, sweeper)
    library.world.run(2 * AGE_MS, lambda: False)
    rows, ended = [], []
    spawn(
        lambda: store.scan(LISTS, lambda key, raw: rows.append((key[TABLE_SIZE:], raw))),
        ended.append,
    )
    assert library.world.run(WAIT_MS, lambda: bool(ended))
    assert any(key.endswith(MARK) for key, _ in rows)
    restoring = Restoring(library.town.node(0))
    spawn(lambda: restoring.carry_out(Put("anel_files.lists", rows), None), ended.append)
    assert library.world.run(WAIT_MS, lambda: len(ended) == 2)
    sweep(library, sweeper)
    assert rows_of(library, PARTS) == 2
