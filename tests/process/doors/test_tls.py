"""A ring of three processes with TLS, on addresses of their own: who enters which port."""

import asyncio
import json
import re
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, suppress
from http.client import HTTPSConnection
from pathlib import Path
from socket import create_connection

import pytest
import redis
from cassandra.cluster import Cluster

import anel
from anel.cli.admin import certs
from anel.client import NoNodeAnswers
from anel.config import parse_address
from anel.env import Address, address_text
from tests.process.kit.up_process import anel as command
from tests.process.kit.waiting import HANG_SECONDS, wait_until

HOSTS = {"open": "127.0.0.2", "strict": "127.0.0.3", "six": "::1"}
DEMANDS = {
    "open": "",  # Plain clients may come, too.
    "strict": 'clients = "required"\nclient_certificates = "required"\n',
    "six": 'clients = "required"\n',
}
SETTINGS = """\
data = "{name}"
seeds = {seeds}
[tls]
certificate = "certs/{name}.crt"
key = "certs/{name}.key"
ca = "certs/ca.crt"
{demands}
[listen]
resp = "{host}:0"
http = "{host}:0"
cql = "{host}:0"
internode = "{host}:{port}"
"""
SET = b"*3\r\n$3\r\nSET\r\n$6\r\nsecret\r\n$1\r\n1\r\n"
OPTIONS = b"\x04\x00\x00\x00\x05\x00\x00\x00\x00"
HEALTH = b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n"
SAID = {"resp": SET, "cql": OPTIONS, "http": HEALTH, "internode": b"ANEL\x01\x00\x00\x10"}


class Ring:
    """Three nodes, and what their authority gave out."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.certs = folder / "certs"
        self.processes: list[subprocess.Popen[bytes]] = []
        self.addresses: dict[str, dict[str, Address]] = {}
        certs.make_authority(self.certs)
        certs.make_certificate(self.certs, "app", [], is_node=False)

    def start(self, name: str, host: str, seeds: list[Address], port: int = 0) -> None:
        is_known = name in self.addresses
        certs.make_certificate(self.certs, name, [host], is_node=True, renew=is_known)
        config = self.folder / f"{name}.toml"
        config.write_text(
            SETTINGS.format(
                name=name,
                host=address_text((host, 0)).removesuffix(":0"),
                port=port,
                seeds=[address_text(seed) for seed in seeds],
                demands=DEMANDS[name],
            )
        )
        voice = self.folder / f"{name}.out"
        command = [sys.executable, "-m", "anel.runtime.process", "--config", str(config)]
        with voice.open("wb") as out:
            self.processes.append(subprocess.Popen(command, stdout=out, stderr=out))
        wait_until(lambda: "serves" in voice.read_text())
        found = re.findall(r"(\w+)=(\S+)", voice.read_text())
        self.addresses[name] = {door: parse_address(text) for door, text in found}

    def stop(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()
        self.processes.clear()

    def states(self, node: str) -> list[str]:
        """Return what a node thinks of each."""
        link = HTTPSConnection(*self.addresses[node]["http"], context=self.context("app"))
        with closing(link):
            link.request("GET", "/status")
            return [each["state"] for each in json.load(link.getresponse())["nodes"]]

    def context(self, shown: str = "", folder: Path | None = None) -> ssl.SSLContext:
        """Trust the ring's authority, and show a certificate."""
        context = ssl.create_default_context(cafile=str(self.certs / "ca.crt"))
        if shown:
            place = folder or self.certs
            context.load_cert_chain(place / f"{shown}.crt", place / f"{shown}.key")
        return context

    def heard(self, node: str, door: str, context: ssl.SSLContext | None) -> bytes:
        """Say the first words of a protocol; return all that is answered."""
        heard = b""
        address = self.addresses[node][door]
        with suppress(ssl.SSLError, ConnectionError), create_connection(address, 60) as plain:
            link = context.wrap_socket(plain, server_hostname=address[0]) if context else plain
            with closing(link):
                link.sendall(SAID[door])
                while data := link.recv(4096):
                    heard += data
        return heard


@pytest.fixture(scope="module")
def ring(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ring]:
    ring = Ring(tmp_path_factory.mktemp("tls"))
    try:
        for name, host in HOSTS.items():
            ring.start(name, host, [node["internode"] for node in ring.addresses.values()])
        yield ring
    finally:
        ring.stop()


def test_both_python_clients_take_a_rediss_url_and_a_path(ring: Ring) -> None:
    url, value = "rediss://" + address_text(ring.addresses["six"]["resp"]), bytes(1_000_000)
    authority = ring.certs / "ca.crt"

    async def read(**options: object) -> list[bytes | None]:
        async with anel.AsyncClient(url, **options) as client:
            await client.set("copy", value)
            return [await client.get("large"), await client.get("copy")]

    wait_until(lambda: ring.states("six") == ["up"] * 3)
    with anel.Client(url, tls=authority) as client:
        client.set("large", value)
    assert asyncio.run(read(tls=authority)) == [value, value]
    # The system's authorities do not know this ring's.
    with pytest.raises(NoNodeAnswers, match="CERTIFICATE_VERIFY_FAILED"):
        asyncio.run(read())
    with pytest.raises(NoNodeAnswers, match="CERTIFICATE_VERIFY_FAILED"):
        anel.Client(url).get("large")


def test_redis_py_and_anels_own_client_reach_every_node(ring: Ring) -> None:
    context = ring.context("app")
    files = {
        "ssl_ca_certs": ring.certs / "ca.crt",
        "ssl_certfile": ring.certs / "app.crt",
        "ssl_keyfile": ring.certs / "app.key",
    }
    for name, doors in ring.addresses.items():
        url = f"rediss://{address_text(doors['resp'])}"
        with closing(redis.Redis.from_url(url, **files)) as client:
            assert client.set(name, "here")
        with anel.Client(address_text(doors["resp"]), tls=context) as own:
            assert own.get(name) == b"here"
            assert own.bucket("b").get("absent").values == ()  # Over HTTP.


def test_cassandra_driver_finds_all_nodes_through_the_peers_tables(ring: Ring) -> None:
    host, port = ring.addresses["strict"]["cql"]
    timeouts = {"connect_timeout": HANG_SECONDS, "control_connection_timeout": HANG_SECONDS}
    with Cluster([host], port=port, ssl_context=ring.context("app"), **timeouts) as cluster:
        cluster.connect()

        def sees_all() -> bool:
            cluster.refresh_nodes()
            nodes = cluster.metadata.all_hosts()
            found = {(node.endpoint.address, node.endpoint.port) for node in nodes}
            return found == expected and all(node.is_up for node in nodes)

        expected = {doors["cql"] for doors in ring.addresses.values()}
        wait_until(sees_all)


def test_curl_trusts_the_authority_and_nobody_else(ring: Ring) -> None:
    url = f"https://{address_text(ring.addresses['six']['http'])}/healthz"
    command = ["curl", "--silent", "--globoff", url]
    assert subprocess.run(command, check=False, capture_output=True).returncode == 60
    trusting = [*command, "--cacert", str(ring.certs / "ca.crt")]
    assert b"true" in subprocess.run(trusting, check=True, capture_output=True).stdout


def test_a_nodes_folder_tells_commands_whom_to_trust(ring: Ring) -> None:
    here = command("status", "--data", str(ring.folder / "six"))
    assert "of 3 nodes up" in here.stdout
    contact = address_text(ring.addresses["six"]["http"])
    elsewhere = command("status", "--contact", contact)
    assert elsewhere.stderr == f"L1: {contact}: it accepts TLS only: use anel --ca FILE\n"


@pytest.mark.parametrize(
    ("door", "words"),
    [
        ("resp", b"P4: this port accepts TLS only"),
        ("cql", b"this port accepts TLS only"),
        ("http", b"this port accepts TLS only"),
        ("internode", b"this port accepts TLS only"),
    ],
)
def test_a_plain_client_is_told_that_the_port_takes_tls_only(
    ring: Ring, door: str, words: bytes
) -> None:
    assert words in ring.heard("strict", door, None)


@pytest.mark.parametrize(
    ("door", "shown"),
    [
        *((door, shown) for door in SAID for shown in ("nothing", "stranger", "expired")),
        ("internode", "app"),  # A client's; it opens the ports for clients.
    ],
)
def test_without_the_right_certificate_nothing_is_told_and_nothing_done(
    ring: Ring, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, door: str, shown: str
) -> None:
    folder = ring.certs
    if shown == "stranger":
        folder = tmp_path
        certs.make_authority(folder)
        certs.make_certificate(folder, shown, ["127.0.0.3"], is_node=True)
    elif shown == "expired":
        shown = f"expired-{door}"
        monkeypatch.setattr(certs, "NODE_DAYS", -0.01)
        certs.make_certificate(folder, shown, ["127.0.0.3"], is_node=True)
    context = ring.context("" if shown == "nothing" else shown, folder)
    assert ring.heard("strict", door, context) == b""
    with anel.Client(
        address_text(ring.addresses["strict"]["resp"]), tls=ring.context("app")
    ) as client:
        assert client.get("secret") is None


def test_a_client_refuses_a_node_of_another_authority(ring: Ring, tmp_path: Path) -> None:
    certs.make_authority(tmp_path)
    stranger = ssl.create_default_context(cafile=str(tmp_path / "ca.crt"))
    host, port = ring.addresses["six"]["resp"]
    with create_connection((host, port), 60) as link, pytest.raises(ssl.SSLError):
        stranger.wrap_socket(link, server_hostname=host)


def test_a_ring_finds_itself_after_all_its_addresses_changed(ring: Ring) -> None:
    """The last test of this ring: its nodes come back elsewhere, the one that all ask last."""
    ring.stop()
    moved = {name: f"127.0.0.{number}" for number, name in enumerate(HOSTS, 12)}
    ports = {name: doors["internode"][1] for name, doors in ring.addresses.items()}
    last = list(moved)[-1]
    for name, host in moved.items():
        ring.start(name, host, [(moved[last], ports[last])], ports[name])
    for name in moved:
        wait_until(lambda name=name: ring.states(name) == ["up"] * 3)
