"""cassandra-driver as applications use it: default policies, but no retry hides an error."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from cassandra import ConsistencyLevel
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, Session
from cassandra.policies import FallthroughRetryPolicy

from tests.process.kit.live_ring import cql_address
from tests.process.kit.up_process import UpProcess

SECONDS_MAX = 60.0  # Far above what is needed: machines that test are slow and shared.

# By default the driver gives up on a connection after two seconds, which a busy machine can exceed.
long_timeout_cluster = partial(
    Cluster, connect_timeout=SECONDS_MAX, control_connection_timeout=SECONDS_MAX
)


@contextmanager
def driver(up: UpProcess, node: int) -> Iterator[Session]:
    """Connect a client through one node; it finds the others by itself. QUORUM."""
    profile = ExecutionProfile(
        request_timeout=SECONDS_MAX,
        retry_policy=FallthroughRetryPolicy(),
        consistency_level=ConsistencyLevel.QUORUM,
    )
    cluster = long_timeout_cluster(
        [cql_address(up, node)], execution_profiles={EXEC_PROFILE_DEFAULT: profile}
    )
    try:
        yield cluster.connect()
    finally:
        cluster.shutdown()
