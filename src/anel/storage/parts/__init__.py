"""Keeps the large parts of objects, files and logs in immutable files (CORRECTNESS 35)."""
