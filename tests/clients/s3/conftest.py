"""One ring of three nodes for each module; each test has a bucket of its own."""

from contextlib import closing
from itertools import count

import pytest

from anel.testing.aws.local_aws import LocalAws
from tests.kit import aws
from tests.process.kit.evidence import IS_LONG

# These install 500 MB of packages, and need rclone and restic.
collect_ignore = [] if IS_LONG else ["tools"]
_numbers = count()


@pytest.fixture(scope="module")
def local(long_node_timeouts):
    with LocalAws(3) as started:
        yield started


@pytest.fixture(scope="module")
def s3(local):
    with closing(aws.connect(local.url, "s3")) as client:
        yield client


@pytest.fixture
def bucket(s3):
    name = f"bucket-{next(_numbers)}"
    s3.create_bucket(Bucket=name)
    return name


@pytest.fixture
def place(bucket):
    return {"Bucket": bucket, "Key": "key"}
