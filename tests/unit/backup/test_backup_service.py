"""A node serves the files of its checkpoints, and says why if it does not."""

import json
from pathlib import Path

import pytest
from msgspec.structs import replace

from anel.backup.node import digests
from anel.backup.node.backup_service import BackupService
from anel.backup.node.checkpoint_files import DiskCheckpoints, checkpoint_folder
from anel.backup.targets.entries import Entry, Heading
from anel.backup.targets.histories import join_history
from anel.backup.targets.repository import open_repository
from anel.backup.targets.retention import Keep
from anel.cli.backup.sending import send
from anel.cli.options import ring_at
from anel.doors.kit.backups.backup_orders import Drop, Read, Take
from anel.doors.kit.ring import spawn
from anel.errors import DiskFailed
from anel.ring.ring_view import Change
from anel.testing import cluster
from tests.process.kit.waiting import wait_until


@pytest.fixture(scope="module")
def ask():
    with cluster(1, store="rocksdb", replication=1) as ring:
        member = ring.nodes[0]
        service = ring.call(lambda: BackupService(member.server.node, member.config))
        yield lambda order: ring.ask(
            0, lambda _, done: spawn(lambda: service.carry_out(order), done)
        )
        ring.call(service.close)


def test_a_checkpoint_is_served_until_it_is_dropped(ask):
    instant = ask(Take())
    read = Read(instant.nodes[0], instant.id, "manifest.json", 0, 4096)
    assert instant.id.encode() in ask(read).data
    ask(Drop(instant.id))
    wait_until(lambda: "has lost its checkpoint" in str(ask(read)))


def test_a_loss_before_the_switch_to_groups_ends_a_history_although_a_dead_node_returns():
    def manifest():
        instant = ring.ask(0, lambda node, done: node.checkpoints.take(done))
        folder = checkpoint_folder(Path(ring.nodes[0].config.data), instant.id)
        return json.loads((folder / "manifest.json").read_text())

    def accept_loss(node, done):
        view = replace(node.ring.view, incarnations=None)
        lossy = view.begun(Change("a removal", view.members)).accepting((bytes(16),))
        for listener in node.ring.listeners:
            if isinstance(getattr(listener, "__self__", None), DiskCheckpoints):
                listener(lossy)
        done(None)

    with cluster(1, replication=1) as ring:
        name, of_dead_node = manifest()["instant"]["id"], manifest()
        last = Heading("", name, "ring", number=1, history="old", is_witnessed=True)
        ring.ask(0, accept_loss)
        new = Entry("new", "", "", "", "ring", 2, {})
        join_history(new, [manifest(), of_dead_node], [last])
        assert new.history == "new"


def test_a_backup_whose_files_cannot_be_checked_spares_the_last_verified_one(
    tmp_path, monkeypatch, capsys
):
    def back_up():
        contact = ring_at(str(tmp_path), "{}:{}".format(*ring.nodes[0].address("http")))[0]
        repository = open_repository(str(tmp_path / "target"), None, None)
        send(contact, repository, Keep(1), as_json=True)
        return json.loads(capsys.readouterr().out)

    def check_file(_):
        raise DiskFailed("the disk is full")

    with cluster(1, replication=1) as ring:
        verified = back_up()["name"]
        with monkeypatch.context() as patch:
            patch.setattr(digests, "check_file", check_file)
            made = back_up()
        assert (made["has_unverified"], made["held"][0]["names"]) == (True, [verified])
        assert len(back_up()["removed"]) == 2
