"""Three containers of the image, with the files of `anel init`, form a ring and serve every port.

`make containers` builds the image and runs this, as root. Each container has a host's network.
"""

import json
import os
import sys
from contextlib import ExitStack, contextmanager
from ipaddress import ip_network

from tests.clients.kit.every_port import Access
from tests.deployment.containers.engine import IMAGE, IS_DOCKER, RUN_OPTIONS, engine
from tests.deployment.hosts.network import address_of, knowing, name_of, network, run
from tests.process.kit.init_machine import PASSWORD, USER, succeed
from tests.process.kit.waiting import wait_until

HOSTS = ["db1", "db2", "db3"]
NETWORK = f"anel{os.getpid()}_ring"
DATA = ("--data", "/var/lib/anel/node")


@contextmanager
def docker_network():
    """Give the hosts' addresses to a network of Docker's, which cannot use our namespaces."""
    subnet = ip_network(f"{address_of(0)}/24", strict=False)
    engine("network", "create", f"--subnet={subnet}", NETWORK)
    try:
        yield
    finally:
        engine("network", "rm", NETWORK)


def start(host, ring, *options):
    folder = ring / HOSTS[host]
    run("chown", "-R", "10001", str(folder))
    if IS_DOCKER:
        place = ("--network", NETWORK, "--ip", address_of(host))
    else:
        place = ("--network", f"ns:/run/netns/{name_of(host)}")
    engine(
        *("run", "--detach", "--pull=never", "--read-only", "--name", name_of(host), *place),
        *("--volume", f"{folder}:/etc/anel:ro", *options, *RUN_OPTIONS, IMAGE),
    )
    wait_for(host, f"{host + 1} of {host + 1} node")


def wait_for(host, text):
    def status():
        return engine("exec", name_of(host), "anel", "status", *DATA, check=False)

    wait_until(
        lambda: text in status(), showing=lambda: status() + engine("logs", name_of(host))
    )


def test_three_containers_form_a_ring_and_serve_every_port(tmp_path):
    ring = tmp_path / "ring"
    succeed("init", "--folder", ring, *(f"{h}={address_of(n)}" for n, h in enumerate(HOSTS)))
    with docker_network() if IS_DOCKER else network(len(HOSTS)), ExitStack() as stack:
        for host in range(len(HOSTS)):
            stack.callback(engine, "rm", "--force", "--volumes", name_of(host), check=False)
            start(host, ring, *(["--env", "ANEL_SEEDS="] if host == 0 else []))
        wait_for(0, "nothing to do")
        role = ("exec", "--interactive", name_of(0), "anel", "role")
        engine(*role, "add", USER, "--superuser", "--password-file", "-", *DATA, typed=PASSWORD)
        key = json.loads(engine(*role, "add-key", USER, "--json", *DATA))
        access = Access(HOSTS, str(ring / "certs/ca.crt"), USER, PASSWORD, list(key.values()))
        clients = [*knowing(tmp_path / "hosts", len(HOSTS)), sys.executable, "-m"]
        for step in ("write", "read"):
            run(*clients, "tests.clients.kit.every_port", step, json.dumps(access))
