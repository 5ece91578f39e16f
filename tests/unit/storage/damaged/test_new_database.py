"""A node's store that is made of a salvage's database works out its summaries again."""

from contextlib import closing

from anel.data import row
from anel.storage.damaged.new_database import NewDatabase
from anel.storage.opening import create_from_copy
from tests.unit.storage.rows import TABLE, key_of, numbers_in, open_store


def test_a_store_has_and_counts_the_records_that_were_put_and_not_removed(tmp_path):
    (copy := tmp_path / "copy").mkdir()
    with NewDatabase(copy) as new:
        for number in range(5):
            new.put(key_of(number), row.encode([row.cell(b"value", b"v", 1)]))
        new.remove(key_of(3), key_of(3) + b"\0")
    names = [path.name for path in (copy / "db").iterdir()]
    create_from_copy(tmp_path / "store", copy / "db", names, {})
    with closing(open_store(tmp_path / "store")) as store:
        while store.work(0):
            pass
        assert numbers_in(store) == [0, 1, 2, 4]
        assert store.summary(TABLE).rows == 4
