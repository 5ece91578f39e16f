"""Hosts on one machine: network namespaces with addresses of their own, around a switch.

    anel-PID-0  10.77.0.10 --.
    anel-PID-1  10.77.0.11 ---- anel-PID-switch      clients run in anel-PID-clients, 10.77.0.9
    anel-PID-2  10.77.0.12 --'

It needs root, `ip` (iproute2) and `nft` (nftables). Nothing of this machine's own network changes.
"""

import ctypes
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

_RUN = f"anel-{os.getpid()}"  # Other runs on this machine have networks of their own.
CLIENTS = f"{_RUN}-clients"
CLIENTS_ADDRESS = "10.77.0.9"
CLIENTS_HOST = -1  # Their number for `address_of` and `cut`.
_SWITCH = f"{_RUN}-switch"
_NEW_NETWORK = 0x40000000  # CLONE_NEWNET, setns(2).
_CUT = (
    "add table inet cable; add chain inet cable {way} {{ type filter hook {way} priority 0; }}"
)


def address_of(host: int) -> str:
    """Return a host's address."""
    return f"10.77.0.{10 + host}"


def name_of(host: int) -> str:
    """Return the name of a host's namespace."""
    return f"{_RUN}-{host}"


def knowing(hosts_file: Path, count: int) -> list[str]:
    """Return a command that runs another, for which the first hosts are called db1, db2 and so on."""
    names = "".join(f"{address_of(host)} db{host + 1}\n" for host in range(count))
    hosts_file.write_text(f"127.0.0.1 localhost\n{names}")
    script = 'mount --bind "$0" /etc/hosts && exec "$@"'  # Only in its own mount namespace.
    return ["unshare", "--mount", "sh", "-c", script, str(hosts_file)]


def run(*words: str) -> None:
    """Run a command that must succeed."""
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{' '.join(words)}: {done.stderr}"


@contextmanager
def network(hosts: int) -> Iterator[None]:
    """Make a network of so many hosts, and move this thread, and those it starts, to its clients."""
    addresses = {name_of(host): address_of(host) for host in range(hosts)}
    addresses[CLIENTS] = CLIENTS_ADDRESS
    own = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
    try:
        _add(_SWITCH)
        run("ip", "-n", _SWITCH, "link", "add", "switch", "type", "bridge")
        run("ip", "-n", _SWITCH, "link", "set", "switch", "up")
        for number, (name, address) in enumerate(addresses.items()):
            _add(name)
            cable = f"cable{number}"
            ends = ("peer", "name", "eth0", "netns", name)
            run("ip", "-n", _SWITCH, "link", "add", cable, "type", "veth", *ends)
            run("ip", "-n", _SWITCH, "link", "set", cable, "master", "switch", "up")
            run("ip", "-n", name, "address", "add", f"{address}/24", "dev", "eth0")
            run("ip", "-n", name, "link", "set", "eth0", "up")
        clients = os.open(f"/run/netns/{CLIENTS}", os.O_RDONLY)
        _enter(clients)
        os.close(clients)
        yield
    finally:
        _enter(own)
        os.close(own)
        for name in (*addresses, _SWITCH):
            subprocess.run(["ip", "netns", "delete", name], capture_output=True, check=False)


def cut(host: int, *others: int) -> None:
    """Drop every packet between a host and others; and clients, when no others are named."""
    words = [_CUT.format(way=way) for way in ("input", "output")]
    for other in others:
        words.append(f"add rule inet cable input ip saddr {address_of(other)} drop")
        words.append(f"add rule inet cable output ip daddr {address_of(other)} drop")
    if not others:
        words.append('add rule inet cable input iifname "eth0" drop')
        words.append('add rule inet cable output oifname "eth0" drop')
    run("ip", "netns", "exec", name_of(host), "nft", "; ".join(words))


def mend(host: int) -> None:
    """Undo `cut`."""
    run("ip", "netns", "exec", name_of(host), "nft", "delete table inet cable")


def _add(name: str) -> None:
    run("ip", "netns", "add", name)
    run("ip", "-n", name, "link", "set", "lo", "up")


def _enter(network: int) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.setns(network, _NEW_NETWORK) != 0:
        raise OSError(ctypes.get_errno(), "setns")
