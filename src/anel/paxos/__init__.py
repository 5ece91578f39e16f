"""Conditional writes: Paxos for each partition (CORRECTNESS 15 to 18)."""
