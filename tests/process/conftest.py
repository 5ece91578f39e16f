"""What tests of a ring in this process share: one a module, whole and empty for each test."""

import shutil
import subprocess
from collections.abc import Iterator

import pytest

import anel.testing
from anel.testing.local_ring import LocalRing
from tests.acceptance.old_release import RELEASE_0_1, is_in_history
from tests.process.kit.timeouts import long_timeouts


def may_have_own_network() -> bool:
    """Tell whether this machine lets a test cut a network of its own."""
    if shutil.which("unshare") is None or shutil.which("ip") is None:
        return False
    trial = ["unshare", "--net", "ip", "link", "set", "lo", "up"]
    return subprocess.run(trial, capture_output=True, check=False).returncode == 0


# Left out, not skipped, since nothing that CI could install gives root or the history.
collect_ignore = [] if may_have_own_network() else ["faults/test_partition.py"]
collect_ignore += (
    []
    if shutil.which("git") and is_in_history(RELEASE_0_1)
    else ["ring/test_old_releases.py", "ring/test_switch.py"]
)


@pytest.fixture(scope="module", autouse=True)
def _long_node_timeouts() -> Iterator[None]:
    with long_timeouts():
        yield


@pytest.fixture(scope="module")
def shared() -> Iterator[LocalRing]:
    with anel.testing.cluster(3) as ring:
        yield ring


@pytest.fixture
def ring(shared: LocalRing) -> Iterator[LocalRing]:
    yield shared
    shared.restore()
    shared.empty()
