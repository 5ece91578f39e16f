"""The journal: a preallocated file in which small log entries become durable before the database.

Overwriting a few bytes of such a file and syncing them costs less than half of a write and an
fsync through RocksDB. The database gets the entries later, many in one write.

Source: CORRECTNESS 5 and 6; docs/design/storage.md#the-journal.
"""
