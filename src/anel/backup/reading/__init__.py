"""Reads a backup: merges the copies of its nodes into one set of tables."""
