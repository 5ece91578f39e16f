"""CQL's conditional requests: the format of their programs, and their evaluation.

This package runs at the leader.
"""
