"""Another program takes the inodes or the bytes of a disk under uploads (CORRECTNESS 35).

It mounts a tmpfs, which needs root.
"""

import shutil
from contextlib import suppress
from itertools import count

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from tests.acceptance.ring import Ring
from tests.acceptance.samples.aws import client
from tests.deployment.hosts.network import run
from tests.process.faults.test_damaged_parts import BUCKET, body, download, upload
from tests.process.kit.evidence import tell
from tests.process.kit.waiting import wait_until


@pytest.fixture
def disk(tmp_path):
    (folder := tmp_path / "data/node0").mkdir(parents=True)
    run("mount", "-t", "tmpfs", "-o", "size=400m,nr_inodes=2000", "tmpfs", str(folder))
    yield folder
    run("umount", "--lazy", str(folder))


@pytest.mark.parametrize("file_bytes", [0, 1 << 20], ids=["inodes", "bytes"])
def test_an_exhausted_disk_loses_no_object_and_keeps_no_stray_file(disk, file_bytes):
    names, foreign = [f"before{number}" for number in range(20)], disk / "foreign"
    with Ring(disk.parent, 1, has_roles=False) as ring, ring.clients() as clients:
        s3 = upload(clients, names)
        foreign.mkdir()
        with suppress(OSError):
            for number in count():
                (foreign / str(number)).write_bytes(bytes(file_bytes))
        with suppress(BotoCoreError, ClientError):
            for name in map(str, range(200)):
                s3.put_object(**BUCKET, Key=name, Body=body(name))
                names.append(name)
        tell(f"{len(names)} objects were acknowledged")
        shutil.rmtree(foreign)
    with Ring(disk.parent, 1, has_roles=False) as ring, ring.clients() as clients:
        s3 = client(clients, "s3")
        assert all(download(s3, name) == body(name) for name in names)
        files = ring.metric(0, "anel_part_files")
        assert files >= 20
        wait_until(lambda: len(list(disk.glob("store/live/parts/*/*"))) == files)
