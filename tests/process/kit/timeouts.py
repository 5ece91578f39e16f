"""Rings in the tests' own process whose nodes wait for long, as a busy machine needs."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import pytest

from anel.config import Limits, NodeConfig
from anel.coordinator import fence, truncate
from anel.testing import local_ring

TIMEOUT_MS = 9_000  # Less than any client has here, until a busy machine stretches it.


@contextmanager
def long_timeouts() -> Iterator[None]:
    """Let nodes wait longer than two seconds: as long may a shared disk stand still."""
    limits = Limits(write_timeout_ms=TIMEOUT_MS, read_timeout_ms=TIMEOUT_MS)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(local_ring, "NodeConfig", partial(NodeConfig, limits=limits))
        patch.setattr(truncate, "WRITE_TIMEOUT_MS", TIMEOUT_MS)
        patch.setattr(fence, "FENCE_MS", 2 * TIMEOUT_MS)
        patch.setattr(truncate, "FENCE_MS", 2 * TIMEOUT_MS)
        yield
