"""Four libtorrent peers share a ring's file, and a fifth gets it after the seed has gone."""

import argparse
import os
import select
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

from examples.running import ANEL, expect, ring, say

MIB = 1 << 20
SIZE_MIB = 16
RATE_MIB = 4  # A second, for each peer, as on a real link.
TIMEOUT_S = 180
PEERS = ("Ana", "Bia", "Caio", "Dora")
PEER = str(Path(__file__).with_name("peer.py"))


def start(stack: ExitStack, *command: str) -> subprocess.Popen[bytes]:
    """Start a process that the stack ends, and that Ctrl-C therefore need not reach."""
    process = subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, process_group=0
    )
    stack.enter_context(process)
    stack.callback(process.terminate)
    return process


def line_of(process: subprocess.Popen[bytes]) -> str:
    """Wait for a process's next line."""
    assert process.stdout is not None
    if select.select([process.stdout], [], [], TIMEOUT_S)[0] and (
        line := process.stdout.readline()
    ):
        return line.decode().strip()
    sys.exit(f"The example has failed: {process.args!r} has ended, or is silent.")


def main(arguments: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser("python -m examples.swarm", description=__doc__)
    parser.add_argument("--python", default=sys.executable, help="one that has libtorrent")
    options, for_ring = parser.parse_known_args(arguments)
    content = os.urandom(SIZE_MIB * MIB)

    say(
        f"Three nodes start, and store a file of {SIZE_MIB} MiB. Each of them is its tracker, which tells peers of each other."
    )
    with ring("--protocols", "redis", *for_ring) as nodes, ExitStack() as stack:
        folder = Path(nodes.data).parent
        file, torrent = folder / "film.bin", folder / "film.torrent"
        file.write_bytes(content)
        nodes.anel("files", "put", str(file), "film.bin")
        url = f"http://{nodes.nodes[0]['http']}/files/film.bin.torrent"
        with build_opener(ProxyHandler({})).open(url, timeout=TIMEOUT_S) as answer:
            torrent.write_bytes(answer.read())

        def join(name: str) -> subprocess.Popen[bytes]:
            return start(
                stack,
                options.python,
                PEER,
                str(torrent),
                str(folder / name),
                str(RATE_MIB * MIB),
            )

        def await_file(name: str, peer: subprocess.Popen[bytes]) -> None:
            expect(line_of(peer), "complete")
            deadline_s = time.monotonic() + TIMEOUT_S  # libtorrent writes in the background.
            copy = folder / name / file.name
            while copy.read_bytes() != content and time.monotonic() < deadline_s:
                time.sleep(0.1)
            expect(copy.read_bytes() == content, True)
            print(f"    {name} has the whole file", flush=True)

        say(
            "One seed, which has the whole file, offers it, and four libtorrent peers join. The seed gives each of "
            "them different pieces, which they then trade among themselves."
        )
        seed = start(stack, ANEL, "seed", "--listen", "127.0.0.1:0", "--data", nodes.data)
        print(f"    {line_of(seed)}", flush=True)
        peers = {name: join(name) for name in PEERS}
        for name, peer in peers.items():
            await_file(name, peer)

        say("The seed leaves. Eva joins late, and gets the file from the other peers alone.")
        seed.terminate()
        sent_bytes = {"Seed": int(line_of(seed).split()[1])}
        seed.wait()
        await_file("Eva", join("Eva"))

        for name, peer in peers.items():
            assert peer.stdin is not None
            peer.stdin.close()
            sent_bytes[name] = int(line_of(peer))
        say(f"Five copies make {5 * SIZE_MIB} MiB. This is who has sent them:")
        for name, size in sent_bytes.items():
            print(f"    {name:6}{size / MIB:5.1f} MiB", flush=True)
    say(
        "Every copy equals the file. The ring and the peers have stopped; their data is deleted."
    )


if __name__ == "__main__":
    main()
