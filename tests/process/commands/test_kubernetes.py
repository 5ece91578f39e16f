"""A node with the Kubernetes manifest's settings and the how-to's certificate, on loopback."""

import os
import re
import socket
import ssl
import subprocess
import sys
from base64 import b64encode
from collections.abc import Iterator
from http.client import HTTPResponse
from pathlib import Path
from textwrap import dedent

import pytest

from anel.config import parse_address
from anel.registry import base_ports
from tests.process.kit.up_process import anel
from tests.process.kit.waiting import wait_until

ROOT = Path(__file__).resolve().parents[3]
MANIFEST = (ROOT / "deploy/kubernetes/anel.yaml").read_text()
HOW_TO = (ROOT / "deploy/kubernetes/README.md").read_text()
SERVICES = re.findall(r"kind: Service\nmetadata:\n  name: (\S+)", MANIFEST)
PODS = [f"anel-{number}.anel-nodes" for number in range(3)]
DOMAINS = ("", ".default", ".default.svc", ".default.svc.cluster.local")


def found(pattern: str, text: str) -> str:
    match = re.search(pattern, text, re.DOTALL)
    assert match is not None, pattern
    return match[1]


class Pod:
    """The founder."""

    def __init__(self, folder: Path, output: str) -> None:
        self.folder = folder
        self.http = parse_address(found(r"http=(\S+)", output))

    def get(self, path: str, *, name: str, host: str, login: str = "") -> int:
        """Ask for a path, with the name that TLS verifies and a Host; return the status."""
        context = ssl.create_default_context(cafile=self.folder / "certs/ca.crt")
        head = f"GET {path} HTTP/1.1\r\nHost: {host}:8500\r\n"
        if login:
            head += f"Authorization: Basic {b64encode(login.encode()).decode()}\r\n"
        plain = socket.create_connection(self.http, 60)
        with context.wrap_socket(plain, server_hostname=name) as link:
            link.sendall(f"{head}\r\n".encode())
            with HTTPResponse(link) as response:
                response.begin()
                return response.status


@pytest.fixture(scope="module")
def pod(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pod]:
    folder = tmp_path_factory.mktemp("pod")
    variables = os.environ | {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "ANEL_SEEDS": "",
        "ANEL_DATA": str(folder / "node"),
        **dict.fromkeys(re.findall(r"ANEL_LISTEN_\w+", MANIFEST), "127.0.0.1:0"),
    }
    script = found(r"```sh\n(anel certs ca.*?)kubectl", HOW_TO)
    subprocess.run(["sh", "-ec", script], cwd=folder, env=variables, check=True)
    (folder / "anel.toml").write_text(dedent(found(r"anel.toml: \|\n(.*?)---", MANIFEST)))
    command, log = ["anel", "node", "--config", str(folder / "anel.toml")], folder / "log"
    with (
        log.open("w") as out,
        subprocess.Popen(command, env=variables, stdout=out, stderr=out) as node,
    ):
        try:
            wait_until(lambda: "serves" in log.read_text())
            yield Pod(folder, found(r"([^\n]*serves[^\n]*)", log.read_text()))
        finally:
            node.kill()


def test_every_dns_name_of_the_services_and_pods_reaches_a_node(pod: Pod) -> None:
    assert SERVICES == ["anel-nodes", "anel"]
    for name in (each + domain for each in SERVICES + PODS for domain in DOMAINS):
        assert pod.get("/livez", name=name, host=name) == 200, name


def test_the_manifest_and_the_image_have_every_port() -> None:
    exposed = found(r"EXPOSE ([\d ]+)", (ROOT / "deploy/Containerfile").read_text())
    assert set(map(int, exposed.split())) == set(base_ports().values())
    for door, port in base_ports().items():
        assert f'ANEL_LISTEN_{door.upper()}, value: "$(POD_IP):{port}"' in MANIFEST
        assert f"{{name: {door}, containerPort: {port}}}" in MANIFEST
        assert f"{{name: {door}, port: {port}}}" in MANIFEST


def test_the_names_that_pods_advertise_are_in_their_certificate(pod: Pod) -> None:
    resp, kafka = re.findall(r'ANEL_ADVERTISE_\w+, value: "(.+):\d+"', MANIFEST)
    assert resp == kafka
    name = kafka.replace("$(POD_NAME)", "anel-2").replace("$(POD_NAMESPACE)", "default")
    assert pod.get("/livez", name=name, host=name) == 200


def test_prometheus_can_scrape_a_pod_at_its_ip_address(pod: Pod) -> None:
    assert "prometheus.io/scrape" not in MANIFEST  # Annotations cannot name a login or a CA.
    job = (ROOT / "deploy/kubernetes/prometheus.yml").read_text()
    name, user = found(r"server_name: (\S+)", job), found(r"username: (\S+)", job)
    assert f"anel role add {user} " in HOW_TO
    (pod.folder / "password").write_text("secret")
    options = (
        "--password-file",
        str(pod.folder / "password"),
        "--data",
        str(pod.folder / "node"),
    )
    assert anel("role", "add", user, *options).returncode == 0
    assert pod.get("/metrics", name=name, host="10.1.2.3") == 401
    assert pod.get("/metrics", name=name, host="10.1.2.3", login=f"{user}:secret") == 200
