"""The reserve grows with the store, and is given up when the disk is full."""

import shutil
from types import SimpleNamespace

from anel.limits import DISK_RESERVE_BYTES_MAX, MIB
from anel.storage.space.reserve import NAME, Reserve

PLENTY = 1_000 * MIB


def settled(reserve, data, free_bytes, used_bytes):
    for _ in range(20):
        reserve.adjust(free_bytes, lambda: used_bytes)
    return (data / NAME).stat().st_size


def test_it_follows_the_store_up_to_its_limit(tmp_path):
    reserve = Reserve(tmp_path)
    assert settled(reserve, tmp_path, PLENTY, MIB) == 4 * MIB
    assert settled(reserve, tmp_path, PLENTY, PLENTY) == DISK_RESERVE_BYTES_MAX


def test_a_running_node_gives_up_half_and_a_starting_one_the_rest(tmp_path, monkeypatch):
    reserve = Reserve(tmp_path)
    settled(reserve, tmp_path, PLENTY, PLENTY)
    assert settled(reserve, tmp_path, 0, PLENTY) == DISK_RESERVE_BYTES_MAX // 2
    Reserve(tmp_path)
    assert (tmp_path / NAME).stat().st_size == DISK_RESERVE_BYTES_MAX // 2
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=0))
    assert settled(Reserve(tmp_path), tmp_path, 16 * MIB, PLENTY) == 0
