"""Redis commands as deterministic programs on one hash tag's keys; see `evaluator`.

This package runs at the leader.
"""
