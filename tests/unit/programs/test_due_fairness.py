"""Under test: one backlog of due rows holds up no other table, partition or kind of work."""

from collections import Counter
from functools import partial

import pytest

from anel.data import row
from anel.data.mutation import ROW, one_row, prefix_of_key, suffix_in
from anel.data.token import murmur3_token, prefix_of
from anel.derived.due_index import due_cell
from anel.flow import pause
from anel.limits import DUE_ROWS_RUNNING_MAX
from anel.programs import newly_due
from anel.programs.due_slots import DueSlots, SlotShare
from anel.registry import Due
from anel.runtime.admin.jobs import job_measures
from tests.kit.bank import Bank

HANDLER_MS = 100
HOUR_MS = 3_600_000


class Chores(Bank):
    """One node with due rows, whose handler takes `HANDLER_MS`.

    In a partition whose name begins with "stuck" it takes an hour, and with "long" its job does.

    Attributes:
        done: By the name of a partition, how many of its rows were handled.
    """

    def __init__(self, monkeypatch):
        super().__init__(monkeypatch, 1, replication=1)
        self.balance(0)
        self.env, self.store = self.node(0).env, self.node(0).store
        self.done, self._names = Counter(), {}
        self.node(0).sweeper.start(lambda _: self._handle, self.node(0).jobs)

    def add(self, name, in_ms=0, rows=1, over_ms=0, table=None):
        table = table or self.accounts
        prefix = prefix_of(table.id, murmur3_token(name.encode()), name.encode())
        self._names[prefix] = name
        for number in range(rows):
            due_ms = self.env.wall_us() // 1_000 + in_ms + over_ms * number // rows
            self._write(prefix + ROW + b"%d\0\0" % number, due_ms)

    def _write(self, key, due_ms):
        now = self.node(0).clock.now()
        value = row.encode([due_cell(due_ms, now)])
        self.store.apply(one_row(now, prefix_of_key(key), suffix_in(key), value))

    async def _handle(self, table, key, value):
        name = self._names[prefix_of_key(key)]
        await pause(self.env, HOUR_MS if name.startswith("stuck") else HANDLER_MS)
        if name.startswith("long"):
            return partial(pause, self.env, HOUR_MS)
        self._write(key, None)
        self.done[name] += 1
        return None

    def lateness_s(self):
        (found,) = (each for each in job_measures(self.node(0)) if "lateness" in each[0])
        assert found[:2] == ("anel_job_lateness_seconds", "pay bonuses")
        return found[2]


@pytest.fixture
def chores(monkeypatch):
    return Chores(monkeypatch)


def test_handlers_that_never_end_leave_slots_for_another_table(chores):
    chores.add("stuck", rows=500, over_ms=500)
    chores.add("urgent", 1_000, rows=10, table=chores.records)
    chores.world.run(1_000 + 2 * HANDLER_MS)
    assert chores.done["urgent"] == 10


def test_long_jobs_leave_their_slots_to_the_other_rows_of_their_table(chores):
    chores.add("long", rows=200, over_ms=500)
    chores.add("urgent", 1_000)
    chores.world.run(1_000 + 3 * HANDLER_MS)
    assert chores.done["urgent"] == 1
    assert chores.node(0).sweeper.handled == 201  # None runs twice at once.
    assert not chores.node(0).sweeper.is_idle


@pytest.mark.parametrize("over_ms", [0, 1_500])
@pytest.mark.parametrize("in_ms", [50, -900], ids=["due soon", "overdue when written"])
def test_newly_due_rows_pass_a_backlog_whose_oldest_rows_advance(chores, over_ms, in_ms):
    chores.add("oldest", -HOUR_MS, rows=2_000)
    chores.add("flood", rows=3_000, over_ms=over_ms)
    chores.world.run(1_000)
    oldest_before = chores.done["oldest"]
    chores.add("urgent", in_ms, rows=30)
    chores.world.run(5 * HANDLER_MS)
    assert chores.done["urgent"] == 30
    assert chores.done["oldest"] > oldest_before + 100


def test_a_newly_due_row_passes_a_backlog_of_many_partitions(chores):
    for number in range(2_000):
        chores.add(f"item {number}", 100)
    chores.add("urgent", 300)
    chores.world.run(300 + 3 * HANDLER_MS)
    assert chores.done["urgent"] == 1


def test_rows_that_find_no_room_in_memory_are_handled_once_with_the_backlog(
    chores, monkeypatch
):
    monkeypatch.setattr(newly_due, "_ROWS_MAX", 64)
    expected = {"flood": 600} | {f"item {number}": 1 for number in range(200)}
    for name, rows in expected.items():
        chores.add(name, rows=rows, over_ms=200)
    chores.world.run(2_000)
    assert chores.done == expected
    assert chores.node(0).sweeper.is_idle


def test_the_lateness_of_a_job_is_its_worst_of_the_last_minute(chores):
    chores.add("late", -7_000)
    chores.add("on time", 30_000)
    chores.world.run(59_000)
    assert 7 <= chores.lateness_s() < 7.1
    chores.world.run(3_000)
    assert chores.lateness_s() < 0.1


def test_many_tables_of_one_kind_leave_slots_for_another_kind():
    slots = DueSlots()

    def fill(kind, table):
        share, taken = SlotShare(Due(kind, ""), b"%d" % table), 0
        while slots.admits(share):
            slots.take(share)
            taken += 1
        return taken

    assert sum(fill("expire", table) for table in range(500)) == DUE_ROWS_RUNNING_MAX * 7 // 8
    assert fill("deliver", 0) == DUE_ROWS_RUNNING_MAX // 16
