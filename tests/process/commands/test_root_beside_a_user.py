"""Root gives its files to the node's user, to nobody else, and follows no link of another user."""

import errno
import json
import os
import stat
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from anel.backup.targets.repository import open_repository
from anel.backup.targets.target import FolderTarget
from anel.cli.backup.backup import backup
from anel.cli.backup.node_user import as_node_user, node_user, runs_ring
from anel.cli.contact import Contact
from anel.errors import CommandFailed
from anel.system import IS_LINUX
from anel.system.owners import Owner, acting_as, is_root
from tests.process.kit.scheduled_site import NOBODY, can_be_another_user, open_folder
from tests.unit.backup.test_salvage import Node

pytestmark = pytest.mark.only_if(
    is_root() and can_be_another_user(), reason="only root can act for another user"
)
CHUNK, ENTRY = "chunks/ab/abcd", "backups/first.json"
STATUS_SERVER = """
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

class Status(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Length", str(len(sys.argv[1])))
        self.end_headers()
        self.wfile.write(sys.argv[1].encode())

server = HTTPServer(("127.0.0.1", 0), Status)
print(server.server_port, flush=True)
server.serve_forever()
"""


def made_by_owner(folder):
    folder.mkdir(0o700)
    os.chown(folder, NOBODY, NOBODY)
    return folder


def plant(link, destination):
    link.symlink_to(destination)
    os.lchown(link, NOBODY, NOBODY)


@pytest.fixture
def top():
    with open_folder() as folder:
        yield folder


@pytest.fixture
def folder(top):
    return made_by_owner(top / "target")


@pytest.fixture
def secret(top):
    """A folder of root's, which must stay as it is."""
    (secret := top / "secret").mkdir(0o700)
    (secret / "abcd").write_bytes(b"secret")
    yield secret
    assert [(it.name, it.read_bytes()) for it in secret.iterdir()] == [("abcd", b"secret")]
    assert owners(top / "secret") == {0} == {secret.stat().st_uid}


def opened(folder, runs_ring=None):
    return open_repository(str(folder), None, None, runs_ring).target


def owners(folder):
    return {path.lstat().st_uid for path in folder.rglob("*")}


def test_a_backup_goes_to_the_owner_who_runs_the_ring(folder, capsys):
    target = opened(folder / "new", lambda user: user == NOBODY)
    target.write(CHUNK, b"data")
    assert owners(folder) == {NOBODY}
    assert not any(path.stat().st_mode & 0o077 for path in folder.rglob("*"))
    assert target.read(CHUNK) == b"data"
    assert [(it.name, it.size) for it in target.listing("chunks/")] == [(CHUNK, 4)]
    target.delete([CHUNK, "chunks/ab/absent", "absent/too"])
    assert target.read(CHUNK) is None
    assert not capsys.readouterr().err


def test_in_any_other_users_folder_a_backup_stays_private_to_root(folder, capsys):
    opened(folder, lambda _: False).write(CHUNK, b"data")
    assert owners(folder) == {0}
    assert not any(path.stat().st_mode & 0o077 for path in folder.rglob("*"))
    advice = f"Only if that user does run the ring, run `chown -R {NOBODY} {folder}`"
    assert advice in capsys.readouterr().err


@pytest.mark.parametrize(
    ("mode", "maker", "warns"),
    [(0o770, NOBODY, True), (0o1777, NOBODY, True), (0o2770, NOBODY, False), (0o770, 0, False)],
)
def test_root_warns_in_its_own_folder_if_another_user_backs_up_there(
    folder, capsys, mode, maker, warns
):
    opened(folder, lambda _: maker == NOBODY).write(ENTRY, b"")
    capsys.readouterr()
    os.chown(folder, 0, NOBODY)
    folder.chmod(mode)
    opened(folder, lambda _: True).write(CHUNK, b"data")
    assert owners(folder / "chunks") == {0}
    said = capsys.readouterr().err
    assert (f"`chown -R {NOBODY} {folder}`" in said) if warns else not said


def test_a_prune_warns_in_roots_folder_with_another_users_backups_but_a_reader_does_not(
    folder, capsys
):
    opened(folder, lambda _: True).write(ENTRY, b"")
    os.chown(folder, 0, NOBODY)
    folder.chmod(0o770)
    target = opened(folder)
    assert target.read(ENTRY) == b""
    assert not capsys.readouterr().err
    target.write("leases/one", b"")
    target.write("leases/two", b"")
    assert capsys.readouterr().err.count(f"`chown -R {NOBODY} {folder}`") == 1


@pytest.mark.parametrize("mode", [0o2770, 0o1777])
@pytest.mark.parametrize("runner", [NOBODY, 0])
def test_the_first_backup_below_a_shared_folder_warns_unless_root_runs_the_ring(
    top, capsys, mode, runner
):
    (shared := top / "shared").mkdir()
    shared.chmod(mode)
    opened(shared / "new", lambda user: user == runner).write(CHUNK, b"data")
    assert (f"`chown -R USER {shared}/new`" in capsys.readouterr().err) == bool(runner)


@pytest.mark.parametrize("owner", [NOBODY, 0])
def test_the_advice_of_a_warning_covers_the_new_folders_above_the_target(folder, capsys, owner):
    os.chown(folder, owner, owner)
    folder.chmod(0o1777)
    opened(target := folder / "backups" / "shop", lambda _: False).write(CHUNK, b"data")
    advice = capsys.readouterr().err.split("`")[1]
    subprocess.run(advice.replace("USER", str(NOBODY)).split(), check=True)
    with acting_as(Owner(NOBODY, NOBODY), [folder]):
        assert FolderTarget(target).read(CHUNK) == b"data"


@pytest.mark.only_if(IS_LINUX, reason="only Linux opens a folder that may not be listed")
def test_a_target_may_lie_below_a_folder_that_cannot_be_listed(top):
    (above := top / "above").mkdir(0o711)
    (above / "target").mkdir()
    os.chown(above / "target", NOBODY, NOBODY)
    target = opened(above / "target", lambda _: True)
    with acting_as(Owner(NOBODY, NOBODY), [above / "target"]):  # As NFS squashes root.
        assert os.geteuid() == NOBODY
        target.write(CHUNK, b"data")
        assert target.read(CHUNK) == b"data"


@contextmanager
def node_of(user):
    """Yield a contact with a user's server, whose last scheduled backup is `ENTRY`."""
    status = json.dumps({"backup": {"name": "first", "interval_seconds": 10}})
    command = [sys.executable, "-B", "-c", STATUS_SERVER, status]
    with subprocess.Popen(command, cwd="/", stdout=subprocess.PIPE, user=user) as server:
        try:
            yield Contact([f"127.0.0.1:{int(server.stdout.readline())}"], "")
        finally:
            server.kill()


@pytest.mark.parametrize("runner", [NOBODY, 0])
def test_a_file_with_the_last_backups_name_does_not_show_who_runs_a_node(folder, runner):
    opened(folder, lambda _: True).write(ENTRY, b"")
    with node_of(runner) as contact:
        assert runs_ring(contact, folder, NOBODY) == (IS_LINUX and runner == NOBODY)


def test_the_owner_of_a_port_with_tls_may_only_run_a_tunnel(folder, monkeypatch):
    opened(folder, lambda _: True).write(ENTRY, b"")
    monkeypatch.setattr("anel.cli.backup.node_user.tls_context", lambda _: object())
    with node_of(NOBODY) as contact:
        assert not runs_ring(contact, folder, NOBODY)


@pytest.mark.parametrize("maker", [NOBODY, 0])
def test_a_pin_goes_to_the_owner_only_if_that_user_has_made_the_backups(folder, maker):
    made_by_owner(folder / "backups")  # That alone must not earn a copy of root's entry.
    opened(folder, lambda _: maker == NOBODY).write(ENTRY, b"entry")
    opened(folder).write("leases/pin", b"entry")
    assert owners(folder / "leases") == {maker}


def test_a_folder_of_mode_2770_is_shared_with_its_group(top):
    (folder := top / "target").mkdir()
    os.chown(folder, 0, NOBODY)
    folder.chmod(stat.S_ISGID | 0o770)
    opened(folder, lambda _: False).write(CHUNK, b"data")
    with acting_as(Owner(NOBODY, NOBODY), [folder]):
        assert FolderTarget(folder).read(CHUNK) == b"data"
        FolderTarget(folder).write(CHUNK + "2", b"more")


def test_the_group_gets_its_share_even_if_root_may_not_give_files_away(folder, monkeypatch):
    def keeping_user(descriptor, user, group, change=os.fchown):
        if user != -1:
            raise PermissionError(errno.EPERM, "root lacks CAP_CHOWN")
        change(descriptor, user, group)

    folder.chmod(stat.S_ISGID | 0o770)
    monkeypatch.setattr(os, "fchown", keeping_user)
    opened(folder, lambda _: True).write(CHUNK, b"data")
    with acting_as(Owner(NOBODY, NOBODY), [folder]):
        assert FolderTarget(folder).read(CHUNK) == b"data"


@pytest.mark.parametrize("code", [errno.ENOSYS, errno.EOPNOTSUPP, errno.EINVAL])
def test_a_file_system_without_owners_and_modes_takes_a_backup(folder, monkeypatch, code):
    def refuse(*_):
        raise OSError(code, os.strerror(code))

    monkeypatch.setattr(os, "fchown", refuse)
    monkeypatch.setattr(os, "fchmod", refuse)
    target = opened(folder, lambda _: True)
    target.write(CHUNK, b"data")
    assert target.read(CHUNK) == b"data"


@pytest.mark.parametrize("runs_ring", [True, False])
@pytest.mark.parametrize("link", ["incoming", "chunks", "chunks/ab"])
def test_nothing_is_written_through_a_link(folder, secret, link, runs_ring):
    target = opened(folder, lambda _: runs_ring)
    (folder / link).parent.mkdir(exist_ok=True)
    plant(folder / link, secret)
    with pytest.raises(CommandFailed, match=f"{folder / link} is a link"):
        target.write(CHUNK, b"data")


def test_nothing_is_read_or_deleted_through_a_link(folder, secret):
    made_by_owner(folder / "chunks")
    plant(folder / "chunks/ab", secret)
    plant(folder / "chunks/file", secret / "abcd")
    target = opened(folder)
    with pytest.raises(CommandFailed, match="ab is a link"):  # Its chunks must not seem lost.
        list(target.listing("chunks/"))
    for name in (CHUNK, "chunks/file"):
        with pytest.raises(CommandFailed, match="is a link"):
            target.read(name)
    with pytest.raises(CommandFailed, match="is a link"):
        target.delete([CHUNK])
    target.write("chunks/file", b"It replaces the link.")


@pytest.mark.parametrize("link", ["chunks", "chunks/ab", CHUNK])
@pytest.mark.parametrize("owner", [0, NOBODY])
def test_roots_own_link_is_followed_to_what_the_targets_owner_has(folder, link, owner):
    (inner := folder / "inner").mkdir(0o700)
    os.chown(inner, owner, owner)
    target = opened(inner, lambda _: True)
    target.write(CHUNK, b"data")
    moved = (inner / link).rename(folder / "moved")
    (inner / link).symlink_to(os.path.relpath(moved, (inner / link).parent))
    assert target.read(CHUNK) == b"data"
    assert [(it.name, it.size) for it in target.listing("chunks/")] == [(CHUNK, 4)]
    target.write(CHUNK, b"other")
    assert target.read(CHUNK) == b"other"
    target.delete([CHUNK])
    assert target.read(CHUNK) is None


@pytest.mark.parametrize(("owner", "mode"), [(NOBODY, 0o700), (0, 0o770), (0, 0o707)])
def test_roots_link_is_not_followed_if_a_user_may_have_moved_it(folder, secret, owner, mode):
    (folder / "chunks").mkdir()
    (folder / "chunks/ab").symlink_to(secret)
    os.chown(folder / "chunks", owner, NOBODY)
    (folder / "chunks").chmod(mode)
    with pytest.raises(CommandFailed, match="ab is a link"):
        opened(folder).read(CHUNK)


def test_a_users_link_is_not_followed_behind_one_of_roots(folder, secret):
    (inner := folder / "inner").mkdir(0o700)
    (inner / "chunks").symlink_to(made_by_owner(folder / "moved"))
    plant(folder / "moved/ab", secret)
    with pytest.raises(CommandFailed, match="ab is a link"):
        opened(inner).read(CHUNK)


def test_the_target_itself_may_be_a_link_only_to_its_owners_folder(folder, secret, top):
    plant(folder / "planted", secret)
    with pytest.raises(CommandFailed, match="planted is a link"):
        opened(folder / "planted")
    plant(folder / "own", made_by_owner(top / "large"))
    opened(folder / "own", lambda _: True).write(CHUNK, b"data")
    assert owners(top / "large") == {NOBODY}


def test_a_target_that_belongs_to_root_gets_advice_that_works(folder):
    FolderTarget(folder).write(CHUNK, b"data")
    with acting_as(Owner(NOBODY, NOBODY), [folder]), pytest.raises(CommandFailed) as refusal:
        FolderTarget(folder).read(CHUNK)
    assert refusal.value.text.endswith(f"as root, run `chown -R {NOBODY} {folder}`")


@pytest.fixture
def data(top):
    made_by_owner(data := top / "data")
    made_by_owner(data / "store")
    return data


def test_root_writes_into_a_data_folder_as_its_user_and_elsewhere_as_root(data, top):
    for written, user in ((data / "backups/new", NOBODY), (top / "copy", 0)):
        with as_node_user(data, [data], written):
            written.mkdir(parents=True)
        assert (written.stat().st_uid, os.geteuid()) == (user, 0)


def test_a_salvage_takes_the_schema_from_a_backup_that_only_root_can_read(top):
    node = Node(top)
    (private := top / "private").mkdir(0o700)
    backup(str(node.home), None, str(private / "old"), as_json=True)
    for file in node.live.glob("db/*.sst"):
        if b"default" not in file.read_bytes()[-2000:]:
            file.unlink()
    for path in (node.home, *node.home.rglob("*")):
        os.chown(path, NOBODY, NOBODY)
    node.salvage(to=node.home / "saved", schema_from=str(private / "old"), accept_older=True)
    assert owners(node.home) == {NOBODY}
    assert any((node.home / "saved").iterdir())


def test_a_relative_path_works_from_a_folder_that_only_root_can_enter(top, monkeypatch):
    node = Node(top)
    for path in (node.home, *node.home.rglob("*")):
        os.chown(path, NOBODY, NOBODY)
    (private := top / "private").mkdir(0o700)
    monkeypatch.chdir(private)
    home = Path(os.path.relpath(node.home))
    backup(str(home), None, str(home / "copy"), as_json=True)
    node.salvage(to=home / "saved")
    assert any((node.home / "copy").iterdir())
    assert any((node.home / "saved").iterdir())
    assert owners(node.home) == {NOBODY}


def test_a_node_that_root_runs_in_another_users_folder_is_not_that_users(data):
    (data / "node.json").touch()
    assert node_user([data]) is None


def test_a_link_in_a_data_folder_is_not_followed(data, secret):
    plant(data / "backups", secret)
    with (
        pytest.raises(CommandFailed, match="backups is a link"),
        as_node_user(data, [data], data / "backups/new"),
    ):
        (data / "backups/new").mkdir()


def test_root_stays_root_and_warns_where_the_user_cannot_go(data, top, capsys):
    top.chmod(0o700)  # As for a container's volume, seen from its host.
    with as_node_user(data, [data], data / "backups"):
        (data / "backups").mkdir()
    assert f"`chown -R {NOBODY} {data}`" in capsys.readouterr().err
