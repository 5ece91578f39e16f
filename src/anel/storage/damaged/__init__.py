"""Reads what is certain in a damaged store, without changing any of its files."""
