"""Checkers of what clients saw and of what replicas hold."""
