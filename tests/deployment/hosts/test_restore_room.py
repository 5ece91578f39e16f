"""`anel restore --replace` completes on the smallest disk that its check accepts.

It mounts a tmpfs, which needs root.

Source: docs/design/backups.md#replacing-a-rings-data.
"""

import math
import re
import shutil
import subprocess
from random import Random

import pytest

from anel.cli.backup.backup_commands import backup, restore
from anel.limits import MIB
from tests.acceptance.ring import Ring
from tests.acceptance.samples.aws import client
from tests.process.commands.test_living_restores import (
    own_temporary_folder,  # noqa: F401 - a fixture.
    run,
)
from tests.process.kit.evidence import tell
from tests.process.kit.waiting import wait_until

ROWS, TAGS, TAG_BYTES = 1_000, 20, 1_000  # The two indexes together are as large as the rows.


@pytest.fixture
def disk(tmp_path):
    (folder := tmp_path / "disk").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2g", "tmpfs", folder], check=True)
    yield folder
    subprocess.run(["umount", "--lazy", folder], check=True)


def resize(disk, size_mib):
    subprocess.run(["mount", "-o", f"remount,size={math.ceil(size_mib)}m", disk], check=True)


def tags_of(number):
    random = Random(number)
    return {random.randbytes(TAG_BYTES): random.randbytes(TAG_BYTES) for _ in range(TAGS)}


@pytest.mark.parametrize(
    ("nodes", "selection"),
    [(1, ()), (1, ("--table", "shop.items")), (3, ())],
    ids=["whole", "table", "three nodes"],
)
def test_replace_completes_on_the_smallest_accepted_disk(disk, nodes, selection):
    with Ring(disk / "data", nodes, has_roles=False) as ring, ring.clients() as clients:
        cql = clients.cql
        replication = {"class": "SimpleStrategy", "replication_factor": nodes}
        cql.execute(f"CREATE KEYSPACE shop WITH replication = {replication}")
        cql.execute("CREATE TABLE shop.items (id int PRIMARY KEY, tags map<blob, blob>)")
        cql.execute("CREATE INDEX ON shop.items (KEYS(tags))")
        insert = cql.prepare("INSERT INTO shop.items (id, tags) VALUES (?, ?)")
        for number in range(ROWS):
            cql.execute(insert, (number, tags_of(number)))
        clients.redis().set("other", "data")
    with Ring(disk / "data", nodes, has_roles=False) as ring, ring.clients() as clients:
        # The restart has turned the logs into tables, whose space the backup's hard links keep.
        ring.anel("backup", "--to", disk / "backup", "--no-verify")
        cql = clients.cql
        cql.execute("TRUNCATE shop.items")
        cql.execute("CREATE INDEX ON shop.items (VALUES(tags))")
        words = disk / "backup", "--data", ring.data, "--replace", *selection

        size_mib = shutil.disk_usage(disk).used / MIB + 80 + 32 * nodes
        resize(disk, size_mib)
        refusals = run(restore, *words, "--check", code=1)["refusals"]
        while refusals:
            need_mib, room_mib = map(float, re.findall(r"([\d.]+) MiB", refusals[0]))
            size_mib += need_mib - room_mib + 0.2
            resize(disk, size_mib)
            refusals = run(restore, *words, "--check", code=None)["refusals"]
        assert need_mib > nodes * 4 * ROWS * TAGS * TAG_BYTES / MIB
        run(restore, *words)

        free_mib = shutil.disk_usage(disk).free / MIB
        tell(f"{need_mib} MiB were estimated; of {size_mib:.0f} MiB, {free_mib:.0f} are left")
        assert cql.execute("SELECT count(*) FROM shop.items").one()[0] == ROWS
        for relation, tag in zip(
            ("CONTAINS KEY", "CONTAINS"), tags_of(7).popitem(), strict=True
        ):
            assert (
                cql.execute(f"SELECT id FROM shop.items WHERE tags {relation} %s", [tag]).one()[
                    0
                ]
                == 7
            )
        assert clients.redis().set("later", bytes(MIB))


@pytest.mark.parametrize("kind", ["objects", "keys"])
def test_a_whole_replacement_from_a_target_works_on_a_disk_that_is_55_percent_full(
    disk, tmp_path, kind
):
    with Ring(disk / "data", 1, has_roles=False) as ring, ring.clients() as clients:
        s3, keys, random = client(clients, "s3"), clients.redis(), Random(1)
        s3.create_bucket(Bucket="files")
        for number in range(60):
            if kind == "objects":
                s3.put_object(Bucket="files", Key=str(number), Body=random.randbytes(3 * MIB))
            else:
                keys.mset({f"{number} {it}": random.randbytes(24_000) for it in range(125)})
        before = keys.dbsize(), s3.list_objects_v2(Bucket="files")["KeyCount"]
        run(backup, "--data", ring.data, "--target", tmp_path / "target")
        wait_until(lambda: not list(ring.data.glob("*/checkpoints/*")))
        s3.put_object(Bucket="files", Key="later", Body=b"")

        resize(disk, shutil.disk_usage(disk).used / MIB / 0.55)
        run(restore, tmp_path / "target", "--data", ring.data, "--replace")
        assert (keys.dbsize(), s3.list_objects_v2(Bucket="files")["KeyCount"]) == before
