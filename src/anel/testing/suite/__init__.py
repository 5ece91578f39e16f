"""`pytest --anel`: runs a suite that was written for moto or for a Redis server on Anel.

A snapshot is taken after each wider fixture, and the newest is restored before each test. Snapshots
cannot be merged, so a wider fixture that writes after a test has written is torn down with that
test. Redis has a node of its own, which is restored by commands, because workers hold connections
across tests.
"""
