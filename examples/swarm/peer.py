"""One libtorrent peer on loopback: `python peer.py TORRENT FOLDER BYTES_PER_SECOND`.

It prints a line once it has the whole file, and seeds until its input ends. Then it prints how
many bytes it has sent to others.
"""

import sys
import time

import libtorrent

SETTINGS = {
    "listen_interfaces": "127.0.0.1:0",
    "outgoing_interfaces": "127.0.0.1",
    "allow_multiple_connections_per_ip": True,  # All peers have that one address.
    "dht_bootstrap_nodes": "",
    "enable_outgoing_utp": False,
    # The ring's tracker is the only way to find a peer, so nothing leaves this machine.
    **dict.fromkeys(("enable_dht", "enable_lsd", "enable_upnp", "enable_natpmp"), False),
}


def main(torrent: str, folder: str, rate: str) -> None:
    session = libtorrent.session(SETTINGS)
    wanted = libtorrent.add_torrent_params()
    wanted.ti, wanted.save_path = libtorrent.torrent_info(torrent), folder
    wanted.download_limit = int(rate)
    download = session.add_torrent(wanted)
    while not download.status().is_seeding:
        time.sleep(0.05)
    print("complete", flush=True)
    sys.stdin.read()
    print(download.status().total_payload_upload, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
