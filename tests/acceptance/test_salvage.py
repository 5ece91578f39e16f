"""After damage and a salvage, every kind of data reads as it was, or the report covers it."""

from contextlib import ExitStack, closing

import pytest

from anel.backup.reading.backup_set import BackupSet
from anel.backup.reading.copies import Copies, NodeCopy
from anel.backup.salvaging import copying, stores
from anel.cli.backup.salvage import SalvageOptions, run
from anel.data.schema.schema import OWNERS
from anel.doors.aws import salvaged as aws
from anel.doors.aws.sqs.salvaged import QUEUE
from anel.doors.http import salvaged as http
from anel.doors.kafka import salvaged as kafka
from anel.doors.kit.backups.mending import Mender, Remains
from anel.doors.kit.backups.rows import is_restored, name_of
from anel.doors.kit.backups.table_rows import check_of
from anel.doors.kit.changes.salvaged import SHARD
from anel.doors.kit.objects.salvaged import OBJECTS
from anel.doors.resp import salvaged as resp
from anel.runtime.identity import node_of
from anel.storage.store_copy import StoreCopy
from tests.acceptance.damage.sweep import TARGETS, Sweep
from tests.formats.make_samples import RELEASES, unpack
from tests.process.kit.evidence import by_length
from tests.unit.storage.rows import open_store

CHECKS = (
    *(resp.KEYS, resp.FUNCTIONS, http.FILE, http.VALUE),
    *(QUEUE, SHARD, OBJECTS, aws.SNS_TOPIC, aws.CHECKPOINT),
    *(kafka.TOPIC, kafka.GROUP, kafka.TRANSACTIONAL_ID),
)
TABLE = TARGETS.index("table")


@pytest.fixture(scope="module")
def sweep(tmp_path_factory):
    return Sweep(tmp_path_factory.mktemp("sweep"))


@pytest.mark.parametrize("seed", range(by_length(len(TARGETS), 500)))
def test_no_damage_leaves_a_silent_difference(sweep, seed):
    trial = sweep.play(seed)
    assert trial.is_right, trial


def test_every_built_in_table_has_a_check(sweep):
    own = (table for it in sweep.schema.keyspaces() if it.name in OWNERS for table in it.tables)
    assert set(map(name_of, filter(is_restored, own))) == {
        it for each in CHECKS for it in each.tables
    }


@pytest.mark.parametrize("seed", range(by_length(1, 10)))
def test_the_loss_of_each_kind_of_row_is_mended_or_reported(sweep, seed):
    of_users = check_of(sweep.schema, sweep.schema.table("bulk", "wide"))
    for check in (*CHECKS, of_users):
        for trial in sweep.lose_each_kind_of_row(check.tables, seed):
            assert trial.is_right, trial


@pytest.mark.parametrize("seed", range(by_length(1, 26)))
def test_a_node_serves_what_was_salvaged(sweep, seed):
    assert sweep.play(seed, serves=True).is_right


@pytest.mark.parametrize(
    ("owner", "method", "bug"),
    [
        (copying._Copier, "_remove_doubtful", lambda _: None),
        (Mender, "report", lambda *_: None),
        (Remains, "remove", lambda *_: None),
    ],
    ids=["older values are kept", "nothing is reported", "halves are left"],
)
def test_the_sweep_catches_a_planted_bug(sweep, monkeypatch, owner, method, bug):
    def is_caught(seed):
        try:
            return not sweep.play(seed).is_right
        except KeyError, AssertionError:  # A thing lacks one of its rows.
            return True

    monkeypatch.setattr(owner, method, bug)
    assert any(map(is_caught, range(TABLE, 500, len(TARGETS))))


def test_the_sweep_catches_a_loss_beside_a_bad_block(sweep, monkeypatch):
    monkeypatch.setattr(stores, "rebuilt", lambda _: None)
    monkeypatch.setattr(Remains, "is_hit", lambda *_: True)
    monkeypatch.setattr(resp, "_keep", lambda *_: False)
    trials = (
        sweep.play(seed) for seed in range(500) if TARGETS[seed % len(TARGETS)] == "block"
    )
    assert any(trial.collateral and not (trial.silent or trial.is_right) for trial in trials)


@pytest.mark.parametrize("name", list(RELEASES)[::-1])
def test_the_stores_of_an_earlier_release_are_salvaged_whole(name, tmp_path):
    def rows(backup):
        return [list(backup.records(table)) for table in backup.tables()], backup.roles()

    unpack(name, tmp_path)
    stores = sorted(tmp_path.glob("data/*/store"))
    with ExitStack() as stack:
        opened = [stack.enter_context(closing(StoreCopy(it / "live/db"))) for it in stores]
        before = rows(
            Copies(
                list(
                    map(
                        NodeCopy.of, (node_of(it.parent) for it in stores), opened, strict=False
                    )
                )
            )
        )
    for store in stores:
        (store / "live/db/CURRENT").unlink()
        open_store(store).close()  # It sets the store aside.
    assert run(SalvageOptions(str(tmp_path / "data"), tmp_path / "after"))["losses"] == []
    with closing(BackupSet(tmp_path / "after")) as after:
        assert rows(after) == before
