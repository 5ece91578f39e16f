"""A ring goes to a folder or to S3 through one node, by a command or by its schedule."""

import json
import os
import shutil
import subprocess
import sys
from contextlib import ExitStack, closing
from datetime import datetime
from random import Random
from zoneinfo import ZoneInfo

import boto3
import pytest
import redis

from anel.backup.targets.pruning import prune
from anel.backup.targets.repository import Repository, open_repository
from anel.backup.targets.retention import Keep
from anel.backup.targets.target import FolderTarget, open_target
from anel.cli.admin import certs
from anel.cli.backup.prune_commands import pruned_text
from anel.cli.backup.sending import send
from anel.cli.contact import Contact, ask
from anel.cli.failures import CommandFailed
from anel.errors import InvalidRequest
from anel.testing import cluster
from tests.kit.s3 import BUCKET, VARIABLES, s3_server
from tests.kit.targets import KEY, add
from tests.process.kit.up_process import anel, environment
from tests.process.kit.waiting import wait_until

SETTINGS = """\
data = "{name}"
seeds = {seeds}
passwords = "required"
[tls]
certificate = "certs/node.crt"
key = "certs/node.key"
ca = "certs/ca.crt"
clients = "required"
[listen]
resp = "127.0.0.1:0"
http = "127.0.0.1:0"
cql = "off"
internode = "127.0.0.1:0"
[backup]
target = "s3://{bucket}/scheduled/"
endpoint_url = "{url}"
credentials_file = "credentials"
key_file = "backup.key"
keep_weekly = 4
"""


@pytest.fixture(scope="module")
def s3():
    with pytest.MonkeyPatch.context() as patch, s3_server() as url:
        for name, value in VARIABLES.items():
            patch.setenv(name, value)
        yield url


@pytest.fixture(autouse=True)
def own_temporary_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))


def http_of(node):
    return "{}:{}".format(*node.address("http"))


def last_backup(node):
    return (Contact([http_of(node)], "").get("/status")["backup"] or {}).get("name")


def run(*arguments, code=0):
    done = anel(*map(str, arguments), "--json")
    assert done.returncode == code, done.stderr
    return json.loads(done.stdout)


def test_a_ring_comes_back_from_s3_and_a_second_backup_sends_only_what_changed(s3):
    target = ("s3://backups/ring", "--endpoint-url", s3)
    chance = Random(1)
    values = {b"key%d" % number: chance.randbytes(80_000) for number in range(100)}
    with cluster(3) as ring, redis.Redis(*ring.nodes[0].address("resp")) as door:
        for key, value in values.items():
            door.set(key, value)
        for node in ring.nodes:  # Which turns its log into table files.
            node.stop()
            node.start()
        first = run("backup", "--contact", http_of(ring.nodes[1]), "--target", *target)
        values[b"key7"] = b"changed"
        wait_until(lambda: door.set(b"key7", b"changed"))
        second = run(
            "backup", "--contact", http_of(ring.nodes[2]), "--keep", 1, "--target", *target
        )
        assert second["sent_bytes"] < first["sent_bytes"] / 2
        assert second["removed"] == [first["name"]]
        wait_until(lambda: all(last_backup(node) == second["name"] for node in ring.nodes))
    assert [each["name"] for each in run("backup", "list", *target)["backups"]] == [
        second["name"]
    ]
    (verified,) = run("backup", "verify", *target)["backups"]
    assert (verified["name"], verified["faults"]) == (second["name"], {})
    with cluster(1) as ring, redis.Redis(*ring.nodes[0].address("resp")) as door:
        run("restore", *target, "--contact", http_of(ring.nodes[0]))
        assert door.mget(values) == list(values.values())


def test_a_large_value_is_sent_once_for_all_replicas(tmp_path):
    with cluster(3) as ring, redis.Redis(*ring.nodes[0].address("resp")) as door:
        for node in ring.nodes:  # Each restart ends that node's blob file at another value.
            for _ in range(3):
                door.set(os.urandom(8), os.urandom(1_000_000))
            node.stop()
            node.start()
        for node in ring.nodes[:2]:
            node.stop()
            node.start()
        made = run("backup", "--contact", http_of(ring.nodes[1]), "--target", tmp_path / "t")
    assert 9_000_000 < made["sent_bytes"] < made["bytes"] * 0.6


def test_an_encrypted_target_gives_back_the_last_backup_before_a_time(tmp_path, monkeypatch):
    monkeypatch.setenv("TZ", "America/Sao_Paulo")
    (tmp_path / "key").write_text(KEY)
    target = (tmp_path / "t", "--key-file", tmp_path / "key")
    with cluster(1) as ring, redis.Redis(*ring.nodes[0].address("resp")) as door:
        contact = ("--contact", http_of(ring.nodes[0]))
        door.set("key", "the right value")
        run("backup", *contact, "--target", *target)
        local_time = datetime.now(ZoneInfo("America/Sao_Paulo")).replace(tzinfo=None)
        door.delete("key")
        made = run("backup", *contact, "--keep", 2, "--keep-daily", 7, "--target", *target)
        assert made["keep"] == {"newest": 2, "daily": 7, "weekly": 0}
        run("restore", *target, "--at", local_time, "--merge", *contact)
        assert door.get("key") == b"the right value"
    stored = b"".join(path.read_bytes() for path in target[0].rglob("*") if path.is_file())
    assert b"the right value" not in stored
    assert "invalid time 'noon'" in anel("restore", str(target[0]), "--at", "noon").stderr


def test_a_node_that_dies_meanwhile_fails_the_backup_and_the_next_goes_on_without_it(
    tmp_path, capsys
):
    class Killing(FolderTarget):
        def write(self, name, data):
            if name.startswith("leases/"):
                ring.nodes[2].kill()
            super().write(name, data)

    with cluster(3) as ring:
        contact = Contact([http_of(ring.nodes[0])], "")
        with pytest.raises(
            CommandFailed, match=r"no backup was made: node \w+ does not answer"
        ):
            send(contact, Repository(Killing(tmp_path / "t")), None, as_json=True)
        assert contact.get("/status")["backup"] is None
        send(
            contact, repository := Repository(FolderTarget(tmp_path / "t")), None, as_json=True
        )
        made = json.loads(capsys.readouterr().out)
        assert (made["nodes"], len(made["missing"])) == (2, 1)
        assert repository.names() == [made["name"]]
        folder = os.path.join(ring.nodes[0].config.data, "checkpoints")
        wait_until(lambda: not os.listdir(folder))

        own = contact.get("/status")["node"]
        for instant, path in (
            ("..", "node.json"),
            ("1", "../../node.json"),
            ("1", "/node.json"),
        ):
            body = {"do": "read", "node": own, "instant": instant, "path": path, "offset": 0}
            body["size"] = 1
            with pytest.raises(InvalidRequest, match="invalid request body"):
                ask(contact.answered, "POST", "/backup", body=body, seconds=60)
    assert run("restore", tmp_path / "t", "--check", "--contact", "127.0.0.1:1")["taken_at"]


@pytest.mark.parametrize("versioning", ["Enabled", "Suspended"])
def test_a_prune_says_when_a_bucket_keeps_what_was_deleted(s3, versioning):
    bucket = versioning.lower()
    with closing(boto3.client("s3", endpoint_url=s3)) as client:
        client.create_bucket(Bucket=bucket)
        client.put_bucket_versioning(
            Bucket=bucket, VersioningConfiguration={"Status": versioning}
        )
    add(target := open_target(f"s3://{bucket}", s3), "1", b"a")
    add(target, "2", b"b")
    said = pruned_text(prune(Repository(target), Keep(1)), str(target))
    assert ("the bucket keeps versions" in said) == (versioning == "Enabled")


def test_a_missing_bucket_is_named(s3):
    with pytest.raises(CommandFailed, match=r"s3://none/x cannot be read: .*NoSuchBucket"):
        Repository(open_target("s3://none/x", s3)).names()


def test_a_schedule_works_with_tls_and_passwords_and_only_a_superuser_gets_files(s3, tmp_path):
    certs.make_authority(tmp_path / "certs")
    certs.make_certificate(tmp_path / "certs", "node", ["127.0.0.1"], is_node=True)
    (tmp_path / "credentials").write_text(
        "[default]\naws_access_key_id = dummy\naws_secret_access_key = dummy\n"
    )
    (tmp_path / "backup.key").write_text(KEY)
    (tmp_path / "password").write_text("long enough to pass\n")
    seeds = []
    with ExitStack() as stack:
        for name in ("a", "b"):
            config, voice = tmp_path / f"{name}.toml", tmp_path / f"{name}.out"
            config.write_text(SETTINGS.format(name=name, seeds=seeds, bucket=BUCKET, url=s3))
            command = [sys.executable, "-m", "anel.runtime.process", "--config", str(config)]
            with voice.open("wb") as out:
                process = subprocess.Popen(command, env=environment(), stdout=out, stderr=out)
            stack.callback(process.wait)
            stack.callback(process.terminate)
            said = wait_until(lambda: voice.read_text().partition("serves")[2])  # noqa: B023
            seeds = [dict(word.split("=") for word in said.split())["internode"]]
        data = ("--data", str(tmp_path / "b"))

        def status():
            return (
                json.loads(anel("status", "--json", *data).stdout or "{}").get("backup") or {}
            )

        name = wait_until(lambda: status().get("name"), showing=status)
        assert "old in s3://backups/scheduled; every 24 hours" in anel("status", *data).stdout
        repository = open_repository("s3://backups/scheduled", s3, tmp_path / "backup.key")
        assert name in repository.names()
        assert b'"weekly":4' in wait_until(
            lambda: repository.target.read("backups/retention.json")
        )
        wait_until(
            lambda: anel("backup", "--target", str(tmp_path / "t"), *data).returncode == 0
        )

        password = ("--password-file", str(tmp_path / "password"))
        assert anel("role", "add", "app", *password, *data).returncode == 0
        refused = anel(
            "--user", "app", *password, "backup", "--target", str(tmp_path / "t"), *data
        )
        assert "/backup requires a superuser" in refused.stderr


def test_the_folders_of_several_machines_can_be_collected_in_one(tmp_path):
    with cluster(3) as ring:
        for node in ring.nodes:
            made = run("backup", "--data", node.config.data, code=3)["backup"]
            shutil.copytree(os.path.dirname(made), tmp_path / "all", dirs_exist_ok=True)
        check = ("restore", str(tmp_path / "all"), "--check", "--contact", "127.0.0.1:1")
        (torn,) = run(*check, code=3)["not_restored"]
        assert "not one instant" in torn["reason"]
        run("backup", "--data", node.config.data, "--to", tmp_path / "all" / "later", code=3)
        assert "holds several backups of node" in anel(*check).stderr
