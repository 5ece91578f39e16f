"""A restore that was stopped goes on; what was emptied since begins anew."""

import json
import shutil
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from anel.backup.restoring import preflight
from anel.backup.restoring import restore as library
from anel.backup.restoring.plan import Plan
from anel.cli.backup.restore import RestoreOptions, restore
from anel.cli.backup.restore_link import RestoreLink
from anel.cli.contact import Contact
from anel.cli.failures import CommandFailed
from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import (
    PARTITION_DELETION,
    ROW,
    Deletion,
    encode,
    encode_deletion,
    one_row,
    prefix_of,
)
from anel.data.replication import simple
from anel.data.schema.schema import AWS, Schema
from anel.data.schema.schema_state import KeyspaceDefinition, TableDefinition
from anel.data.token import murmur3_token
from anel.doors.aws.restored import SNS_TOPIC
from anel.doors.aws.sqs.restored import QUEUE
from anel.doors.http.files.restored import FILE
from anel.doors.kafka.restored import TOPIC, TRANSACTIONAL_ID
from anel.doors.kit.backups.objects import Wanted, kinds
from anel.doors.kit.changes.restored import SHARD
from anel.doors.kit.objects.restored import BUCKETS, KEYS
from anel.doors.resp.restored import SomeKeys
from anel.errors import InvalidRequest, Unavailable
from anel.limits import ROW_BYTES_MAX
from anel.repair.hint_store import FORMAT, PREFIX
from anel.storage.summary import after
from anel.testing import cluster
from tests.kit.nodes import node_id
from tests.process.kit.waiting import wait_until
from tests.unit.backup.test_backup_set import KEY, PLAIN, SERIAL, STAMP, Kept, made, prefix, put

ROWS = 1_200


class Ring(Contact):
    """A real ring of one node, which takes `batches_left` batches of rows and is then gone."""

    def __init__(self, local):
        super().__init__(["{}:{}".format(*local.nodes[0].address("http"))], "")
        self._local = local
        self.batches_left = 1 << 30
        self.puts = 0

    def rows(self):
        def count():
            node = self._local.nodes[0].server.node
            tables = (node.schema.table("shop", name) for name in ("plain", "serial"))
            pages = (
                node.store.page(each.id, after(each.id), 9_999, 1 << 30) for each in tables
            )
            return [len(page.records) for page in pages]

        return self._local.call(count)

    def restores(self):
        return self.get("/status")["restores"]

    def interrupt(self, backup, batches_left, **changed):
        self.batches_left = batches_left
        with pytest.raises(Unavailable):
            restore(self, options(backup, **changed), as_json=True)
        self.batches_left = 1 << 30


@pytest.fixture
def ring(monkeypatch):
    send = RestoreLink.put

    def put_until_gone(link, table, records, **part):
        if not ring.batches_left:
            raise Unavailable(ConsistencyLevel.QUORUM, 2, 1)
        ring.batches_left -= 1
        ring.puts += 1
        return send(link, table, records, **part)

    monkeypatch.setattr(RestoreLink, "put", put_until_gone)
    monkeypatch.setattr(library, "_SAVE_MS", -1_000)  # After each batch.
    with cluster(1, store="memory", replication=1) as local:
        ring = Ring(local)
        yield ring


@pytest.fixture
def backup(tmp_path: Path) -> Path:
    rows = [put(PLAIN, b"key%d" % number, b"v", 1) for number in range(ROWS)]
    made(tmp_path, *([Kept([*rows, put(SERIAL, b"s", b"v", 1)])] * 2)).close()
    return tmp_path / "backup"


def options(backup: Path, **changed: Any) -> RestoreOptions:
    given = RestoreOptions(backup, (), merge=False, partial=False, check=False, mib_per_s=None)
    return given._replace(**changed)


def test_the_same_backup_resumes_from_another_folder(ring, backup, tmp_path, capsys):
    ring.interrupt(backup, 2)
    assert ring.rows() == [1_000, 0]
    assert "resuming" not in capsys.readouterr().err
    (unfinished,) = ring.restores()
    restore(ring, options(shutil.move(backup, tmp_path / "elsewhere")), as_json=True)
    assert f"resuming the restore {unfinished['id']}" in capsys.readouterr().err
    assert (ring.rows(), ring.restores()) == ([ROWS, 1], [])
    assert ring.puts == 4  # Two, then one for the rest of each table.
    with pytest.raises(InvalidRequest, match="is not empty"):
        restore(ring, options(tmp_path / "elsewhere"), as_json=True)


def test_a_table_emptied_in_between_begins_anew(ring, backup):
    ring.interrupt(backup, 2)
    with closing(RestoreLink(ring.addresses)) as link:
        link.empty("shop.plain")
    restore(ring, options(backup), as_json=True)
    assert ring.rows() == [ROWS, 1]


def test_what_was_stopped_goes_on_though_another_selection_came_between(ring, backup):
    ring.interrupt(backup, 2)
    restore(ring, options(backup, only=Wanted("table", "shop.serial")), as_json=True)
    assert [each["what"] for each in ring.restores()] == ["everything"]
    restore(ring, options(backup), as_json=True)
    assert ring.rows() == [ROWS, 1]


def test_a_check_writes_nothing_and_counts(
    ring: Ring, backup: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    capsys.readouterr()
    restore(ring, options(backup, check=True), as_json=True)
    assert json.loads(capsys.readouterr().out)["tables"]["shop.plain"] == {"rows": ROWS}
    assert ring.puts == 0


def check(ring, backup, capsys, **changed):
    capsys.readouterr()
    code = restore(ring, options(backup, check=True, **changed), as_json=True)
    return code, " ".join(json.loads(capsys.readouterr().out)["refusals"])


def test_a_check_names_what_the_restore_would_refuse(ring, backup, capsys):
    assert check(ring, backup, capsys) == (3, "")  # The copies are not of one instant.
    with closing(RestoreLink(ring.addresses)) as link:
        assert link.schema().keyspace("shop") is None
    restore(ring, options(backup), as_json=True)
    code, reasons = check(ring, backup, capsys)
    assert (code, "shop.plain is not empty" in reasons) == (3, True)
    assert check(ring, backup, capsys, replace=True) == (3, "")


@pytest.mark.parametrize(
    ("name", "reason"), [("serial", "one table is serial"), ("other", "the schema would have")]
)
def test_replace_and_its_check_refuse_a_schema_before_they_change_it(
    ring, backup, capsys, monkeypatch, name, reason
):
    monkeypatch.setattr(preflight, "SCHEMA_BYTES_MAX", 0)
    monkeypatch.setattr(preflight, "RESTORE_SPARE_BYTES", 0)
    schema = Schema().create_keyspace("shop", KeyspaceDefinition(simple(1)), STAMP)
    with closing(RestoreLink(ring.addresses)) as link:
        link.begin(schema.create_table("shop", name, TableDefinition(PLAIN.columns), STAMP))
        before = link.schema()
        code, reasons = check(ring, backup, capsys, replace=True)
        assert (code, reason in reasons) == (1, True)
        with pytest.raises((CommandFailed, InvalidRequest), match=reason):
            restore(ring, options(backup, replace=True, partial=True), as_json=True)
        assert link.schema() == before


def test_replace_empties_no_table_whose_rows_lack_a_majority(backup, capsys):
    with (
        cluster(3, store="memory") as local,
        closing(RestoreLink((ring := Ring(local)).addresses)) as link,
    ):
        link.begin(Schema().create_keyspace("shop", KeyspaceDefinition(simple(1)), STAMP))
        assert check(ring, backup, capsys, replace=True) == (3, "")
        local.nodes[2].stop()
        wait_until(lambda: "dead" in [it["state"] for it in ring.get("/status")["nodes"]])
        for partial in (False, True):
            assert check(ring, backup, capsys, replace=True, partial=partial)[0] == 1
            with pytest.raises(CommandFailed, match="some rows of shop lack a majority"):
                restore(ring, options(backup, replace=True, partial=partial), as_json=True)
        assert not link.schema().keyspace("shop").tables


def half_a_row(column):
    cell = row.cell(column, bytes(ROW_BYTES_MAX // 2), 1)
    return one_row(1, prefix(PLAIN, b"wide"), ROW, row.encode([cell]))


def left_out(ring, given, capsys):
    """Restore, and return the names of what has not come back."""
    capsys.readouterr()
    assert restore(ring, given, as_json=True) == 3
    return [each["names"] for each in json.loads(capsys.readouterr().out)["not_restored"]]


def test_the_hint_of_a_write_that_was_too_large_for_its_row_is_dropped(ring, tmp_path, capsys):
    hint = PREFIX + node_id(2) + bytes(17), bytes((FORMAT,)) + half_a_row(b"b")
    made(tmp_path, *[Kept([half_a_row(b"a")], [hint])] * 2).close()
    assert left_out(ring, options(tmp_path / "backup"), capsys) == [
        ["shop.serial"]
    ]  # It is torn.
    assert ring.rows() == [1, 0]


def test_copies_that_together_exceed_a_row_stop_a_restore_unless_it_is_partial(
    ring, tmp_path, capsys
):
    other, backup = put(PLAIN, b"other", b"v", 1), tmp_path / "backup"
    with (
        closing(
            made(tmp_path, Kept([half_a_row(b"a"), other]), Kept([half_a_row(b"b")]))
        ) as found,
        closing(RestoreLink(ring.addresses)) as link,
        pytest.raises(CommandFailed, match="nothing was restored"),  # Nobody has read it yet.
    ):
        library.Restore(found, Plan(found.id, found.taken_at, replace=True), link, print).run()
    assert check(ring, backup, capsys, replace=True)[0] == 1
    with pytest.raises(CommandFailed, match=r"nothing was restored, because in shop\.plain"):
        restore(ring, options(backup, replace=True), as_json=True)
    with pytest.raises(CommandFailed, match=r"stopped at row \(0x77696465\)"):
        restore(ring, options(backup), as_json=True)
    assert ["row (0x77696465) of shop.plain"] in left_out(
        ring, options(backup, partial=True), capsys
    )
    assert (ring.rows(), ring.restores()) == ([1, 0], [])


def test_a_partial_restore_names_the_tables_whose_copies_are_missing(ring, tmp_path, capsys):
    made(tmp_path, Kept([put(PLAIN, b"a", b"v", 1)])).close()
    names = left_out(ring, options(tmp_path / "backup", partial=True), capsys)
    assert ["shop.plain", "shop.serial"] in names


def test_a_keyspace_that_is_not_there_and_missing_copies_are_refused(
    ring: Ring, backup: Path
) -> None:
    with pytest.raises(CommandFailed, match="no keyspace other"):
        restore(ring, options(backup, keyspaces=("other",)), as_json=True)
    with pytest.raises(CommandFailed, match="--partial"):
        restore(ring, options(backup / "home0"), as_json=True)
    restore(ring, options(backup / "home0", partial=True), as_json=True)
    assert ring.rows()[0] == ROWS


def test_rows_that_the_ring_does_not_account_for_fail_the_restore(ring, backup, monkeypatch):
    monkeypatch.setattr(
        RestoreLink, "put", lambda *_, **__: {"written": 499, "same": 0, "kept": 0}
    )
    with pytest.raises(CommandFailed, match=r"of 500 rows .* accounts for 499"):
        restore(ring, options(backup), as_json=True)


def test_a_deleted_row_stays_deleted_when_a_restore_resumes_in_its_partition(
    ring: Ring, tmp_path: Path
) -> None:
    prefix = prefix_of(SERIAL.id, murmur3_token(b"p"), b"p")
    live, deleted = (row.encode([row.liveness(stamp)]) for stamp in (30, 10))
    records = [
        (PARTITION_DELETION, encode_deletion(Deletion(20, 20))),
        *((ROW + b"%04d" % number, live) for number in range(600)),
        (ROW + b"deleted", deleted),
    ]
    made(tmp_path, *([Kept([encode(30, prefix, records)])] * 2)).close()
    ring.interrupt(tmp_path / "backup", 1)
    restore(ring, options(tmp_path / "backup"), as_json=True)
    assert ring.rows() == [0, 600]


def test_a_backup_that_may_be_torn_restores_with_a_warning(ring, backup, capsys):
    restore(ring, options(backup), as_json=True)
    printed = capsys.readouterr()
    assert "not one instant" in printed.err
    assert json.loads(printed.out)["is_instant"] is False


def test_objects_are_restored_after_those_that_they_need():
    order = kinds()
    assert len({kind.noun for kind in order}) == len(order)  # The journal names them so.
    assert {FILE, SHARD} <= set(order)
    for first, then in (
        (QUEUE, KEYS),
        (SNS_TOPIC, KEYS),
        (BUCKETS, KEYS),
        (TOPIC, TRANSACTIONAL_ID),
    ):
        assert order.index(first) < order.index(then)


def test_a_built_in_table_that_no_door_declares_cannot_be_merged(ring, tmp_path):
    known = Schema().create_keyspace(AWS, KeyspaceDefinition(simple(3)), STAMP)
    known = known.create_table(AWS, "novel", TableDefinition(KEY, serial=True), STAMP)
    made(tmp_path, *([Kept(known=known)] * 2)).close()
    with pytest.raises(CommandFailed, match=r"does not know the objects in anel_aws\.novel"):
        restore(ring, options(tmp_path / "backup", merge=True), as_json=True)


@pytest.mark.parametrize(
    ("database", "said"), [(16, "invalid database 16"), (0, "no Redis keys")]
)
def test_keys_that_no_backup_or_not_this_one_has_are_refused(tmp_path, database, said):
    with closing(made(tmp_path, Kept())) as found, pytest.raises(CommandFailed, match=said):
        SomeKeys(found, database, [b"key"], [], is_database_0_single=False)
