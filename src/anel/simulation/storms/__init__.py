"""Storms: a workload, random faults from a seed, a liveness phase, and a verdict."""
