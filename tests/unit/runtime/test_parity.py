"""A running node keeps the parity of exactly its finished tables."""

from pathlib import Path

from anel.storage.integrity import side_files
from anel.testing import cluster
from tests.process.kit.waiting import wait_until


def test_parity_follows_the_tables_of_a_running_node(monkeypatch):
    monkeypatch.setattr(side_files, "PARITY_PERIOD_S", 0.05)
    with cluster(1, store="rocksdb", replication=1) as ring:
        node = ring.nodes[0]
        live = Path(node.config.data, "store/live")
        (live / "parity").mkdir(exist_ok=True)
        (live / "parity/999998").touch()
        (live / "db/999999.sst").write_bytes(b"unfinished")
        ring.call(lambda: node.server.store.database.get_column_family("meta").flush())

        def is_complete():
            tables = {each.stem for each in live.glob("db/*.sst")} - {"999999"}
            return tables and tables == {each.name for each in live.glob("parity/*")}

        wait_until(is_complete)
