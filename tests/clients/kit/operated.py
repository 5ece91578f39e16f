"""A standalone node and a ring of `anel init`, with logins and scheduled backups, and their operator.

If the tests run as root, the nodes run as another user, as in the image and under systemd.
"""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack, closing, contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

import boto3
from botocore.config import Config

from anel.config import read_settings
from anel.registry import base_ports
from anel.runtime.net.reached import TELLING_DOORS
from anel.supervisors.toml_text import toml_text
from tests.clients.kit.redis_client import redis_client
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, own_offset
from tests.process.kit.scheduled_site import answered_status, expire_prune_leases
from tests.process.kit.up_process import REAL, WITH_US, environment
from tests.process.kit.waiting import HANG_SECONDS, wait_until
from tools.source import ROOT

NOBODY = 65534
BACKUP_INTERVAL_S = 30


def _node_user():
    """Return another user if root is testing, unless only root can reach Python or the sources."""
    folders = [each for path in (ROOT, Path(sys.executable).resolve()) for each in path.parents]
    is_reachable = all(each.stat().st_mode & 0o001 for each in (ROOT, *folders))
    return NOBODY if os.geteuid() == 0 and is_reachable else None


NODE_USER = _node_user()


def give_to_node(path):
    if NODE_USER is not None:
        os.chown(path, NODE_USER, NODE_USER)
    return path


def install(source, target):
    """Copy a file as install.sh does: the node can read it, but not change it."""
    target.unlink(missing_ok=True)
    shutil.copyfile(source, target)
    if NODE_USER is not None:
        os.chown(target, 0, NODE_USER)
    target.chmod(0o640)


def manual(page, pattern):
    """Return the first group of a pattern's match in a page of the manual."""
    return re.search(pattern, (ROOT / "docs" / page).read_text(), re.DOTALL)[1]


class Machine:
    """One node's process, its data, and the folder `etc` of the files that it reads."""

    def __init__(self, folder, host, *arguments):
        self.host, self.data, self.etc = host, folder / "data", folder / "etc"
        for each in (self.data, self.etc):
            each.mkdir(parents=True)
        give_to_node(self.data).chmod(0o700)
        self._output, self._arguments, self._process = folder / "output", arguments, None

    @property
    def log(self):
        return (self.data / "anel.log").read_text()

    def start(self, variables):
        own = {"ANEL_DATA": str(self.data), "HOME": str(self.data), "TMPDIR": str(self.data)}
        with self._output.open("w") as output:
            self._process = subprocess.Popen(
                [sys.executable, "-c", WITH_US + REAL, "node", *self._arguments],
                cwd=self.etc,
                env=environment() | LONG_NODE_TIMEOUTS | own | variables,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                user=NODE_USER,
                group=NODE_USER,
                extra_groups=None if NODE_USER is None else [],
            )
        wait_until(
            lambda: "serves" in self._output.read_text() or self._process.poll() is not None
        )
        assert self._process.poll() is None, self._output.read_text()

    def stop(self):
        if self._process is not None and self._process.poll() is None:
            self._process.send_signal(signal.SIGTERM)
            self._process.wait(HANG_SECONDS)

    def kill(self):
        if self._process is not None:
            self._process.kill()
            self._process.wait(HANG_SECONDS)


class Site:
    """What an operator and the clients can do with either kind of installation.

    Attributes:
        authority: The file that clients trust, once they use TLS.
        admin: The name and the password of a superuser.
    """

    machines: list[Machine]
    admin: tuple[str, str]

    def __init__(self, folder):
        self.folder, self.authority = folder, None
        self.offset = int(own_offset(1))
        self.backups = folder / "backups"
        self.backups.mkdir(0o700)
        give_to_node(self.backups)

    def port(self, door):
        return base_ports()[door] + self.offset

    def run(self, command, code=0):
        """Run a command of the manual in the operator's folder; return all that it prints."""
        words = shlex.split(command, comments=True)[1:]
        if words[0] in ("role", "status"):
            words += ["--data", str(self.machines[0].data)]
        done = subprocess.run(
            [sys.executable, "-c", REAL, *words],
            cwd=self.folder,
            env=environment(),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=HANG_SECONDS,
        )
        print(
            f"$ {command}",
            "" if "--json" in words and not done.returncode else done.stdout[:2_000],
            sep="\n",
        )
        assert code in (None, done.returncode)
        return done.stdout

    def status(self):
        return answered_status(self.run)

    def await_status(self, condition):
        """Ask once a second at most, since each command costs a process."""
        return wait_until(lambda: condition(found := self.status()) and found)

    def await_well(self):
        return self.await_status(
            lambda status: status["health"]["state"] == "well" and status["asked_all"]
        )

    def await_next_backup(self):
        after = (
            f"{datetime.now(UTC) + timedelta(seconds=1):%Y-%m-%dT%H%M%SZ}"  # Names begin so.
        )
        wait_until(
            lambda: any(after < each.name < "3" for each in self.backups.rglob("2*Z*")),
            showing=lambda: self.status()["backup"],
        )
        status = self.await_status(lambda status: status["backup"]["name"] > after)
        assert not status["backup"]["error"]

    def redis(self, user, password, machine=-1):
        tls = {"ssl": True, "ssl_ca_certs": str(self.authority)} if self.authority else {}
        return redis_client(
            (self.machines[machine].host, self.port("resp")),
            username=user,
            password=password,
            protocol=2,
            **tls,
        )

    def aws(self, service, key):
        scheme = "https" if self.authority else "http"
        return closing(
            boto3.client(
                service,
                "us-east-1",
                endpoint_url=f"{scheme}://{self.machines[-1].host}:{self.port('aws')}",
                aws_access_key_id=key[0],
                aws_secret_access_key=key[1],
                verify=self.authority and str(self.authority),
                config=Config(proxies={}),
            )
        )

    def add_key(self, role):
        made = json.loads(self.run(f"anel role add-key {role} --json"))
        return made["access_key_id"], made["secret_access_key"]


class Standalone(Site):
    """The node of the compose page."""

    def __init__(self, folder):
        super().__init__(folder)
        self.machines = [Machine(folder / "container", "127.0.0.1")]
        self.variables = {
            "ANEL_PASSWORD": "the first password",
            "ANEL_ACCESS_KEY_ID": "app",
            "ANEL_SECRET_ACCESS_KEY": "the-first-secret",
            "ANEL_BACKUP_TARGET": str(self.backups),
            "ANEL_BACKUP_INTERVAL_S": str(BACKUP_INTERVAL_S),
        }
        for door in base_ports():
            self.variables[f"ANEL_LISTEN_{door.upper()}"] = f"127.0.0.1:{self.port(door)}"
        for door in TELLING_DOORS:
            self.variables[f"ANEL_LISTEN_{door.upper()}_PUBLISHED"] = "off"

    @property
    def admin(self):
        return "default", self.variables["ANEL_PASSWORD"]

    @property
    def key_files(self):
        return [self.machines[0].data / "encryption.keys"]

    def set(self, **settings):
        """Change settings whose values are lists, from the next restart on."""
        self.variables |= {
            f"ANEL_{name.upper()}": ",".join(it) for name, it in settings.items()
        }

    def restart(self):
        self.machines[0].stop()
        expire_prune_leases(self.backups)
        self.machines[0].start(self.variables)
        self.await_well()


class Ring(Site):
    """Three machines, whose files are edited in the folder `ring`, and then installed again."""

    admin = "admin", "the password of admin"

    def __init__(self, folder):
        super().__init__(folder)
        hosts = [f"127.0.57.{number}" for number in (1, 2, 3)]
        backup = {"target": str(self.backups), "interval_s": BACKUP_INTERVAL_S}
        (folder / "shared.toml").write_text(toml_text({"backup": backup}))
        self.run(
            f"anel init --config shared.toml --port-offset {self.offset} {' '.join(hosts)}"
        )
        self.machines = [
            Machine(folder / host, host, "--config", "anel.toml") for host in hosts
        ]
        self.files = folder / "ring"

    @property
    def key_files(self):
        pattern = manual("reference/security.md", r"With `anel init`, change `(.*?)`")
        return [self.files / "secrets.keys", *self.folder.glob(pattern)]

    def set(self, **settings):
        """Change settings in the folder `ring`; a table is replaced as a whole."""
        for file in self.files.glob("*/anel.toml"):
            file.write_text(toml_text(read_settings(file) | settings))

    def install(self, machine, names=("anel.toml", "secrets.keys")):
        """Do what install.sh does to the files: all of them, or with `names=()` the certificates."""
        for name in ("ca.crt", "node.crt", "node.key", *names):
            install(self.files / machine.host / name, machine.etc / name)

    def found(self):
        for machine in self.machines:
            self.install(machine)
            machine.start({"ANEL_SEEDS": ""} if machine is self.machines[0] else {})

    def restart(self):
        """Run `install.sh --overwrite` on one machine after the other."""
        for machine in self.machines:
            self.install(machine)
            machine.stop()
            expire_prune_leases(self.backups)
            machine.start({})
        self.await_well()


@contextmanager
def operated(kind):
    """Yield a site that has not been started, in a folder that the nodes' user can enter."""
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        os.chmod(folder, 0o755)
        site = kind(Path(folder))
        for machine in site.machines:
            stack.callback(machine.kill)
        yield site
