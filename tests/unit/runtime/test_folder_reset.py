"""Under test: anel.runtime.folder_reset believes only a later view of the folder's own ring."""

import asyncio
from contextlib import closing
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from anel.config import NodeConfig
from anel.errors import EXIT_FAILED, ConfigurationError
from anel.internode.handshake import QUESTION
from anel.runtime import folder_reset, standby
from anel.runtime.identity import STORE, begin_generation, node_of, note_left
from anel.storage.folder import StoreFolder

VIEW = SimpleNamespace(
    ring_id=b"own ring", epoch=7, uses_raft=True, out=(), member=lambda _: None
)
WITNESS = replace(QUESTION, cluster_name="anel", ring_id=VIEW.ring_id, epoch_without_asker=8)


@pytest.fixture
def reset(tmp_path, monkeypatch):
    """Return a function that resets a folder whose seed answers with a given hello."""
    begin_generation(tmp_path, "anel", None)
    monkeypatch.setattr(folder_reset, "stored_view", lambda _: VIEW)

    def run(hello, **settings):
        async def ask_hello(*_):
            return hello

        monkeypatch.setattr(folder_reset, "ask_hello", ask_hello)
        config = NodeConfig(data=str(tmp_path), seeds=["127.0.0.1:1"], **settings)
        asyncio.run(folder_reset.reset_if_left(config))

    return run


def test_a_folder_is_emptied_if_a_later_view_lacks_its_node(reset, tmp_path):
    reset(WITNESS)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    "difference",
    [
        {"epoch_without_asker": 0},
        {"epoch_without_asker": VIEW.epoch},
        {"ring_id": b"another ring"},
        {"cluster_name": "another"},
    ],
)
def test_any_other_answer_keeps_it(reset, tmp_path, difference):
    reset(replace(WITNESS, **difference))
    assert node_of(tmp_path) is not None


def test_a_folder_that_may_have_the_last_copies_of_parts_is_kept(reset, tmp_path):
    note_left(tmp_path, has_last_parts=True)
    reset(WITNESS)
    assert node_of(tmp_path) is not None
    with pytest.raises(ConfigurationError, match="last sound copies"):
        begin_generation(tmp_path, "anel", None)


def test_a_node_that_stopped_on_its_way_out_decides_about_its_folder_itself(
    reset, tmp_path, monkeypatch
):
    monkeypatch.setattr(VIEW, "member", lambda _: SimpleNamespace(place="", tokens=()))
    reset(WITNESS)
    assert node_of(tmp_path) is not None
    note_left(tmp_path)
    reset(WITNESS)
    assert node_of(tmp_path) is None


def test_the_folder_of_a_running_node_is_kept(reset, tmp_path):
    with (
        closing(StoreFolder(tmp_path / STORE)),
        pytest.raises(ConfigurationError, match="open"),
    ):
        reset(WITNESS)
    assert node_of(tmp_path) is not None


def test_a_folder_is_kept_if_the_settings_would_start_the_same_node_again(reset, tmp_path):
    with pytest.raises(ConfigurationError, match="was not emptied"):
        reset(WITNESS, node_id=node_of(tmp_path).hex())
    assert node_of(tmp_path) is not None


def test_a_node_that_was_dropped_while_it_joined_does_not_stand_by(
    reset, tmp_path, monkeypatch
):
    async def ask_hello(*_):
        return WITNESS

    note_left(tmp_path)
    monkeypatch.setattr(folder_reset, "ask_hello", ask_hello)
    monkeypatch.setattr(NodeConfig, "address", lambda *_: None)
    config = NodeConfig(data=str(tmp_path), seeds=["127.0.0.1:1"])
    assert standby.stand_by(config, tmp_path / "anel.toml") == EXIT_FAILED
    assert list(tmp_path.iterdir()) == []


def test_neither_a_former_member_nor_a_replaced_node_counts_as_dropped(
    reset, tmp_path, monkeypatch
):
    note_left(tmp_path, is_replaced=True)
    assert not folder_reset.were_dropped_while_joining(tmp_path)
    note_left(tmp_path)
    monkeypatch.setattr(VIEW, "member", lambda node: node)
    assert not folder_reset.were_dropped_while_joining(tmp_path)
