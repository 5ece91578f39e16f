"""redis-py appends jobs to a list and reads them back, as a client of "sentinel" or "cluster"."""

import sys

import jobs
from redis import RedisCluster, Sentinel
from redis.cluster import ClusterNode

options = {"socket_timeout": 5, "ssl": True, "ssl_ca_certs": jobs.AUTHORITY, **jobs.LOGIN}
if sys.argv[1] == "sentinel":
    client = Sentinel(jobs.NODES, sentinel_kwargs=options).master_for("mymaster", **options)
else:
    client = RedisCluster(startup_nodes=[ClusterNode(*each) for each in jobs.NODES], **options)
key = f"redis-py:{jobs.QUEUE}"

jobs.run(lambda number: client.rpush(key, number), lambda: client.lrange(key, 0, -1))
