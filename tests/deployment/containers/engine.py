"""Runs the container engine that `make containers` names: Podman or Docker."""

import os
import shlex
import subprocess
from pathlib import Path

from tests.process.kit.waiting import HANG_SECONDS

PROGRAM, *OPTIONS = shlex.split(os.environ.get("ENGINE", "podman"))
IS_DOCKER = Path(PROGRAM).name == "docker"
IMAGE = os.environ.get("IMAGE", "anel")
RUN_OPTIONS = shlex.split(os.environ.get("RUN_OPTIONS", ""))


def engine(*words, typed="", check=True):
    command = [PROGRAM, *OPTIONS, *words]
    done = subprocess.run(
        command, input=typed, capture_output=True, text=True, timeout=HANG_SECONDS
    )
    assert not (check and done.returncode), f"{command}: {done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def inspect(container, template):
    return engine("inspect", "--format={{" + template + "}}", container).strip()
