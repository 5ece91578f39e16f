"""Under test: `anel copy` and backups with Garage and SeaweedFS."""

import gzip
from contextlib import closing
from random import Random

import pytest
from redis import Redis

from anel import testing
from tests.clients.copy.kit import peers, s3_data
from tests.clients.copy.kit.command import copy, findings
from tests.clients.copy.test_peers import LOGINS, s3_at
from tests.kit import aws
from tests.process.kit.up_process import anel

OBJECTS = {
    "empty": {},
    "large": {"Body": Random(1).randbytes(9 << 20)},
    "folder/ü + %20 &?": {"Body": "lamp", "ContentType": "a/b", "Metadata": {"owner": "ana"}},
    "app.js": {"Body": gzip.compress(bytes(9000)), "ContentEncoding": "gzip"},
} | {f"many/{number}": {"Body": str(number)} for number in range(20)}


@pytest.fixture(scope="module", params=[peers.garage, peers.seaweedfs])
def other(request):
    with request.param() as url:
        yield url


@pytest.fixture
def node():
    with peers.standalone() as (_, url):
        yield url


def contents(s3, bucket):
    found = {}
    for each in s3.list_objects_v2(Bucket=bucket)["Contents"]:
        got = s3.get_object(Bucket=bucket, Key=each["Key"])
        headers = [got.get(name) for name in ("ContentType", "ContentEncoding", "Metadata")]
        found[each["Key"]] = got["Body"].read(), headers
    return found


def test_a_bucket_moves_there_and_back_and_an_object_is_replaced(other, node):
    with s3_at(node) as s3:
        s3.create_bucket(Bucket="plain")
        for key, parameters in OBJECTS.items():
            s3.put_object(Bucket="plain", Key=key, **parameters)
        copy(f"{node}/plain", other, **LOGINS)
        s3.put_object(Bucket="plain", Key="many/7", Body="8")
        (found,) = findings(copy(f"{node}/plain", other, exits=1, **LOGINS))
        assert "'many/7': the object differs in its bytes" in found
        copy(f"{node}/plain", other, "--replace", **LOGINS)
        copy(f"{other}/plain", f"{node}/returned", **LOGINS)
        assert contents(s3, "returned") == contents(s3, "plain")


@pytest.mark.parametrize("other", [peers.seaweedfs], indirect=True)
def test_versions_move_there_and_back(other, node):
    with s3_at(node) as s3:
        s3.create_bucket(Bucket="drafts")
        s3_data.set_versioning(s3, "drafts")
        s3_data.write_history(s3, s3_data.PLAN, "ab-c")
        copy(f"{node}/drafts", other, **LOGINS)
        copy(f"{other}/drafts", f"{node}/returned", **LOGINS)
        found = s3_data.snapshot(s3)
        assert found["returned", "plan"] == found["drafts", "plan"]


def test_a_backup_is_verified_and_restored(other, monkeypatch):
    def run(*words):
        done = anel(*words, "s3://backups/ring", "--endpoint-url", other)
        assert done.returncode == 0, done.stderr

    login = {"AWS_ACCESS_KEY_ID": peers.KEY[0], "AWS_SECRET_ACCESS_KEY": peers.KEY[1]}
    for name, value in (aws.ISOLATED | login | {"AWS_DEFAULT_REGION": "us-east-1"}).items():
        monkeypatch.setenv(name, value)
    with s3_at(other) as s3:
        s3.create_bucket(Bucket="backups")
    value = Random(1).randbytes(3 << 20)
    with testing.cluster(1) as ring, closing(Redis(*ring.nodes[0].address("resp"))) as client:
        for _ in range(2):
            client.append("key", value)
            run("backup", "--contact", contact_of(ring), "--keep", "1", "--target")
    run("backup", "verify")
    with testing.cluster(1) as ring, closing(Redis(*ring.nodes[0].address("resp"))) as client:
        run("restore", "--contact", contact_of(ring))
        assert client.get("key") == 2 * value


def contact_of(ring):
    return "{}:{}".format(*ring.nodes[0].address("http"))
