"""Experiments on hashing, membership and replication in Dynamo and Cassandra."""
