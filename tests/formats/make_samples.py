"""Have released commits write the samples of `tests/acceptance`, and keep what they leave on disk.

    python -m tests.formats.make_samples [NAME ...]

Each `samples-NAME.tar.xz` holds

    data/       the folder of a stopped `anel up` with three nodes, one of which had been killed
                and lacks the last change of every sample; where asked for, that is a fourth
                node, which is out
    backup/     where asked for, that release's backup of the ring at the same moment
    target/     where asked for, an encrypted target with a backup of the same data, and its `key`
    read.json   what that release's clients read of each sample, by name

Run it again only when a sample changes. It needs the repository's history.
"""

import json
import shutil
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import NamedTuple

from tests.acceptance.old_release import sources
from tests.acceptance.ring import Ring
from tests.acceptance.sample import Sample, samples
from tests.formats.make_ring import HERE, NODES, NOT_DATA
from tests.kit.targets import KEY
from tests.process.kit.waiting import wait_until

_COLLECTIONS = ("list", "hash", "set", "sortedset", "geo", "stream")
_NEED_GROUPS = tuple(f"redis-{kind}-" for kind in _COLLECTIONS)


class Release(NamedTuple):
    """A commit and a way to run it.

    Attributes:
        lacks: What the names of the samples start with that it could not hold.
        gained: Likewise of the samples that it holds beyond those of release 0.2.
        has_healed: The killed node is out, and a node has a place, so the ring is in format 5
            or a later one.
        declares: The ring starts with `declaration.toml`.
    """

    commit: str
    options: tuple[str, ...] = ()
    lacks: tuple[str, ...] = ()
    gained: tuple[str, ...] = ()
    has_backup: bool = False
    has_target: bool = False
    has_healed: bool = False
    declares: bool = False

    @property
    def nodes(self) -> int:
        return NODES + self.has_healed

    @property
    def variables(self) -> dict[str, str]:
        """The declaration, and the setting with which a node soon goes out and comes back in."""
        healing = {"ANEL_HEAL_AFTER_S": "5"} if self.has_healed else {}
        declared = (
            {"ANEL_DECLARE_FILE": str(HERE / "declaration.toml")} if self.declares else {}
        )
        return healing | declared

    @property
    def has_roles(self) -> bool:
        return "roles" not in self.lacks

    def samples(self) -> list[Sample]:
        return [
            each
            for each in samples()
            if (each.is_in_0_2 and "upgrade" not in each.exempt)
            or each.name.startswith(self.gained)
            if not each.name.startswith(self.lacks)
        ]


# Streams, queues and most of Kafka's data expire within days, and would be gone by the time of a
# test. tests/acceptance/test_upgrade.py has releases 0.3 to 0.14 write them anew.
_OF_DYNAMODB = tuple(
    f"dynamodb-{kind}"
    for kind in ("items", "indexes", "transactions", "ttl", "after-many-drops")
)
_AFTER_DYNAMODB = (
    *("cql-viewed", "cql-vectors", "redis-leaderboard", "redis-functions"),
    *("sns-topics", "kafka-compacted-topic"),
)
_SINCE_0_5 = (
    *(*_OF_DYNAMODB, *_AFTER_DYNAMODB, "aws-unenforced-settings"),
    *("s3-objects", "s3-public", "kafka-long-log"),
)
_SINCE_0_7 = (*_SINCE_0_5, "s3-versions", "s3-limit", "redis-limit", "redis-consumers")
_SINCE_0_13 = (
    *(*_SINCE_0_7, "redis-expiringhash", "cql-kept"),
    *("redis-longlist", "redis-largehash"),
)
# Ciphertext cannot be compressed, so a ring with a target lacks the samples with large values.
_IN_A_TARGET = ("redis-expiringhash", "cql-kept", "dynamodb-items", "kafka-long-log")
RELEASES = {
    "060e0a0": Release(
        "060e0a0",
        lacks=(
            *_NEED_GROUPS,
            *("redis-bitmap", "redis-hyperloglog", "redis-string-db1", "redis-counter-db1"),
            *("cql-compact", "cql-indexed", "buckets", "files", "roles"),
        ),
    ),
    "95f00597-rounds": Release("95f00597", ("--agreement", "rounds"), lacks=_NEED_GROUPS),
    "95f00597-groups": Release("95f00597", has_backup=True),
    "1ea672bc": Release("1ea672bc", gained=_OF_DYNAMODB, has_backup=True),
    "63b458d8": Release("63b458d8", gained=_AFTER_DYNAMODB, has_backup=True),
    "5005d236": Release("5005d236", gained=_OF_DYNAMODB + _AFTER_DYNAMODB, has_backup=True),
    "aec214d4": Release("aec214d4", gained=_OF_DYNAMODB + _AFTER_DYNAMODB, has_backup=True),
    "54a9229d": Release(
        "54a9229d",
        lacks=("redis", "cql", "buckets", "roles"),
        gained=("s3-objects",),
        has_backup=True,
    ),
    "7092583a": Release(
        "7092583a",
        gained=(*_OF_DYNAMODB, *_AFTER_DYNAMODB, "s3-objects", "kafka-long-log"),
        has_backup=True,
    ),
    "3cace46c": Release("3cace46c", gained=_SINCE_0_5, has_backup=True, has_target=True),
    "be06431f": Release("be06431f", gained=_SINCE_0_5, has_backup=True, has_healed=True),
    "5e4a41a7": Release(
        "5e4a41a7", gained=_SINCE_0_7, has_backup=True, has_healed=True, declares=True
    ),
    "a09223ba": Release(
        "a09223ba", gained=_SINCE_0_7, has_backup=True, has_healed=True, declares=True
    ),
    "69f354f0": Release(
        "69f354f0", gained=_SINCE_0_7, has_backup=True, has_healed=True, declares=True
    ),
    **{
        commit: Release(
            commit,
            gained=(*_SINCE_0_7, "redis-expiringhash"),
            has_backup=True,
            has_healed=True,
            declares=True,
        )
        for commit in ("81fac180", "ea9521ff", "44c54a7d")
    },
    "1b7ba690": Release(
        "1b7ba690",
        ("--redis-groups", "one"),  # Only such a ring has a view of format 7.
        gained=_SINCE_0_13,
        has_backup=True,
        has_healed=True,
        declares=True,
    ),
    "1b7ba690-target": Release("1b7ba690", gained=_IN_A_TARGET, has_target=True),
    "f1a2eeab": Release(
        "f1a2eeab",
        gained=(*_SINCE_0_13, "redis-largestring", "cql-spelled"),
        has_backup=True,
        has_healed=True,
        declares=True,
    ),
    "f1a2eeab-target": Release(
        "f1a2eeab",
        ("--redis-groups", "many"),  # The ring above has the default, which is one group.
        gained=(*_IN_A_TARGET, "cql-spelled"),
        has_target=True,
    ),
}


def archive_of(name: str) -> Path:
    return HERE / f"samples-{name}.tar.xz"


def unpack(name: str, folder: Path) -> dict[str, str]:
    """Unpack what a release wrote into a folder, and return what must be read from it."""
    with tarfile.open(archive_of(name)) as archive:
        archive.extractall(folder)
    return json.loads((folder / "read.json").read_text())


def make(name: str, folder: Path) -> None:
    release, kept = RELEASES[name], folder / "kept"
    chosen = release.samples()
    code = sources(folder, release.commit)
    with Ring(
        folder / "data",
        release.nodes,
        *release.options,
        sources=code,
        has_roles=release.has_roles,
        **release.variables,
    ) as ring:
        if release.has_healed:
            _give_place(ring, 0)
        ring.write(chosen)
        if release.declares:
            ring.anel("role", "revoke", "declared", "MODIFY", "--on", "s3-bucket:declared")
        (ring.lose if release.has_healed else ring.kill)(release.nodes - 1)
        with ring.clients() as clients:
            for sample in chosen:
                sample.change(clients, 0)  # Tests go on with 1.
        read = ring.read(chosen)
        if release.has_backup:
            ring.anel("backup", "--to", kept / "backup")
    shutil.copytree(ring.data, kept / "data", ignore=shutil.ignore_patterns(*NOT_DATA))
    if release.has_target:
        (kept / "key").write_text(KEY)
        # After a restart the logs are flushed; encrypted, they would be large.
        with Ring(ring.data, release.nodes, *release.options, sources=code) as ring:
            ring.anel("backup", "--target", kept / "target", "--key-file", kept / "key")
    (kept / "read.json").write_text(json.dumps(read, indent=1) + "\n")
    pack(kept, archive_of(name))


def pack(folder: Path, file: Path) -> None:
    with tarfile.open(file, "w:xz") as archive:
        for path in sorted(folder.rglob("*")):
            archive.add(path, path.relative_to(folder), recursive=False, filter=_anonymous)


def _give_place(ring: Ring, node: int) -> None:
    settings = ring.data / f"node{node}" / "anel.toml"
    settings.write_text(f'place = "db{node}"\n{settings.read_text()}')
    ring.anel("stop", node)
    ring.start(node)
    wait_until(lambda: any(each["place"] for each in ring.status(node)["nodes"]))


def _anonymous(member: tarfile.TarInfo) -> tarfile.TarInfo:
    return member.replace(uid=0, gid=0, uname="", gname="", mtime=0, deep=False)


if __name__ == "__main__":
    for wanted in sys.argv[1:] or RELEASES:
        with tempfile.TemporaryDirectory() as scratch:
            make(wanted, Path(scratch))
