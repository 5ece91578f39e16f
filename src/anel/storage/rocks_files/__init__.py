"""Parsers of the files that RocksDB writes, with which a store is checked before it opens."""
