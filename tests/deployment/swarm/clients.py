"""BitTorrent clients, each on a host of its own; they find others through trackers alone."""

import json
import subprocess
import sys
from hashlib import sha256
from pathlib import Path

from tests.deployment.hosts.network import address_of, name_of

# libtorrent has no wheel for Python 3.14, so `make files` gives it an environment of its own.
_OLDER_PYTHON = str(Path(sys.prefix, "swarm/bin/python"))
_SETTINGS = {"dht-enabled": False, "lpd-enabled": False, "pex-enabled": False}
_LIBTORRENT = """
import sys, time, libtorrent
address, torrent, folder, rate = sys.argv[1:]
off = dict.fromkeys(("enable_dht", "enable_lsd", "enable_upnp", "enable_natpmp"), False)
session = libtorrent.session({"listen_interfaces": address + ":6891", **off})
wanted = libtorrent.add_torrent_params()
wanted.ti, wanted.save_path = libtorrent.torrent_info(torrent), folder
wanted.download_limit = int(rate) * 1024
session.add_torrent(wanted)
while True:
    time.sleep(1)
"""


def command(client: str, host: int, torrent: Path, folder: Path, rate: int) -> list[str]:
    """Return how to run a client that downloads at most `rate` KiB a second, and then seeds."""
    if client == "aria2":
        options = "no-conf=true enable-dht=false enable-dht6=false disable-ipv6=true "
        options += f"bt-enable-lpd=false quiet=true seed-time=60 seed-ratio=0 max-download-limit={rate}K"
        words = [f"--{option}" for option in options.split()]
        return ["aria2c", *words, f"--dir={folder}", str(torrent)]
    if client == "transmission":
        home = folder / "home"
        home.mkdir()
        (home / "settings.json").write_text(json.dumps(_SETTINGS))
        words = ["-M", "-et", "-d", str(rate), "-g", str(home), "-w", str(folder)]
        return ["transmission-cli", *words, str(torrent)]
    words = [address_of(host), str(torrent), str(folder), str(rate)]
    return [_OLDER_PYTHON, "-c", _LIBTORRENT, *words]


class Client:
    """One of them, at work.

    Args:
        kind: aria2, transmission or libtorrent.
        host: Where.
        torrent: What it downloads.
        folder: Where to.
        rate: KiB a second at most.
    """

    def __init__(self, kind: str, host: int, torrent: Path, folder: Path, rate: int) -> None:
        self.kind = kind
        self._folder = folder / f"{kind}-{host}"
        self._folder.mkdir(exist_ok=True)  # It may have the file already.
        words = command(kind, host, torrent, self._folder, rate)
        with (self._folder / "voice").open("wb") as voice:
            self._process = subprocess.Popen(
                ["ip", "netns", "exec", name_of(host), *words],
                stdin=subprocess.DEVNULL,
                stdout=voice,
                stderr=voice,
            )

    def hash_of(self, name: str) -> str:
        """Return the SHA-256 of what it has of a file; empty before there is any."""
        file = self._folder / name
        return sha256(file.read_bytes()).hexdigest() if file.exists() else ""

    def stop(self) -> None:
        """End it."""
        self._process.terminate()
        self._process.wait()
