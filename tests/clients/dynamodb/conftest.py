"""One ring of three nodes for all tests of DynamoDB; each test makes tables of its own."""

from contextlib import closing

import pytest

from anel import testing
from tests.kit import aws


@pytest.fixture(scope="session")
def aws_ring(long_node_timeouts):
    with testing.cluster(3) as ring:
        yield ring


@pytest.fixture(scope="session")
def url(aws_ring):
    return aws_ring.nodes[0].url("aws")


@pytest.fixture(scope="session")
def db(url):
    with closing(aws.connect(url)) as client:
        yield client


@pytest.fixture(scope="session")
def other_db(aws_ring):
    """A client of another node."""
    with closing(aws.connect(aws_ring.nodes[2].url("aws"))) as client:
        yield client


@pytest.fixture
def table(db):
    """The name of an empty table whose key is the string `p`."""
    name = aws.create_table(db)
    yield name
    db.delete_table(TableName=name)
