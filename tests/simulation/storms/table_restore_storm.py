"""Storms in which tables are dropped, deleted from, purged, restored and backed up.

Two backups have the same rows with different values. Clients write and delete the rows of some
partitions, and never touch the others, the *anchors*.

- Whoever can read a table reads all its anchors, and no row that was deleted before the backups.
- A backup that is taken during a restore names each table that it omits, and the others are whole.
- The report of a restore counts and names the rows as a client then reads them, unless the
  requests of another restore were under way meanwhile.
- With --undelete every row is back, and none that was live has changed.

Source: CORRECTNESS 28; docs/design/backups.md#restoring-objects.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from functools import cache, partial
from typing import Any, NamedTuple

from anel.backup.reading.copies import Copies
from anel.backup.reading.selection import Keyspaces
from anel.backup.restoring.plan import Plan
from anel.doors.kit.backups.objects import Missing, Wanted
from anel.errors import CorruptData
from anel.node.node import Node
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.script import Script
from anel.simulation.scripted import DDL_MS_MAX
from anel.simulation.storm import Verdict
from anel.simulation.world import MS
from tests.simulation.storms.restore_operator import SETTLE_MS, OperatorStorm
from tests.simulation.storms.restored_objects import RefusedError
from tests.simulation.storms.restored_tables import (
    Contents,
    ItemsTable,
    Key,
    PlainTable,
    UserTable,
)
from tests.simulation.storms.restores import Report, SimulatedLink, plan_for, restore

PARTITIONS = [[(partition, row) for row in range(3)] for partition in range(7)]
KEYS = [key for rows in PARTITIONS for key in rows]
ANCHORS = [key for key in KEYS if key[0] >= 3]
ERASED = [(9, row) for row in range(12)]  # Deleted at once, and too many for one request.
_AGE_MS = 20_000  # Of the backups.
_PURGE_MS_MAX = 30_000
_TRIES_MAX = 20  # Of a client's request, while faults last.
_BACKUPS_MAX = 2
_FINAL_RESTORES = 2


class Backup(NamedTuple):
    """A backup whose rows all hold its name."""

    copies: Copies
    plan: Plan
    taken_ns: int


class TableRestoreStorm(OperatorStorm):
    """A run of restores of tables. The arguments are those of `Scripted`."""

    def __init__(self, script: Script, **setup: Any) -> None:
        super().__init__(script, **setup)
        self.tables: list[UserTable] = [PlainTable(self.users), ItemsTable(self.users)]
        self._focus = self.chance.choice(self.tables)
        self._commands: list[SimulatedLink] = []
        self._taken: list[Copies] = []  # The backups that met a restore.
        self._written: dict[tuple[str, Key], bool] = {}  # By clients, during this restore.
        self._is_unsure = False  # A client's change may still take effect.

    def fill(self, name: str) -> Backup:
        """Write a backup's rows, and take it."""

        async def write() -> None:
            for table in self.tables:
                await table.create()
                for key in (*KEYS, *ERASED):
                    await table.put(key, name)
                await table.delete(ERASED)

        self.users.sdk.wait(write)
        self.world.run(SETTLE_MS)
        return Backup(self.copies(), plan_for(name, self.ring.now_ms()), self.world.now_ns)

    def _run(self) -> Verdict:
        self.world.now_ns = backups()[-1].taken_ns + _AGE_MS * MS
        return super()._run()

    def _begin(self) -> None:
        super()._begin()
        if self.chance.random() < 0.6:
            backup = self.chance.choice(backups())
            restore(backup.copies, backup.plan, self.link)
            self.world.run(DDL_MS_MAX, self.ring.has_one_schema)

    # ------------------------------------------------------------------ the operator

    def restore_once(self) -> None:
        self._make_mistakes()
        link = self.faulty_link(self.chance.randrange(5, 50))
        self._restore(link, ("merge", "merge", "undelete", "undelete", "replace", "plain"))

    def _restore(self, link: SimulatedLink, ways: tuple[str, ...]) -> None:
        chance, backup = self.chance, self.chance.choice(backups())
        tables = [self._focus] if chance.random() < 0.7 else self.tables
        selection = Wanted("table", tables[0].name) if len(tables) == 1 else Keyspaces()
        way = chance.choice(ways)
        plan = backup.plan._replace(
            selection=selection,
            merge=way == "merge",
            undelete=way == "undelete",
            replace=way == "replace",
        )
        others, began_ns = list(self._commands), self.world.now_ns
        self._commands.append(link)
        before = {each.name: self._read(each) for each in tables if plan.undelete}
        self._written.clear()
        report = restore(backup.copies, plan, link)
        after = {each.name: self._read(each) for each in tables}
        is_alone = self._commands[-1] is link and all(each.is_over(began_ns) for each in others)
        for table in tables if is_alone and not self._is_unsure else ():
            if (rows := after[table.name]) is not None:
                self.figures["reports compared"] += 1
                found = [*self._judge_report(table, report, backup.plan.backup_id, rows)]
                if plan.undelete and not report.is_resumed:
                    found += self._judge_undeleted(table, before[table.name] or {}, rows)
                self.ring.complaints += (f"{table.name}, {way}: {each}" for each in found)

    def _make_mistakes(self) -> None:
        chance, table = self.chance, self._focus
        if chance.random() < 0.7:  # So that the next report can be compared.
            self.world.run(
                2_000, lambda: all(each.is_over(self.world.now_ns) for each in self._commands)
            )
        if chance.random() < 0.3:
            self._change(table.drop)
        for _ in range(chance.randrange(3)):
            rows = chance.choice(PARTITIONS[:3])
            self._change(partial(table.delete, chance.choice((rows, rows[1:], rows[:1]))))
        if chance.random() < 0.5:
            self._overwrite(table)
        if chance.random() < 0.15:
            self._purge()

    def between_requests(self) -> None:
        super().between_requests()
        share = self.chance.random()
        if share < 0.04:
            self._overwrite(self._focus)
        elif share < 0.05 and not self.figures["purges"]:
            self._purge()
        elif share < 0.15 and self.unfinished():
            self._back_up()

    def _overwrite(self, table: UserTable) -> None:
        key = self.chance.choice(self.chance.choice(PARTITIONS[:3]))
        self.figures["writes"] += 1
        self._written[table.name, key] = self._change(partial(table.put, key, "live"))

    def _change(self, change: Callable[[], Awaitable[None]]) -> bool:
        """Make a change; return False if it is refused, because the table is absent or claimed."""
        try:
            self._insist(change)
        except RefusedError as error:
            self._is_unsure |= not _is_final(error)
            return False
        return True

    def _purge(self) -> None:
        """Purge all that has been deleted so far, unless faults hold that up."""
        nodes = [each.node for each in self.ring.living() if each.node]
        wanted_us = self.ring.now_ms() * 1000

        def is_purged(node: Node) -> bool:
            return node.replica.bounds.purged >= wanted_us

        for node in nodes:
            node.purging.settle_us, node.purging.interval_s = 0, 1
        is_done = self._now_and_then(lambda: all(map(is_purged, nodes)))
        self.figures["purges"] += self.world.run(_PURGE_MS_MAX, is_done)
        for node in nodes:
            node.purging.interval_s = 0

    def _back_up(self) -> None:
        """Take a backup, if checkpoints would succeed. It replaces an earlier one that omits nothing."""
        machines = self.ring.machines
        if len(self.ring.living()) < len(machines) or not self.ring.has_one_schema():
            return
        with suppress(CorruptData):
            copies = self.copies()
            if not any(map(copies.gap, copies.tables())):
                self._taken = [*self._taken[: _BACKUPS_MAX - 1], copies]

    # ------------------------------------------------------------------ clients

    def _client(self) -> None:
        self.users.sdk.start(partial(self._visit, self._random.choice(self.tables)))

    async def _visit(self, table: UserTable) -> None:
        with suppress(RefusedError):
            await self._read_whole(table)

    async def _read_whole(self, table: UserTable) -> Contents:
        ids = self._ids_of(table)
        rows = await table.read()
        if len(ids) > 1 or ids != self._ids_of(table):
            raise RefusedError("the read raced with the end of its table")
        self.figures["reads"] += 1
        self.ring.complaints += (f"{table.name}: {each}" for each in _flaws(rows))
        return rows

    def _ids_of(self, table: UserTable) -> set[bytes | None]:
        known = (
            each.node.schema.table(*table.stored) for each in self.ring.living() if each.node
        )
        return {None if each is None else each.id for each in known}

    def _read(self, table: UserTable) -> Contents | None:
        try:
            return self._insist(partial(self._read_whole, table))
        except RefusedError:
            return None

    def _insist[T](self, request: Callable[[], Awaitable[T]]) -> T:
        async def attempt() -> T | RefusedError:
            try:
                return await request()
            except RefusedError as error:
                return error

        outcome = self.users.sdk.wait(attempt)
        for _ in range(_TRIES_MAX):
            if isinstance(outcome, RefusedError) and not _is_final(outcome):
                self.world.run(200)
                outcome = self.users.sdk.wait(attempt)
        if isinstance(outcome, RefusedError):
            raise outcome
        return outcome

    # ------------------------------------------------------------------ judging

    def _judge_report(
        self, table: UserTable, report: Report, value: str, rows: Contents
    ) -> Iterator[str]:
        counts = report.tables[".".join(table.stored)]
        # A row that a client has written meanwhile may have been counted before or after that.
        unsure = [key for name, key in self._written if name == table.name]
        back = [key for key in KEYS if rows.get(key) == value or key in unsure]
        missing = [key for key in KEYS if rows.get(key) != value]
        if counts["written"] + counts["same"] > len(back) or counts["kept"] > len(missing):
            yield f"the report says {counts}, but a client lacks {missing}"
        if not report.is_resumed and sum(counts.values()) - counts["skipped"] != len(KEYS):
            yield f"the report says {counts} of {len(KEYS)} rows"
        named = {name: each for each in report.left_out for name in each["names"]}
        for key in KEYS:
            said = named.get(f"row {key} of {table.name}")
            if said is not None and key not in missing:
                yield f"the report names {key}, which is back"
            elif said and key not in unsure and ("deleted" in said["reason"]) == (key in rows):
                yield f"of {key} the report says {said['reason']!r}, but it holds {rows.get(key)}"
        if sum(each["count"] for each in report.left_out) < counts["kept"]:
            yield f"the report says {counts}, but explains only {report.left_out}"

    def _judge_undeleted(
        self, table: UserTable, before: Contents, after: Contents
    ) -> Iterator[str]:
        written = {
            key: is_done for (name, key), is_done in self._written.items() if name == table.name
        }
        for key in KEYS:
            expected = "live" if written.get(key) else before.get(key)
            if key not in after or (
                expected not in (None, after[key]) and after[key] != "live"
            ):
                yield f"{key} was {expected}, and is {after.get(key)}"

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        del checker  # Nobody uses the ring's own plain table.
        known = len(self.ring.complaints)
        for _ in range(_FINAL_RESTORES):
            self._make_mistakes()
            self._restore(SimulatedLink(self.ring, self.chance), ("merge", "undelete"))
        complaints = self.discard_all(self.link)
        for number, copies in enumerate(self._taken):
            self.figures["backups"] += 1
            for table in self.tables:
                complaints += self._judge_backup(copies, number, table)
        return complaints + self.ring.complaints[known:]

    def _judge_backup(self, copies: Copies, number: int, table: UserTable) -> Iterator[str]:
        """Replace a table by that of a backup that met a restore, and read it."""
        plan = plan_for(f"taken {number}", self.ring.now_ms())
        known = len(self.ring.complaints)
        try:
            restore(
                copies,
                plan._replace(selection=Wanted("table", table.name), replace=True),
                self.link,
            )
        except Missing:
            is_named = any(
                name == table.name for each in copies.unfinished() for _, name in each.omitted
            )
            self.figures["tables omitted"] += is_named
            if not is_named and copies.copies[0].schema.table(*table.stored):
                yield f"a backup omits {table.name}, and does not say so"
            return
        self.world.run(DDL_MS_MAX, self.ring.has_one_schema)
        if self._read(table) is None:
            yield f"{table.name} cannot be read after its restore"
        if len(self.ring.complaints) > known:
            yield f"a backup has passed {table.name} off as whole"


def _flaws(rows: Contents) -> Iterator[str]:
    if missing := [key for key in ANCHORS if key not in rows]:
        yield f"a client reads it without {missing}"
    if revived := [key for key in ERASED if key in rows]:
        yield f"{revived} were deleted before the backup, and are back"


def _is_final(error: RefusedError) -> bool:
    """Return whether a request was refused because its table is absent or claimed."""
    return any(each in str(error) for each in ("exist", "not found", "being restored"))


@cache
def backups() -> tuple[Backup, Backup]:
    """Return the two backups, which all storms share."""
    left = TableRestoreStorm.faultless_ring(1, 0).fill("left")
    return left, TableRestoreStorm.faultless_ring(2, left.taken_ns).fill("right")
