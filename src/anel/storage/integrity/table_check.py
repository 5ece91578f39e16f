"""Verifies one sstable of a checkpoint by its own checksums, without parity. This blocks."""

import logging
from pathlib import Path
from tempfile import TemporaryDirectory

from rocksdict import Options, Rdict

from anel.storage.checkpoint import link

log = logging.getLogger("anel.server")


def is_bad_table(path: Path) -> bool:
    """Let RocksDB verify every block. Only a repair reads one table alone, and rejects it if bad."""
    try:
        with TemporaryDirectory(dir=path.parent.parent) as folder:
            link(path, copy := Path(folder, path.name))
            Rdict.repair(folder, Options(raw_mode=True))
            return not copy.exists() and b"Corruption:" in Path(folder, "LOG").read_bytes()
    except Exception as error:  # noqa: BLE001 - rocksdict has no exception classes.
        log.warning("%s is backed up unverified: %s", path.name, error)  # As on a full disk.
        return False
