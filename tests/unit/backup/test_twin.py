"""The folder that `anel branch` makes: what it shares, what it forgets, and what it refuses."""

import json
import shutil
from contextlib import closing, nullcontext

import pytest

from anel.backup.node.schedule import META as LAST_BACKUP
from anel.backup.reading.copies import Copies
from anel.backup.targets.fetching import LocalBackup
from anel.backup.twin import twin_nodes
from anel.cli.backup.branch import branch_backup
from anel.errors import CommandFailed, ConfigurationError
from anel.repair import purging
from anel.repair.hint_store import PREFIX as HINTS
from anel.ring.ring import META as RING
from anel.ring.ring_view import NO_ADDRESS, decode
from anel.supervisors import ports
from anel.supervisors.failures import PortTaken
from anel.supervisors.twin import FIRST_OFFSET, choose_offset, own_settings
from anel.system import IS_WINDOWS
from tests.formats.make_samples import unpack
from tests.unit.backup.test_backup_set import Kept, made
from tests.unit.storage.rows import open_store


@pytest.fixture
def backup(tmp_path):
    unpack("3cace46c", tmp_path)
    return tmp_path / "backup"


def branch(backup):
    twin = backup.with_name("twin")
    branch_backup(str(twin), nullcontext(LocalBackup(backup)), as_json=True)
    return twin


def contents(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_a_twin_links_only_tables_and_leaves_the_backup_as_it_is(backup):
    manifest = json.loads((backup / "node0/manifest.json").read_text())
    # A flush may have finished a table that the manifest lacks. Its number must not be used again.
    last = max(int(name[:6]) for name in manifest["files"] if name[:6].isdecimal())
    for number in range(last + 1, last + 9):
        manifest["files"][f"{number:06}.sst"] = (
            backup / f"node0/db/{number:06}.sst"
        ).write_text("x")
    (backup / "node0/manifest.json").write_text(json.dumps(manifest))
    before = contents(backup)
    twin = branch(backup)
    with closing(open_store(twin / "node0/store")) as store:
        assert not store.recovering
        assert store.get_meta(LAST_BACKUP) == b""
        view = decode(store.get_meta(RING))
    assert view.ring_id.hex() != manifest["ring_id"]
    assert {member.address for member in view.everyone} == {NO_ADDRESS}
    linked = {path.suffix for path in before if path.stat().st_nlink > 1}
    assert linked - {".blob"} == {".sst"}
    assert contents(backup) == before
    ring = json.loads((twin / "ring.json").read_text())
    assert ring["needs_passwords"]
    assert ring["cluster_name"] != manifest["cluster_name"]


@pytest.mark.only_if(
    not IS_WINDOWS, reason="`anel branch` needs WSL2; Windows cannot delete its open lock file"
)
def test_a_backup_without_a_majority_is_refused_and_leaves_no_folder(backup):
    shutil.rmtree(backup / "node0")
    shutil.rmtree(backup / "node1")
    with pytest.raises(CommandFailed, match="may lack rows"):
        branch(backup)
    assert not backup.with_name("twin").exists()


def test_a_backup_without_an_instant_is_told_to_use_a_restore(tmp_path):
    unpack("5005d236", tmp_path)
    with pytest.raises(CommandFailed, match=r"not one instant.*`anel restore`"):
        branch(tmp_path / "backup")


def test_a_folder_that_holds_anything_is_left_alone(backup):
    (own := backup.with_name("twin")).mkdir()
    (own / "notes").write_text("mine")
    with pytest.raises(CommandFailed, match="is not empty"):
        branch(backup)
    assert contents(own) == {own / "notes": b"mine"}


def test_an_old_image_is_refilled_and_generations_go_on_after_those_of_hints(tmp_path):
    state = purging._STATE.pack(purging.FORMAT, 9, purging.Phase.DROPPED, 1, 9, 9, 9)
    purged = (purging.META, state)
    hint = (HINTS + bytes(25) + (7 << 32).to_bytes(8, "big"), b"")
    with closing(
        made(tmp_path, Kept(), Kept(metas=[purged]), Kept(metas=[purged, hint]))
    ) as found:
        nodes = twin_nodes(Copies(found.copies), bytes(16))
        assert [(it.is_refilled, it.generation) for it in nodes] == [
            (True, 0),
            (False, 0),
            (False, 7),
        ]


def test_a_twin_takes_no_port_of_its_parent(monkeypatch):
    monkeypatch.setattr(ports, "first_taken", lambda *_: None)
    monkeypatch.setattr(ports, "claim", lambda _: True)
    ring = {"parent": {"ports": [ports.port_of("internode", 1, FIRST_OFFSET)]}}
    assert choose_offset(ring, 3, None) == FIRST_OFFSET + 100
    assert choose_offset(ring | {"port_offset": 700}, 3, None) == 700
    with pytest.raises(PortTaken, match="parent"):
        choose_offset(ring, 3, FIRST_OFFSET)


def test_a_twin_ignores_the_settings_that_would_reach_beyond_it():
    shared = {
        "passwords": "off",
        "backup": {"target": "/b"},
        "functions": {"f": {"handler": "h"}},
    }
    said = []
    own = own_settings({None: shared, 0: {"advertise": {"resp": "db:1"}}}, {}, said.append)
    assert (own, len(said)) == ({None: {"passwords": "off"}, 0: {}}, 3)
    with pytest.raises(ConfigurationError, match="unset ANEL_BACKUP_TARGET"):
        own_settings({}, {"ANEL_BACKUP_TARGET": "/b"}, said.append)
