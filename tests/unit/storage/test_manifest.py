"""What is cut off a manifest, and what is not (anel.storage.rocks_files.manifest)."""

from pathlib import Path

import pytest

from anel.storage.rocks_files.manifest import cut_torn_change
from tests.unit.storage.rows import open_store


@pytest.fixture
def manifest(tmp_path: Path) -> Path:
    open_store(tmp_path / "store").close()
    (path,) = (tmp_path / "store/live/db").glob("MANIFEST*")
    return path


def test_a_torn_change_is_cut_off(manifest: Path) -> None:
    whole = manifest.read_bytes()
    for torn in (bytes(100), whole[:30], whole[:6], b"\xff" * 5_000):
        manifest.write_bytes(whole + torn)
        assert cut_torn_change(manifest, len(whole)) == len(torn)
        assert manifest.read_bytes() == whole
    assert cut_torn_change(manifest, len(whole)) == 0


def test_a_broken_change_that_others_follow_had_been_synced_and_stays(manifest: Path) -> None:
    data = bytearray(manifest.read_bytes())
    second = 7 + int.from_bytes(data[4:6], "little")
    data[second + 7] ^= 1
    manifest.write_bytes(data)
    assert cut_torn_change(manifest, second) == 0
    assert manifest.read_bytes() == data


def test_what_the_marker_calls_synced_is_never_cut(manifest: Path) -> None:
    data = manifest.read_bytes()[:-1]
    manifest.write_bytes(data)
    assert cut_torn_change(manifest, len(data)) == 0
    assert manifest.read_bytes() == data
