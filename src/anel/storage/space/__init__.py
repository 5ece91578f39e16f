"""How the store on RocksDB frees disk space, and lives with little of it."""
