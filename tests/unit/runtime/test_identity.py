"""A node's identity on disk: an id for life, a generation per start, and clear refusals."""

import json
from pathlib import Path

import pytest

from anel.env import NodeId
from anel.errors import ConfigurationError, UnknownFormat
from anel.runtime.identity import begin_generation, has_left, note_left, note_store

OWN = NodeId(b"0123456789abcdef")


def test_the_id_stays_and_the_generation_grows(tmp_path: Path) -> None:
    first = begin_generation(tmp_path / "new", "anel", None)
    second = begin_generation(tmp_path / "new", "anel", None)
    assert (first.generation, second.generation) == (1, 2)
    assert first.node == second.node
    assert len(first.node) == 16
    assert begin_generation(tmp_path / "other", "anel", None).node != first.node


def test_an_id_can_be_given_and_is_kept(tmp_path: Path) -> None:
    assert begin_generation(tmp_path, "anel", OWN).node == OWN
    assert begin_generation(tmp_path, "anel", None).node == OWN
    with pytest.raises(ConfigurationError, match="id cannot change"):
        begin_generation(tmp_path, "anel", NodeId(bytes(16)))


def test_the_rings_name_never_changes(tmp_path: Path) -> None:
    begin_generation(tmp_path, "anel", None)
    with pytest.raises(ConfigurationError, match=r"'other' and .* says 'anel'"):
        begin_generation(tmp_path, "other", None)


def test_another_releases_folder_is_refused_untouched(tmp_path: Path) -> None:
    text = json.dumps({"format": 4, "something": "else"})
    (tmp_path / "node.json").write_text(text)
    with pytest.raises(UnknownFormat, match="format 4 and this release reads up to 3"):
        begin_generation(tmp_path, "anel", None)
    assert (tmp_path / "node.json").read_text() == text


@pytest.mark.parametrize(
    "text", ["", "{", "[]", "7", '{"format": 1}', '{"format": 1, "node_id": 3}']
)
def test_a_broken_file_is_named_with_what_to_do(tmp_path: Path, text: str) -> None:
    (tmp_path / "node.json").write_text(text)
    with pytest.raises(ConfigurationError, match=r"node\.json cannot be read .* restore it"):
        begin_generation(tmp_path, "anel", None)


def test_a_store_without_its_node_is_not_given_a_new_id(tmp_path: Path) -> None:
    (tmp_path / "store").mkdir()
    (tmp_path / "store" / "FORMAT").write_text("x")
    with pytest.raises(ConfigurationError, match="is missing although"):
        begin_generation(tmp_path, "anel", None)
    assert begin_generation(tmp_path, "anel", OWN).node == OWN


def test_that_a_store_was_made_is_remembered_over_starts(tmp_path: Path) -> None:
    first = begin_generation(tmp_path, "anel", None)
    assert not first.has_store
    assert not begin_generation(tmp_path, "anel", None).has_store
    note_store(tmp_path, first)
    assert begin_generation(tmp_path, "anel", None).has_store


def test_a_folder_with_other_members_is_not_to_be_deleted(tmp_path: Path) -> None:
    for folder in (tmp_path, tmp_path / "process-1", tmp_path / "process-2"):
        begin_generation(folder, "anel", None)
        note_left(folder)
    with pytest.raises(ConfigurationError, match="Delete that folder"):
        begin_generation(tmp_path, "anel", None)
    (tmp_path / "process-2" / "node.json").write_text("damaged")
    begin_generation(tmp_path / "process-3", "anel", None)
    with pytest.raises(ConfigurationError, match=r"Do not delete .*\(process-2, process-3\)"):
        begin_generation(tmp_path, "anel", None)


def test_a_node_that_has_left_never_starts_from_its_folder_again(tmp_path: Path) -> None:
    begin_generation(tmp_path / "node", "anel", OWN)
    assert not has_left(tmp_path / "node")
    note_left(tmp_path / "node")
    assert has_left(tmp_path / "node")
    with pytest.raises(ConfigurationError, match="Delete that folder"):
        begin_generation(tmp_path / "node", "anel", OWN)
    note_left(tmp_path)  # It never began here.
    assert not has_left(tmp_path)


def test_a_node_that_lost_its_whole_folder_does_not_repeat_its_first_generation(tmp_path):
    first = begin_generation(tmp_path / "before", "ring", None)
    again = begin_generation(tmp_path / "after", "ring", first.node, has_served=True)
    assert again.generation > first.generation
