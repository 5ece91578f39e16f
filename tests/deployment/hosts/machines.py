"""Nodes as an operator runs them: a settings file and one command on each machine."""

import os
import signal
import ssl
import subprocess
import sys
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

from tests.deployment.hosts.network import address_of, name_of
from tests.process.kit.waiting import HANG_SECONDS, wait_until

SOURCES = Path(__file__).parents[3] / "src"
USER, PASSWORD = "ana", "uma senha comprida"
PORTS = {"resp": 6379, "http": 8500, "cql": 9042, "internode": 7000}
SETTINGS = """\
cluster_name = "hosts"
seeds = {seeds}
{more}
[listen]
{listen}
"""
PASSWORDS = 'passwords = "required"'
TLS = """\
[tls]
certificate = "../certs/{name}.crt"
key = "../certs/{name}.key"
ca = "../certs/ca.crt"
"""
_MAIN = "from anel.cli.main import main; main()"


def anel(*words: str, folder: Path, typed: str = "") -> str:
    """Run a command of Anel that must succeed; give what it prints."""
    done = subprocess.run(
        [sys.executable, "-P", "-c", _MAIN, *words],
        cwd=folder,
        input=typed,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, f"anel {' '.join(words)}: {done.stdout}{done.stderr}"
    return done.stdout


class Machine:
    """A machine with one node.

    Args:
        number: Which host of the network, or which node where all are on this one.
        folder: Of all machines; `certs` is there, and a folder for each.
        is_host: It has an address of its own; else a loopback one and ports of its own.
        sources: The release that it runs.
    """

    def __init__(
        self, number: int, folder: Path, *, is_host: bool = True, sources: Path = SOURCES
    ) -> None:
        self.name = f"db{number}"
        self.sources = sources
        self.folder = folder / self.name
        self.folder.mkdir()
        self._certificates = folder / "certs"
        self._inside = ["ip", "netns", "exec", name_of(number)] if is_host else []
        host = address_of(number) if is_host else "127.0.0.1"
        self.addresses = {
            door: (host, port if is_host else port + number) for door, port in PORTS.items()
        }
        self._process: subprocess.Popen[bytes] | None = None

    def configure(
        self, *, seeds: tuple[Machine, ...] = (), more: str = "", tls: str = ""
    ) -> None:
        """Write the settings file.

        Args:
            seeds: Whose ring the node joins; none: it begins one.
            more: Further settings.
            tls: Settings of TLS, beside the files; empty: none.
        """
        text = SETTINGS.format(
            seeds=["{}:{}".format(*seed.addresses["internode"]) for seed in seeds],
            more=more,
            listen="\n".join(f'{d} = "{h}:{p}"' for d, (h, p) in self.addresses.items()),
        )
        if tls:
            if not (self._certificates / f"{self.name}.crt").exists():
                host = self.addresses["internode"][0]
                anel("certs", "node", self.name, host, folder=self._certificates.parent)
            text += TLS.format(name=self.name) + tls
        (self.folder / "anel.toml").write_text(text)

    def start(self) -> None:
        """Start the node; return once it can stand in for another."""
        self.launch()
        self.wait_until_ready()

    def launch(self) -> None:
        """Start the node without waiting for it."""
        command = [*self._inside, sys.executable, "-P", "-c", _MAIN]
        with (self.folder / "voice").open("ab") as voice:
            self._process = subprocess.Popen(
                [*command, "node", "--config", str(self.folder / "anel.toml")],
                stdin=subprocess.DEVNULL,
                stdout=voice,
                stderr=voice,
                env={**os.environ, "PYTHONPATH": str(self.sources)},
            )

    def exit_code(self) -> int:
        """Wait until the node has stopped by itself."""
        assert self._process is not None
        return self._process.wait(HANG_SECONDS)

    def wait_until_ready(self) -> None:
        try:
            wait_until(self._is_ready)
        except AssertionError as error:
            log = (self.folder / "anel-node/anel.log").read_text()
            raise AssertionError(f"{self.name}: {self._health()!r}\n{log[-5000:]}") from error

    def _is_ready(self) -> bool:
        assert self._process is not None
        assert self._process.poll() is None, (self.folder / "voice").read_text()
        return self._health() == b'{"ready":true}'

    def _health(self) -> bytes:
        """Return what the node says of its readiness; empty when it is not there."""
        is_first = not (self.sources / "anel/runtime/admin/readiness.py").exists()
        path = "/healthz" if is_first else "/readyz"
        where = "{}:{}".format(*self.addresses["http"])
        has_tls = "[tls]" in (self.folder / "anel.toml").read_text()
        trusted = str(self._certificates / "ca.crt")
        context = ssl.create_default_context(cafile=trusted) if has_tls else None
        try:
            with urlopen(
                f"http{'s' if has_tls else ''}://{where}{path}", context=context
            ) as got:
                return bytes(got.read())
        except HTTPError as error:
            with error:
                return error.read()
        except OSError:
            return b""

    @property
    def node_id(self) -> str:
        """The node's id for life."""
        log = (self.folder / "anel-node/anel.log").read_text()
        return log.partition("node starting id=")[2].partition(" ")[0]

    def stop(self) -> None:
        """Stop the node in order."""
        self._end(signal.SIGTERM)

    def lose(self) -> None:
        """Lose the machine for good."""
        self._end(signal.SIGKILL)

    def restart(self) -> None:
        """Stop the node and start it again."""
        self.stop()
        self.start()

    def _end(self, number: signal.Signals) -> None:
        process, self._process = self._process, None
        if process is not None:
            process.send_signal(number)
            process.wait(HANG_SECONDS)
