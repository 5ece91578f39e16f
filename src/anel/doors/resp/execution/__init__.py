"""Runs commands on keys: as programs, in batches, with locks, or as long polls."""
