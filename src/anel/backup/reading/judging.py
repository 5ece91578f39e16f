"""Finds what salvaged copies lack together, and has the doors name and mend it.

An acknowledged write is certain to be there wherever a majority of its replicas is whole. A copy is
whole outside its holes, and nowhere if it is behind. Stores that were being refilled are merged,
but do not count.

Source: CORRECTNESS 6 and 28; docs/design/backups.md#salvage.
"""

from collections.abc import Iterable, Iterator
from functools import reduce
from itertools import pairwise, starmap
from operator import xor

from anel.backup.reading.copies import Copies
from anel.backup.reading.damage import Damage, leaves_in
from anel.backup.reading.transactions import committed_writes
from anel.data.mutation import STATIC, TABLE_SIZE, prefix_of_key, suffix_in
from anel.data.schema.schema import OWNERS, REDIS, RESTORES, Table
from anel.data.token import TOKEN_BIAS
from anel.doors.kit.backups.mending import Check, Doubts, Loss, Mender, Outcome
from anel.doors.kit.backups.rows import is_restored, name_of
from anel.doors.kit.backups.table_rows import check_of
from anel.env import NodeId, short
from anel.errors import CommandFailed
from anel.programs.transactions.locks import lock_in
from anel.programs.transactions.steps import State, status_in
from anel.registry import DOORS, load
from anel.storage.damaged.key_ranges import KeyRange, KeyRanges
from anel.storage.store import Record
from anel.storage.summary import after, leaf_bounds, leaf_of, record_hash

_UNSALVAGED = Damage(behind="its copy is a backup, which may be from an earlier time")
_TOMBSTONES = b"", STATIC


def mend(backup: Copies, taken_ms: int) -> list[Loss]:
    """Patch a backup so that nothing is half there, and return what it has lost.

    Raises:
        CommandFailed: The damage has hit a table that cannot be checked.
    """
    return _Validator(backup, taken_ms).run()


class _Validator:
    def __init__(self, backup: Copies, taken_ms: int) -> None:
        self._backup = backup
        self._tables = {table.id: table for table in backup.tables()}
        self._damages = [(copy.node, copy.damage or _UNSALVAGED) for copy in backup.copies]
        self._doubts = Doubts()
        self._mender = Mender(backup, taken_ms, self._doubts)
        checks = [load(place) for door in DOORS.values() for place in door.checks]
        self._checks: dict[str, Check] = {name: it for it in checks for name in it.tables}
        self._of_parts = {name for door in DOORS.values() for name in door.holding_parts}
        self._holes: dict[NodeId, KeyRanges] = {}
        self._thin = KeyRanges()  # Where holes leave only a minority of several copies.

    def run(self) -> list[Loss]:
        mender, doubts = self._mender, self._doubts
        for node, damage in self._damages:
            for hole in self._open_holes(damage):
                self._holes.setdefault(node, KeyRanges()).add(*hole)
        for table in self._tables.values():
            self._weigh(table)
        self._judge_states()
        self._judge_waiting_writes()
        unnamed = {table for _, damage in self._damages for table in damage.unnamed}
        named = (key for _, damage in self._damages for key in damage.lost_keys)
        keys = sorted({*named, *self._pending_keys(unnamed)})
        doubts.lost_keys = [it for it in keys if it in doubts.lost and not self._is_stored(it)]
        hit = [
            it for it in self._tables.values() if _matters(it) and mender.is_hit(name_of(it))
        ]
        checks = {next(iter(check.tables)): check for check in map(self._check_of, hit)}
        counts = list(map(self._count, hit))
        self._name_older_rows(hit)
        for key in doubts.lost_keys:  # An entry of a log may have a part of such a row.
            mender.patch.removed.add(key, key + b"\0")
        for table in hit:
            self._remove_uncovered(table)
        self._backup.patches.append(mender.take_patch())
        for name, check in checks.items():
            if check.mend is not None:
                check.mend(mender)
            else:
                for row in mender.lost_rows(name):
                    mender.report(check.name(*row))
        self._backup.patches.append(mender.take_patch())
        for table, count in zip(hit, counts, strict=True):
            if count and table.id in unnamed:
                mender.report(f"more rows of {name_of(table)} than this list names")
            mender.report(count)
        return list(mender.losses)

    # Where rows are in doubt.

    def _open_holes(self, damage: Damage) -> KeyRanges:
        """Return a copy's holes, except in the leaves that other copies fill exactly."""
        holes = KeyRanges(damage.holes)
        for start, leaf in damage.leaves.items() if len(self._damages) > 1 else ():
            keys = leaf_bounds(start[:TABLE_SIZE], leaf_of(start))
            digest = reduce(xor, starmap(record_hash, self._records(*keys)), 0)
            if digest == int.from_bytes(leaf.digest, "big"):
                holes.discard(*keys)
        return holes

    def _weigh(self, table: Table) -> None:
        behind = {
            node: damage.behind or "entries of its Raft logs are lost"
            for node, damage in self._damages
            if damage.behind or (damage.lacks_entries and table.is_serial)
        }
        for (start, end), holders, missing in self._ranges(table):
            spare = len(holders) // 2
            unusable = [node for node in holders if node in missing or node in behind]
            if len(unusable) > spare:
                self._doubts.in_doubt.add(start, end)
                for node in unusable:
                    why = behind.get(node, "it has no whole copy here")
                    self._older(f"any data of node {short(node)}, because {why}")
            holes = {
                it: self._holes.get(it, KeyRanges()) for it in holders if it not in missing
            }
            cuts = {
                key for own in holes.values() for it in own.within(start, end) for key in it
            }
            for piece in pairwise(sorted(cuts | {start, end})):
                holed = [node for node, own in holes.items() if piece[0] in own]
                if len(holed) == len(holes):
                    self._doubts.lost.add(*piece)
                if holed and len({*holed, *unusable}) > spare:
                    self._doubts.in_doubt.add(*piece)
                    if len(holders) > 1:
                        self._thin.add(*piece)

    def _ranges(
        self, table: Table
    ) -> Iterator[tuple[KeyRange, tuple[NodeId, ...], list[NodeId]]]:
        """Yield each range's keys, its replicas, and those of them that have no copy."""
        ranges, start = list(self._backup.replicas(table)), table.id
        for token, holders, missing in ranges:
            end = after(table.id + (token + TOKEN_BIAS).to_bytes(8, "big"))
            yield (start, end), holders, missing
            start = end
        if start < after(table.id):  # The first range wraps around.
            yield (start, after(table.id)), *ranges[0][1:]

    def _judge_states(self) -> None:
        """Report on what every node keeps: the roles, the schema and the Lua scripts."""
        backup, old_images = self._backup, self._backup.old_images()
        damages = [
            each
            for each, copy in zip(self._damages, backup.copies, strict=True)
            if not copy.store.is_recovering and copy not in old_images
        ]
        members = len(backup.view.members) - len(backup.view.out)
        current = {node for node, it in damages if not (it.behind or it.lacks_roles)}
        if any(damage.lacks_roles for _, damage in damages) and not (current or backup.roles()):
            self._mender.report("all roles, with their rights and access keys")
        elif members - len(current) > members // 2:
            self._older("the schema and the roles; check for rights that were revoked")
        if all(damage.lacks_scripts for _, damage in damages):
            self._mender.report("possibly some Lua scripts that clients had loaded")
        for copy in backup.accepted_images:
            self._older(f"any data of node {short(copy.node)}, because it has missed a purge")
            for table in self._tables:
                self._doubts.in_doubt.add(table, after(table))

    def _judge_waiting_writes(self) -> None:
        """Report lost hints and logged batches, for which no majority stands in."""
        if all(it.is_serial or it.keyspace in OWNERS for it in self._tables.values()):
            return
        for node, damage in self._damages:
            if damage.lacks_hints:
                self._mender.report(
                    f"possibly CQL writes at ANY that were only hints on node {short(node)}"
                )
            if damage.lacks_batches:
                self._mender.report(
                    f"possibly the rest of CQL batches that node {short(node)} had logged, and "
                    "that were never acknowledged"
                )

    def _pending_keys(self, tables: set[bytes]) -> Iterator[bytes]:
        """Yield the keys in some tables that entries of logs and committed transactions change."""
        backup = self._backup
        for table in (each for each in self._tables.values() if each.id in tables):
            yield from dict(backup.chosen(table))
        for key, raw in backup.static_rows() if tables else ():
            if key[:TABLE_SIZE] in tables:
                yield from dict(committed_writes(prefix_of_key(key), raw, backup.row_at))

    # What that means for users.

    def _check_of(self, table: Table) -> Check:
        name = name_of(table)
        if name not in self._checks:
            if table.keyspace in OWNERS and table.keyspace != REDIS:
                raise CommandFailed(
                    f"the damage has hit {name}, whose objects this release cannot check; use "
                    "the release that wrote it, or restore a backup"
                )
            self._checks[name] = check_of(self._backup.schema, table)
        return self._checks[name]

    def _name_of(self, key: bytes) -> str:
        table = self._tables.get(key[:TABLE_SIZE])
        if table is None or not _matters(table):
            return ""
        return self._check_of(table).name(*self._mender.place_of(name_of(table), key))

    def _older(self, what: str) -> None:
        self._mender.report(what, Outcome.OLDER)

    def _name_older_rows(self, hit: list[Table]) -> None:
        keys = sorted({it for _, own in self._damages for it in own.undone_keys})
        for key in keys:
            if key in self._doubts.in_doubt and suffix_in(key) != STATIC:
                self._older(self._name_of(key))
        for table in (each for each in hit if name_of(each) not in self._of_parts):
            for piece in self._thin.within(table.id, after(table.id)):
                self._older(f"some rows of {name_of(table)}, of which too few copies are whole")
                for key, _ in self._records(*piece):
                    self._older(self._name_of(key))
        for key in self._torn_locks() if self._doubts.lost else ():
            self._older(f"{self._name_of(key)}, where a transaction was being committed")

    def _torn_locks(self) -> Iterator[bytes]:
        """Yield the keys of the locks that are lost, or whose transaction's record is."""
        lost = self._doubts.lost
        for key, raw in self._backup.static_rows():
            if (lock := lock_in(raw)) and lock.attempt.home + STATIC in lost:
                yield key
            if (status := status_in(raw)) and status.state is State.COMMITTED:
                yield from (it + STATIC for it in status.locks if it + STATIC in lost)

    def _remove_uncovered(self, table: Table) -> None:
        """Remove the partitions that may have lost a tombstone, or deleted rows would return."""
        is_tombstoned = any(table.id in damage.tombstoned for _, damage in self._damages)
        if not is_tombstoned or name_of(table) in self._of_parts:
            return
        for partition in self._mender.hit(name_of(table)):
            if partition.has_hole(_TOMBSTONES):
                partition.remove()
                self._doubts.lost.add(*partition.keys())
                self._doubts.in_doubt.add(*partition.keys())
                self._mender.report(self._name_of(partition.prefix))

    def _count(self, table: Table) -> str:
        """Say how many rows a table has lost, since the names of some may be lost with them."""
        noun = self._check_of(table).tables[name_of(table)]
        lost = self._doubts.lost.within(table.id, after(table.id))
        leaves = sorted({leaf for each in lost for leaf in leaves_in(table.id, *each)})
        total = 0
        for leaf in leaves if noun else ():
            start = leaf_bounds(table.id, leaf)[0]
            known = [
                it.leaves[start].lost_rows for _, it in self._damages if start in it.leaves
            ]
            if not known:
                return f"{noun}, named or not: an unknown number"
            total += max(known)
        return f"{noun}, named or not: at most {total:,}" if total else ""

    def _is_stored(self, key: bytes) -> bool:
        return any(any(it.store.records(key, key + b"\0")) for it in self._backup.copies)

    def _records(self, start: bytes, end: bytes) -> Iterable[Record]:
        table = self._tables.get(start[:TABLE_SIZE])
        return () if table is None else self._backup.stored(table, start, end)


def _matters(table: Table) -> bool:
    """Return False for a table that only serves requests or restores in progress."""
    return is_restored(table) and table.keyspace != RESTORES
