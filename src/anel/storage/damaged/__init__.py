"""Reads what is certain in a damaged store, without changing its files, and writes it to a new one."""
