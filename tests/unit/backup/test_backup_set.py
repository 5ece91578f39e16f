"""A backup read as one: what each copy adds, and what may be missing."""

import json
import shutil
from collections.abc import Sequence
from contextlib import closing
from functools import partial
from pathlib import Path

import msgspec
import pytest

from anel.backup.reading.backup_set import BackupSet
from anel.backup.reading.selection import OneTable
from anel.backup.taking.local import copy_folders
from anel.cli.backup.backup import backup
from anel.cli.failures import CommandFailed
from anel.data import row
from anel.data.mutation import ROW, STATIC, TABLE_SIZE, one_row, prefix_of
from anel.data.replication import simple
from anel.data.schema.keyspace import Table
from anel.data.schema.schema import Schema, Stamp, encode
from anel.data.schema.schema_state import Column, KeyspaceDefinition, TableDefinition
from anel.data.token import murmur3_token
from anel.metadata.schema import META as SCHEMA
from anel.paxos.acceptor_state import AcceptorState, pack_state
from anel.paxos.ballot import Ballot, ballot_at
from anel.paxos.state_store import STATE
from anel.paxos.value import Change, pack_value
from anel.programs.transactions import steps
from anel.programs.transactions.locks import Attempt, Lock, locked
from anel.raft.groups import RECORD
from anel.raft.log import GROUP
from anel.raft.messages import ENTRY, pack_item
from anel.raft.ranges.ownership import RangeOwnership, group_of
from anel.repair.hint_store import FORMAT, PREFIX
from anel.ring.next_members import left
from anel.ring.ring import META as RING
from anel.ring.ring_view import Placed, in_order
from anel.ring.ring_view import encode as encode_view
from tests.kit.nodes import node_id, view_of
from tests.unit.storage.rows import open_store

STAMP = Stamp(5, bytes(16))
KEY = (Column("k", "blob", "partition"),)


def schema() -> Schema:
    made = Schema().create_keyspace("shop", KeyspaceDefinition(simple(3)), STAMP)
    made = made.create_table("shop", "plain", TableDefinition(KEY), STAMP)
    return made.create_table("shop", "serial", TableDefinition(KEY, serial=True), STAMP)


def tables(known: Schema) -> tuple[Table, Table]:
    keyspace = known.keyspace("shop")
    assert keyspace is not None
    return keyspace.tables[0], keyspace.tables[1]


PLAIN, SERIAL = tables(schema())


def prefix(table: Table, key: bytes) -> bytes:
    return prefix_of(table.id, murmur3_token(key), key)


def value(text: bytes, timestamp: int) -> bytes:
    return row.encode([row.cell(b"v", text, timestamp)])


def put(table: Table, key: bytes, text: bytes, timestamp: int) -> bytes:
    return one_row(timestamp, prefix(table, key), ROW, value(text, timestamp))


class Kept:
    """What one node has on disk."""

    def __init__(
        self,
        mutations: Sequence[bytes] = (),
        metas: Sequence[tuple[bytes, bytes]] = (),
        known: Schema | None = None,
    ) -> None:
        self.mutations = mutations
        self.metas = metas
        self.known = known or schema()


def made(folder: Path, *nodes: Kept) -> BackupSet:
    """Write the nodes' stores, back them up, and open that."""
    for number, kept in enumerate(nodes):
        home = folder / f"home{number}"
        store = open_store(home / "store")
        store.put_meta(SCHEMA, encode(kept.known))
        store.put_meta(RING, encode_view(view_of(3)))
        store.put_metas(kept.metas)
        for mutation in kept.mutations:
            store.apply(mutation)
        store.close()
        identity = {"cluster_name": "c", "node_id": node_id(number).hex()}
        (home / "node.json").write_text(json.dumps(identity))
        backup(str(home), None, str(folder / "backup"), as_json=True)
    return BackupSet(folder / "backup")


def values(found: BackupSet, table: Table) -> list[bytes]:
    return sorted(entry.value for _, raw in found.records(table) for entry in row.decode(raw))


def test_records_of_all_copies_are_merged_and_it_goes_on_after_a_key(tmp_path: Path) -> None:
    found = made(
        tmp_path,
        Kept([put(PLAIN, b"a", b"old", 1), put(PLAIN, b"b", b"b", 1)]),
        Kept([put(PLAIN, b"a", b"new", 2), put(PLAIN, b"c", b"c", 1)]),
    )
    assert values(found, PLAIN) == [b"b", b"c", b"new"]
    keys = [key for key, _ in found.records(PLAIN)]
    assert keys == sorted(keys)
    assert [key for key, _ in found.records(PLAIN, keys[0])] == keys[1:]
    found.close()


def state(accepted: Ballot, committed: Ballot, text: bytes) -> tuple[bytes, bytes]:
    change = Change(accepted, [(ROW, value(text, 50))])
    kept = AcceptorState(accepted=accepted, accepted_value=pack_value([change]))
    kept.committed = committed
    packed = pack_state(kept)
    assert packed is not None
    return STATE + prefix(SERIAL, b"k"), packed


FIRST, SECOND = (ballot_at(time_us, node_id(0)) for time_us in (1_000, 2_000))


@pytest.mark.parametrize(
    ("committed", "expected"), [(bytes(24), [b"accepted"]), (SECOND, [b"before"])]
)
def test_an_accepted_value_counts_unless_a_later_one_was_chosen(
    tmp_path: Path, committed: Ballot, expected: list[bytes]
) -> None:
    done = AcceptorState(committed=committed, promised=SECOND)
    packed = pack_state(done)
    assert packed is not None
    before = put(SERIAL, b"k", b"before", 40)
    found = made(
        tmp_path,
        Kept([before], [state(FIRST, bytes(24), b"accepted")]),
        Kept([before], [(STATE + prefix(SERIAL, b"k"), packed)]),
    )
    assert values(found, SERIAL) == expected
    found.close()


@pytest.mark.parametrize("is_fenced", [False, True])
def test_copies_that_were_fenced_for_a_truncation_count_as_empty(tmp_path, is_fenced):
    fence = b"fence/" + PLAIN.id + b"id", (4).to_bytes(8) + (9).to_bytes(8)
    behind = Kept([put(PLAIN, b"a", b"old", 1)], [fence] * is_fenced)
    found = made(tmp_path, behind, behind, Kept(known=schema().truncated(PLAIN, 5)))
    table = found.tables()[0]
    assert (values(found, table), not found.gap(table)) == ([], is_fenced)
    found.close()


def test_hints_are_told_and_those_of_before_a_truncation_are_not(tmp_path: Path) -> None:
    emptied = schema().truncated(PLAIN, 5)
    hints = [
        (
            PREFIX + node_id(2) + bytes(16) + bytes((k,)),
            bytes((FORMAT,)) + put(PLAIN, b"h", b"v", k),
        )
        for k in (4, 6)
    ]
    found = made(tmp_path, Kept([put(PLAIN, b"a", b"old", 1)]), Kept((), hints, emptied))
    assert [len(records) for _, records in found.waiting()] == [1]
    assert values(found, found.tables()[0]) == []  # The first copy was made before.
    found.close()


def test_a_quorum_of_copies_is_enough_and_less_is_told(tmp_path: Path) -> None:
    found = made(tmp_path, Kept(), Kept())
    assert found.gap(PLAIN) == ""
    found.close()
    shutil.rmtree(tmp_path / "backup" / "home0")
    found = BackupSet(tmp_path / "backup")
    assert node_id(2).hex()[:8] in found.gap(PLAIN)
    found.close()


def test_copies_are_counted_and_made_again_as_the_ring_had_them_last(tmp_path: Path) -> None:
    # ALTER KEYSPACE is the ring's matter: the schema goes on to say three copies.
    view = msgspec.structs.replace(view_of(3), epoch=3, placed=(Placed("shop", 0, simple(1)),))
    found = made(tmp_path, Kept(), Kept((), [(RING, encode_view(view))]))
    keyspace = found.schema.keyspace("shop")
    assert keyspace is not None
    assert keyspace.replication == simple(1)
    assert node_id(2).hex()[:8] in found.gap(PLAIN)
    found.close()


def test_rows_that_moved_while_it_was_made_may_be_missing(tmp_path: Path) -> None:
    # The last node left, and was copied when it had given away what the first ones lack.
    before = msgspec.structs.replace(view_of(3), placed=(Placed("shop", 0, simple(1)),))
    members = left(before.members, node_id(2))
    after = msgspec.structs.replace(before, epoch=3, members=in_order(members))
    early, late = [(RING, encode_view(before))], [(RING, encode_view(after))]
    found = made(tmp_path / "torn", Kept((), early), Kept((), early), Kept((), late))
    assert found.gap(PLAIN)
    found.close()
    found = made(tmp_path / "whole", Kept((), late), Kept((), late), Kept((), early))
    assert found.gap(PLAIN) == ""
    found.close()


def test_what_is_no_whole_backup_is_refused(tmp_path: Path) -> None:
    with pytest.raises(CommandFailed, match="there is no backup"):
        BackupSet(tmp_path)
    made(tmp_path, Kept([put(PLAIN, b"a", b"v", 1)])).close()
    table = next(iter(sorted((tmp_path / "backup" / "home0" / "db").glob("*.sst"))))
    table.unlink()
    with pytest.raises(CommandFailed, match="is incomplete"):
        BackupSet(tmp_path / "backup")


def test_a_reader_that_was_interrupted_in_rewriting_the_config_does_no_harm(tmp_path) -> None:
    made(tmp_path, Kept([put(PLAIN, b"a", b"v", 1)])).close()
    (tmp_path / "backup/home0/db/rocksdict-config.json").write_text("")
    with closing(BackupSet(tmp_path / "backup")) as found:
        assert values(found, PLAIN) == [b"v"]


THREE = group_of([node_id(number) for number in range(3)], (0, 0, 0))
ID = THREE.id.to_bytes(8, "big")
MEMBERS = (RECORD + ID, msgspec.msgpack.encode(THREE))


def log_state(name: bytes, data: bytes) -> tuple[bytes, bytes]:
    return GROUP + ID + name, data


def entry(index: int, term: int, text: bytes) -> tuple[bytes, bytes]:
    item = pack_item(((index, 1), b"", prefix(SERIAL, b"k"), [(ROW, value(text, 40 + index))]))
    return log_state(b"e" + index.to_bytes(8, "big"), ENTRY.pack(term, 40 + index) + item)


def applied(index: int) -> tuple[bytes, bytes]:
    return log_state(b"s", b"".join(part.to_bytes(8, "big") for part in (index, 0, 0, 0)))


def test_what_a_group_chose_counts_before_it_is_in_the_rows(tmp_path: Path) -> None:
    before = put(SERIAL, b"k", b"before", 40)
    deposed = [entry(1, 1, b"one"), entry(2, 1, b"never chosen"), entry(3, 1, b"nor this")]
    found = made(
        tmp_path,
        Kept([before], [MEMBERS, applied(1), *deposed]),
        Kept([before], [MEMBERS, applied(0), entry(1, 1, b"one"), entry(2, 2, b"chosen")]),
    )
    assert values(found, SERIAL) == [b"chosen"]
    found.close()


def test_the_log_of_a_group_that_ended_does_not_count(tmp_path: Path) -> None:
    before = put(SERIAL, b"k", b"before", 40)
    found = made(
        tmp_path, Kept([before], [MEMBERS, applied(0), entry(1, 1, b"late")]), Kept([before])
    )
    assert values(found, SERIAL) == [b"before"]
    found.close()


@pytest.mark.parametrize(("opened_again", "expected"), [(5, b"chosen"), (20, b"before")])
def test_a_minoritys_log_counts_while_no_other_group_has_opened_its_ranges(
    tmp_path, opened_again, expected
):
    """A dead member may have chosen the entry with it, before the third heard of the group."""

    def owned(stamp):
        return msgspec.msgpack.encode(RangeOwnership(((0, 9, stamp),)))

    other = group_of([node_id(1)], (0,))
    other_id = other.id.to_bytes(8, "big")
    before = put(SERIAL, b"k", b"before", 40)
    found = made(
        tmp_path,
        Kept([before], [MEMBERS, log_state(b"o", owned(10)), entry(1, 1, b"chosen")]),
        Kept(
            [before],
            [
                (RECORD + other_id, msgspec.msgpack.encode(other)),
                (GROUP + other_id + b"o", owned(opened_again)),
            ],
        ),
    )
    assert values(found, SERIAL) == [expected]
    found.close()


@pytest.mark.parametrize(
    ("state", "stamp", "has_writes", "expected"),
    [
        (steps.State.COMMITTED, 50, False, b"intent"),
        (steps.State.COMMITTED, 50, True, b"computed"),
        (steps.State.COMMITTED, 49, False, b"before"),  # The lock of a delayed LOCK.
        (steps.State.ABORTED, None, False, b"before"),
        (None, None, False, b"before"),
    ],
)
def test_the_writes_of_a_lock_count_if_its_record_has_committed_it(
    tmp_path, state, stamp, has_writes, expected
):
    own, home = prefix(SERIAL, b"k"), prefix(SERIAL, b"record")
    attempt = Attempt(1, bytes(16), 1, 1, home)
    lock = Lock(attempt, 50, [] if has_writes else [(ROW, value(b"intent", 50))])
    writes = {own: steps.encode_writes([(ROW, value(b"computed", 30))])} if has_writes else {}
    record = []
    if state is not None:
        status = steps.Status(attempt, state, {own: stamp} if stamp else {}, writes=writes)
        cell = row.cell(steps.RECORD, msgspec.msgpack.encode(status), 60)
        record = [one_row(60, home, STATIC, row.encode([cell]))]
    locking = [put(SERIAL, b"k", b"before", 40), one_row(50, own, *locked(lock, 0))]
    found = made(tmp_path, Kept(locking), Kept(record))
    key = own[TABLE_SIZE:]
    for start in (b"", key + STATIC):  # A restore may be resumed behind the lock.
        raw = dict(found.records(SERIAL, start))[key + ROW]
        assert [each.value for each in row.decode(raw)] == [expected]
    found.close()


def test_copies_that_were_made_one_by_one_are_not_one_instant(tmp_path, capsys):
    found = made(tmp_path, Kept(), Kept())
    assert not found.is_instant
    found.close()
    backup(str(tmp_path / "home0"), None, None, as_json=False)
    assert "this backup is not one instant" in capsys.readouterr().out
    (copy,) = (tmp_path / "home0" / "backups").glob("*/*")
    assert copy.name == f"home0-{node_id(0).hex()[:8]}"  # Another machine's has another name.


def test_of_two_backups_into_one_folder_the_first_succeeds(tmp_path, monkeypatch):
    made(tmp_path, Kept()).close()
    command = partial(backup, str(tmp_path / "home0"), None, str(tmp_path / "to"), as_json=True)

    def overtaken(*given, **named):
        monkeypatch.undo()
        with pytest.raises(CommandFailed, match="already exists"):
            command()
        return copy_folders(*given, **named)

    monkeypatch.setattr("anel.cli.backup.backup.copy_folders", overtaken)
    assert command() == 3  # It is made, but of only one of three nodes.


def test_one_table_is_read_under_another_name(tmp_path):
    with closing(made(tmp_path, Kept([put(PLAIN, b"a", b"1", 1)]))) as found:
        chosen = OneTable(found, "shop.plain", "other.copy")
        (table,) = chosen.tables()
        assert (table.keyspace, table.name) == ("other", "copy")
        assert list(chosen.records(table)) == list(found.records(PLAIN)) != []
