"""`restore --partial` reads its backup first, and then restores all that is readable."""

import re

import pytest

from tests.acceptance.ring import Ring
from tests.kit.targets import name_of
from tests.process.faults.test_damaged_parts import (
    body,
    download,
    file_of,
    flip,
    upload,
)
from tests.process.faults.test_mending import run


@pytest.mark.parametrize("way", [["--replace"], ["--bucket", "photos", "--as", "copy"]])
def test_damaged_and_missing_part_files_cost_only_their_objects(tmp_path, way):
    with Ring(tmp_path / "data", 1, has_roles=False) as ring, ring.clients() as clients:
        s3 = upload(clients, ["first", "damaged", "missing", "last"])
        clients.redis().set("key", "value")
        run("backup", "--data", ring.data, "--to", backup := tmp_path / "backup")
        flip(ring, 0, "damaged")  # The backup shares that file.
        command = ("restore", backup, "--data", ring.data, *way)
        assert re.search("fails its checksum.*--partial", run(*command, "--check", code=1))
        next(backup.rglob(file_of(ring, 0, "missing").name)).unlink()
        for flags in (["--partial", "--check"], ["--partial"]):
            lacking = run(*command, *flags, code=3)["lacks_parts_of"]
            assert [name.rpartition("/")[2] for name in lacking] == ["damaged", "missing"]
        for name in ("first", "last"):
            found = s3.get_object(Bucket="copy" if "copy" in way else "photos", Key=name)
            assert found["Body"].read() == body(name)
        assert clients.redis().dbsize() == 1


def test_a_lost_chunk_of_a_part_costs_only_its_object(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    with Ring(tmp_path / "data", 1, has_roles=False) as ring, ring.clients() as clients:
        s3 = upload(clients, ["lost", "sound"])
        run("backup", "--data", ring.data, "--target", target := tmp_path / "target")
        (target / name_of(body("lost"))).unlink()
        command = ("restore", target, "--data", ring.data, "--replace")
        assert re.search("cannot be restored.*--partial", run(*command, code=1))
        assert run(*command, "--partial", code=3)["lacks_parts_of"] == ["s3://photos/lost"]
        assert download(s3, "sound") == body("sound")
