"""Under test: anel.programs.rows: how far a scan reads ahead."""

from itertools import islice

from anel.programs.rows import pages
from anel.storage.memory import MemoryStore
from tests.unit.storage.rows import END, TABLE, put

ROW_BYTES = 100_000


def test_a_scan_that_names_its_bytes_reads_no_further_but_can_go_on():
    store, read = MemoryStore(lambda: 0), []
    for number in range(10):
        store.apply(put(number, bytes(ROW_BYTES)))

    def page(*bounds):
        found = store.page(*bounds)
        read.extend(found.records)
        return found

    scan = pages(page, TABLE, END, False, ROW_BYTES + ROW_BYTES // 2)
    assert len(list(islice(scan, 2))) == len(read) == 2
    assert len(list(scan)) == 8
