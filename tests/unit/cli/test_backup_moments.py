"""The nodes of a ring are copied one after the other, and the ring goes on in between."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest
from msgspec.structs import replace

from anel.backup.reading.backup_set import BackupSet
from anel.cli.backup.backup import backup
from anel.data.mutation import PARTITION_DELETION, Deletion, encode, encode_deletion
from anel.data.replication import simple
from anel.data.schema.schema import Schema
from anel.data.schema.schema import encode as encode_schema
from anel.data.schema.schema_state import KeyspaceDefinition, TableDefinition
from anel.limits import LEAVES
from anel.metadata.schema import META as SCHEMA
from anel.repair.purging import _STATE, FORMAT, META, Phase
from anel.ring.ring import META as RING
from anel.ring.ring_view import encode as encode_view
from anel.storage.checkpoint import copy_database
from anel.storage.rocks import RocksStore
from tests.kit.nodes import node_id, view_of
from tests.unit.backup.test_backup_set import KEY, PLAIN, STAMP, prefix, put, schema, values
from tests.unit.storage.rows import open_store


class TwoNodes:
    """The folder of a ring of `anel up`, whose stores are open."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.stores: list[RocksStore] = []
        numbers = [{"node": number} for number in range(2)]
        (folder / "ring.json").write_text(json.dumps({"format": 1, "nodes": numbers}))
        for number in range(2):
            home = folder / f"node{number}"
            store = open_store(home / "store")
            store.put_meta(SCHEMA, encode_schema(schema()))
            identity = {"cluster_name": "c", "node_id": node_id(number).hex()}
            (home / "node.json").write_text(json.dumps(identity))
            self.stores.append(store)
        self.enter(1)
        self.purge(0, Phase.DROPPED)

    def enter(self, epoch: int) -> None:
        """Have both at an epoch of the ring."""
        for store in self.stores:
            store.put_meta(RING, encode_view(replace(view_of(2), epoch=epoch)))

    def purge(self, instant: int, phase: Phase) -> None:
        """Have both take a step of a purge."""
        for store in self.stores:
            state = _STATE.pack(FORMAT, instant, phase, 1, 0, instant, instant)
            store.put_meta(META, state)

    def back_up(
        self, monkeypatch: pytest.MonkeyPatch, meanwhile: Callable[[], None]
    ) -> BackupSet:
        """Back both up; after the first copy something happens."""
        copied: list[Path] = []

        def copy_and_go_on(database: Path, target: Path) -> None:
            for store in self.stores:  # Only what was synced is acknowledged, and in a copy.
                store.database.flush_wal(True)
            copy_database(database, target)
            copied.append(database)
            if len(copied) == 1:
                meanwhile()

        monkeypatch.setattr("anel.backup.taking.local.copy_database", copy_and_go_on)
        backup(str(self.folder), None, str(self.folder / "to"), as_json=True)
        for store in self.stores:
            store.close()
        return BackupSet(self.folder / "to")


def test_rows_that_move_between_nodes_meanwhile_are_in_the_backup(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ring = TwoNodes(tmp_path)
    row = put(PLAIN, b"k", b"v", 1)
    ring.stores[1].apply(row)

    def move() -> None:
        ring.stores[0].apply(row)
        ring.enter(3)
        ring.stores[1].remove(PLAIN.id, 0, LEAVES - 1)

    found = ring.back_up(monkeypatch, move)
    assert values(found, PLAIN) == [b"v"]
    found.close()


def test_a_table_emptied_meanwhile_has_no_gap(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ring = TwoNodes(tmp_path)
    one_copy = Schema().create_keyspace("shop", KeyspaceDefinition(simple(1)), STAMP)
    one_copy = one_copy.create_table("shop", "plain", TableDefinition(KEY), STAMP)

    def know(known: Schema) -> None:
        for store in ring.stores:
            store.put_meta(SCHEMA, encode_schema(known))

    know(one_copy)
    found = ring.back_up(monkeypatch, lambda: know(one_copy.truncated(PLAIN, 5)))
    assert found.gap(found.tables()[0]) == ""
    found.close()


def test_rows_deleted_before_stay_deleted_though_a_purge_passes_meanwhile(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ring = TwoNodes(tmp_path)
    for store in ring.stores:
        store.apply(put(PLAIN, b"k", b"v", 1))
    deletion = encode_deletion(Deletion(2, 2))
    tombstone = encode(2, prefix(PLAIN, b"k"), [(PARTITION_DELETION, deletion)])
    ring.stores[1].apply(tombstone)  # The other has yet to hear of it.

    def purge() -> None:
        ring.stores[0].apply(tombstone)
        for store in ring.stores:
            while store.purge({PLAIN.id: None}, 10).go_on(1 << 62):
                pass
        ring.purge(10, Phase.DROPPED)

    found = ring.back_up(monkeypatch, purge)
    assert values(found, PLAIN) == []
    found.close()
