"""Three hosts of `anel init` serve every port by name, lose all disks, and are restored from S3.

`make hosts` runs it, as root: docs/howto/run-on-three-machines.md, played by a program.
"""

import json
import shutil
import socket
import subprocess
import sys
from contextlib import ExitStack, closing, contextmanager
from datetime import UTC, datetime, timedelta

import boto3
import pytest
from botocore.config import Config

from tests.clients.kit.every_port import Access
from tests.deployment.hosts.network import (
    CLIENTS_ADDRESS,
    address_of,
    knowing,
    name_of,
    network,
)
from tests.process.kit.init_machine import PASSWORD, USER, InitMachine, succeed
from tests.process.kit.up_process import REAL, environment
from tests.process.kit.waiting import HANG_SECONDS, wait_until

HOSTS = ["db1", "db2", "db3"]
S3 = (CLIENTS_ADDRESS, 9000)
ENDPOINT, TARGET = "http://{}:{}".format(*S3), "s3://backups/shop"
SETTINGS = f"""\
[backup]
target = "{TARGET}"
interval_s = 60
endpoint_url = "{ENDPOINT}"
credentials_file = "s3.ini"
"""
CREDENTIALS = "[default]\naws_access_key_id = any\naws_secret_access_key = any\n"
NO_METADATA = {"AWS_EC2_METADATA_DISABLED": "true"}


@contextmanager
def s3_server(folder):
    """Run moto in the clients' network, with an empty bucket."""

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(S3) == 0

    command = [sys.executable, "-m", "moto.server", "--host", S3[0], "--port", str(S3[1])]
    with (
        (folder / "s3.log").open("w") as log,
        subprocess.Popen(
            command, env=environment() | NO_METADATA, stdout=log, stderr=log
        ) as moto,
    ):
        try:
            wait_until(listens, showing=(folder / "s3.log").read_text)
            session = boto3.Session("any", "any", region_name="us-east-1")
            with closing(
                session.client("s3", endpoint_url=ENDPOINT, config=Config(proxies={}))
            ) as s3:
                s3.create_bucket(Bucket="backups")
            yield
        finally:
            moto.kill()


class Site:
    """Three machines, and the computer of their operator and their clients."""

    def __init__(self, folder, stack, *options):
        self._folder, ring = folder, folder / "ring"
        self.authority = str(ring / "certs/ca.crt")
        addresses = [f"{host}={address_of(n)}" for n, host in enumerate(HOSTS)]
        succeed("init", "--folder", ring, *options, *addresses)
        self._by_name = knowing(folder / "hosts", len(HOSTS))
        self.machines = []
        for number, host in enumerate(HOSTS):
            inside = ["ip", "netns", "exec", name_of(number), *self._by_name]
            self.machines.append(InitMachine(ring / host, folder / host, inside, NO_METADATA))
            stack.callback(self.machines[-1].kill)

    def start(self):
        """Found a ring, and let the other machines join it."""
        first, *others = self.machines
        first.found()
        for machine in others:
            machine.start()

    def python(self, *arguments):
        credentials = {"AWS_SHARED_CREDENTIALS_FILE": str(self._folder / "s3.ini")}
        kept = {k: v for k, v in environment().items() if not k.startswith("AWS_")}
        done = subprocess.run(
            [*self._by_name, sys.executable, *arguments],
            env=kept | NO_METADATA | credentials,
            capture_output=True,
            text=True,
            timeout=HANG_SECONDS,
        )
        assert done.returncode == 0, f"{arguments}: {done.stdout}{done.stderr}"
        return done.stdout

    def anel(self, *arguments):
        return self.python("-c", REAL, *arguments)

    def clients(self, step, key):
        access = Access(HOSTS, self.authority, USER, PASSWORD, key)
        self.python("-m", "tests.clients.kit.every_port", step, json.dumps(access))

    def backup_after(self, moment):
        """Wait for a scheduled backup of a later instant; return its name."""
        access = Access(HOSTS, self.authority, USER, PASSWORD, [])

        def latest():
            return json.loads(access.http(address_of(0), "/status"))["backup"]

        after = f"{moment + timedelta(seconds=1):%Y-%m-%dT%H%M%SZ}"  # Names begin so.
        wait_until(lambda: latest()["name"] > after, within_ms=300_000, showing=latest)
        return latest()["name"]


@pytest.fixture
def stack():
    with network(len(HOSTS)), ExitStack() as stack:
        yield stack


def lose(machine):
    machine.kill()
    shutil.rmtree(machine.disk)


def test_a_ring_that_lost_all_disks_is_restored_from_its_scheduled_backup(tmp_path, stack):
    stack.enter_context(s3_server(tmp_path))
    (tmp_path / "backup.toml").write_text(SETTINGS)
    (tmp_path / "s3.ini").write_text(CREDENTIALS)
    site = Site(tmp_path, stack, "--config", tmp_path / "backup.toml")
    site.start()
    key = site.machines[0].add_admin()
    site.clients("write", key)
    written = datetime.now(UTC)
    site.clients("read", key)
    backup = site.backup_after(written)
    for machine in site.machines:
        lose(machine)

    site.start()
    source = (TARGET, "--endpoint-url", ENDPOINT, "--backup", backup)
    print(site.anel("restore", *source, "--roles", "--data", str(site.machines[0].disk)))
    site.clients("read", key)  # With the password and the access key of the lost ring.


def test_a_founder_that_lost_its_disk_takes_its_old_place(tmp_path, stack):
    site = Site(tmp_path, stack)
    site.start()
    founder = site.machines[0]
    key = founder.add_admin()
    site.clients("write", key)
    lose(founder)
    founder.start(ANEL_REPLACES="db1")
    site.clients("read", key)
