"""Paxos on single partitions, in the style of Cassandra's lightweight transactions.

It decides the ring's log (`anel.metadata`), and tables in rings that have not switched to Raft
(`anel.rounds`). Start with `proposers`, then read `proposer` and `acceptor`.
"""
