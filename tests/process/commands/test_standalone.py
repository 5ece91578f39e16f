"""Under test: `anel node` without a settings file, as a process on loopback."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from base64 import b64encode
from contextlib import contextmanager
from pathlib import Path

import pytest
import redis
from botocore.exceptions import ClientError

from anel.errors import ConfigurationError
from anel.registry import base_ports
from anel.runtime.identity import check_data_folder
from anel.runtime.net.reached import TELLING_DOORS
from tests.clients.kit.compose_clients import Clients, clients_of, fetch
from tests.process.kit.compose import environment
from tests.process.kit.node_process import free_ports
from tests.process.kit.waiting import HANG_SECONDS, wait_until

ANEL = str(Path(sys.executable).with_name("anel"))
FIRST = {
    "ANEL_PASSWORD": "first-password",
    "ANEL_ACCESS_KEY_ID": "shop",
    "ANEL_SECRET_ACCESS_KEY": "first/secret",
}
SECOND = FIRST | {"ANEL_PASSWORD": "second-password", "ANEL_SECRET_ACCESS_KEY": "second/secret"}


class Node:
    """The folder and the ports of a standalone node; `second` are its second ports."""

    def __init__(self, folder, ports):
        self.folder = folder
        self.ports = {door: ports.pop() for door in base_ports()}
        self.second = {door: ports.pop() for door in TELLING_DOORS}
        self.variables = {**os.environ, "ANEL_DATA": str(folder / "node")}
        for door, port in self.ports.items():
            self.variables[f"ANEL_LISTEN_{door.upper()}"] = f"127.0.0.1:{port}"
        for door, port in self.second.items():
            self.variables[f"ANEL_LISTEN_{door.upper()}_PUBLISHED"] = f"127.0.0.1:{port}"

    @property
    def said(self):
        return (self.folder / "voice").read_text()

    def anel(self, *words, **variables):
        return subprocess.run(
            [ANEL, *words],
            cwd=self.folder,
            env=self.variables | variables,
            capture_output=True,
            text=True,
            timeout=HANG_SECONDS,
        )

    @contextmanager
    def running(self, variables):
        command = [ANEL, "node", "--config-if-present", "anel.toml"]
        with (self.folder / "voice").open("w") as voice:
            process = subprocess.Popen(
                command, cwd=self.folder, env=self.variables | variables, stderr=voice
            )
        try:
            wait_until(lambda: "serves" in self.said or process.poll() is not None)
            assert process.poll() is None, self.said
            yield
            process.send_signal(signal.SIGTERM)
            assert process.wait(HANG_SECONDS) == 0, self.said
        finally:
            process.kill()
            process.wait()


@pytest.fixture
def node(tmp_path):
    with free_ports(len(base_ports()) + len(TELLING_DOORS)) as ports:
        yield Node(tmp_path, list(ports))


def test_variables_alone_give_a_login_on_every_port_and_replace_it_at_a_restart(node):
    published = {
        "ANEL_ADVERTISE_RESP_PUBLISHED": "127.0.0.1:0",
        "ANEL_ADVERTISE_CQL_PUBLISHED": "127.0.0.1:0",
        "ANEL_ADVERTISE_KAFKA_PUBLISHED": "localhost:0",
    }
    variables = environment(FIRST) | published
    first = clients_of("127.0.0.1", FIRST, node.ports)
    with node.running(variables | FIRST):
        wait_until(lambda: node.anel("ready").returncode == 0)
        first.write()
        assert first.told() == {door: ("127.0.0.1", node.ports[door]) for door in node.second}
        assert first._replace(ports=node.second).told() == {
            door: ("localhost" if door == "kafka" else "127.0.0.1", port)
            for door, port in node.second.items()
        }
        assert "backups lack this node's encryption keys" not in node.said
    assert node.anel("ready").returncode == 1

    with node.running(variables | SECOND):
        first.fail_to_log_in()
        clients_of("127.0.0.1", SECOND, node.ports | node.second).read()
    log = (node.folder / "node/anel.log").read_text()
    assert not re.search("(first|second).(password|secret)", log.replace("second port", ""))


def test_a_node_without_logins_says_so_and_takes_the_name_of_any_service(node):
    with node.running({"ANEL_INSECURE_NO_LOGIN": "true"}):
        assert "NO LOGIN IS REQUIRED" in node.said
        assert "backups lack this node's encryption keys" in node.said
        with redis.Redis("127.0.0.1", node.ports["resp"]) as client:
            assert client.set("order", "lamp")
        url = f"http://127.0.0.1:{node.ports['http']}/status"
        assert fetch(url, {"Host": "my_store:8500"})
        with pytest.raises(OSError, match="421") as refusal:
            fetch(url, {"Host": "store.example:8500"})
        refusal.value.close()


def test_a_settings_file_turns_the_mode_off(node):
    node.variables = {n: text for n, text in node.variables.items() if "PUBLISHED" not in n}
    (node.folder / "anel.toml").write_text('advertise.kafka = "store:9092"\n')
    done = node.anel("node", "--config-if-present", "anel.toml", **FIRST)
    assert done.returncode == 2
    assert "without passwords and TLS between nodes" in done.stderr


@pytest.mark.parametrize(
    "names", [["ANEL_ENCRYPTION_KEYS"], ["ANEL_TLS_CERTIFICATE", "ANEL_TLS_KEY"]]
)
def test_a_file_that_may_be_mounted_later_lets_systemd_try_again(node, names):
    done = node.anel("node", **FIRST, **dict.fromkeys(names, "not-yet-there"))
    assert done.returncode == 1
    assert "not-yet-there" in done.stderr


def test_a_restore_without_the_encryption_key_renews_declared_keys_and_counts_the_others(node):
    keys = "".join(f'access_key.{each}.secret = "secret"\n' for each in ("KEPT", "DROPPED"))
    (node.folder / "declared.toml").write_text(f"[role.app]\nsuperuser = true\n{keys}")
    declared = FIRST | {"ANEL_DECLARE_FILE": "declared.toml"}
    with node.running(declared):
        node.anel("role", "drop-key", "app", "DROPPED").check_returncode()
        node.anel("role", "add-key", "app").check_returncode()
        node.anel("backup", "--to", "saved").check_returncode()
    shutil.rmtree(node.folder / "node")
    with node.running(SECOND):
        restored = node.anel("restore", "saved", "--roles")
        assert restored.returncode == 3
        assert "access key KEPT of role app" in restored.stdout
        assert "refuses 2 of the access keys" in node.anel("status").stdout
    with node.running(declared | SECOND):
        assert "refuses 1 of the access keys" in node.anel("status").stdout
        assert "DROPPED" not in node.anel("role", "list", "--json").stdout
        with Clients("127.0.0.1", node.ports, "", "KEPT", "secret").aws("s3") as s3:
            assert s3.list_buckets()["Buckets"] == []


def test_the_password_of_a_backups_day_recovers_its_access_keys(node):
    def is_accepted():
        with Clients("127.0.0.1", node.ports, "", *key.values()).aws("s3") as s3:
            try:
                return s3.list_buckets()["Buckets"] == []
            except ClientError:
                return False

    # With a file of its own, a node stores secrets without a second copy, as old folders have them.
    (node.folder / "keys").write_bytes(b64encode(os.urandom(32)))
    with node.running(FIRST | {"ANEL_ENCRYPTION_KEYS": str(node.folder / "keys")}):
        node.anel("role", "add", "app", "--superuser", "--no-password").check_returncode()
        added = json.loads(node.anel("role", "add-key", "app", "--json").stdout)
        key = {name: added[name] for name in ("access_key_id", "secret_access_key")}
    (node.folder / "keys").rename(node.folder / "node/encryption.keys")
    with node.running(FIRST):
        node.anel("backup", "--to", "first").check_returncode()
    with node.running(SECOND):
        assert is_accepted()
        node.anel("backup", "--to", "second").check_returncode()

    shutil.rmtree(node.folder / "node")
    with node.running(SECOND):
        assert node.anel("restore", "first", "--roles").returncode == 3
        assert not is_accepted()
    with node.running(FIRST):
        assert is_accepted()

    shutil.rmtree(node.folder / "node")
    with node.running(SECOND):
        node.anel("restore", "second", "--roles").check_returncode()
        assert is_accepted()
    with node.running(FIRST):  # The restored secret does not depend on the backup's password.
        assert is_accepted()


def test_its_data_is_private_its_health_check_light_and_its_ports_are_not_a_twins(node):
    data = node.folder / "node"
    data.mkdir()
    data.chmod(0o755)  # As a bind mount is.
    with node.running(FIRST):
        wait_until(lambda: node.anel("ready").returncode == 0)
        imports = node.anel("ready", PYTHONPROFILEIMPORTTIME="1").stderr.split()
        assert {"socket", "click", "asyncio", "msgspec"}.intersection(imports) == {"socket"}
        assert "has no declaration" in node.anel("declare").stderr
        node.anel("backup", "--to", "saved").check_returncode()
    for folder in (data / "store", node.folder / "saved/node"):
        assert folder.stat().st_mode & 0o077 == 0
    assert "chmod" not in node.anel("doctor", **FIRST).stdout
    (data / "store").chmod(0o755)
    assert f"chmod o-rwx {data}" in node.anel("doctor", "--json", **FIRST).stdout
    twin = json.loads(node.anel("branch", "twin", "--from", "saved", "--json").stdout)
    assert {16379, 19042, 19092} <= set(twin["parent"]["ports"])


def test_a_folder_of_another_user_is_refused_with_the_remedy():
    if is_root := os.getuid() == 0:
        os.setresuid(10001, 10001, 0)
    try:
        with pytest.raises(
            ConfigurationError, match=f"to user 0: .*chown -R {os.getuid()} /usr/anel"
        ):
            check_data_folder(Path("/usr/anel"))
    finally:
        if is_root:
            os.setresuid(0, 0, 0)
