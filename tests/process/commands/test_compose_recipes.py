"""Under test: the manual's recipes for saving a standalone node, and for a lost or damaged volume."""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest

from anel.registry import base_ports
from anel.runtime.net.reached import TELLING_DOORS
from tests.clients.kit.compose_clients import clients_of
from tests.process.commands.test_standalone import FIRST, Node
from tests.process.kit.node_process import free_ports
from tests.process.kit.waiting import HANG_SECONDS, wait_until
from tools.source import ROOT

VALUES = {f"key:{number}": Random(number).randbytes(200) for number in range(1_000)}
DOCKER = 'docker() { python -m tests.process.kit.compose "$@"; }\n'


class Project(Node):
    def shell(self, commands, *, code=0):
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        done = subprocess.run(
            ["bash", "-c", DOCKER + commands],
            cwd=self.folder,
            env=self.variables | FIRST | {"PATH": path, "PYTHONPATH": str(ROOT)},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=4 * HANG_SECONDS,
        )
        print(commands, done.stdout, sep="\n")
        assert code in (None, done.returncode)
        return " ".join(done.stdout.split())

    def inside(self, command, **options):
        return self.shell(f"docker compose exec anel {command}", **options)

    def follow(self, heading, page="compose", **options):
        """Run the first block of commands below a heading."""
        text = (ROOT / f"docs/howto/{page}.md").read_text()
        return self.shell(
            re.search(rf"# {heading}\n.*?```sh\n(.*?)```", text, re.DOTALL)[1], **options
        )

    @property
    def clients(self):
        return clients_of("127.0.0.1", FIRST, self.ports)

    def lost_keys(self):
        with self.clients.redis() as client:
            found = dict(zip(VALUES, client.mget(VALUES), strict=True))
        assert all(value in (None, VALUES[key]) for key, value in found.items())
        return sum(value is None for value in found.values())

    def damage(self):
        """Flip a bit in a table without parity, and have the node meet it."""
        self.shell("docker compose stop")
        shutil.rmtree(self.folder / "volume/node/store/live/parity")
        mark = VALUES["key:5"][50:82]
        for table in self.folder.glob("volume/node/store/live/db/*.sst"):
            table.write_bytes(table.read_bytes().replace(mark, bytes([mark[0] ^ 1]) + mark[1:]))
        self.shell("docker compose up --wait", code=None)
        with pytest.raises(Exception, match=r"(?i)damage|corrupt|connect"):
            self.lost_keys()
        wait_until(lambda: "not in the ring yet" in (self.folder / "container.log").read_text())
        wait_until(lambda: "is failing" in self.inside("anel status", code=1))


@pytest.fixture
def project(tmp_path):
    with free_ports(len(base_ports()) + len(TELLING_DOORS)) as ports:
        project = Project(tmp_path, list(ports))
        try:
            project.shell("docker compose up --wait")
            project.clients.write()
            with project.clients.redis() as client:
                for key, value in VALUES.items():
                    client.set(key, value)
            yield project
        finally:
            project.shell("docker compose stop")


def test_a_saved_volume_is_restored_with_its_access_keys(project):
    project.inside("anel role add app --superuser --password-file - <<< password")
    key = json.loads(project.inside("anel role add-key app --json"))
    project.clients.read()  # It leaves a consumer group with an offset.
    project.follow("Save its volume")
    project.shell("docker compose stop")
    shutil.rmtree(project.folder / "volume")
    assert "other values" not in project.follow("Restore a lost volume")
    project.clients._replace(
        key_id=key["access_key_id"], secret=key["secret_access_key"]
    ).read()
    assert project.lost_keys() == 0


def test_a_lost_part_neither_ends_the_archives_nor_overwrites_the_good_one(project):
    body = Random(0).randbytes(100_000)
    with project.clients.aws("s3") as s3:
        s3.create_bucket(Bucket="damaged")
        s3.put_object(Bucket="damaged", Key="photo", Body=body)
    project.follow("Save its volume")
    good = (project.folder / "anel.tar").read_bytes()
    parts = project.folder.glob("volume/node/store/live/parts/*/*.part")
    next(each for each in parts if each.read_bytes() == body).write_bytes(body[::-1])
    assert "lacks parts of s3://damaged/photo" in project.follow("Save its volume")
    assert (project.folder / "anel.tar").read_bytes() == good
    assert any(project.folder.glob("anel-partial-*.tar"))


def test_a_damaged_node_names_salvage_and_keeps_its_last_whole_backup(project):
    back_up = "anel backup --target backups --keep 1 --json"
    whole = json.loads(project.inside(back_up))["name"]
    project.damage()
    for told in (project.shell("docker compose logs"), project.inside("anel status", code=1)):
        for words in ("set aside in", "`anel salvage`", "docs/howto/recover-from-damage.md"):
            assert words in told
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", project.second["resp"]))
    assert "damaged store" in project.inside(back_up, code=1)
    assert "`anel salvage`" in project.follow("Save its volume", code=1)
    assert not (project.folder / "anel.tar").exists()

    project.follow("Salvage a damaged volume")
    assert 0 < project.lost_keys() <= 30
    project.clients.read()
    assert "losses.txt" in project.inside("anel status")
    later = json.loads(project.inside(back_up))
    assert later["losses"]
    assert later["before_losses"] == [whole]

    project.inside(f"anel restore backups --backup {whole} --merge")
    assert project.lost_keys() == 0
    project.follow("Clean up", "recover-from-damage")
    assert json.loads(project.inside(back_up))["removed"] == [later["name"]]
    released = project.inside(f"anel backup release backups {whole} --json")
    assert json.loads(released)["removed"] == [whole]


def test_a_damaged_node_starts_empty_only_once_its_loss_is_accepted(project):
    project.follow("Save its volume")
    name = json.loads((project.folder / "volume/node/node.json").read_text())["node_id"][:8]
    assert "no loss to accept" in project.inside(f"anel accept-loss {name} --yes", code=1)
    project.damage()
    assert "`anel salvage` first" in project.inside(f"anel accept-loss {name}", code=1)
    project.variables["NODE"] = name
    project.follow("If the salvage is refused", "recover-from-damage")
    project.follow("Restore a lost volume")
    project.clients.read()
    assert project.lost_keys() == 0
    assert "store/damaged-1" in project.inside("anel status")
