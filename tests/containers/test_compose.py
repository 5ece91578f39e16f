"""podman-compose starts deploy/compose.yaml, and clients use it from a container and from the host.

`make containers` builds the image and runs this, as root. The host is a network namespace, so the
published ports meet nothing of this machine.
"""

import os
import shlex
import shutil
import subprocess
import sys
import time

from tests.clients.kit.compose_clients import clients_of
from tests.containers.test_containers import podman
from tests.hosts.network import network
from tests.process.kit.waiting import HANG_SECONDS, wait_until
from tools.source import ROOT

PROJECT = f"anel{os.getpid()}"
CONTAINER = f"{PROJECT}_anel_1"
FIRST = {
    "ANEL_PASSWORD": "first-password",
    "ANEL_ACCESS_KEY_ID": "shop",
    "ANEL_SECRET_ACCESS_KEY": "first/secret",
}
SECOND = FIRST | {"ANEL_PASSWORD": "second-password", "ANEL_SECRET_ACCESS_KEY": "second/secret"}


def compose(folder, *words):
    program, *options = shlex.split(os.environ["PODMAN"])
    command = ["podman-compose", "--podman-path", program, "--project-name", PROJECT]
    command += [f"--podman-args={shlex.join(options)}"] if options else []
    command += [f"--podman-run-args={os.environ['RUN_OPTIONS']}", *words]
    subprocess.run(command, cwd=folder, check=True, timeout=HANG_SECONDS)


def up(folder, credentials):
    variables = credentials | {"ANEL_IMAGE": os.environ["IMAGE"]}
    (folder / ".env").write_text(
        "".join(f"{name}={text}\n" for name, text in variables.items())
    )
    compose(folder, "up", "--detach", "--no-build")
    wait_until(is_healthy, showing=lambda: podman("logs", CONTAINER, check=False))


def is_healthy():
    podman("healthcheck", "run", CONTAINER, check=False)  # Without systemd, nothing else does.
    return (
        podman("inspect", "--format={{.State.Health.Status}}", CONTAINER).strip() == "healthy"
    )


def in_a_container(credentials, *steps):
    """Run the clients in another container of the project's network, with this Python."""
    folders = dict.fromkeys([sys.base_prefix, sys.prefix, str(ROOT)])
    podman(
        *("run", "--rm", "--pull=never", "--no-healthcheck", "--user=0", f"--workdir={ROOT}"),
        *(f"--network={PROJECT}_default", f"--entrypoint={sys.executable}"),
        *(f"--volume={folder}:{folder}:ro" for folder in folders),
        *(f"--env={name}={text}" for name, text in credentials.items()),
        "--env=AWS_EC2_METADATA_DISABLED=true",
        *shlex.split(os.environ["RUN_OPTIONS"]),
        *(os.environ["IMAGE"], "-m", "tests.clients.kit.compose_clients", "anel", *steps),
    )


def test_the_compose_file_serves_containers_and_the_host_and_keeps_its_data(tmp_path):
    shutil.copy(ROOT / "deploy/compose.yaml", tmp_path)
    with network(0):
        try:
            up(tmp_path, FIRST)
            in_a_container(FIRST, "write", "read", "be_refused")
            host = clients_of("localhost", FIRST)
            host.read()
            host.write()
            host.be_refused()
            # Not the container's address, which only a Linux host with a bridge can reach.
            assert set(host.told().values()) == {("127.0.0.1", p) for p in (6379, 9042, 9092)}

            uses = (
                "import numpy, redis, ssl; assert ssl.create_default_context().get_ca_certs()"
            )
            podman("exec", CONTAINER, "python", "-c", uses)
            assert "everything is as declared" in podman("exec", CONTAINER, "anel", "declare")
            assert "the node is running" in podman("exec", CONTAINER, "anel", "doctor")
            policy = podman("inspect", "--format={{.HostConfig.RestartPolicy.Name}}", CONTAINER)
            assert policy.strip() == "unless-stopped"

            began = time.monotonic()
            podman("stop", CONTAINER)
            print(f"stopped in {time.monotonic() - began:.2f} s")
            assert podman("inspect", "--format={{.State.ExitCode}}", CONTAINER).strip() == "0"
            compose(tmp_path, "down")

            up(tmp_path, SECOND)
            in_a_container(SECOND, "read")
            clients_of("localhost", SECOND).read()
            host.fail_to_log_in()
        finally:
            compose(tmp_path, "down", "--volumes")
            podman("network", "rm", f"{PROJECT}_default", check=False)
