"""Restores one `Large` object: claims it, fills it unseen, and publishes it in one step.

::

    absent --> seized --wipe--> claimed --parts, partitions, rows, positions--> published
                  ^                |
                  +----------------+  another backup, or `anel restore --discard`

Each step is a swap that rewrites the claim, so a restore that has lost its claim writes nothing
more. The claim holds the cursor, from which the same backup resumes. The object's other partitions
have claims of their own until their heads are written; nobody finds them before the root exists.

Checking an object's counters would not do, since two histories can pass any such check. A new
generation for each object would change the keys of queues and buckets. A stream's id is fixed by
its table, so its claim holds the rows that its positions replace, and a wipe puts them back.

Source: CORRECTNESS 28; docs/design/backups.md#restoring-objects.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import islice

import msgspec
from msgspec.structs import replace

from anel.backup.restoring.link import Link
from anel.backup.restoring.writer import Writer
from anel.data.mutation import PARTITION_DELETION, Deletion, encode_deletion
from anel.doors.kit.backups.objects import (
    Attempt,
    Contents,
    Kind,
    Large,
    Partition,
    Row,
    Verdict,
)
from anel.doors.kit.backups.rows import batches, note_in, note_row, partition_prefix
from anel.errors import CommandFailed
from anel.programs.claims import CLAIM, version_of
from anel.programs.restore import content
from anel.storage.store import Record


class Claim(msgspec.Struct, frozen=True):
    """The value of a claim's row. It is on disk, so never rename a field.

    Attributes:
        run: The `Run.id` of its holder; empty while the rows of an earlier attempt are wiped.
        trace: See `Contents.trace`.
        parts: How many parts are written.
        cursor: The suffix of the last row that is written in this partition.
        undo: The ring's rows that positions replace, unless those name their log by a new id.
    """

    run: str = ""
    attempt: Attempt = Attempt(0, False)
    trace: bytes = b""
    parts: int = 0
    cursor: bytes = b""
    undo: tuple[Row, ...] = ()


def overtaken(what: str) -> CommandFailed:
    return CommandFailed(
        f"another restore has taken over the {what}, or discarded it; "
        "`anel status` shows the restores that have not ended"
    )


class _Guard:
    """Writes to a partition for as long as nobody else has written its claim."""

    def __init__(self, link: Link, row: Row, what: str) -> None:
        self.link, self.row, self.what = link, row, what

    @property
    def claim(self) -> Claim | None:
        return note_in(self.row.raw, Claim)

    def write(self, claim: Claim | None, records: Sequence[Record] = (), *seen: Row) -> bool:
        """Write records and replace the claim; return False if a row has changed meanwhile."""
        raw = b"" if claim is None else note_row(claim)
        result = self.link.swap_one([self.row, *seen], [*records, (self.row.suffix, raw)])
        self.row = self.row._replace(raw=result.rows[0])
        return result.is_done

    def advance(self, claim: Claim | None, records: Sequence[Record] = ()) -> None:
        """Take a step. If the claim shows that step, an unanswered request has taken it."""
        if not self.write(claim, records) and self.claim != claim:
            raise self.overtaken()

    def wipe(self, outlives: Sequence[bytes] = ()) -> None:
        """Delete the partition's rows one by one, since due indexes ignore other deletions."""
        seized, spared = self.claim, (CLAIM, *outlives)
        for page in self.link.scan(self.row.table, self.row.key):
            deletions = [(suffix, b"") for suffix, _ in page if suffix not in spared]
            while deletions and not self.write(seized, deletions):
                if self.claim != seized:
                    raise self.overtaken()

    def overtaken(self) -> CommandFailed:
        return overtaken(self.what)


class Claims:
    """Restores and discards the large objects of one kind, for the run with the id `run`."""

    def __init__(self, link: Link, kind: Kind, run: str) -> None:
        self._link, self._kind, self._run = link, kind, run

    def restore(
        self, found: Large, writer: Writer, *, may_be_exact: bool
    ) -> tuple[Verdict, bool]:
        """Restore an object if it is absent; return the verdict, and `Attempt.is_exact`."""
        root, what = found.root, f"{self._kind.noun} {found.name}"
        guard = _Guard(self._link, root._replace(suffix=found.claim, raw=b""), what)
        while True:  # A try fails only if a client or another restore has written meanwhile.
            present = self._read(guard, root.suffix, *self._kind.outlives)
            verdict = found.judge(root, present[0].raw, self._link.now_ms())
            if verdict is not Verdict.ABSENT:
                return verdict, False
            claim = guard.claim
            if claim is not None and claim.run == self._run:
                break
            may_be_exact &= not (guard.row.raw or present[0].raw)
            stamps = (version_of(each.raw) + 1 for each in (guard.row, *present))
            attempt = Attempt(max(self._link.now_ms() * 1000, *stamps), may_be_exact)
            if self._seize(guard, attempt, present[0]):
                claim = Claim(self._run, attempt, found.contents(attempt).trace)
                guard.advance(claim)
                break
        contents = found.contents(claim.attempt)
        self._fill(guard, contents, writer)
        if not guard.write(None, contents.published):
            (now,) = self._read(guard, root.suffix)
            if guard.claim is not None or version_of(now.raw) == version_of(present[0].raw):
                raise guard.overtaken()
            if content(now.raw) not in (None, content(contents.published[0][1])):
                return found.judge(root, now.raw, self._link.now_ms()), False
        writer.count(root.table, "written", 1)
        writer.insert(contents.listings)
        return Verdict.ABSENT, claim.attempt.is_exact

    def discard(self, key: bytes, suffix: bytes, name: str) -> None:
        """Remove what the run has written of an object that it has not published."""
        place = Row(self._kind.tables[0], key, suffix)
        guard = _Guard(self._link, place, f"{self._kind.noun} {name}")
        self._read(guard)
        while (claim := guard.claim) is not None and claim.run in ("", self._run):
            if self._seize(guard, Attempt(version_of(guard.row.raw), False)):
                guard.advance(None)

    def _read(self, guard: _Guard, *suffixes: bytes) -> list[Row]:
        """Read a claim into its guard, and return some other rows of the same instant."""
        places = [guard.row._replace(suffix=suffix) for suffix in (guard.row.suffix, *suffixes)]
        found = zip(places, self._link.swap_one(places).rows, strict=True)
        guard.row, *others = (place._replace(raw=raw) for place, raw in found)
        return others

    def _seize(self, guard: _Guard, attempt: Attempt, *seen: Row) -> bool:
        """Fence the earlier attempt and remove its rows; return False if a row has changed."""
        earlier = guard.claim or Claim()
        trace = earlier.trace
        if not guard.write(Claim("", attempt, trace, undo=earlier.undo), (), *seen):
            return False
        for row in earlier.undo:
            self._put_back(row, guard)
        if guard.row.suffix == CLAIM:
            guard.wipe(self._kind.outlives)
        if trace and self._kind.partitions is not None:
            for table, key in self._kind.partitions(trace):
                self._remove(Row(table, key, CLAIM), guard.what)
        return True

    def _put_back(self, row: Row, guard: _Guard) -> None:
        while True:  # A try fails only if another one has succeeded.
            (raw,) = self._link.swap_one([row]).rows
            guard.advance(guard.claim)  # So the row was read while no log was published.
            if self._link.swap_one([row._replace(raw=raw)], [(row.suffix, row.raw)]).is_done:
                return

    def _remove(self, place: Row, what: str) -> None:
        """Remove a partition of an attempt that can never be published."""
        if place.table == self._kind.tables[-1]:  # It holds parts.
            key = partition_prefix(place.key) + PARTITION_DELETION
            self._link.put(place.table, [(key, encode_deletion(Deletion(1, 1)))], is_new=True)
            return
        guard = _Guard(self._link, place, what)
        while not guard.write(Claim()):
            pass  # A failed write reads the present claim, so that the next one replaces it.
        guard.wipe()
        guard.advance(None)

    def _fill(self, guard: _Guard, contents: Contents, writer: Writer) -> None:
        def claim() -> Claim:
            assert guard.claim is not None
            return guard.claim

        def confirm() -> None:
            guard.advance(claim())

        for part in islice(contents.parts, claim().parts, None):
            writer.put_part(part)
            guard.advance(replace(claim(), parts=claim().parts + 1))
        for partition in contents.partitions:
            confirm()
            self._fill_partition(partition, replace(claim(), trace=b""), guard.what, writer)
        _append(guard, contents.rows, writer)
        positions = list(contents.positions)
        places = [each.root for each in positions if each.overwrites]
        if places and not (self._kind.has_ids or claim().undo):
            found = zip(places, writer.read(places), strict=True)
            undo = (row._replace(raw=raw if content(raw) else b"") for row, raw in found)
            guard.advance(replace(claim(), undo=tuple(undo)))
        writer.insert(positions, confirm)

    def _fill_partition(
        self, partition: Partition, claim: Claim, what: str, writer: Writer
    ) -> None:
        guard = _Guard(self._link, Row(partition.table, partition.key, CLAIM), what)
        while True:  # A try fails only if another one has succeeded.
            (head,) = self._read(guard, partition.head[0])
            if content(head.raw) is not None:
                return
            if guard.claim is not None or guard.write(claim, (), head):
                break
        if replace(guard.claim or Claim(), cursor=b"", parts=claim.parts) != claim:
            raise guard.overtaken()
        _append(guard, partition.rows, writer)
        guard.advance(None, [partition.head])
        writer.count(partition.table, "written", 1)


def _append(guard: _Guard, rows: Callable[[bytes], Iterable[Record]], writer: Writer) -> None:
    """Write the rows that come after a claim's cursor."""
    claim = guard.claim
    assert claim is not None
    for batch in batches(rows(claim.cursor), guard.link.batch_bytes):
        guard.advance(replace(claim, cursor=batch[-1][0]), batch)
        writer.count(guard.row.table, "written", len(batch))
