"""`pytest --anel-from`: every test of every fixture starts with a backup's data."""

import os

import boto3
import pytest
import redis

from anel.backup.targets.repository import open_repository
from anel.cli.backup.backup import copy_nodes
from anel.cli.backup.sending import send
from anel.cli.contact import Contact
from anel.supervisors.data_folder import DataFolder
from anel.testing import cluster
from anel.testing.aws.environment import exported, variables_for
from tests.kit.aws import ISOLATED

pytest_plugins = ["pytester"]

CHANGES = """
import boto3, pytest, redis

twice = pytest.mark.parametrize("turn", range(2))

def change_keys(client):
    with client:
        assert (client.lrange("jobs", 0, -1), client.get("left")) == ([b"a", b"b"], None)
        client.lpop("jobs")
        client.set("left", 1)

def change_objects():
    s3 = boto3.Session().client("s3")
    assert s3.get_object(Bucket="files", Key="a")["Body"].read() == b"first"
    s3.delete_object(Bucket="files", Key="a")
    s3.delete_bucket(Bucket="files")
"""
FIXTURES = """
@twice
def test_ring(anel_ring, turn):
    assert len(anel_ring.nodes) == 2
    change_keys(redis.Redis(*anel_ring.nodes[1].address("resp")))
    anel_ring.nodes[0].kill()

@twice
def test_aws(anel_aws, turn):
    change_objects()

def test_kafka(anel_kafka):
    change_keys(redis.Redis(*anel_kafka.ring.nodes[0].address("resp")))
"""
SUITE = """
import os

@twice
def test_both(turn):
    change_keys(redis.Redis.from_url(os.environ["REDIS_URL"]))
    change_objects()
"""


@pytest.fixture(scope="module")
def target(tmp_path_factory):
    """The fixture `backup` also sends its data here."""
    return tmp_path_factory.mktemp("target")


@pytest.fixture(scope="module")
def backup(tmp_path_factory, target):
    folder = tmp_path_factory.mktemp("backup")
    with cluster(1) as ring:
        [node] = ring.nodes
        with redis.Redis(*node.address("resp")) as client:
            client.rpush("jobs", "a", "b")
        with exported(ISOLATED | variables_for(node.url("aws"), ())):
            s3 = boto3.Session().client("s3", endpoint_url=node.url("aws"))
            s3.create_bucket(Bucket="files")
            s3.put_object(Bucket="files", Key="a", Body=b"first")
            s3.close()
        copy_nodes(DataFolder(node.config.data), folder)
        host, port = node.address("http")
        repository = open_repository(str(target), None, None)
        send(Contact([f"{host}:{port}"], ""), repository, None, as_json=True)
    return folder


@pytest.fixture(autouse=True)
def _isolated(monkeypatch):
    for name, value in ISOLATED.items():
        monkeypatch.setenv(name, value)


def test_each_fixture_starts_with_the_backups_data(pytester, backup):
    pytester.makepyfile(CHANGES + FIXTURES)
    pytester.runpytest_inprocess(f"--anel-from={backup}", "--anel-nodes=2").assert_outcomes(
        passed=5
    )


@pytest.mark.parametrize("is_target", [False, True])
def test_a_suite_starts_with_the_backups_data(pytester, backup, target, is_target):
    pytester.makepyfile(CHANGES + SUITE)
    seed = os.path.relpath(target if is_target else backup)
    pytester.makeini(f"[pytest]\nanel_from = {seed}\nanel_redis_ports = none")
    pytester.runpytest_subprocess("--anel").assert_outcomes(passed=2)


def test_a_folder_without_a_backup_is_refused(pytester):
    pytester.makepyfile("def test_it(anel_kafka): pass")
    result = pytester.runpytest_inprocess("--anel-from=.")
    result.stdout.fnmatch_lines(["*--anel-from: there is no backup in*"])
