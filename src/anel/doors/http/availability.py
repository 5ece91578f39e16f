"""Which requests work in a keyspace, in the words of both `anel status` and the console."""

from anel.data.schema.schema import REDIS
from anel.doors.http.backend import KeyspaceReport
from anel.printable import share_text

_COPIES_NEEDED = {"TWO": 2, "THREE": 3}


def is_hindered(keyspace: KeyspaceReport) -> bool:
    return bool(keyspace.full_share) or any(
        part < 1 and keyspace.replication >= _COPIES_NEEDED.get(level, 0)
        for level, part in keyspace.levels.items()
    )


def what_works(keyspace: KeyspaceReport) -> str:
    if keyspace.levels and not any(keyspace.levels.values()):
        return "nothing"
    words = _requests(keyspace) if keyspace.needs_majority else _levels(keyspace.levels)
    if (full := keyspace.full_share) > 0:
        keys = "" if full >= 1 else f" for {share_text(full)} of keys"
        words.append(f"only reads and deletions{keys}, since disks are full")
    return "; ".join(words)


def _requests(keyspace: KeyspaceReport) -> list[str]:
    """Describe Redis and the like, whose clients choose no level, and which need a majority."""
    share = keyspace.levels.get("QUORUM", 0)
    has_levels = keyspace.name == REDIS  # `resp.consistency` can ask for one copy, or for all.
    if share <= 0:
        weak = " (except weak reads, where they are turned on)" * has_levels
        return [f"no writes or reads{weak}, for lack of a majority"]
    if share < 1:
        return [f"{share_text(share)} of keys; the others lack a majority of their copies"]
    if keyspace.full_share:
        return []  # The caller says what works.
    if has_levels and is_hindered(keyspace):
        return ["writes, and reads that need only a majority"]
    return ["reads and writes"]


def _levels(levels: dict[str, float]) -> list[str]:
    everywhere = [name for name, part in levels.items() if part >= 1]
    partly = [
        f"{name} for {share_text(part)} of keys"
        for name, part in levels.items()
        if 0 < part < 1
    ]
    nowhere = [name for name, part in levels.items() if part <= 0]
    words = [", ".join(everywhere) or "no level everywhere", *partly]
    return [*words, f"not {', '.join(nowhere)}"] if nowhere else words
