"""`anel files fetch` contacts nobody but its torrent's tracker and peers, all on loopback here."""

import os
import re
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread
from urllib.request import ProxyHandler, build_opener

import pytest

from anel.cli.files import aria2
from anel.errors import CommandFailed
from anel.files.bencode import decode, encode
from anel.files.torrent import PieceHashes, make_info
from anel.testing import cluster
from anel.testing.free_ports import HOST

ANEL = str(Path(sys.executable).with_name("anel"))
HTTP = build_opener(ProxyHandler({}))
CONTENT = bytes(range(256)) * 4_000

pytestmark = [
    pytest.mark.skipif(shutil.which(program) is None, reason=f"needs {program}")
    for program in ("aria2c", "strace")
]


class Tracker(BaseHTTPRequestHandler):
    peers = b""

    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(encode({b"interval": 1, b"min interval": 1, b"peers": self.peers}))


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def start_tracker(stack: ExitStack, *ports: int) -> int:
    """Start a tracker that names the peers at some ports, and return its own."""
    peers = b"".join(socket.inet_aton(HOST) + port.to_bytes(2) for port in ports)
    handler = type("Tracker", (Tracker,), {"peers": peers})
    server = stack.enter_context(HTTPServer((HOST, 0), handler))
    Thread(target=server.serve_forever, daemon=True).start()
    stack.callback(server.shutdown)
    return server.server_port


def public_torrent(tracker: int, stranger: int) -> bytes:
    """Return a torrent that allows the DHT, and names a node of it."""
    hashes = PieceHashes(1 << 18)
    hashes.take(CONTENT)
    info = decode(make_info("list.torrent", len(CONTENT), hashes))
    assert isinstance(info, dict)
    del info[b"private"]
    url = f"http://{HOST}:{tracker}/announce".encode()
    return encode({b"announce": url, b"info": info, b"nodes": [[HOST.encode(), stranger]]})


def held_port(stack: ExitStack) -> int:
    return int(stack.enter_context(socket.create_server((HOST, 0))).getsockname()[1])


def test_only_the_tracker_and_the_peers_are_contacted(tmp_path: Path, stack: ExitStack) -> None:
    with ExitStack() as briefly:
        peer = held_port(briefly)
    tracker, stranger = start_tracker(stack, peer), held_port(stack)
    torrent = tmp_path / "given"
    torrent.write_bytes(public_torrent(tracker, stranger))
    (tmp_path / "list.torrent").write_bytes(CONTENT)
    options = f"no-conf enable-dht=false interface={HOST} disable-ipv6 listen-port={peer} quiet"
    options += " check-integrity seed-ratio=0 follow-torrent=false stop=300"
    words = [f"--{option}" for option in options.split()]
    seeder = stack.enter_context(
        subprocess.Popen(["aria2c", *words, f"--dir={tmp_path}", "-T", torrent], env=bare())
    )
    stack.callback(seeder.kill)

    # All of this user's own settings lead to the stranger.
    url = f"http://{HOST}:{stranger}"
    (tmp_path / ".aria2").mkdir()
    (tmp_path / ".aria2/aria2.conf").write_text(f"bt-tracker={url}/\nall-proxy={url}\n")
    variables = bare() | {"HOME": str(tmp_path), "http_proxy": url, "all_proxy": url}
    ring = stack.enter_context(cluster(1, store="memory"))
    node = ring.nodes[0].address("http")[1]
    trace = tmp_path / "trace"
    command = ["strace", "-f", "--seccomp-bpf", "-o", str(trace)]
    command += ["-e", "trace=bind,connect,sendto,sendmsg,sendmmsg"]
    command += [ANEL, "files", "fetch", str(torrent), "got", "--contact", f"{HOST}:{node}"]
    command += ["--listen", f"{HOST}:{(taken := held_port(stack))}"]
    subprocess.run(command, env=variables, check=True, timeout=240)

    with HTTP.open(f"http://{HOST}:{node}/files/got") as answer:
        assert answer.read() == CONTENT
    calls = [line for line in trace.read_text().splitlines() if "AF_INET" in line]
    assert all(f'"{HOST}"' in line for line in calls)
    ports = {
        int(re.findall(r"htons\((\d+)\)", line)[0]) for line in calls if "bind(" not in line
    }
    assert ports == {tracker, peer, node}, f"the stranger has {stranger}, --listen {taken}"


def test_a_swarm_without_the_file_ends_the_download(
    tmp_path: Path, stack: ExitStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(aria2, "STALLED_S", 1)
    torrent = public_torrent(start_tracker(stack), held_port(stack))
    with pytest.raises(CommandFailed, match="nobody in the swarm"):
        aria2.download(torrent, tmp_path, (HOST, 0), print)


def bare() -> dict[str, str]:
    return {"PATH": os.environ["PATH"]}
