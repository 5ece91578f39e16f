"""aria2, Transmission and libtorrent fetch a ring's file from each other, and a ring fetches theirs.

`make files` runs it, as root: each node and each client has a host of its own.
"""

import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack
from hashlib import sha256
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from random import Random
from threading import Thread

import pytest

from anel.files.bencode import encode
from anel.files.torrent import PieceHashes, make_info, make_torrent
from tests.deployment.hosts.machines import PASSWORD, PASSWORDS, USER, Machine, anel
from tests.deployment.hosts.network import address_of, name_of, network
from tests.deployment.hosts.test_hosts import add_superuser
from tests.deployment.swarm.clients import Client

NODES = 3
KINDS = ("aria2", "transmission", "libtorrent")
CONTENT = Random(24).randbytes(40_000_000)
HASH = sha256(CONTENT).hexdigest()
WAIT_S = 240

pytestmark = [
    pytest.mark.skipif(shutil.which(program) is None, reason=f"needs {program}")
    for program in ("aria2c", "transmission-cli", "ip")
]


@pytest.fixture
def folder() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="anel-swarm-") as name:
        yield Path(name)


@pytest.fixture
def ring(folder: Path) -> Iterator[list[Machine]]:
    with network(NODES + len(KINDS)):
        anel("certs", "ca", folder=folder)
        (folder / "password").write_text(PASSWORD)
        machines = [Machine(number, folder) for number in range(NODES)]
        try:
            for number, machine in enumerate(machines):
                before = tuple(machines[:number])
                machine.configure(seeds=before, more=PASSWORDS, tls='internode = "required"')
                machine.start()
                if number == 0:
                    add_superuser(machine)
            yield machines
        finally:
            for machine in machines:
                machine.lose()


def at(machine: Machine) -> str:
    return "{}:{}".format(*machine.addresses["http"])


def fetched(url: str) -> bytes:
    """Return what curl gets."""
    words = ["curl", "--fail", "--silent", "--user", f"{USER}:{PASSWORD}", f"http://{url}"]
    return subprocess.run(words, capture_output=True, check=True).stdout


def files(*words: str, folder: Path) -> str:
    """Run `anel files` as a role of the ring."""
    login = ("--user", USER, "--password-file", "password", "--ca", "certs/ca.crt")
    return anel(*login, "files", *words, folder=folder)


def seed(machine: Machine, folder: Path, stack: ExitStack) -> subprocess.Popen[bytes]:
    """Run `anel seed` beside a node."""
    host = machine.addresses["http"][0]
    name = next(name_of(n) for n in range(NODES) if address_of(n) == host)
    program = str(Path(sys.executable).with_name("anel"))
    words = [program, "--user", USER, "--password-file", str(folder / "password")]
    words += ["--ca", str(folder / "certs/ca.crt")]
    words += ["seed", "--listen", f"{host}:6881", "--contact", at(machine)]
    process = subprocess.Popen(["ip", "netns", "exec", name, *words])
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process


def test_three_clients_in_one_swarm_while_a_node_and_its_seed_are_lost(
    ring: list[Machine], folder: Path
) -> None:
    (folder / "a.bin").write_bytes(CONTENT)
    files("put", "a.bin", "m/a.bin", "--contact", at(ring[0]), folder=folder)
    with ExitStack() as stack:
        first, _ = (seed(machine, folder, stack) for machine in ring[:2])
        time.sleep(3)
        torrent = folder / "a.torrent"
        torrent.write_bytes(fetched(f"{at(ring[0])}/files/m/a.bin.torrent"))
        clients = [
            Client(kind, NODES + number, torrent, folder, 2_500)
            for number, kind in enumerate(KINDS)
        ]
        for client in clients:
            stack.callback(client.stop)
        time.sleep(8)  # Half of what it takes one at this rate.
        assert not any(client.hash_of("a.bin") == HASH for client in clients)
        first.kill()
        ring[0].lose()
        waiting, end = set(KINDS), time.monotonic() + WAIT_S
        while waiting and time.monotonic() < end:
            time.sleep(1)
            waiting -= {client.kind for client in clients if client.hash_of("a.bin") == HASH}
        assert not waiting


def test_a_ring_fetches_what_a_client_seeds(ring: list[Machine], folder: Path) -> None:
    hashes = PieceHashes(1 << 18)
    hashes.take(CONTENT)
    info = make_info("b.bin", len(CONTENT), hashes)
    seeder = NODES + KINDS.index("libtorrent")

    class Tracker(BaseHTTPRequestHandler):
        """Knows the one seeder."""

        def do_GET(self) -> None:
            address = bytes(map(int, address_of(seeder).split("."))) + (6891).to_bytes(2, "big")
            self.send_response(200)
            self.end_headers()
            self.wfile.write(encode({b"interval": 5, b"peers": address}))

    with HTTPServer(("10.77.0.9", 8000), Tracker) as server, ExitStack() as stack:
        Thread(target=server.serve_forever, daemon=True).start()
        stack.callback(server.shutdown)
        torrent = folder / "b.torrent"
        torrent.write_bytes(make_torrent(info, ["http://10.77.0.9:8000/announce"]))
        has = folder / f"libtorrent-{seeder}"
        has.mkdir()
        (has / "b.bin").write_bytes(CONTENT)
        client = Client("libtorrent", seeder, torrent, folder, 100_000)
        stack.callback(client.stop)
        words = ("--listen", "10.77.0.9:6891", "--contact", at(ring[1]))
        files("fetch", str(torrent), "got/b.bin", *words, folder=folder)
        assert sha256(fetched(f"{at(ring[2])}/files/got/b.bin")).hexdigest() == HASH
