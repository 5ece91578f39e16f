"""Under test: tools.try_wheel refuses a shallow clone before it builds or installs anything."""

import subprocess

import pytest

from tools import try_wheel


def test_a_shallow_clone_is_refused(tmp_path, monkeypatch):
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)
    monkeypatch.setattr(try_wheel, "ROOT", tmp_path)
    monkeypatch.setattr(try_wheel, "build", lambda _: pytest.fail("it went on to build"))
    assert not try_wheel.is_shallow()
    (tmp_path / ".git/shallow").write_text("1" * 40 + "\n")
    with pytest.raises(SystemExit, match="git fetch --unshallow"):
        try_wheel.main()
