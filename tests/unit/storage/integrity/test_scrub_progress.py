"""Under test: the scrub goes on after a restart, and remembers when it last finished."""

from types import SimpleNamespace

import pytest

from anel.storage.integrity.scrub_progress import SAVE_PERIOD_S, ScrubProgress
from anel.storage.memory import MemoryStore
from anel.storage.syncer import ImmediateSyncer
from tests.unit.storage.rows import put

ROWS = 300


class Machine:
    def __init__(self, folder):
        self.folder, self.ns, self.read = folder, 0, set()
        self.store = MemoryStore(lambda: self.ns)
        for number in range(ROWS):
            self.store.apply(put(number, b"v", 1))

    def run(self, seconds):
        """Restart the store, let it work, and return the age of its last scrub."""
        self.store = store = self.store.reopen()
        scan = store.scan

        def noting(*bounds):
            page = scan(*bounds)
            self.read.update(key for key, _ in page.records)
            return page

        store.scan = noting
        files = SimpleNamespace(begin=lambda: None, position=None, uncached_s=None)
        progress = ScrubProgress(
            store.upkeep, files, self.folder, lambda: self.ns / 1e9, ImmediateSyncer()
        )
        for _ in range(10 * seconds):
            self.ns += 100_000_000
            store.work(self.ns + 1)
            progress.look()
        return progress.age_s


@pytest.fixture
def machine(tmp_path, monkeypatch):
    monkeypatch.setattr(MemoryStore, "SCRUB_RECORDS_PER_S", 500)
    return Machine(tmp_path)


def test_a_node_that_restarts_often_still_reads_every_row(machine):
    assert machine.run(SAVE_PERIOD_S) == -1
    assert 0 < len(machine.read) < ROWS / 2
    assert any(machine.run(SAVE_PERIOD_S) >= 0 for _ in range(30))
    assert len(machine.read) == ROWS
    machine.ns += 3_600 * 10**9
    assert 3_600 <= machine.run(0) <= 3_600 + SAVE_PERIOD_S


@pytest.mark.parametrize("content", [b"", b"\xff\0", b'{"position": 1}'])
def test_the_scrub_begins_anew_if_its_file_is_unreadable(machine, content):
    (machine.folder / "scrub.json").write_bytes(content)
    assert machine.run(SAVE_PERIOD_S) == -1
    assert machine.read
