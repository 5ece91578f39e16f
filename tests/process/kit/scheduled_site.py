"""A standalone node or a ring of three, with logins and a schedule of encrypted backups.

If the tests run as root, the nodes run as another user, and root gives the commands.
"""

import base64
import json
import os
import shlex
import subprocess
import sys
import tempfile
from contextlib import closing, contextmanager, suppress
from functools import cache
from pathlib import Path

from anel.limits import PRUNE_LEASE_S
from anel.registry import base_ports
from anel.runtime.net.reached import TELLING_DOORS
from tests.clients.kit.redis_client import redis_client
from tests.kit import aws
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, own_offset
from tests.process.kit.up_process import REAL, ROOT, WITH_US, environment
from tests.process.kit.waiting import HANG_SECONDS, wait_until

NOBODY = 65534
PASSWORD = "a-test-password"
_AS_NOBODY = {"user": NOBODY, "group": NOBODY, "extra_groups": []}


@cache
def can_be_another_user():
    """Return whether this is root, and another user can run this checkout."""
    if os.geteuid() != 0:
        return False
    try:
        probe = [sys.executable, "-B", "-c", f"import click; open({str(ROOT / 'README.md')!r})"]
        return subprocess.run(probe, cwd="/", capture_output=True, **_AS_NOBODY).returncode == 0
    except PermissionError:
        return False


@contextmanager
def open_folder():
    """Yield a temporary folder that others may enter, unlike pytest's."""
    with tempfile.TemporaryDirectory(dir="/tmp", prefix="anel-") as path:
        Path(path).chmod(0o755)
        yield Path(path)


def expire_prune_leases(target):
    """Spare the next backup its five minutes' wait for a prune that was killed with its node."""
    for lease in (*target.glob("leases/prune-*"), *target.glob("ciphertext/leases/prune-*")):
        with suppress(FileNotFoundError):
            expired_s = lease.stat().st_mtime - PRUNE_LEASE_S
            os.utime(lease, (expired_s, expired_s))


def answered_status(run):
    """Repeat `anel status` until a node answers, for which the command waits only two seconds."""

    def ask():
        said = run("anel status --json", code=None)
        return "no node answers" not in said and said

    said = wait_until(ask)
    assert "{" in said, said
    return json.JSONDecoder().raw_decode(said, said.index("{"))[0]


class Site:
    """Runs commands in `home`, where the nodes' folder is `data` and their target is `backups`.

    Args:
        compiled: A folder in which the nodes' user keeps Python's compiled files.
    """

    def __init__(self, home, nodes, compiled):
        self.home, self.nodes = home, nodes
        self.data, self.target = home / "data", home / "backups"
        self._as_user = _AS_NOBODY if can_be_another_user() else {}
        self.user = NOBODY if self._as_user else os.geteuid()
        self._offset, self._process = int(own_offset(5)), None
        for name in ("backup.key", "encryption.keys"):
            (home / name).write_bytes(base64.b64encode(os.urandom(32)))
            (home / name).chmod(0o600)
        self.target.mkdir(0o700)
        for path in (home, compiled, *home.iterdir()):
            os.chown(path, self.user, -1)
        self.variables = LONG_NODE_TIMEOUTS | {
            "PYTHONPYCACHEPREFIX": str(compiled),
            "HOME": str(home),
            "TMPDIR": str(home),
            "ANEL_ENCRYPTION_KEYS": str(home / "encryption.keys"),
            "ANEL_BACKUP_TARGET": str(self.target),
            "ANEL_BACKUP_KEY_FILE": str(home / "backup.key"),
            "ANEL_BACKUP_INTERVAL_S": "10",
            "ANEL_BACKUP_KEEP": "48",
        }
        self.variables |= self._standalone() if nodes == 1 else {"ANEL_PASSWORDS": "required"}

    def _standalone(self):
        ports = {door.upper(): self.port(door) for door in base_ports()}
        ports |= {f"{door.upper()}_PUBLISHED": self.port(door) + 1 for door in TELLING_DOORS}
        return {f"ANEL_LISTEN_{door}": f"127.0.0.1:{port}" for door, port in ports.items()} | {
            "ANEL_DATA": str(self.data),
            "ANEL_PASSWORD": PASSWORD,
        }

    def port(self, door):
        return base_ports()[door] + self._offset

    def start(self, *, is_well=True):
        words = ["node"]
        if self.nodes > 1:
            words = ["up", "--port-offset", str(self._offset)]
        with (self.home / "output").open("a") as output:
            self._process = subprocess.Popen(
                [sys.executable, "-c", WITH_US + REAL, *words],
                cwd=self.home,
                env=environment() | self.variables,
                stdout=output,
                stderr=output,
                **self._as_user,
            )
        self.wait_for("is well" if is_well else "Ring ")

    def stop(self):
        if self._process is not None:
            self._process.terminate()
            self._process.wait(HANG_SECONDS)
            self._process = None
            expire_prune_leases(self.target)

    def run(self, line, *, code=0, as_user=False, text=""):
        """Run a command line of the manual, and return all that it has printed."""
        done = subprocess.run(
            self.command(line),
            cwd=self.home,
            env=environment() | (self.variables if as_user else {}),
            input=text,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=HANG_SECONDS,
            **(self._as_user if as_user else {}),
        )
        assert code in (None, done.returncode), f"{line}\n{done.stdout}"
        return done.stdout

    def command(self, line):
        line = line.replace("TARGET", f"{self.target} --key-file backup.key")
        return [sys.executable, "-c", REAL, *shlex.split(line)[1:]]

    def json(self, line, **options):
        said = self.run(f"{line} --json", **options)
        return json.JSONDecoder().raw_decode(said, said.index("{"))[0]

    def status(self):
        return answered_status(self.run)

    def wait_for(self, phrase):
        said = []

        def is_shown():
            assert self._process.poll() is None, (self.home / "output").read_text()
            said[:] = [self.run("anel status", code=None)]
            return phrase in said[0]

        wait_until(is_shown, showing=said.copy)
        return said[0]

    def add_login(self):
        """Create the superuser `app`, as whom `redis` and `aws` log in."""
        self.run("anel role add app --superuser --password-file -", text=PASSWORD)
        key = self.json("anel role add-key app")
        self._key = key["access_key_id"], key["secret_access_key"]

    def redis(self, port=None):
        address = "127.0.0.1", port or self.port("resp")
        return redis_client(address, username="app", password=PASSWORD)

    def aws(self, service):
        url = f"http://127.0.0.1:{self.port('aws')}"
        return closing(aws.connect(url, service, key=self._key))

    def backups(self):
        return {path.stem for path in self.target.glob("ciphertext/backups/2*.json")}

    def next_backup(self):
        """Wait until the schedule has added a backup and ended its prune, and return its name."""
        known = self.backups()
        report = {}

        def is_done():
            if not self.backups() - known:
                return False
            report.update(self.status()["backup"])
            return report["name"] not in ("", *known) and not report["is_running"]

        wait_until(is_done, showing=lambda: self.run("anel status", code=None))
        assert not report["error"]
        return report["name"]

    def foreign_files(self):
        """Return what the nodes' user does not own in their folder and their target."""
        found = subprocess.run(
            [
                "find",
                self.data,
                self.target,
                "-ignore_readdir_race",
                "!",
                "-uid",
                str(self.user),
            ],
            capture_output=True,
            text=True,
        )
        return found.stdout.splitlines()
