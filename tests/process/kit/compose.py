"""Plays the manual's `docker compose` commands without containers, for the service of deploy/compose.yaml.

The container is a process with this one's variables, which must put its ports on loopback. The volume
is the folder `volume` in the working directory.
"""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import yaml

from tests.process.kit.waiting import wait_until
from tools.source import ROOT

VOLUME, PID, LOG = Path("volume"), Path("container.pid"), Path("container.log")


def environment(variables):
    """Return the service's variables, with ${NAME:-default} and ${NAME:?error} filled in."""

    def value(found):
        name, kind, default = found.groups()
        return variables[name] if kind == "?" else variables.get(name, default)

    service = yaml.safe_load((ROOT / "deploy/compose.yaml").read_text())["services"]["anel"]
    return {
        name: re.sub(r"\$\{(\w+):([-?])(.*?)\}", value, text)
        for name, text in service["environment"].items()
        if name != "ANEL_ADVERTISE_KAFKA"  # Only containers can resolve the service's name.
    }


def inside(*command, **options):
    VOLUME.mkdir(exist_ok=True)
    image = {"ANEL_DATA": str(VOLUME.absolute() / "node"), "ANEL_LOG_TO": "both"}
    variables = os.environ | image | environment(os.environ)
    return subprocess.Popen(command, cwd=VOLUME, env=variables, **options)


def is_running():
    try:
        return Path(f"/proc/{PID.read_text()}/cwd").samefile(VOLUME)
    except OSError:
        return False


def stop():
    if is_running():
        os.kill(int(PID.read_text()), signal.SIGTERM)
        wait_until(lambda: not is_running())


def up(*, waits):
    stop()  # Compose does so only if the variables have changed.
    with LOG.open("w") as log:
        process = inside("anel", "node", stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    PID.write_text(str(process.pid))
    if waits:
        ends = "serves|not in the ring yet"
        wait_until(lambda: re.search(ends, LOG.read_text()) or process.poll() is not None)
        if "serves" not in LOG.read_text():
            sys.exit("container anel is unhealthy")
        wait_until(lambda: inside("anel", "ready", stdout=subprocess.DEVNULL).wait() == 0)


def main(words):
    match [each for each in words if each not in ("-T", "--rm")]:
        case ["compose", "up", *options]:
            up(waits="--wait" in options)
        case ["compose", "stop"] | ["compose", "stop", "anel"]:
            stop()
        case ["compose", "logs", *_]:
            print(LOG.read_text(), end="")
        case ["compose", "exec", "anel", *command]:
            sys.exit(inside(*command).wait() if is_running() else "service anel is not running")
        case ["compose", "run", "anel", *arguments]:
            sys.exit(inside("anel", *arguments).wait())
        case ["compose", "run", "--entrypoint", program, "anel", *arguments]:
            sys.exit(inside(program, *arguments).wait())
        case _:
            sys.exit(f"only compose's up, stop, logs, exec and run are played, not {words}")


if __name__ == "__main__":
    main(sys.argv[1:])
