"""The names of a store's files. They are on disk: never change one.

A store's folder holds the live store and those that were set aside. A backup's copy of a store has
only `DATABASE` and `PARTS`. The files inside `DATABASE` are RocksDB's, and have its names.
"""

STORE = "store"  # A store's folder, in that of its node.

# In a store's folder.
LOCK = "LOCK"  # Held by the process that has the store open; stale after it died.
FORMAT = "FORMAT"  # See `anel.storage.layout.formats`. Written last when a store is created.
CREATING = (
    "CREATING"  # Exists while a store is created, and says why the previous one was lost.
)
LIVE = "live"  # The store from which the node serves.
ASIDE = "damaged-"  # With a number: a former live store, which `anel salvage` reads.
NEXT = "next"  # A complete store that is about to become the live one.
OPTIONS = "options"  # RocksDB's options, which each start writes anew.
DIGESTS = "digests"  # Spares a backup the hashing of unchanged files.
SALVAGING = "salvaging"  # The work of `anel salvage`, from where a rename installs its result.

# In a live store, or one that was set aside.
DATABASE = "db"  # RocksDB.
PARTS = "parts"  # The large parts of objects, files and logs (`anel.storage.parts.folder`).
PARITY = "parity"  # Lets a salvage repair a table (`anel.storage.rocks_files.parity`).
SYNCED = "synced"  # How far the last fsync reached (`anel.storage.sync_marker`).
JOURNAL = "journal"  # Log entries that the database may lack. A clean stop removes it.
LOGS = "logs"  # While RocksDB opens: its commit logs as they were found.
DAMAGED = "DAMAGED"  # Exists after a process found damage, and describes it.
SCRUB = "scrub.json"  # How far the scrub has come.
REPORT = "LOST.txt"  # What the salvage that made this store could not recover.
# These exist only while the node is stopped (`anel.storage.space.purge_files`). A release that purges
# by other rules must choose other numbers.
PURGE_MARKS = "purge-marks-1"
KEPT_GAPS = "kept-gaps-1"

# In `DATABASE`. Each opening empties and rewrites it, even a read-only one, and none depends on it.
ROCKSDICT_CONFIG = "rocksdict-config.json"
