"""Backups and salvages of killed nodes have the log entries that only the journals held."""

import shutil

import msgspec
import pytest
from msgspec.structs import replace

from anel.cli.backup.backup import backup
from anel.errors import CommandFailed
from anel.raft.ranges.ownership import Group
from tests.kit.journals import journaled_store
from tests.kit.systems import crash_image
from tests.unit.backup.test_backup_set import MEMBERS, SERIAL, applied, entry
from tests.unit.backup.test_salvage import Node, flip, lines, read, together


def killed_with_entries(node, members=MEMBERS):
    with journaled_store(node.live.parent) as opened:
        opened.store.put_metas([members, applied(0), entry(1, 1, b"stored")])
        opened.store_all()
        opened.put(*entry(2, 1, b"journaled"))
        opened.put(*entry(3, 1, b"the last one"))
        image = crash_image(node.live, node.home / "image")
    shutil.rmtree(node.live)
    image.rename(node.live)
    return node


def alone():
    group = msgspec.msgpack.decode(MEMBERS[1], type=Group)
    lone = replace(group, members=group.members[:1], incarnations=group.incarnations[:1])
    return MEMBERS[0], msgspec.msgpack.encode(lone)


def spoil_the_last_entry(node):
    journal = node.live / "journal"
    flip(journal, journal.read_bytes().index(b"the last one"))


@pytest.fixture
def ring(tmp_path):
    return [killed_with_entries(Node(tmp_path, number, 3)) for number in range(3)]


def test_a_backup_of_killed_nodes_has_them(ring, tmp_path):
    for node in ring:
        backup(str(node.home), None, str(tmp_path / "backup" / node.home.name), as_json=True)
    assert read(tmp_path / "backup", SERIAL) == ({b"k": b"the last one"}, [])


def test_a_backup_refuses_a_journal_that_has_lost_one(ring, tmp_path):
    spoil_the_last_entry(ring[0])
    with pytest.raises(CommandFailed, match="the journal lacks entries"):
        backup(str(ring[0].home), None, str(tmp_path / "backup"), as_json=True)


def test_a_salvage_has_them(ring):
    assert together(ring, SERIAL) == ({b"k": b"the last one"}, [])


def test_a_salvage_says_when_a_majority_has_lost_one(ring):
    for node in ring:
        spoil_the_last_entry(node)
    _, report = together(ring, SERIAL, accept_older=True)
    assert any("journal" in line for line in report), report


def test_a_single_node_is_salvaged_up_to_the_entry_that_it_has_lost(tmp_path):
    node = killed_with_entries(Node(tmp_path), alone())
    spoil_the_last_entry(node)
    node.write()  # A start sets the store aside.
    assert "the journal lacks entries" in lines(node.salvage(accept_older=True))[0]
    backup(str(node.home), None, str(tmp_path / "backup"), as_json=True)
    assert read(tmp_path / "backup", SERIAL)[0] == {b"k": b"journaled"}
