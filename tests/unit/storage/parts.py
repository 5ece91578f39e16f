"""Stores with part files, whose threads are played by the test."""

from collections import deque
from functools import partial
from random import Random

from anel.data import mutation, row
from anel.storage.rocks import RocksStore
from anel.storage.syncer import ImmediateSyncer
from tests.unit.storage.rows import TABLE, die, prefix

SIZE = 70_000


class Steps:
    """A `Syncer` for which a job is one step, and its callback another."""

    def __init__(self):
        self.waiting = deque()

    def run(self, blocking, done):
        def ended(error):
            self.waiting.append(partial(done, error))

        self.waiting.append(partial(ImmediateSyncer().run, blocking, ended))

    def finish(self):
        while self.waiting:
            self.waiting.popleft()()


def open_parts(path, **options):
    store = RocksStore.open(
        path, **{"syncer": ImmediateSyncer(), "now_ns": int} | options, fatal=die
    )
    store.parts.takes_table = TABLE.__eq__
    return store


def part(seed, stamp=10):
    return row.encode([row.cell(b"data", Random(seed).randbytes(SIZE), stamp)])


def deletion(stamp):
    return row.encode([row.row_deletion(stamp, stamp), row.tombstone(b"data", stamp, stamp)])


def write(store, number, value, acknowledge=lambda: None):
    """Write a row as a replica does."""
    change = mutation.one_row(1, prefix(number), mutation.ROW, value)

    def apply():
        store.apply(change, looks=False)
        store.when_durable(acknowledge)

    if store.parts.wants(TABLE, len(change)):
        store.parts.stage_mutation(change, apply)
    else:
        apply()


def settle(store):
    while store.work(1):
        pass


def files_in(path):
    return sorted(path.glob("live/parts/*/*"), key=lambda file: int(file.stem))
