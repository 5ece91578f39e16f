"""Paxos on single partitions, in the style of Cassandra's lightweight transactions.

It decides the ring's log (`anel.metadata`), which has one partition for each set of voters. Start
with `proposers`, then read `proposer` and `acceptor`.

A store whose ring view has no Raft groups also holds acceptor states of tables. Nobody votes on
those. They are moved (`acceptor_move`) and refilled (`acceptor_refill`) with their rows until
`anel.rounds_migration` has handed their values to the groups.
"""
