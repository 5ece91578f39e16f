"""The folder that `anel init` writes. It holds all secrets of a ring, so only its owner has access.

plan.toml            the arguments, kept for `anel init --add`
haproxy.cfg          a proxy for the clients that take only one address
certs/               the folder of `anel certs`, with the authority's key
secrets.keys         encrypts the secrets of access keys
backup.credentials   the keys of the backups' S3 server, if there are any
backup.key           the key that encrypts the backups, if there is one
NAME/                everything that machine NAME needs, and install.sh
"""

import os
import shutil
from base64 import b64encode
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import msgspec

from anel.cli.admin.certs import CA, make_authority, make_certificate, write_file
from anel.cli.failures import CommandFailed
from anel.cli.setup.haproxy import haproxy_config
from anel.cli.setup.plan import KEYS_FILE, Machine, Plan
from anel.config import read_settings
from anel.errors import ConfigurationError
from anel.runtime.net.certificates import NODE_NAME
from anel.supervisors.toml_text import toml_text
from anel.system.paths import exists

BACKUP_FILES = {
    "credentials_file": "backup.credentials",
    "key_file": "backup.key",
}  # By setting.
_PLAN_FILE, _PROXY_FILE, _CERTS = "plan.toml", "haproxy.cfg", "certs"
_RESERVED = (CA, NODE_NAME, _CERTS, _PLAN_FILE, _PROXY_FILE, KEYS_FILE, *BACKUP_FILES.values())
_HEAD = "# Written by `anel init`. `anel config` explains every setting.\n"
_SECRET, _PUBLIC = 0o600, 0o644


class SetupFolder:
    """The files of one ring's machines."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._certs = path / _CERTS
        self.authority = self._certs / "ca.crt"
        self.proxy = path / _PROXY_FILE

    def read_plan(self) -> Plan:
        """Return the plan of the machines that were set up here."""
        file = self.path / _PLAN_FILE
        if not exists(file):
            raise CommandFailed(
                f"{file} does not exist: name the folder that `anel init` wrote with --folder"
            )
        try:
            plan = msgspec.convert(read_settings(file), Plan)
        except msgspec.ValidationError as error:
            raise CommandFailed(f"{file} cannot be read: {error}") from error
        for machine in plan.machines:  # Their names become paths, which --forget deletes.
            if machine.name.lower() in _RESERVED or not machine.is_valid:
                raise CommandFailed(f"{file} cannot be read: invalid machine {machine.host!r}")
        return plan

    def check_plan(self, plan: Plan) -> None:
        """Check the plan that was read here, and name its file if a setting is refused."""
        try:
            plan.check()
        except ConfigurationError as error:
            raise ConfigurationError(f"{self.path / _PLAN_FILE}: {error.text}") from error

    def create(self, plan: Plan, backup_files: dict[str, bytes]) -> None:
        """Write the secrets of a new ring, and the files of its machines."""
        if exists(self.path) and any(self.path.iterdir()):
            raise CommandFailed(
                f"{self.path} is not empty: add machines to its ring with --add, or choose "
                "another folder with --folder"
            )
        self._refuse_taken(plan.machines)
        self.path.mkdir(parents=True, exist_ok=True)
        self.path.chmod(0o700)
        make_authority(self._certs)
        write_file(self.path / KEYS_FILE, b64encode(os.urandom(32)) + b"\n", _SECRET)
        for name, content in backup_files.items():
            write_file(self.path / name, content, _SECRET)
        self.add(plan, plan.machines)

    def add(self, plan: Plan, machines: Sequence[Machine]) -> None:
        """Write the files of the plan's new machines, and then the plan."""
        self._refuse_taken(machines)
        shared = {KEYS_FILE: (self.path / KEYS_FILE).read_bytes()}
        for name in BACKUP_FILES.values():
            if exists(self.path / name):
                shared[name] = (self.path / name).read_bytes()
        for machine in machines:
            self._certify(machine, renew=False)
            own = self.path / machine.name
            settings = plan.settings_of(machine)
            # Private too, since the variables of functions may be secrets.
            write_file(own / "anel.toml", (_HEAD + toml_text(settings)).encode(), _SECRET)
            for name, content in shared.items():
                write_file(own / name, content, _SECRET)
            for name in ("anel.service", "install.sh"):
                write_file(own / name, Path(__file__).with_name(name).read_bytes(), _PUBLIC)
            target = settings.get("backup", {}).get("target", "")
            if target.startswith("/"):
                write_file(own / "backup.conf", _writable(target).encode(), _PUBLIC)
        self._write_plan(plan)

    def forget(self, plan: Plan, machines: Sequence[Machine]) -> None:
        """Delete the files of machines that `plan` lacks, and then write the plan."""
        for machine in machines:
            with suppress(FileNotFoundError):
                shutil.rmtree(self.path / machine.name)
            for path in self._certificate_files(machine):
                path.unlink(missing_ok=True)
        self._write_plan(plan)

    def read_seeds(self, machine: Machine) -> list[str]:
        """Return the seeds in a machine's settings; none if its folder was moved away."""
        file = self.path / machine.name / "anel.toml"
        return list(read_settings(file).get("seeds", ())) if exists(file) else []

    def renew(self, machines: Sequence[Machine]) -> None:
        """Give machines new certificates."""
        for machine in machines:
            self._certify(machine, renew=True)

    def _write_plan(self, plan: Plan) -> None:
        write_file(self.proxy, haproxy_config(plan).encode(), _PUBLIC)
        text = toml_text(msgspec.to_builtins(plan))
        write_file(self.path / _PLAN_FILE, text.encode(), _SECRET)

    def _certificate_files(self, machine: Machine) -> list[Path]:
        return [self._certs / f"{machine.name}.{end}" for end in ("crt", "key")]

    def _certify(self, machine: Machine, *, renew: bool) -> None:
        addresses = () if renew else (machine.host, machine.address)  # A renewal keeps them.
        certificate, key = make_certificate(
            self._certs, machine.name, addresses, is_node=True, renew=renew
        )
        own = self.path / machine.name
        own.mkdir(mode=0o700, exist_ok=True)
        write_file(own / "node.key", key.read_bytes(), _SECRET)
        write_file(own / "node.crt", certificate.read_bytes(), _PUBLIC)
        write_file(own / "ca.crt", self.authority.read_bytes(), _PUBLIC)

    def _refuse_taken(self, machines: Sequence[Machine]) -> None:
        for machine in machines:
            if machine.name.lower() in _RESERVED:
                raise CommandFailed(f"the name {machine.name} is reserved: choose another")
            for path in (self.path / machine.name, *self._certificate_files(machine)):
                if exists(path):
                    raise CommandFailed(f"{path} exists already: move it away first")


def _writable(folder: str) -> str:
    """Return a systemd drop-in that lets the service write to a folder, if it exists."""
    quoted = folder.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%")
    return f'[Service]\nReadWritePaths="-{quoted}"\n'
