"""One ring of three nodes for the tests of SQS and SNS; each test makes queues of its own."""

from contextlib import closing

import pytest

from anel.testing.aws.local_aws import LocalAws
from tests.kit import aws


@pytest.fixture(scope="module")
def local(long_node_timeouts):
    with LocalAws(3) as started:
        yield started


@pytest.fixture(scope="module")
def sqs(local):
    with closing(aws.connect(local.url, "sqs")) as client:
        yield client


@pytest.fixture(scope="module")
def other_sqs(local):
    """A client of another node."""
    with closing(aws.connect(local.ring.nodes[2].url("aws"), "sqs")) as client:
        yield client
