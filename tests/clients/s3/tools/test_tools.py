"""Programs and libraries work unchanged with S3, on a ring with passwords (`make objects`)."""

import json
import os
import shutil
import subprocess
import time
from contextlib import closing
from functools import partial
from pathlib import Path
from random import Random

import pytest

from tests.clients.kit.installing import install_python
from tests.clients.s3.kit.closed_ring import closed_ring
from tests.clients.s3.kit.raw import send
from tests.clients.s3.kit.versioning import set_versioning
from tests.kit import aws

HERE = Path(__file__).parent
NAMES = [
    "a b+c",
    "100%",
    "%2F",
    "?#&=",
    "ação/日本/😀",
    "<\"'>",
    " edge ",
    "a\\b",
    "tab\tx",
    "d/e/e/p",
]


@pytest.fixture(scope="module")
def closed(tmp_path_factory):
    with closed_ring(tmp_path_factory.mktemp("closed")) as ring:
        yield ring


@pytest.fixture(scope="module")
def s3(closed):
    with closing(aws.connect(closed.url, "s3", key=closed.key)) as client:
        yield client


@pytest.fixture
def run(closed, tmp_path):
    """Runs a program that inherits no profile, proxy or real key, and returns its output."""
    environment = aws.ISOLATED | {
        "PATH": os.environ["PATH"],
        "HOME": str(tmp_path),
        "LANG": "C.UTF-8",
        "AWS_ACCESS_KEY_ID": closed.key[0],
        "AWS_SECRET_ACCESS_KEY": closed.key[1],
        "AWS_REGION": "us-east-1",
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_ENDPOINT_URL": closed.url,
        "RCLONE_S3_PROVIDER": "Other",
        "RCLONE_S3_ENDPOINT": closed.url,
        "RCLONE_S3_ACCESS_KEY_ID": closed.key[0],
        "RCLONE_S3_SECRET_ACCESS_KEY": closed.key[1],
        "RESTIC_PASSWORD": "secret",
    }

    def run(*command, **variables):
        ended = subprocess.run(
            command,
            env=environment | variables,
            capture_output=True,
            text=True,
            check=False,
            timeout=600,
        )
        assert ended.returncode == 0, ended.stdout[-2000:] + ended.stderr[-4000:]
        return ended.stdout + ended.stderr

    return run


@pytest.fixture
def folder(tmp_path):
    random = Random(1)
    for name in (*NAMES, "large"):
        path = tmp_path / "up" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(random.randbytes(20_000_000 if name == "large" else len(name) - 3))
        os.utime(path, (1e9, 1e9))
    return tmp_path / "up"


def contents(folder):
    files = filter(Path.is_file, folder.rglob("*"))
    return {str(path.relative_to(folder)): path.read_bytes() for path in files}


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    return (
        install_python(HERE / "requirements.txt", tmp_path_factory.mktemp("libraries"))
        / "python"
    )


@pytest.mark.parametrize("library", ["s3fs", "pyarrow", "django", "deltalake", "minio"])
def test_a_library_works(run, python, closed, bucket, library):
    assert "passed" in run(python, HERE / "with_libraries.py", library, closed.url, bucket)


def test_version_2_of_the_aws_cli_syncs_with_its_crc64(run, s3, bucket, folder):
    run("aws", "s3", "sync", folder, f"s3://{bucket}/a")
    assert run("aws", "s3", "sync", folder, f"s3://{bucket}/a") == ""
    assert "ChecksumCRC64NVME" in s3.head_object(
        Bucket=bucket, Key="a/large", ChecksumMode="ENABLED"
    )
    run("aws", "s3", "mv", "--recursive", f"s3://{bucket}/a", f"s3://{bucket}/b")
    run("aws", "s3", "sync", f"s3://{bucket}/b", folder.with_name("down"))
    assert contents(folder.with_name("down")) == contents(folder)
    run("aws", "s3", "rb", "--force", f"s3://{bucket}")


def test_rclone_syncs_and_checks_odd_names(run, bucket, folder):
    run("rclone", "sync", "--s3-upload-cutoff", "6M", folder, f":s3:{bucket}/a")
    (folder / NAMES[0]).unlink()
    os.utime(folder / NAMES[1], (2e9, 2e9))  # Only its metadata is replaced.
    run("rclone", "sync", folder, f":s3:{bucket}/a")
    run("rclone", "move", f":s3:{bucket}/a", f":s3:{bucket}/b")
    for how in ((), ("--download",)):
        checked = run("rclone", "check", *how, folder, f":s3:{bucket}/b")
        assert "0 differences found" in checked
        assert f"{len(NAMES)} matching files" in checked
        assert "could not be checked" not in checked
    run("rclone", "purge", f":s3:{bucket}")


def test_restic_backs_up_in_signed_chunks(run, closed, bucket, folder):
    restic = ("restic", "--no-cache", "--repo", f"s3:{closed.url}/{bucket}")
    run(*restic, "init")
    run(*restic, "backup", folder)
    run(*restic, "check", "--read-data")
    run(*restic, "restore", f"latest:{folder}", "--target", folder.with_name("down"))
    assert contents(folder.with_name("down")) == contents(folder)


@pytest.fixture
def run_by_name(run, closed):
    """Runs a program that knows the node as localhost.

    The node is also its proxy, so no subdomain is resolved and no request can go elsewhere.
    """
    url = closed.url.replace("127.0.0.1", "localhost")
    return partial(
        run,
        HTTP_PROXY=closed.url,
        HTTPS_PROXY=closed.url,
        AWS_ENDPOINT_URL=url,
        S3_ENDPOINT_URL=url,
        MC_HOST_anel=url.replace("//", f"//{':'.join(closed.key)}@"),
    )


def test_opentofu_applies_and_destroys_a_versioned_bucket_and_keeps_its_state_in_one(
    run_by_name, closed, s3, tmp_path
):
    shutil.copy(HERE / "bucket.tf", tmp_path)
    plugins = Path(shutil.which("tofu")).resolve().parents[1] / "plugins"
    tofu = partial(run_by_name, "tofu", f"-chdir={tmp_path}")
    s3.create_bucket(Bucket="state")
    set_versioning(s3, "state")
    tofu("init", f"-plugin-dir={plugins}")
    for team in ("blue", "green"):
        tofu("apply", "-auto-approve", f"-var=team={team}")
        tofu("plan", "-detailed-exitcode", f"-var=team={team}")
        tags = s3.get_bucket_tagging(Bucket="site")["TagSet"]
        assert {tag["Key"] for tag in tags} == {team, "stage"}
    s3.put_object(Bucket="site", Key="logo", Body=b"logo")
    assert send("GET", f"{closed.url}/site/logo").body == b"logo"
    assert len(s3.list_object_versions(Bucket="site", Prefix="index.html")["Versions"]) == 2
    s3.delete_object(Bucket="site", Key="logo")
    tofu("destroy", "-auto-approve")
    state = {"Bucket": "state", "Key": "site.tfstate"}
    listed = s3.list_object_versions(Bucket="state", Prefix=state["Key"])["Versions"]
    ids = [each["VersionId"] for each in listed if each["Key"] == state["Key"]]
    states = [json.load(s3.get_object(**state, VersionId=each)["Body"]) for each in ids]
    assert [bool(each["resources"]) for each in states[:3]] == [False, True, True]
    with aws.refused(code="404"):
        s3.head_bucket(Bucket="site")


def test_mc_waits_for_the_node_and_makes_objects_public(run_by_name, closed, s3, bucket):
    def statuses():
        return [send("GET", f"{closed.url}/{bucket}/{key}").status for key in ("pub/a", "b")]

    for key in ("pub/a", "b"):
        s3.put_object(Bucket=bucket, Key=key)
    assert "is ready" in run_by_name("mc", "ready", "anel")
    for place, public in ((bucket, [200, 200]), (f"{bucket}/pub", [200, 403])):
        run_by_name("mc", "anonymous", "set", "download", f"anel/{place}")
        assert "download" in run_by_name("mc", "anonymous", "get", f"anel/{place}")
        assert statuses() == public
        run_by_name("mc", "anonymous", "set", "none", f"anel/{place}")
        assert statuses() == [403, 403]


def test_s5cmd_moves_keys_with_spaces(run_by_name, s3, bucket):
    names = ("a b", "a+b", "a b+c", "a%20b")
    for name in names:
        s3.put_object(Bucket=bucket, Key=f"from here/{name}", Body=name.encode())
    run_by_name("s5cmd", "mv", f"s3://{bucket}/from here/*", f"s3://{bucket}/to there/")
    keys = [each["Key"] for each in s3.list_objects_v2(Bucket=bucket)["Contents"]]
    moved = {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}
    assert moved == {f"to there/{name}": name.encode() for name in names}


@pytest.fixture
def versions(s3, bucket):
    """The ids of three versions of a key, the oldest first, which a marker hides."""
    set_versioning(s3, bucket)
    ids = []
    for text in (b"one", b"two", b"three"):
        ids.append(s3.put_object(Bucket=bucket, Key="a b", Body=text)["VersionId"])
        time.sleep(1)  # rclone names a version by its time, which S3 gives in whole seconds.
    s3.delete_object(Bucket=bucket, Key="a b")
    return ids


def ids_in(s3, bucket):
    listed = s3.list_object_versions(Bucket=bucket).get("Versions", [])
    return [each["VersionId"] for each in reversed(listed)]


def test_the_aws_cli_lists_fetches_and_deletes_versions(run, s3, bucket, versions, tmp_path):
    listed = json.loads(
        run("aws", "s3api", "list-object-versions", "--bucket", bucket, "--page-size=1")
    )
    assert [each["VersionId"] for each in listed["Versions"]] == versions[::-1]
    assert [each["IsLatest"] for each in listed["DeleteMarkers"]] == [True]
    second = ("--bucket", bucket, "--key", "a b", "--version-id", versions[1])
    run("aws", "s3api", "get-object", *second, tmp_path / "got")
    assert (tmp_path / "got").read_text() == "two"
    run("aws", "s3api", "delete-object", *second)
    assert ids_in(s3, bucket) == versions[::2]


def test_mc_lists_fetches_and_deletes_versions(run_by_name, s3, bucket, versions):
    mc, key = partial(run_by_name, "mc"), f"anel/{bucket}/a b"
    assert "enabled" in mc("version", "info", f"anel/{bucket}")
    lines = mc("ls", "--json", "--versions", f"anel/{bucket}").splitlines()
    assert [json.loads(each)["versionId"] for each in lines[1:]] == versions[::-1]
    assert mc("cat", "--version-id", versions[1], key) == "two"
    mc("rm", "--version-id", versions[1], key)
    assert ids_in(s3, bucket) == versions[::2]
    mc("undo", key)
    assert mc("cat", key) == "three"
    mc("rb", "--force", f"anel/{bucket}")


def test_rclone_lists_fetches_and_deletes_versions(run, s3, bucket, versions):
    rclone = partial(run, "rclone", "--quiet", "--s3-versions")
    names = sorted(rclone("lsf", f":s3:{bucket}").splitlines())
    assert [rclone("cat", f":s3:{bucket}/{name}") for name in names] == ["one", "two", "three"]
    rclone("deletefile", f":s3:{bucket}/{names[1]}")
    assert ids_in(s3, bucket) == versions[::2]
    run("rclone", "purge", f":s3:{bucket}")
    with aws.refused(code="404"):
        s3.head_bucket(Bucket=bucket)
