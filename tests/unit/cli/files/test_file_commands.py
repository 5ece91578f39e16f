"""`anel seed` and `anel files fetch` warn when they open a loopback ring to the network."""

from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from anel.cli.files import fetch, file_commands
from anel.cli.files.seed import Seed


@pytest.mark.parametrize("command", ["seed", "fetch"])
@pytest.mark.parametrize(
    ("door", "listen", "warns"),
    [
        ("127.0.0.1:8500", None, True),
        ("[::1]:8500", "[::]:6881", True),
        ("localhost:8500", "10.0.0.1:6881", True),
        ("127.0.0.1:8500", "127.0.0.1:6881", False),
        ("127.0.0.1:8500", "[::1]:6881", False),
        ("10.0.0.1:8500", None, False),
    ],
)
def test_listening_beyond_a_loopback_ring_is_warned_of(
    command: str,
    door: str,
    listen: str | None,
    warns: bool,
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
) -> None:
    async def serve(*_: object) -> None:
        """Tests open no port to the network."""

    status = {"nodes": [{"doors": {"http": door}, "is_self": True}]}
    contact = SimpleNamespace(own_addresses=lambda: ["127.0.0.1:8500"], get=lambda _: status)
    monkeypatch.setattr(file_commands, "ring_at", lambda *_: (contact, None))
    monkeypatch.setattr(Seed, "serve", serve)
    monkeypatch.setattr(fetch, "fetch", lambda *_, **__: "")
    monkeypatch.setattr("logging.basicConfig", lambda **_: None)
    options = ["--listen", listen] if listen else []
    if command == "seed":
        result = CliRunner().invoke(file_commands.seed, options)
    else:
        (tmp_path / "a.torrent").touch()
        words = [str(tmp_path / "a.torrent"), *options]
        result = CliRunner().invoke(file_commands.fetch_torrent, words)
    assert result.exit_code == 0, result.exception
    assert ("--listen 127.0.0.1:68" in result.stderr) == warns
