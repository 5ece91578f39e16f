"""Under test: anel.supervisors.orphans: nodes of an earlier `anel up`."""

from itertools import chain, repeat
from pathlib import Path
from types import SimpleNamespace

import pytest

from anel.supervisors import orphans, ports
from anel.supervisors.data_folder import DataFolder

SETTINGS = "/srv/data/node0/anel.toml"


@pytest.fixture
def command(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    words = ["python -c shell --config", SETTINGS, "--watch-fd 3"]
    monkeypatch.setattr(orphans, "command_of", lambda *_, **__: " ".join(words))
    return words


def test_a_node_is_known_by_its_settings_and_not_by_those_of_a_copy(command: list[str]) -> None:
    folder = DataFolder("/srv/data")
    assert orphans.is_node(7, folder, 0)
    assert not orphans.is_node(7, folder, 1)
    command[1] = "/mnt/old" + SETTINGS
    assert not orphans.is_node(7, folder, 0)


def test_the_ports_of_nodes_that_end_by_themselves_are_waited_for(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    looks = chain([[(0, 7)]], repeat([]))  # A dying process forgets its command line first.
    taken = [True, True]  # For two looks.
    monkeypatch.setattr(orphans, "_running", lambda *_: next(looks))
    monkeypatch.setattr(orphans, "is_free", lambda *_: not (taken and taken.pop()))
    ring = {"nodes": [{"node": 0, "pid": 7, "resp": "127.0.0.1:6379"}]}
    orphans.clear(ring, DataFolder("/srv/data"), lambda _: None)
    assert not taken


@pytest.mark.parametrize("ends", [True, False])
def test_the_ring_of_a_deleted_folder_is_waited_for_but_not_for_ever(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, ends: bool
) -> None:
    pauses: list[float] = []

    def sleep(seconds: float) -> None:
        pauses.append(seconds)
        if ends and len(pauses) == 5:
            ports.release()

    clock = SimpleNamespace(sleep=sleep, monotonic=lambda: sum(pauses))
    monkeypatch.setattr(orphans, "time", clock)
    folder = DataFolder(str(tmp_path / "data"))
    try:
        orphans.await_deleted_ring(folder)  # The first ring.
        orphans.await_deleted_ring(DataFolder(str(tmp_path / "other")))
        assert not pauses
        orphans.await_deleted_ring(folder)
        assert len(pauses) == 5 if ends else sum(pauses) >= orphans.TIMEOUT_SECONDS
    finally:
        ports.release()
