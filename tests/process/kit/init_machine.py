"""A machine of `anel init`, started from its files the way that install.sh and systemd do."""

import socket
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS
from tests.process.kit.up_process import REAL, WITH_US, anel, environment
from tests.process.kit.waiting import HANG_SECONDS, wait_until

USER, PASSWORD = "admin", "uma senha comprida"
APPLICATION = "shop"


def succeed(*arguments, **variables):
    """Run a command of Anel that must succeed; return what it prints."""
    done = anel(*map(str, arguments), **variables)
    assert done.returncode == 0, f"anel {arguments}: {done.stdout}{done.stderr}"
    return done.stdout


class InitMachine:
    """Runs the node of one machine's folder, with its data in `disk`.

    `inside` is a command that runs another in the machine's network. The attribute `release` has
    the variables that make the node and its commands run another release than this checkout.
    """

    def __init__(
        self, files: Path, disk: Path, inside=(), variables=None, timeouts=LONG_NODE_TIMEOUTS
    ):
        self.files, self.disk = files, disk
        self.output = disk.with_name(f"{disk.name}.out")
        self.release = {}
        self._inside = inside
        self._variables = (
            environment() | timeouts | {"ANEL_DATA": str(disk)} | (variables or {})
        )
        self._process = None

    def start(self, **first_start):
        """Start the node with these variables; return once it tells systemd that it is ready."""
        command = [sys.executable, "-c", WITH_US + REAL, "node", "--config"]
        with (
            tempfile.TemporaryDirectory() as short,  # A socket's path has about 100 bytes.
            socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager,
            self.output.open("ab") as out,
        ):
            manager.bind(f"{short}/notify")
            manager.setblocking(False)
            self._process = subprocess.Popen(
                [*self._inside, *command, str(self.files / "anel.toml")],
                env=self._variables
                | self.release
                | first_start
                | {"NOTIFY_SOCKET": f"{short}/notify"},
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=out,
            )

            def is_ready():
                assert self._process.poll() is None, self.output.read_text()
                with suppress(BlockingIOError):
                    while b"READY=1" not in manager.recv(4096):
                        pass
                    return True
                return False

            wait_until(is_ready, showing=lambda: (self.disk / "anel.log").read_text()[-3000:])

    def found(self):
        self.start(ANEL_SEEDS="")

    def add_admin(self):
        """Create the first role; return the id and the secret of its access key."""
        return self._add_role(USER, "--superuser")

    def add_application(self):
        """Create the role that the manual gives an application, and return its access key."""
        key = self._add_role(APPLICATION)
        self._role("grant", APPLICATION, "create,select,modify", "--on", "all")
        return key

    def _add_role(self, name, *options):
        (file := self.disk.with_name("password")).write_text(PASSWORD)
        self._role("add", name, *options, "--password-file", file)
        return [line.partition("=")[2] for line in self._role("add-key", name).split()]

    def _role(self, *arguments):
        return succeed("role", *arguments, "--data", self.disk, **self.release)

    def signal(self, number):
        self._process.send_signal(number)

    def wait(self):
        """Return the exit code, once the node has ended."""
        return self._process.wait(HANG_SECONDS)

    def kill(self):
        if self._process is not None:
            self._process.kill()
            self._process.wait(HANG_SECONDS)
            self._process = None
