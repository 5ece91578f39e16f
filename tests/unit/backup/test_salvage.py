"""`anel salvage` on real stores: which of them it reads, what it says, and what it refuses."""

import errno
import math
import shutil
from contextlib import closing
from itertools import count
from pathlib import Path
from random import Random

import msgspec
import pytest

from anel.backup.losses import note_loss
from anel.backup.reading.backup_set import BackupSet
from anel.backup.salvaging import copying
from anel.backup.twin import twin_nodes
from anel.cli.backup.backup import backup
from anel.cli.backup.salvage import SalvageOptions, run, salvage
from anel.data import row
from anel.data.mutation import (
    PARTITION_DELETION,
    ROW,
    STATIC,
    Deletion,
    encode_deletion,
    one_row,
)
from anel.data.replication import simple
from anel.data.schema.built_in import with_own_tables
from anel.data.schema.schema import AWS, encode
from anel.data.schema.schema_state import TableDefinition
from anel.doors.kit.backups.rows import key_of, living, partition_of
from anel.errors import CommandFailed, CorruptData
from anel.files.rows import cells_of
from anel.programs.transactions import steps
from anel.programs.transactions.locks import Attempt, Lock, lock_in, locked
from anel.repair import batch_log, hint_store, purging
from anel.ring.ring_view import encode as encode_view
from anel.runtime.identity import inherit
from anel.storage import folder as store_folder
from anel.storage.layout.file_names import REPORT
from anel.storage.rocks_files.parity import STRIPE_BYTES, update_parity
from tests.kit.nodes import node_id, view_of
from tests.kit.systems import crash_image
from tests.unit.backup.test_backup_set import (
    KEY,
    MEMBERS,
    PLAIN,
    SERIAL,
    applied,
    entry,
    prefix,
    put,
    schema,
    value,
)
from tests.unit.storage.rows import open_store

ROWS = {b"k%d" % number: Random(number).randbytes(200) for number in range(300)}


class Node:
    """The folder of a stopped node. Each `write` makes one table of rows."""

    def __init__(self, top, number=0, members=1):
        self.home = top / f"home{number}"
        self.live = self.home / "store/live"
        self.ring = [(b"schema", encode(schema())), (b"ring", encode_view(view_of(members)))]
        inherit(self.home, node_id(number), 1, "c")
        self.write(*(put(PLAIN, *each, 10) for each in ROWS.items()), metas=self.ring)

    def write(self, *mutations, metas=()):
        with closing(open_store(self.live.parent)) as store:
            store.put_metas(metas)
            for mutation in mutations:
                store.apply(mutation)

    def crash_after(self, *mutations):
        with closing(open_store(self.live.parent)) as store:
            for mutation in mutations:
                store.apply(mutation)
            store.when_durable(lambda: None, forced=True)
            image = crash_image(self.live, self.home / "image")
        shutil.rmtree(self.live)
        image.rename(self.live)

    def set_aside(self, *, is_refilled=False):
        (self.live / "DAMAGED").write_text("Corruption\n")
        with closing(open_store(self.live.parent)) as store:
            store.put_metas(self.ring)
            if is_refilled:
                store.recovered()

    def flip(self, content, mask=1):
        for file in sorted(self.live.glob("db/*")):
            if (at := file.read_bytes().find(content[50:80])) >= 0:
                flip(file, at, mask)

    def salvage(self, **options):
        return run(SalvageOptions(str(self.home), **options))

    def rows(self):
        self.write()  # A node would set a damaged store aside now.
        shutil.rmtree(to := self.home / "look", ignore_errors=True)
        backup(str(self.home), None, str(to), as_json=True)
        return read(to)[0]


def flip(file, at, mask=1):
    data = bytearray(file.read_bytes())
    data[at] ^= mask
    file.write_bytes(data)


def read(folder, table=PLAIN):
    """Return a backup's rows and its losses."""
    with closing(BackupSet(folder)) as found:
        rows = living(table, found.records(table), 0)
        values = {key_of(partition_of(key)): cells_of(raw, 0)[b"v"] for key, raw in rows}
        return values, [": ".join(loss) for loss in found.losses]


def lines(answer):
    return ["{outcome}: {what}".format(**loss) for loss in answer["losses"]]


def files_in(folder):
    return {it.relative_to(folder): it.read_bytes() for it in folder.rglob("*") if it.is_file()}


def fresh(seed):
    return Random(f"new {seed}").randbytes(200)


@pytest.fixture
def node(tmp_path):
    return Node(tmp_path)


@pytest.fixture
def ring(tmp_path):
    return [Node(tmp_path, number, 3) for number in range(3)]


def together(nodes, table=PLAIN, **options):
    """Salvage each machine by itself, and read the results as a restore does."""
    shutil.rmtree(results := nodes[0].home.parent / "results", ignore_errors=True)
    for each in nodes:
        assert not each.salvage(to=results / each.home.name, **options)["is_final"]
    return read(results, table)


def test_a_bad_block_costs_its_rows_which_are_counted_and_the_original_stays(node, capsys):
    node.flip(ROWS[b"k5"])
    original = files_in(node.live)
    assert salvage(SalvageOptions(str(node.home)), as_json=False) == 3
    shown, left = capsys.readouterr().out, node.rows()
    assert left.items() < ROWS.items()
    assert len(left) > 280
    line = f"lost: rows of table shop.plain, named or not: at most {300 - len(left)}\n"
    assert line in shown
    assert (node.live / REPORT).read_text() == line
    assert files_in(node.live.with_name("damaged-1")) == original


@pytest.mark.parametrize(
    ("places", "in_parity", "is_whole"),
    [
        ([0, STRIPE_BYTES - 1], [], True),
        ([-1], [], True),
        ([], [-1], True),
        ([0, STRIPE_BYTES], [], False),
        ([0], [9], False),
    ],
)
def test_sound_parity_rebuilds_one_stripe_of_a_table(node, places, in_parity, is_whole):
    update_parity(node.live, math.inf, lambda: True)
    table = max(node.live.glob("db/*.sst"), key=lambda it: it.stat().st_size)
    for at in places:
        flip(table, at, 0xFF)
    for at in in_parity:
        flip(node.live / "parity" / table.stem, at)
    original = files_in(node.live)
    answer = node.salvage()
    assert (answer["is_whole"], answer["is_installed"]) == (is_whole, bool(places))
    assert files_in(Path(answer.get("set_aside", node.live))) == original
    assert node.rows() == ROWS if is_whole else node.rows().items() < ROWS.items()


def test_an_unreadable_table_does_not_keep_older_ones_from_their_parity(
    node, monkeypatch, caplog
):
    *older, newest = sorted(node.live.glob("db/*.sst"))

    def open_file(path, *given, sound=Path.open, **options):
        if path == newest:
            raise OSError(errno.EIO, "Input/output error")
        return sound(path, *given, **options)

    monkeypatch.setattr(Path, "open", open_file)
    update_parity(node.live, math.inf, lambda: True)
    assert newest.name in caplog.text
    assert (node.live / "parity" / older[0].stem).stat().st_size > STRIPE_BYTES
    assert update_parity(node.live, math.inf, lambda: False)


def test_rows_beyond_those_that_are_named_stay_lost_and_are_counted(node, monkeypatch):
    monkeypatch.setattr(copying, "_NAMED_ROWS_MAX", 2)
    node.write(*(put(PLAIN, b"k%d" % at, fresh(at), 20) for at in range(9)))
    node.flip(fresh(1))
    assert lines(node.salvage())[2:] == [
        "lost: more rows of shop.plain than this list names",
        "lost: rows of table shop.plain, named or not: at most 9",
    ]
    assert node.rows() == dict(list(ROWS.items())[9:])


def test_an_entry_brings_back_no_part_of_a_lost_row_that_was_not_named(ring, monkeypatch):
    monkeypatch.setattr(copying, "_NAMED_ROWS_MAX", 0)
    for each in ring:
        each.write(put(SERIAL, b"k", b"first", 1), metas=[MEMBERS, entry(1, 1, b"a part")])
        each.write(put(SERIAL, b"k", fresh(0), 2))
        each.flip(fresh(0))
    rows, report = together(ring, SERIAL)
    assert not rows
    assert "lost: row (0x6b) of table shop.serial" in report


@pytest.mark.parametrize(("log", "words"), [(hint_store, "only hints"), (batch_log, "batches")])
def test_lost_hints_and_logged_batches_are_reported(ring, log, words):
    ring[0].write(metas=[(log.PREFIX + bytes(24), fresh(0))])
    ring[0].flip(fresh(0))
    rows, (line,) = together(ring)
    assert rows == ROWS
    assert words in line


@pytest.mark.parametrize("field", [b"{", b'"node_id": "', b'"taken_at": "'])
def test_a_copy_with_a_bad_manifest_is_passed_over_or_salvaged(ring, tmp_path, field):
    (tmp_path / "alone").mkdir()
    alone = Node(tmp_path / "alone")
    for nodes, to in ((ring, tmp_path / "three"), ([alone], tmp_path / "one")):
        for each in nodes:
            backup(str(each.home), None, str(to), as_json=True)
        manifest = to / "home0/manifest.json"
        manifest.write_bytes(manifest.read_bytes().replace(field, field + b"?"))
    assert read(tmp_path / "three") == (ROWS, [])
    assert alone.salvage(source=tmp_path / "three", to=tmp_path / "two")["is_whole"]
    with pytest.raises(CommandFailed, match=r"manifest\.json is damaged.*anel salvage --from"):
        read(tmp_path / "one")
    alone.salvage(source=tmp_path / "one", to=tmp_path / "saved", accept_older=True)
    assert read(tmp_path / "saved")[0] == ROWS


def test_a_sound_store_is_left_alone_and_a_running_one_is_refused(node):
    before = files_in(node.home)
    assert salvage(SalvageOptions(str(node.home)), as_json=False) == 0
    assert files_in(node.home) == before
    with (
        closing(open_store(node.live.parent)),
        pytest.raises(CommandFailed, match="stop it first"),
    ):
        node.salvage()


@pytest.mark.parametrize("harm", ["block", "file"])
def test_neither_an_older_value_nor_a_deleted_row_comes_back(node, harm):
    deletion = encode_deletion(Deletion(20, 20))
    node.write(
        put(PLAIN, b"k1", fresh(1), 20),
        one_row(20, prefix(PLAIN, b"k2"), PARTITION_DELETION, deletion),
    )
    if harm == "block":
        node.flip(fresh(1))
    else:
        next(
            it for it in node.live.glob("db/*.sst") if fresh(1)[50:80] in it.read_bytes()
        ).unlink()
    assert "lost: row (0x6b31) of table shop.plain" in lines(node.salvage())
    assert node.rows() == {key: ROWS[key] for key in ROWS.keys() - {b"k1", b"k2"}}


@pytest.mark.parametrize("was_opened", [False, True])
def test_a_flipped_bit_in_the_commit_log_is_corrected(node, was_opened):
    node.crash_after(*(put(PLAIN, b"k%d" % at, fresh(at), 20) for at in range(3)))
    node.flip(fresh(1))
    if was_opened:
        node.write()
    assert node.salvage()["is_whole"]
    assert node.rows() == ROWS | {b"k%d" % at: fresh(at) for at in range(3)}


@pytest.mark.parametrize("was_opened", [False, True])
def test_a_break_in_the_commit_log_undoes_all_after_it_only_if_accepted(node, was_opened):
    node.crash_after(*(put(PLAIN, b"k%d" % at, fresh(at), 20) for at in range(3)))
    node.flip(fresh(1), mask=3)
    if was_opened:
        node.write()
    before = files_in(node.home)
    with pytest.raises(CommandFailed, match="--accept-older"):
        node.salvage()
    assert files_in(node.home) == before
    report = lines(node.salvage(accept_older=True))
    assert "older: row (0x6b32) of table shop.plain" in report
    assert "older: the schema and the roles; check for rights that were revoked" in report
    assert node.rows() == ROWS | {b"k0": fresh(0)}


def test_a_manifest_survives_one_flipped_bit_and_is_refused_with_two(node):
    (manifest,) = node.live.glob("db/MANIFEST-*")
    flip(manifest, 100, mask=3)
    with pytest.raises(CommandFailed, match=r"the manifest of .* is damaged"):
        node.salvage()
    flip(manifest, 100, mask=2)
    assert node.salvage()["is_installed"]
    assert node.rows() == ROWS


def test_a_lost_schema_comes_from_a_backup_and_lost_roles_do_not(node, tmp_path):
    node.write(metas=[(b"roles", b"\x90")])
    backup(str(node.home), None, str(tmp_path / "old"), as_json=True)
    for file in node.live.glob("db/*.sst"):
        if b"default" not in file.read_bytes()[-2000:]:
            file.unlink()
    with pytest.raises(CommandFailed, match="--schema-from"):
        node.salvage()
    # The backup links the store's tables, and Wine removes no link to a file that is open.
    old = shutil.copytree(tmp_path / "old", tmp_path / "copy")
    options = {"schema_from": str(old), "accept_older": True}
    with pytest.raises(CommandFailed, match="has lost its schema: add --to"):
        node.salvage(**options)
    report = lines(node.salvage(to=tmp_path / "saved", **options))
    assert "lost: all roles, with their rights and access keys" in report
    assert read(tmp_path / "saved")[0] == ROWS


def test_a_built_in_table_without_a_check_is_refused(node):
    known = with_own_tables(schema(), AWS, {"novel": TableDefinition(KEY)}, simple(1), 1)
    node.write(
        put(known.table(AWS, "novel"), b"k", fresh(0), 20), metas=[(b"schema", encode(known))]
    )
    node.flip(fresh(0))
    with pytest.raises(CommandFailed, match=r"has hit anel_aws\.novel"):
        node.salvage()


def test_a_store_from_before_an_accepted_loss_is_older_and_the_present_one_is_kept(node):
    node.set_aside(is_refilled=True)
    node.write(put(PLAIN, b"since", b"v", 20))
    answer = node.salvage()  # There is no losses.txt, as in some folders of format 2.
    assert answer["not_read"] == [str(node.live.with_name("damaged-1"))]
    assert not answer["is_whole"]
    assert "add --store damaged-1 --accept-older" in lines(answer)[0]
    with pytest.raises(CommandFailed, match="--accept-older"):
        node.salvage(store="damaged-1")
    present = files_in(node.live)
    assert (
        files_in(Path(node.salvage(store="damaged-1", accept_older=True)["set_aside"]))
        == present
    )
    assert node.rows() == ROWS


def test_an_earlier_store_does_not_pass_for_one_that_was_moved_away(node):
    node.set_aside(is_refilled=True)
    node.set_aside()
    shutil.rmtree(node.live.with_name("damaged-2"))
    with pytest.raises(CommandFailed, match="--accept-older"):
        node.salvage()


@pytest.mark.parametrize("was_set_aside", [False, True])
def test_a_crash_at_any_step_of_the_installation_does_no_harm(
    tmp_path, monkeypatch, was_set_aside
):
    """Each sync of a folder leaves an image of the node, as a crash there would."""
    node, numbers = Node(tmp_path), count()
    node.flip(ROWS[b"k5"])
    if was_set_aside:
        node.set_aside()
    images = []

    def keep_image(_):
        images.append(shutil.copytree(node.home, tmp_path / str(next(numbers)), symlinks=True))

    with monkeypatch.context() as patched:
        patched.setattr(store_folder, "sync_folder", keep_image)
        node.salvage()
    expected = node.rows()
    assert sum((image / "store/next").exists() for image in images) >= 2
    for image in images:
        shutil.rmtree(node.home)
        image.rename(node.home)
        node.write()
        node.salvage()
        assert node.rows() == expected


@pytest.mark.parametrize("is_record_lost", [False, True])
def test_a_transaction_is_finished_or_else_named(node, is_record_lost):
    home, place = prefix(SERIAL, b"home"), prefix(SERIAL, b"k")
    attempt = Attempt(1, fresh(0), 1, 0, home)
    lock = Lock(attempt, 30, [(ROW, value(b"committed", 30))])
    status = steps.Status(attempt, steps.State.COMMITTED, {place: 30})
    record = row.encode([row.cell(steps.RECORD, msgspec.msgpack.encode(status), 31)])
    node.write(one_row(31, home, STATIC, record))
    node.flip(fresh(0) if is_record_lost else ROWS[b"k5"])
    node.write(one_row(30, place, *locked(lock, 0)))
    named = (
        "older: partition (0x6b) of table shop.serial, where a transaction was being committed"
    )
    assert (named in lines(node.salvage(accept_older=True))) == is_record_lost
    with closing(open_store(node.live.parent)) as store:
        assert lock_in(store.get(place + STATIC)) is None
        assert (store.get(place + ROW) is None) == is_record_lost


def test_a_member_of_a_ring_gets_no_store_and_its_result_starts_no_twin(ring, tmp_path):
    with pytest.raises(CommandFailed, match="must not rejoin"):
        ring[0].salvage()
    together(ring)
    with closing(BackupSet(tmp_path / "results")) as found, pytest.raises(CommandFailed):
        twin_nodes(found, bytes(16))


@pytest.mark.parametrize("places", [(0, 100, 299), (100, 100, 200)])
def test_a_ring_loses_no_row_of_which_a_current_copy_is_left(ring, places):
    keys = sorted(ROWS, key=lambda key: prefix(PLAIN, key))
    for each, place in zip(ring, places, strict=True):
        each.flip(ROWS[keys[place]])
        each.set_aside()
    assert together(ring) == (ROWS, [])


def test_a_row_that_only_a_lagging_copy_has_is_named_as_older(ring):
    for each in ring[:2]:
        each.write(put(PLAIN, b"k1", fresh(1), 20))
        each.flip(fresh(1))
    rows, report = together(ring)
    assert rows == ROWS
    assert "older: row (0x6b31) of table shop.plain" in report


def test_a_row_that_all_copies_have_lost_is_named(ring):
    for each in ring:
        each.write(put(PLAIN, b"k1", fresh(1), 20))
        each.flip(fresh(1))
    rows, report = together(ring)
    assert ROWS.keys() - rows.keys() == {b"k1"}
    assert "lost: row (0x6b31) of table shop.plain" in report


def test_an_entry_counts_although_the_only_copy_that_applied_it_has_lost_the_row(ring):
    ring[0].write(metas=[MEMBERS, applied(1), entry(1, 1, b"chosen")])
    ring[0].write(put(SERIAL, b"k", b"chosen", 41), put(SERIAL, b"beside", fresh(0), 1))
    ring[0].flip(fresh(0))
    ring[1].set_aside()  # It has acknowledged the entry during its refill.
    ring[1].write(metas=[MEMBERS, applied(0), entry(1, 1, b"chosen")])
    assert together(ring, SERIAL) == ({b"k": b"chosen"}, [])


def test_a_store_that_is_being_refilled_does_not_count(ring):
    ring[1].set_aside()
    shutil.rmtree(ring[1].live.with_name("damaged-1"))
    assert any(line.startswith("older: any data") for line in together(ring[:2])[1])


def test_an_ordinary_backup_does_not_count_among_salvaged_copies(ring, tmp_path):
    together(ring[:1])
    backup(str(ring[1].home), None, str(tmp_path / "results/earlier"), as_json=True)
    assert any("its copy is a backup" in line for line in read(tmp_path / "results")[1])


def test_stores_that_are_being_refilled_do_not_vouch_for_the_roles(ring):
    for each in ring[:2]:
        each.write(metas=[(b"roles", fresh(0))])
        each.flip(fresh(0))
        each.set_aside()
    assert any("rights that were revoked" in line for line in together(ring)[1])


def test_an_unusable_later_store_does_not_cost_the_earlier_one(ring):
    ring[0].set_aside()
    ring[0].write(metas=[(b"schema", None)])
    rows, report = together(ring[:1])
    assert rows == ROWS
    assert any("a later store of the node cannot be read" in line for line in report)


def test_a_recorded_loss_keeps_the_result_from_being_whole(node, tmp_path):
    note_loss(node.home, "a loss was accepted", 0)
    assert salvage(SalvageOptions(str(node.home)), as_json=False) == 3
    assert not node.salvage(to=tmp_path / "saved")["is_whole"]
    assert not node.salvage(source=tmp_path / "saved", to=tmp_path / "again")["is_whole"]


def test_a_copy_that_missed_a_purge_is_used_only_if_accepted_and_needed(ring):
    ring[0].write(put(PLAIN, b"deleted", b"v", 20))
    purged = purging._STATE.pack(purging.FORMAT, 30, 0, 0, 0, 30, 30)
    for each in ring[1:]:
        each.write(metas=[(purging.META, purged)])
    assert together(ring, accept_older=True) == (ROWS, [])
    assert together(ring[:2])[0] == ROWS
    rows, report = together(ring[:2], accept_older=True)
    assert b"deleted" in rows
    assert any("has missed a purge" in line for line in report)


@pytest.mark.parametrize("harm", ["block", "file"])
def test_a_restore_passes_over_one_damaged_copy_and_a_salvage_over_more(ring, tmp_path, harm):
    for each in ring:
        backup(str(each.home), None, str(tmp_path / "backup"), as_json=True)
    if harm == "block":
        ring[0].flip(ROWS[b"k5"])  # The backup shares the file.
    else:
        max(tmp_path.glob("backup/home0/db/*.sst"), key=lambda it: it.stat().st_size).unlink()
    assert read(tmp_path / "backup") == (ROWS, [])
    ring[1].flip(ROWS[b"k6"])
    with pytest.raises(CorruptData, match="anel salvage --from"):
        read(tmp_path / "backup")
    assert ring[0].salvage(source=tmp_path / "backup", to=tmp_path / "saved")["is_whole"]
    assert read(tmp_path / "saved") == (ROWS, [])


def test_a_node_that_died_while_it_made_its_next_store_has_served_from_no_other(tmp_path):
    node = Node(tmp_path)
    aside = node.live.rename(node.live.with_name("damaged-1"))
    node.live.mkdir()
    node.live.with_name("CREATING").write_text(f"Corruption; set aside in {aside}")
    assert node.salvage()["is_whole"]
    assert node.rows() == ROWS
