"""Dynamo-style quorum reads and writes, with hints, read repair and logged batches.

`coordinator` is the entry point on the client's node, and `replica` serves the other end.
"""
