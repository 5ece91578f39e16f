"""Paxos rounds for tables, kept unchanged for rings that have not switched to Raft groups.

Only `anel.node` imports this package, on demand. Start with `parts`, then read `engine`.
"""
