"""Stores files: paths are changed by programs, and contents are kept in a `PartStore`."""

from collections.abc import Callable

from anel.data.schema.schema import FILES
from anel.doors.http.files.naming import Change, encode, read_answer
from anel.doors.kit.backend import Backend, Table
from anel.doors.kit.parts.pace import pace_of
from anel.doors.kit.parts.store import PartStore, VersionFilter
from anel.errors import NotReady
from anel.files.rows import NAMES, ONLY_ROW, TABLES, File, prefix_of, read_file
from anel.programs.program import Language, Program


class FileStore(PartStore):
    """Reads and writes files through one node."""

    shares_equal_parts = True

    def __init__(self, backend: Backend, draw: Callable[[int], bytes]) -> None:
        super().__init__(backend, draw, FILES)

    def make_tables(self) -> None:
        """Create the tables if they are missing, or raise `NotReady`."""
        if any(self.table(name) is None for name in TABLES):
            self.backend.schema.found_tables(FILES, TABLES)
        if any(self.table(name) is None for name in TABLES):
            raise NotReady("the tables of files have not been made yet; nothing was done")

    def names(self) -> Table:
        """Return the table of paths. A read creates it too, since other nodes may have files."""
        self.make_tables()
        return self.ring.own_table(FILES, NAMES, TABLES[NAMES])

    async def find(self, path: str) -> File | None:
        _, file = await self._run(path, b"")
        return file

    async def change(self, path: str, change: Change) -> tuple[bool, File | None]:
        """Apply a change to a path; return whether it applied, and the path's previous file."""
        is_done, former = await self._run(path, encode(change))
        if is_done and former is not None:
            pace_of(self).note_garbage(former.size)
        return is_done, former

    async def versions_in_use(self) -> VersionFilter:
        """Return a filter of the file versions that some path still refers to."""
        named = VersionFilter(self.draw(16))

        def note(_: bytes, raw: bytes) -> None:
            if (file := read_file(raw, self.backend.now_ms())) is not None:
                named.add(file.version)

        await self.scan(NAMES, note)
        return named

    async def _run(self, path: str, payload: bytes) -> tuple[bool, File | None]:
        table = self.names()
        prefix = prefix_of(table, path.encode())
        program = Program(Language.FILES, prefix, (ONLY_ROW,), payload, writes=bool(payload))
        return read_answer(await self.ring.run(table, program), self.backend.now_ms())
