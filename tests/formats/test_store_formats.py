"""Data folders of every released store format are opened and read by this release."""

import json
import math
from pathlib import Path

import pytest

from anel.ring import ring_view
from anel.ring.ring import META
from anel.ring.token_map import TokenMap
from anel.storage.integrity.file_checks import flaws_of
from anel.storage.layout.formats import StoreFormat
from anel.storage.rocks_files.parity import update_parity
from tests.formats.make_samples import RELEASES, archive_of, unpack
from tests.formats.make_store import HERE, content, copy_sample, open_store

STORES = sorted(path.stem for path in HERE.glob("store-*.json"))


@pytest.mark.parametrize("name", STORES)
def test_a_store_of_this_format_holds_what_was_written(tmp_path: Path, name: str) -> None:
    copy_sample(name, tmp_path / "store")
    store = open_store(tmp_path / "store")
    assert (store.recovering, store.damage) == (False, "")
    while store.work(1):
        pass
    assert content(store) == json.loads((HERE / f"{name}.json").read_text())
    store.close()


@pytest.mark.parametrize("name", STORES)
def test_the_scrub_finds_no_flaw_in_the_files_of_this_format(tmp_path: Path, name: str) -> None:
    live = copy_sample(name, tmp_path / "store") / "live"
    open_store(live.parent).close()
    update_parity(live, math.inf, lambda: True)
    for path in (*live.glob("db/*.sst"), *live.glob("db/*.blob")):
        assert not any(flaws_of(path, path.stat().st_size, is_uncached=True)), path


def test_each_format_has_a_store() -> None:
    assert {f"store-{number}" for number in StoreFormat} <= set(STORES)


@pytest.mark.parametrize(
    ("name", "format_"),
    [
        ("be06431f", 5),
        ("5e4a41a7", 6),
        ("a09223ba", 6),
        ("69f354f0", 6),
        ("81fac180", 6),
        ("ea9521ff", 6),
        ("44c54a7d", 6),
    ],
)
def test_a_sample_has_a_place_and_a_node_that_is_out(name, format_, tmp_path: Path) -> None:
    unpack(name, tmp_path)
    store = open_store(tmp_path / "data/node0/store")
    stored = store.get_meta(META)
    store.close()
    view = ring_view.decode(stored)
    assert stored[0] == format_
    assert len(view.out) == 1
    assert any(member.place for member in view.members)


def test_a_view_of_format_6_has_its_marks_and_its_returns() -> None:
    stored = bytes.fromhex((HERE / "view-6.hex").read_text())
    view = ring_view.decode(stored)
    returned, passed = (member.node for member in view.members)
    assert (view.returned, view.passed) == (((returned, 3),), ((passed, 4),))
    assert (stored[0], ring_view.encode(view)) == (6, b"\7" + stored[1:])


def test_a_view_of_format_7_has_all_of_redis_on_the_same_three_nodes() -> None:
    stored = bytes.fromhex((HERE / "view-7.hex").read_text())
    view = ring_view.decode(stored)
    ranges = TokenMap(view).ranges(view.placed[0].replication)
    assert {tuple(node[0] for node in part.replicas) for part in ranges} == {(3, 4, 0)}
    assert (stored[0], ring_view.encode(view)) == (7, stored)


def test_the_folders_are_of_kilobytes_and_name_no_machine(tmp_path: Path) -> None:
    files = [file for file in HERE.glob("*-*/**/*") if file.is_file()]
    assert sum(file.stat().st_size for file in files) < 288 * 1024
    for name, release in RELEASES.items():
        # Ciphertext does not compress, and a ring that has healed keeps the rows that moved.
        kib_max = 1024 if release.has_target or release.has_healed else 192
        assert archive_of(name).stat().st_size < kib_max * 1024
        unpack(name, tmp_path / name)
    files += [file for file in tmp_path.rglob("*") if file.is_file()]
    for file in files:
        data = file.read_bytes()
        assert b"/tmp" not in data
        assert b"/work" not in data
        assert b"/home" not in data
