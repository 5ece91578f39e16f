"""Short storms in which SELECTs of one wide partition meet batches that change it in five places.

    python -m tools.soak partitions --seeds 1000

Each batch leaves its number in the static row and in four sections of the partition. Every answer
must show the same numbers in all places that it covers, and is judged as in `wide_storm`. Just before
a replica reads, a repair may bring it one row that is ahead of its log.

Source: CORRECTNESS 11; docs/design/write-and-read.md#isolation-within-a-partition.
"""

from functools import partial
from random import Random
from typing import Any

import pytest

from anel.coordinator.replica import Replica
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import TABLE_SIZE, prefix_of_key, stamp_of_record, suffix_in
from anel.doors.cql.call import Rows
from anel.errors import AnelError
from anel.internode.messages import PageRequest
from anel.simulation.ring import SimulatedRing
from anel.simulation.script import Script
from anel.simulation.workloads.cql_clients import decode_rows
from anel.storage.summary import after
from tests.simulation.storms.wide_storm import (
    KEYSPACE,
    Sets,
    WideClients,
    WideStorm,
    numbers_in,
    wide_script,
)

# A batch inserts a row into FRONT and BACK, deletes one in STOCK, and adds to a set in TOTAL.
FRONT, FILLING, BACK, STOCK, TOTAL, DEAD = range(6)
_STOCK = tuple(range(1, 41))
_TABLES = {"serial": ("WITH serial = true", ""), "conditional": ("", "IF gone = null")}
_SELECTS = {  # With the sections that each covers.
    "": (FRONT, BACK, STOCK),
    "ORDER BY section DESC": (FRONT, BACK, STOCK),
    f"AND section IN ({FRONT}, {BACK})": (FRONT, BACK),
    f"AND section >= {STOCK}": (STOCK,),
    f"AND section = {TOTAL} AND n = 0": (),
    f"AND section = {TOTAL} AND n IN (0, 1, 2)": (),
    "ORDER BY section DESC LIMIT 1": (),
    "AND v = 1 ALLOW FILTERING": (FRONT, BACK),
}
_ALL = 1 << 30


class PartitionClients(WideClients):
    """Clients whose pairs are the one partition of each table, which has `filling` further rows."""

    names = tuple(_TABLES)

    def __init__(self, ring: SimulatedRing, filling: int) -> None:
        super().__init__(ring)
        self._filling = tuple(range(filling))

    async def prepare(self) -> None:
        texts, dead = [KEYSPACE], tuple(range(60))
        rows = {FILLING: self._filling, STOCK: _STOCK, TOTAL: (0, 1), DEAD: dead}
        for name, (option, _) in _TABLES.items():
            where = "WHERE k = 0 AND section ="
            texts += [
                f"CREATE TABLE w.{name} (k int, section int, n int, v int, total set<int>, "
                f"s set<int> static, gone int static, PRIMARY KEY (k, section, n)) {option}",
                *(f"UPDATE w.{name} SET v = 0 {where} {at} AND n IN {rows[at]}" for at in rows),
                f"DELETE FROM w.{name} {where} {TOTAL} AND n = 1",
                f"DELETE FROM w.{name} {where} {DEAD} AND n IN {dead[12:]}",
                f"DELETE FROM w.{name} {where} {DEAD} AND n < 12",
            ]
        for text in texts:
            outcome = await self._statement(0, text)
            assert not isinstance(outcome, AnelError), (text, outcome)

    async def _update(self, through: int, name: str, number: int) -> bool | None:
        row = "WHERE k = 0 AND section = {} AND n = {}".format
        text = f"""
            BEGIN BATCH
            UPDATE w.{name} SET s = s + {{{number}}} WHERE k = 0 {_TABLES[name][1]};
            UPDATE w.{name} SET v = 1 {row(FRONT, number)};
            UPDATE w.{name} SET v = 1 {row(BACK, number)};
            DELETE FROM w.{name} {row(STOCK, number)};
            UPDATE w.{name} SET total = total + {{{number}}} {row(TOTAL, 0)};
            APPLY BATCH
        """
        return None if isinstance(await self._statement(through, text), AnelError) else True

    async def _select(self, through: int, name: str, random: Random) -> Sets | None:
        clauses, sections = random.choice(list(_SELECTS.items()))
        text = f"SELECT section, n, s, total FROM w.{name} WHERE k = 0 {clauses}"
        outcome = await self._statement(through, text, ConsistencyLevel.SERIAL)
        if not isinstance(outcome, Rows):
            return None
        rows = decode_rows(outcome)
        sets = [numbers_in(rows[0]["s"] if rows else None, 8)]
        found: Sets = [set() for _ in range(DEAD + 1)]
        for each in rows:
            section, n = (int.from_bytes(each[column] or b"") for column in ("section", "n"))
            found[section].add(n)
            if section >= TOTAL:
                sets.append(numbers_in(each["total"], 8))
        found[STOCK] = (sets[0] | set(_STOCK)) - found[STOCK]
        return sets + [found[section] for section in sections]


class PartitionStorm(WideStorm):
    """A run with `PartitionClients`. In one of five, a partition is too long for its first read."""

    service, subject = "partitions", "partition of each table"

    def __init__(self, script: Script) -> None:
        super().__init__(script)
        self.wide = PartitionClients(self.ring, 1_100 if script.seed % 5 == 3 else 2)
        self._reached = self.wide.counts

    def _client(self) -> None:
        name = self.wide.names[(self._burst() + self.script.seed) % 2]
        self.wide.start(partial(self.wide.visit, self._random, name))

    def _watch_paths(self, patch: pytest.MonkeyPatch) -> None:
        read_page = Replica.read_page

        def repaired(replica: Replica, page: PageRequest, *more: Any) -> None:
            self._note("pages")
            if self._is_storm and not self.script.changes and self._repairs.random() < 0.5:
                self._bring_one_row(replica, page.start[:TABLE_SIZE])
            read_page(replica, page, *more)

        patch.setattr(Replica, "read_page", repaired)

    def _bring_one_row(self, replica: Replica, table: bytes) -> None:
        own = dict(replica.store.page(table, after(table), _ALL, _ALL).records)
        ahead = [
            (key, value)
            for peer in self.ring.living()
            for key, value in peer.store.page(table, after(table), _ALL, _ALL).records
            if own.get(key) != value
            and (key not in own or _stamp(key, value) > _stamp(key, own[key]))
        ]
        if ahead:
            key, value = self._repairs.choice(ahead)
            replica.store.apply_with(prefix_of_key(key), [(suffix_in(key), value)], ())
            self._reached["rows repaired ahead of the log"] += 1


def _stamp(key: bytes, value: bytes) -> int:
    return stamp_of_record(suffix_in(key), value)


def partition_storm(seed: int) -> PartitionStorm:
    """Draw the clients and faults of `wide_storm`."""
    return PartitionStorm(wide_script(seed))
