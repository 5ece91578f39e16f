"""Plays a year at constant live data on real RocksDB, and fails if the ring gets more expensive."""
