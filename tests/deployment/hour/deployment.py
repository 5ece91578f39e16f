"""The ring and its proxy, set up, upgraded and checked with the commands of the how-tos."""

import base64
import compileall
import json
import os
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from urllib.error import HTTPError

from anel import __version__
from tests.clients.failover.programs import running
from tests.clients.kit import every_port
from tests.clients.kit.every_port import Access
from tests.deployment.hour.programs import OLD_SOURCES
from tests.deployment.hour.timeline import NODES
from tests.process.kit.init_machine import APPLICATION, PASSWORD, USER, InitMachine, succeed
from tests.process.kit.live_ring import AS_USERS_HAVE_THEM, own_offset
from tests.process.kit.up_process import ROOT, anel
from tests.process.kit.waiting import wait_until

HOSTS = [f"127.0.52.{number + 1}" for number in range(NODES)]
SETTINGS = """\
log_format = "json"
log_to = "both"

[resp]
lease_pops = true
notify_keyspace_events = "Ex"

[backup]
target = "{folder}/backups"
key_file = "backup.key"
interval_s = {interval_s}
keep = 3
"""


def _install(source):
    """Compile a release as pip does, lest an import stall a node; return its variables."""
    compileall.compile_dir(source, quiet=1)
    return {"PYTHONPATH": str(source), "PYTHONPYCACHEPREFIX": ""}


class Deployment:
    """Starts on the previous release. `stack` stops its processes."""

    def __init__(self, folder, backup_interval_s, stack):
        self._folder = folder
        self.backup_interval_s = backup_interval_s
        self._key_option = ["--key-file", folder / "backup.key"]
        self._old = _install(OLD_SOURCES)
        self._new = _install(ROOT / "src")
        files, offset = folder / "ring", int(own_offset(1))
        self._write_files(files, offset)
        self.machines = {
            host: InitMachine(files / host, folder / host, timeouts=AS_USERS_HAVE_THEM)
            for host in HOSTS
        }
        # A node ends with the thread that has started it, so these threads last as long as the run.
        self._starters = stack.enter_context(ThreadPoolExecutor(NODES))
        admin_key, key = self._start_nodes(stack)
        self.access = Access(
            HOSTS, str(files / "certs/ca.crt"), APPLICATION, PASSWORD, key, offset
        )
        self._admin = self.access._replace(user=USER, key=admin_key)
        self._settle()
        every_port.write(self._admin)
        self.proxy_log = self._start_proxy(files, stack)

    def _write_files(self, files, offset):
        (self._folder / "backups").mkdir()
        key, settings = self._folder / "backup.key", self._folder / "settings.toml"
        key.touch(0o600)
        key.write_bytes(base64.b64encode(os.urandom(32)))
        settings.write_text(
            SETTINGS.format(folder=self._folder, interval_s=self.backup_interval_s)
        )
        options = ["--config", settings, "--port-offset", offset]
        succeed("init", "--folder", files, *options, *HOSTS, **self._old)

    def _start_nodes(self, stack):
        """Found the ring, and return the access keys of the admin and of the application."""
        for machine in self.machines.values():
            machine.release = self._old
            stack.callback(machine.kill)
        first, *others = self.machines.values()
        first.found()
        for machine in others:
            machine.start()
        return first.add_admin(), first.add_application()

    def _start_proxy(self, files, stack):
        (folder := self._folder / "proxy").mkdir()
        shutil.copy(files / "haproxy.cfg", folder)
        shutil.copy(self.access.authority, folder)
        variables = os.environ | {"ANEL_PROXY_HOST": "127.0.0.1"}
        stack.enter_context(running(["haproxy", "-db", "-f", "haproxy.cfg"], folder, variables))
        return folder / "log"

    def prepare_upgrade(self):
        """Take the steps of docs/howto/upgrade.md that come before the stop."""
        target = ["--target", self._folder / "before-upgrade", *self._key_option]
        succeed("backup", *target, "--data", self.machines[HOSTS[0]].disk, **self._old)
        for machine in self.machines.values():
            check = ["node", "--check", "--config", machine.files / "anel.toml"]
            succeed(*check, ANEL_DATA=str(machine.disk), **self._new)

    def upgrade(self):
        """Stop all nodes, and then start all with the new release."""
        self._stop_nodes()
        for machine in self.machines.values():
            machine.release = self._new
        list(self._starters.map(InitMachine.start, self.machines.values()))
        self._settle()

    def _stop_nodes(self):
        for machine in self.machines.values():
            machine.signal(signal.SIGTERM)
        for host, machine in self.machines.items():
            assert (code := machine.wait()) == 0, f"{host} exited with {code}"

    def _settle(self):
        wait_until(self._is_settled, showing=lambda: self._status().stdout)

    def _is_settled(self):
        try:
            for host in HOSTS:
                self.access.http(host, "/readyz")
        except HTTPError as not_ready:
            not_ready.close()
            return False
        status = self._status("--json")
        if not status.stdout:
            return False
        nodes = json.loads(status.stdout)["nodes"]
        return len(nodes) == NODES and all(
            it["state"] == "up" and it["in_sync"] and not it["hints"] for it in nodes
        )

    def _status(self, *options):
        machine = self.machines[HOSTS[0]]
        return anel("status", "--data", str(machine.disk), *options, **machine.release)

    def releases(self):
        return {node["release"] for node in self._view(HOSTS[0])["nodes"]}

    def _view(self, host):
        return json.loads(self.access.http(host, "/status"))

    def troubles(self):
        """Yield the verdict of each node that does not find the ring well."""
        for host in HOSTS:
            health = self._view(host)["health"]
            if health["state"] != "well":
                causes = "; ".join(cause["text"] for cause in health["causes"])
                yield f"{host} says that the ring is {health['state']}: {causes}"

    def check_status(self):
        """Return what `anel status` prints; fail unless the ring is well and upgraded."""
        status = self._status()
        is_well = status.returncode == 0 and f"is well: {NODES} of {NODES}" in status.stdout
        assert is_well, status.stdout + status.stderr
        assert self.releases() == {__version__}, f"the nodes run {self.releases()}"
        return status.stdout

    def check_newest_backup(self, since):
        """Return what its verification prints; fail unless it is whole, and was taken since then."""
        target = [self._folder / "backups", *self._key_option]
        backups = json.loads(succeed("backup", "list", *target, "--json", **self._new))[
            "backups"
        ]
        assert backups, "there is no backup"
        name, nodes = backups[-1]["name"], backups[-1]["nodes"]
        taken = datetime.fromisoformat(name.rpartition("-")[0]).timestamp()
        assert taken >= since, f"the newest backup, {name}, is too old"
        assert nodes == NODES, f"the newest backup, {name}, has only {nodes} nodes"
        return succeed("backup", "verify", *target, "--backup", name, **self._new)

    def check_every_port(self):
        """Fail unless each node has what the previous release stored through each port."""
        every_port.read(self._admin)
