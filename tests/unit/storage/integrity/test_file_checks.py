"""Any flipped bit of an sstable or a blob file is found, and a bad parity harms no sound table."""

import math
import shutil
from random import Random

import pytest

from anel.storage.integrity.file_checks import flaws_of
from anel.storage.rocks_files.parity import STRIPE_BYTES, update_parity
from anel.system.files import open_uncached
from tests.unit.storage.rows import key_of, open_store, put


@pytest.fixture(scope="module")
def written(tmp_path_factory):
    store = open_store(root := tmp_path_factory.mktemp("written"))
    for number in range(300):
        store.apply(put(number, Random(number).randbytes(40_000 if number < 8 else 150)))
    for family in store.families():
        family.flush()
    store.close()
    update_parity(root / "live", math.inf, lambda: True)
    return root / "live"


@pytest.fixture
def live(written, tmp_path):
    return shutil.copytree(written, tmp_path / "live")


def largest(live, pattern):
    return max(live.glob(pattern), key=lambda path: path.stat().st_size)


def flip(path, at):
    data = bytearray(path.read_bytes())
    data[at] ^= 16
    path.write_bytes(data)


def check(path, *, is_uncached=False):
    return flaws_of(path, path.stat().st_size, is_uncached=is_uncached)


@pytest.mark.parametrize("size", [0, 1, 4096, 256 * 1024, 600_001])
def test_an_uncached_read_returns_the_whole_file(tmp_path, size):
    (tmp_path / "file").write_bytes(data := Random(size).randbytes(size))
    with open_uncached(tmp_path / "file") as file:
        assert file.read(min(size, 7)) + file.read() == data


@pytest.mark.parametrize("is_uncached", [False, True])
@pytest.mark.parametrize("pattern", ["db/*.sst", "db/*.blob"])
def test_a_flipped_bit_is_found_anywhere_in_a_file(live, pattern, is_uncached):
    assert not any(any(check(each, is_uncached=is_uncached)) for each in live.glob(pattern))
    size = (path := largest(live, pattern)).stat().st_size
    for at in (*range(0, 70, 3), size // 3, size - 300, *range(size - 32, size, 5)):
        flip(path, at)
        assert any(check(path, is_uncached=is_uncached)), at
        flip(path, at)


def test_a_bad_value_is_named_by_its_key(live):
    flip(path := largest(live, "db/*.blob"), 20_000)
    assert check(path) == (False, (min(map(key_of, range(8))),))


def test_a_file_of_another_size_is_corrupt(live):
    table = largest(live, "db/*.sst")
    assert flaws_of(table, table.stat().st_size + 1, is_uncached=False).is_corrupt


@pytest.mark.parametrize("at", [0, STRIPE_BYTES - 1, STRIPE_BYTES, -1])
def test_a_damaged_parity_is_written_again_and_blames_no_table(live, at):
    for table in live.glob("db/*.sst"):
        sound = (parity := live / "parity" / table.stem).read_bytes()
        flip(parity, at)
        assert not any(check(table))
        update_parity(live, math.inf, lambda: True)
        assert parity.read_bytes() == sound
