"""Storms: a workload, random faults from a seed, a calm, and a verdict."""
