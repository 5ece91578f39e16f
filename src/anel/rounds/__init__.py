"""Paxos rounds for tables, frozen for rings that have not switched to Raft groups."""
