"""Shows a Redis string that is stored in pieces as one row (`anel.doors.kit.pieced_strings`)."""

from collections.abc import Callable, Iterator
from functools import partial

from anel.coordinator.fault import guarded
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import prefix_of_key
from anel.doors.cql.backend import CqlBackend, RowSource
from anel.doors.cql.conditional.payload import Payload, decode_answer, encode_payload
from anel.doors.kit.backend import Page, PageQuery, Table
from anel.doors.kit.pieced_strings import is_piece, pieces_in, read_whole_row
from anel.errors import AnelError
from anel.limits import RANGE_BYTES_MAX
from anel.programs.program import Language, Program
from anel.storage.store import Record

_READ_WHOLE = encode_payload(Payload(is_read=True, is_redis=True))
_SERIAL, _QUORUM = ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM


class StringRows:
    """A `RowSource` for `redis.data` that puts the pieces of strings into their heads."""

    def __init__(self, source: RowSource, backend: CqlBackend) -> None:
        self._source, self._backend = source, backend

    def read_row(
        self,
        table: Table,
        key: bytes,
        level: ConsistencyLevel,
        done: Callable[[bytes | AnelError], None],
    ) -> None:
        def take(raw: bytes | AnelError) -> None:
            if isinstance(raw, AnelError):
                done(raw)
            elif is_piece(key):
                done(b"")
            elif pieces_in(raw):
                self._read_whole(table, (key, raw), level, done)
            else:
                done(raw)

        self._source.read_row(table, key, level, guarded(take, done))

    def read_page(self, query: PageQuery, done: Callable[[Page | AnelError], None]) -> None:
        def on_page(page: Page | AnelError) -> None:
            if isinstance(page, AnelError):
                done(page)
            else:
                rest = (each for each in page.rows if not is_piece(each[0]))
                self._join(query, rest, Page([], page.resume), 0, done)

        self._source.read_page(query, guarded(on_page, done))

    def _join(
        self,
        query: PageQuery,
        rest: Iterator[Record],
        page: Page,
        joined_bytes: int,
        done: Callable[[Page | AnelError], None],
    ) -> None:
        """Add the remaining rows to a page, each with its pieces."""
        rows = page.rows

        def on_whole(key: bytes, raw: bytes | AnelError) -> None:
            if isinstance(raw, AnelError):
                done(raw)
                return
            if raw:
                rows.append((key, raw))
            self._join(query, rest, page, joined_bytes + len(raw), done)

        for key, raw in rest:
            if pieces_in(raw):
                if joined_bytes >= RANGE_BYTES_MAX:  # A page of heads can stand for gigabytes.
                    done(Page(rows, rows[-1][0] if query.backward else key))
                else:
                    take = guarded(partial(on_whole, key), done)
                    self._read_whole(query.table, (key, raw), query.level, take)
                return
            rows.append((key, raw))
        done(page)

    def _read_whole(
        self,
        table: Table,
        head: Record,
        level: ConsistencyLevel,
        done: Callable[[bytes | AnelError], None],
    ) -> None:
        """Read a head's string at `level`, or its present version if it has changed meanwhile."""

        def on_pieces(whole: bytes | AnelError | None) -> None:
            if whole is not None:
                done(whole)
                return
            known = self._backend.table_by_id(table.id)
            assert known is not None
            prefix = prefix_of_key(head[0])
            suffixes = (head[0][len(prefix) :],)
            program = Program(Language.CQL, prefix, suffixes, _READ_WHOLE, writes=False)
            self._backend.programs.run(
                known, program, _SERIAL, _QUORUM, guarded(on_answer, done)
            )

        def on_answer(answer: bytes | AnelError) -> None:
            done(answer if isinstance(answer, AnelError) else decode_answer(answer).rows[0][1])

        take = guarded(on_pieces, done)
        read_whole_row(self._source.read_page, self._backend, table, head, level, take)
