"""Under test: anel.supervisors.data_folder: rings drawn up, kept, recognised, and locked."""

import fcntl
import json
import os
import stat
import tempfile
import time
import tomllib
from pathlib import Path

import pytest

from anel.cli.failures import CommandFailed
from anel.config import check
from anel.supervisors.data_folder import DataFolder, make_ring, node_text, place
from anel.supervisors.failures import DataInUse, NothingRuns, RingDiffers
from anel.supervisors.up_options import UpOptions


def asked(**wanted: object) -> UpOptions:
    options = UpOptions()
    for name, value in wanted.items():
        setattr(options, name, value)
    return options


@pytest.fixture
def folder(tmp_path: Path) -> DataFolder:
    return DataFolder(str(tmp_path))


def test_a_new_ring_has_its_own_ids_tokens_and_replication(folder: DataFolder) -> None:
    ring = make_ring(folder, asked(nodes=5))
    assert ring["replication"] == 3
    assert len({node["node_id"] for node in ring["nodes"]}) == 5
    tokens = [token for node in ring["nodes"] for token in node["tokens"]]
    assert len(set(tokens)) == 5 * 16
    assert make_ring(folder, asked(nodes=2))["replication"] == 2
    assert make_ring(folder, asked())["nodes"][2:]


@pytest.mark.parametrize(
    ("options", "groups"),
    [
        ({}, "one"),
        ({"datacenters": 3}, "one"),
        ({"bits": 5}, "many"),
        ({"bits": 5, "node_ids": "1,4,9"}, "many"),
        ({"routing": "chord"}, "many"),
        ({"routing": "chord", "redis_groups": "one"}, "one"),
    ],
)
def test_only_a_textbooks_ring_spreads_redis_unasked(
    folder: DataFolder, options: dict[str, object], groups: str
) -> None:
    ring = make_ring(folder, asked(**options))
    place(folder, ring, 200, asked(**options))
    assert tomllib.loads(node_text(ring, ring["nodes"][0]))["redis_groups"] == groups


def test_a_folder_that_does_not_name_rediss_groups_keeps_many(folder: DataFolder) -> None:
    ring = make_ring(folder, asked())
    del ring["redis_groups"]
    place(folder, ring, 200, asked())
    again = make_ring(folder, asked())
    assert tomllib.loads(node_text(again, again["nodes"][0]))["redis_groups"] == "many"


def test_the_settings_written_for_a_node_are_ones_a_node_accepts(folder: DataFolder) -> None:
    ring = make_ring(folder, asked(nodes=3))
    place(folder, ring, 200, asked(durability="periodic", routing="chord"))
    text = (folder.node_folder(1) / "anel.toml").read_text()
    assert text == node_text(ring, ring["nodes"][1])
    config = check(tomllib.loads(text), {})
    assert config.address("resp") == ("127.0.0.1", 6580)
    assert config.routing == "chord"
    assert config.advertised == config.initial_ring[1].endpoint
    assert config.id == config.initial_ring[1].id
    assert config.tokens == config.initial_ring[1].tokens
    assert config.redis_replication is None  # It grows with the ring.
    assert not config.has_served
    ring["nodes"][1]["has_served"] = True
    assert check(tomllib.loads(node_text(ring, ring["nodes"][1])), {}).has_served


def test_a_ring_whose_first_start_was_cut_off_is_still_known(folder: DataFolder) -> None:
    in_the_way = folder.node_folder(1)  # As a disk that fills up then, or a Ctrl-C.
    in_the_way.write_text("")
    ring = make_ring(folder, asked(nodes=3))
    with pytest.raises(CommandFailed, match="cannot be written"):
        place(folder, ring, 0, asked())
    in_the_way.unlink()
    again = make_ring(folder, asked(nodes=3))
    assert [node["node_id"] for node in again["nodes"]] == [
        node["node_id"] for node in ring["nodes"]
    ]


def test_nodes_are_dealt_out_to_datacenters_and_racks(folder: DataFolder) -> None:
    ring = make_ring(folder, asked(nodes=6, datacenters=2, racks=2))
    place(folder, ring, 0, asked())
    text = (folder.node_folder(4) / "anel.toml").read_text()
    config = check(tomllib.loads(text), {})
    assert (config.datacenter, config.rack) == ("datacenter1", "rack1")
    assert [(member.datacenter, member.rack) for member in config.initial_ring] == [
        ("datacenter1", "rack1"),
        ("datacenter2", "rack1"),
        ("datacenter1", "rack2"),
        ("datacenter2", "rack2"),
        ("datacenter1", "rack1"),
        ("datacenter2", "rack1"),
    ]


def test_a_kept_ring_stays_in_its_datacenters(folder: DataFolder) -> None:
    ring = make_ring(folder, asked(nodes=2))
    folder.write(ring)
    assert make_ring(folder, asked(nodes=2, datacenters=1, racks=1)) == ring
    with pytest.raises(RingDiffers, match="other datacenters"):
        make_ring(folder, asked(datacenters=2))


def test_a_kept_ring_is_read_back_and_others_are_refused(folder: DataFolder) -> None:
    ring = make_ring(folder, asked(nodes=2))
    folder.write(ring)
    assert make_ring(folder, asked()) == ring
    assert make_ring(folder, asked(nodes=2, replication=2)) == ring
    with pytest.raises(RingDiffers, match="2 nodes, not 3"):
        make_ring(folder, asked(nodes=3))
    with pytest.raises(RingDiffers, match="replication 2, not 1"):
        make_ring(folder, asked(replication=1))


def test_data_without_its_ring_is_not_taken_for_a_new_one(folder: DataFolder) -> None:
    folder.node_folder(0).mkdir()
    (folder.node_folder(0) / "node.json").write_text("{}")
    with pytest.raises(RingDiffers, match=r"no ring\.json"):
        make_ring(folder, asked())


@pytest.mark.parametrize("text", ["{", "[]", '{"format": 99}'])
def test_a_ring_file_that_makes_no_sense_is_refused(folder: DataFolder, text: str) -> None:
    folder.ring_file.write_text(text)
    with pytest.raises(CommandFailed):
        folder.read()


def test_a_folder_is_locked_once_and_a_leftover_lock_is_nothing(folder: DataFolder) -> None:
    folder.ring_file.write_text(json.dumps({"format": 1, "nodes": []}))
    (folder.path / "up.lock").write_text("99999\n")
    assert not folder.is_locked()
    folder.lock()
    assert folder.is_locked()
    with pytest.raises(DataInUse, match=f"process {os.getpid()}"):
        DataFolder(str(folder.path)).lock()
    folder.unlock()
    assert not folder.is_locked()


def test_whoever_looks_at_the_lock_is_not_taken_for_a_ring(
    folder: DataFolder, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder.lock()
    folder.unlock()
    looking = os.open(folder.path / "up.lock", os.O_RDWR)  # As `is_locked` of another command.
    fcntl.flock(looking, fcntl.LOCK_SH)
    assert not folder.is_locked()
    waits: list[float] = []

    def wait(seconds: float) -> None:
        waits.append(seconds)
        if len(waits) == 3:
            os.close(looking)

    monkeypatch.setattr(time, "sleep", wait)
    folder.lock()
    assert len(waits) == 3


def test_a_new_ring_is_on_disk_before_its_nodes_start(
    folder: DataFolder, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: list[bool] = []

    def sync(descriptor: int) -> None:
        synced.append(stat.S_ISDIR(os.fstat(descriptor).st_mode))

    monkeypatch.setattr(os, "fsync", sync)
    folder.write(make_ring(folder, asked(nodes=1)))
    assert synced == [False, True]  # The file, then its name in the folder.


def test_nothing_runs_where_no_up_holds_the_lock(folder: DataFolder) -> None:
    with pytest.raises(NothingRuns, match="there is no ring"):
        folder.running()
    folder.write({"format": 1, "nodes": [], "up": {"pid": 1, "control": "x"}})
    with pytest.raises(NothingRuns, match="is not running"):
        folder.running()


@pytest.mark.only_if(os.geteuid() == 0, reason="only root can be somebody else")
def test_another_users_ring_is_seen_to_run() -> None:
    with tempfile.TemporaryDirectory() as path:
        Path(path).chmod(0o755)
        folder = DataFolder(path)
        folder.lock()
        os.seteuid(65534)
        try:
            assert DataFolder(path).is_locked()
        finally:
            os.seteuid(0)
            folder.unlock()


@pytest.mark.parametrize("older", [1, 2])
def test_an_older_ring_file_opens_and_gets_the_current_format(tmp_path, older):
    folder, options = DataFolder(str(tmp_path)), UpOptions()
    folder.write(make_ring(folder, options) | {"format": older})
    place(folder, make_ring(folder, options), 0, options)
    assert json.loads(folder.ring_file.read_text())["format"] == 3
