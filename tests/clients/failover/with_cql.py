"""cassandra-driver inserts jobs into a table, and reads them back."""

import os
import ssl

import jobs
from cassandra import ConsistencyLevel
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.policies import DCAwareRoundRobinPolicy

profile = ExecutionProfile(
    DCAwareRoundRobinPolicy("datacenter1"), consistency_level=ConsistencyLevel.QUORUM
)


def connect():
    session = Cluster(
        jobs.HOSTS,
        port=int(os.environ["CQL_PORT"]),
        auth_provider=PlainTextAuthProvider(**jobs.LOGIN),
        ssl_context=ssl.create_default_context(cafile=jobs.AUTHORITY),
        ssl_options={"check_hostname": True},
        execution_profiles={EXEC_PROFILE_DEFAULT: profile},
        idle_heartbeat_interval=5,
        idle_heartbeat_timeout=5,
    ).connect()
    replication = "{'class': 'SimpleStrategy', 'replication_factor': 3}"
    session.execute(f"CREATE KEYSPACE IF NOT EXISTS jobs WITH replication = {replication}")
    session.execute(f"CREATE TABLE IF NOT EXISTS {table} (number int PRIMARY KEY)")
    return session


table = f"jobs.{jobs.QUEUE}"
session = jobs.insist(connect)
jobs.run(
    lambda number: session.execute(f"INSERT INTO {table} (number) VALUES (%s)", [number]),
    lambda: [row.number for row in session.execute(f"SELECT number FROM {table}")],
)
