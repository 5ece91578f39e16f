"""Experiments on Chord."""
