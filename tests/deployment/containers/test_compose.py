"""Compose starts deploy/compose.yaml, and clients use it from a container and from the host.

`make containers` builds the image and runs this, as root. With Podman the host is a network
namespace. Docker's daemon publishes the file's ports on its own loopback, so they must be free there.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from contextlib import nullcontext
from pathlib import Path

import pytest

from tests.clients.kit.compose_clients import clients_of
from tests.deployment.containers.engine import (
    IMAGE,
    IS_DOCKER,
    OPTIONS,
    PROGRAM,
    RUN_OPTIONS,
    engine,
    inspect,
)
from tests.deployment.hosts.network import network
from tests.process.kit.waiting import HANG_SECONDS, wait_until
from tools.source import ROOT

PROJECT = f"anel{os.getpid()}"
CONTAINER = f"{PROJECT}-anel-1" if IS_DOCKER else f"{PROJECT}_anel_1"
CLIENT, SQUATTER, NETWORK = (f"{PROJECT}_{it}" for it in ("client", "squatter", "default"))
FIRST = {
    "ANEL_PASSWORD": "first-password",
    "ANEL_ACCESS_KEY_ID": "shop",
    "ANEL_SECRET_ACCESS_KEY": "first/secret",
}
SECOND = FIRST | {"ANEL_PASSWORD": "second-password", "ANEL_SECRET_ACCESS_KEY": "second/secret"}
with_docker = pytest.mark.only_if(IS_DOCKER, reason="the manual has these steps for Docker")


@pytest.fixture
def project(tmp_path, monkeypatch):
    """Start the file in a folder of its own, which becomes the working directory."""
    shutil.copy(ROOT / "deploy/compose.yaml", tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", PROJECT)
    with nullcontext() if IS_DOCKER else network(0):
        try:
            up(FIRST)
            yield
        finally:
            engine("rm", "--force", "--volumes", CLIENT, SQUATTER, check=False)
            compose("down", "--volumes")
            engine("network", "rm", NETWORK, check=False)


def compose(*words):
    if IS_DOCKER:
        engine("compose", *words)
        return
    command = ["podman-compose", "--podman-path", PROGRAM, "--project-name", PROJECT]
    command += [f"--podman-args={shlex.join(OPTIONS)}"] if OPTIONS else []
    command += [f"--podman-run-args={shlex.join(RUN_OPTIONS)}", *words]
    subprocess.run(command, check=True, timeout=HANG_SECONDS)


def up(credentials):
    variables = credentials | {"ANEL_IMAGE": IMAGE}
    Path(".env").write_text("".join(f"{name}={text}\n" for name, text in variables.items()))
    began = time.monotonic()
    compose("up", "--wait" if IS_DOCKER else "--detach", "--no-build")
    wait_until(is_healthy, showing=lambda: engine("logs", CONTAINER, check=False))
    print(f"healthy in {time.monotonic() - began:.1f} s")


def is_healthy():
    if not IS_DOCKER:  # Without systemd, nothing else runs the check.
        engine("healthcheck", "run", CONTAINER, check=False)
    return inspect(CONTAINER, ".State.Health.Status") == "healthy"


def beside(*words):
    """Run another container in the project's network."""
    engine(
        "run", "--pull=never", "--no-healthcheck", f"--network={NETWORK}", *RUN_OPTIONS, *words
    )


def in_a_container(credentials, *steps, mode="--rm"):
    """Run the clients in such a container, with this Python."""
    folders = dict.fromkeys([sys.base_prefix, sys.prefix, str(ROOT)])
    beside(
        *(mode, f"--name={CLIENT}", "--user=0", f"--workdir={ROOT}"),
        *(f"--entrypoint={sys.executable}", "--env=AWS_EC2_METADATA_DISABLED=true"),
        *(f"--volume={folder}:{folder}:ro" for folder in folders),
        *(f"--env={name}={text}" for name, text in credentials.items()),
        *(IMAGE, "-m", "tests.clients.kit.compose_clients", "anel", *steps),
    )


def block_below(heading):
    text = (ROOT / "docs/howto/compose.md").read_text()
    return re.search(rf"# {heading}\n.*?```\w+\n(.*?)```", text, re.DOTALL)[1]


def follow(heading):
    docker = f'docker() {{ command {shlex.join([PROGRAM, *OPTIONS])} "$@"; }}\n'
    command = ["bash", "-ec", docker + block_below(heading)]
    subprocess.run(command, stdin=subprocess.DEVNULL, check=True, timeout=4 * HANG_SECONDS)


def test_the_compose_file_serves_containers_and_the_host_and_keeps_its_data(project):
    in_a_container(FIRST, "write", "read", "be_refused")
    host = clients_of("localhost", FIRST)
    host.read()
    host.write()
    host.be_refused()
    # Not the container's address, which only a Linux host with a bridge can reach.
    assert set(host.told().values()) == {("127.0.0.1", p) for p in (6379, 9042, 9092)}

    uses = "import numpy, redis, ssl; assert ssl.create_default_context().get_ca_certs()"
    engine("exec", CONTAINER, "python", "-c", uses)
    assert "everything is as declared" in engine("exec", CONTAINER, "anel", "declare")
    assert "the node is running" in engine("exec", CONTAINER, "anel", "doctor")
    assert inspect(CONTAINER, ".HostConfig.RestartPolicy.Name") == "unless-stopped"
    if IS_DOCKER:
        assert inspect(CONTAINER, ".Config.StopTimeout") == "120"
        assert "max-size" in inspect(CONTAINER, ".HostConfig.LogConfig")

    began = time.monotonic()
    engine("stop", CONTAINER)
    print(f"stopped in {time.monotonic() - began:.2f} s")
    assert inspect(CONTAINER, ".State.ExitCode") == "0"
    compose("down")

    up(SECOND)
    in_a_container(SECOND, "read")
    clients_of("localhost", SECOND).read()
    host.fail_to_log_in()


@with_docker
def test_a_kafka_client_follows_the_container_to_another_address(project):
    def received():
        return engine("logs", CLIENT).count("received")

    address = f".NetworkSettings.Networks.{NETWORK}.IPAddress"
    before = inspect(CONTAINER, address)
    in_a_container(FIRST, "stream", mode="--detach")
    wait_until(received, showing=lambda: engine("logs", CLIENT))
    compose("rm", "--stop", "--force")
    beside("--detach", f"--name={SQUATTER}", "--entrypoint=sleep", IMAGE, "600")
    up(FIRST)
    assert inspect(CONTAINER, address) != before
    count = received()
    wait_until(lambda: received() > count + 1, showing=lambda: engine("logs", CLIENT))


@with_docker
def test_the_manuals_recipes_save_restore_and_salvage_a_volume(project):
    host = clients_of("localhost", FIRST)
    host.write()
    follow("Save its volume")
    compose("down", "--volumes")
    follow("Restore a lost volume")
    host.read()

    compose("stop")
    compose("run", "--rm", "--entrypoint=rm", "anel", "node/store/live/db/CURRENT")
    compose("up", "--detach")
    wait_until(lambda: "store damaged" in engine("logs", CONTAINER))
    follow("Salvage a damaged volume")
    host.read()


@with_docker
def test_the_manuals_example_for_testcontainers_runs():
    example = block_below("With testcontainers").replace('("anel")', f"({IMAGE!r})")
    example += "    import redis\n    assert redis.from_url(redis_url).ping()\n"
    variables = os.environ | {"TESTCONTAINERS_RYUK_DISABLED": "true"}  # It is another image.
    subprocess.run(
        [sys.executable, "-c", example], env=variables, check=True, timeout=HANG_SECONDS
    )
