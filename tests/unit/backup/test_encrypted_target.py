"""An encrypted target reveals nothing of its backups, and notices every change to them."""

import re
from base64 import b64encode

import pytest

from anel.backup.targets.pruning import prune
from anel.backup.targets.repository import open_repository
from anel.backup.targets.retention import Keep
from anel.backup.targets.target import FolderTarget
from anel.cli.backup.target_commands import verify
from anel.errors import CommandFailed
from tests.kit.targets import KEY, add, chunk, content

SECRET, OTHER = b"the secret recipe", b"and its other half"


@pytest.fixture
def root(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    return tmp_path / "target"


@pytest.fixture
def key(tmp_path):
    (tmp_path / "key").write_text(KEY)
    return tmp_path / "key"


@pytest.fixture
def other_key(tmp_path):
    (tmp_path / "other").write_bytes(b64encode(bytes(32)))
    return tmp_path / "other"


@pytest.fixture
def repository(root, key):
    repository = open_repository(str(root), None, key)
    add(repository.target, "1", SECRET, OTHER, ring="secret ring")
    return repository


def chunks_in(root):
    return sorted(root.glob("ciphertext/chunks/*/*"))


def test_backups_share_chunks_and_are_pruned_and_restored(root, key, repository):
    assert add(repository.target, "2", SECRET, b"!", ring="secret ring").sent_bytes == 1
    assert prune(repository, Keep(1))[:2] == (["1"], len(OTHER))
    assert len(chunks_in(root)) == 2
    assert content(root, key_file=key) == SECRET + b"!"


def test_no_name_and_no_byte_that_is_ever_written_reveals_content(root, key, monkeypatch):
    written, write = [], FolderTarget.write

    def recording(self, name, data):
        written.append(name.encode() + data)
        write(self, name, data)

    monkeypatch.setattr(FolderTarget, "write", recording)
    add(open_repository(str(root), None, key).target, "1", SECRET, ring="secret ring")
    assert any(each.startswith(b"ciphertext/leases/") for each in written)
    for telling in (SECRET, b"secret ring", b"000009", chunk(SECRET).digest[:16].encode()):
        assert telling not in b"".join(written)


def test_another_key_gives_the_same_chunk_another_name(root, repository, other_key):
    elsewhere = root.with_name("elsewhere")
    add(open_repository(str(elsewhere), None, other_key).target, "1", SECRET, OTHER)
    assert len({path.name for each in (root, elsewhere) for path in chunks_in(each)}) == 4


def test_the_stored_form_never_changes(root, key):
    target = open_repository(str(root), None, key).target
    FolderTarget(root).write(
        "ciphertext/backups/1.json",
        bytes.fromhex(
            "d9c0f6c70e1848cde03b7d086c1a5668008a950ee98ba77ac714b4fb82d9e59d285e867fbe2063067f3732617c"
        ),
    )
    assert target.read("backups/1.json") == SECRET
    assert target.conceal(chunk(SECRET).digest).startswith("c201a0d3e2934b22")


@pytest.mark.parametrize("deleted", [[], ["ciphertext/key/check"]])
def test_a_wrong_key_and_no_key_are_refused(root, repository, other_key, deleted):
    FolderTarget(root).delete(deleted)
    with pytest.raises(CommandFailed, match="other is not the key of"):
        open_repository(str(root), None, other_key)
    with pytest.raises(CommandFailed, match="is encrypted: give its key with --key-file"):
        content(root)


def test_the_markers_that_a_stored_target_may_have_are_skipped(root, repository, key, capsys):
    names = repository.names()
    for marker in ("backups/encrypted.json", "leases"):
        FolderTarget(root).write(marker, b"{}")
    reopened = open_repository(str(root), None, key)
    add(reopened.target, "later", SECRET)
    assert reopened.names() == [*names, "later"]
    assert "warning" not in capsys.readouterr().err


def test_a_target_with_plain_backups_takes_no_key(root, key):
    add(FolderTarget(root), "1", SECRET)
    with pytest.raises(
        CommandFailed, match=r"is not encrypted, .* you must not restore from it"
    ):
        open_repository(str(root), None, key)


def test_every_changed_byte_of_a_chunk_is_noticed(root, repository):
    path = chunks_in(root)[0]
    stored = path.read_bytes()
    for at in range(len(stored)):
        flipped = stored[:at] + bytes([stored[at] ^ 1]) + stored[at + 1 :]
        for changed in (flipped, stored[:at]):
            path.write_bytes(changed)
            assert list(repository.faults(["1"]).values()) == ["damaged"]


def test_verify_and_restore_name_a_damaged_chunk_by_its_path(root, key, repository, capsys):
    path = chunks_in(root)[0]
    path.write_bytes(path.read_bytes()[::-1])
    assert verify(repository, None, as_json=False) == 1
    assert f"\n{path.relative_to(root)} is damaged" in capsys.readouterr().out
    with pytest.raises(CommandFailed, match=re.escape(f"{path} is damaged")):
        content(root, key_file=key)


def test_an_entry_cannot_take_the_place_of_another(root, key, repository):
    add(repository.target, "2", b"newer", ring="secret ring")
    entries = root / "ciphertext/backups"
    (entries / "2.json").write_bytes((entries / "1.json").read_bytes())
    with pytest.raises(CommandFailed, match=re.escape(f"{entries / '2.json'} is damaged")):
        content(root, "2", key)
    with pytest.raises(CommandFailed, match="is damaged"):
        prune(repository, Keep(1))
    assert len(chunks_in(root)) == 3


def test_plain_text_beside_the_encrypted_backups_is_reported(root, key, repository, capsys):
    FolderTarget(root).write("backups/0.json", b"{}")
    assert open_repository(str(root), None, key).names() == ["1"]
    assert f"{root / 'backups/0.json'} is not encrypted" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("text", "said"),
    [
        (None, "cannot be read"),
        ("", "0 keys"),
        (KEY * 2, "2 keys"),
        ("hunter2", "not 32 bytes"),
    ],
)
def test_a_bad_key_file_is_refused_before_anything_is_written(root, tmp_path, text, said):
    if text is not None:
        (tmp_path / "bad").write_text(text)
    with pytest.raises(CommandFailed, match=said):
        open_repository(str(root), None, tmp_path / "bad")
    assert not root.exists()
