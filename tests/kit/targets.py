"""Made-up backups of one small file, for the tests of targets."""

from base64 import b64encode
from hashlib import sha256

from anel.backup.targets.entries import Chunk, Entry
from anel.backup.targets.fetching import local_backup
from anel.backup.targets.repository import Repository

KEY = b64encode(bytes(range(32))).decode() + "\n"
_PATH = "node/db/000009.sst"


def chunk(data):
    return Chunk(sha256(data).hexdigest(), len(data))


def name_of(data):
    """Return the name of a chunk in a target that is not encrypted."""
    digest = chunk(data).digest
    return f"chunks/{digest[:2]}/{digest}"


def add(target, name, *pieces, ring="one", path=_PATH, taken_at=None, **fields):
    """Add a backup of one file, whose chunks are `pieces`."""
    files = {path: list(map(chunk, pieces))}
    entry = Entry(
        name,
        taken_at or name,
        "0.4.0",
        "anel",
        ring,
        1,
        files,
        **{"lacks_parts_of": [], "part_losses": [], **fields},
    )
    by_chunk = {chunk(data): data for data in pieces}
    Repository(target).add(entry, lambda piece: by_chunk[piece.chunk])
    return entry


def content(root, which=None, key_file=None):
    with local_backup(str(root), which, key_file=key_file) as local:
        return (local.folder / _PATH).read_bytes()
