"""The ring on which the guarantees of `tests/guarantees` are tested."""

from collections.abc import Iterator

import pytest

from anel import testing
from anel.testing.local_ring import LocalRing


@pytest.fixture(scope="module")
def ring() -> Iterator[LocalRing]:
    """Give five nodes, so that keys lie in several Raft groups, and no node has them all."""
    with testing.cluster(5) as started:
        yield started
