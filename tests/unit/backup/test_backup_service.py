"""A node serves the files of its checkpoints, and says why if it does not."""

import pytest

from anel.backup.node.backup_service import BackupService
from anel.doors.kit.backups.backup_orders import Drop, ListFiles, Read, Take
from anel.doors.kit.ring import spawn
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
    read = Read(instant.nodes[0], instant.id, "manifest.json", 0)
    assert instant.id.encode() in ask(read).data
    ask(Drop(instant.id))
    wait_until(lambda: "has lost its checkpoint" in str(ask(read)))


def test_the_command_of_release_0_4_gets_no_files(ask):
    instant = ask(Take())
    assert "command of release 0.4" in str(ask(ListFiles(instant.nodes[0], instant.id)))
