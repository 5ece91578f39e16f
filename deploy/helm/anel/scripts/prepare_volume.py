"""The init container: founds the release's ring once, and empties the volume of a node that left.

The nodes themselves always start with seeds, so only this script can found a ring. It does so
only on the volume that the ConfigMap NAME-founded names. Kubernetes lets that ConfigMap be
created once, and no helm command changes or deletes it.
"""

import json
import os
import secrets
import shutil
import subprocess
import sys
import time
from pathlib import Path

from kubernetes_api import call

from anel.storage.folder import write_durably

DATA = Path("/var/lib/anel/node")
# Holds a random name for this volume, from before the claim until the ring has its roles.
FOUNDING = DATA.with_name("founding")
TEMPORARY = DATA.with_name("tmp")  # The pod's TMPDIR.
NODE = ["anel", "node", "--config", "/etc/anel/anel.toml"]
ROLES = {"admin": "--superuser", "prometheus": "--no-superuser"}
START_TRIES = 300  # A second apart; Kubernetes then runs this script again.


def main(name: str) -> None:
    """Prepare the volume of a pod of the StatefulSet `name`."""
    if TEMPORARY.exists():  # A restore that ended with its pod has left its copy there.
        shutil.rmtree(TEMPORARY)
    TEMPORARY.mkdir()
    identity = DATA / "node.json"
    is_first_pod = os.environ["POD_NAME"] == f"{name}-0"
    if is_first_pod and (FOUNDING.exists() or not DATA.exists()):
        if claim_founding(name):
            found_ring()
        else:
            print(
                "The volume is empty, and the ring was founded before: the node will join it."
            )
        FOUNDING.unlink()
    elif identity.exists() and b'"has_left": true' in identity.read_bytes():
        sys.exit(subprocess.run([*NODE, "--reset-if-left"], check=False).returncode)


def claim_founding(name: str) -> bool:
    """Return whether this volume is the one on which the ring is founded."""
    if not FOUNDING.exists():
        write_durably(FOUNDING, secrets.token_hex(16))
    claim = {"metadata": {"name": f"{name}-founded"}, "data": {"volume": FOUNDING.read_text()}}
    call("POST", "configmaps", claim, none_on=(409,))
    return bool(call("GET", f"configmaps/{name}-founded").get("data") == claim["data"])


def found_ring() -> None:
    """Run a node without seeds until it has the roles. It listens on loopback, so nobody joins."""
    print("Founding the ring.")
    variables = os.environ | {"ANEL_SEEDS": "", "ANEL_BACKUP_TARGET": ""}
    variables["ANEL_DECLARE_ENABLED"] = "false"  # Declared roles may be members of the chart's.
    for key, value in os.environ.items():
        if key.startswith("ANEL_LISTEN_"):
            variables[key] = "127.0.0.1:" + value.rpartition(":")[2]
    with subprocess.Popen(NODE, env=variables) as node:
        try:
            for _ in range(START_TRIES):
                time.sleep(1)
                if node.poll() is not None:
                    sys.exit("The founding node has exited.")
                try:
                    return add_roles()
                except subprocess.CalledProcessError as error:
                    print(f"The roles cannot be added yet: {error.stderr.strip()}")
            sys.exit("The roles could not be added.")
        finally:
            node.terminate()


def add_roles() -> None:
    """Create those of the chart's roles that the ring lacks."""

    def role(*words: str) -> str:
        command = ["anel", "role", *words, "--data", str(DATA)]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout

    present = {each["name"] for each in json.loads(role("list", "--json"))}
    for name, kind in ROLES.items():
        if name not in present:
            role("add", name, kind, "--password-file", f"/passwords/{name}")


if __name__ == "__main__":
    main(sys.argv[1])
