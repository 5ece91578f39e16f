"""Only absence counts as absence."""

import errno
import os

import pytest

from anel.system.paths import exists, is_file, is_folder, is_link, matching


def test_files_and_folders_are_told_from_each_other_and_from_nothing(tmp_path):
    (file := tmp_path / "file").touch()
    paths = tmp_path, file, tmp_path / "absent", file / "below"
    found = [
        [path for path in paths if ask(path)] for ask in (exists, is_folder, is_file, is_link)
    ]
    assert found == [[tmp_path, file], [tmp_path], [file], []]


def test_a_pattern_matches_on_each_level_in_order(tmp_path):
    for name in ("b/1.sst", "a/2.sst", "a/1.log", "3.sst"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    assert matching(tmp_path, "*/*.sst") == [tmp_path / "a/2.sst", tmp_path / "b/1.sst"]
    assert matching(tmp_path / "absent", "*") == []


@pytest.mark.parametrize(
    "ask", [exists, is_folder, is_file, is_link, lambda it: matching(it, "*")]
)
def test_any_other_error_is_raised(tmp_path, ask):
    def fail(*_, **__):
        raise OSError(errno.EIO, "planted")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "stat", fail)
        patch.setattr(os, "listdir", fail)
        with pytest.raises(OSError, match="planted"):
            ask(tmp_path)
