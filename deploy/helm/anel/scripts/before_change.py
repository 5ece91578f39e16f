"""The hook before an upgrade or rollback: checks the settings, and drains the pods that will go.

It asks the ring only if the release shrinks, so that an upgrade can mend a ring that is down.
"""

import os
import subprocess
import sys
from base64 import b64decode
from pathlib import Path

from kubernetes_api import call, namespace

from anel.config import load
from anel.errors import ConfigurationError

REFUSED = 2  # The Job does not run again after this exit code.


def main(name: str) -> int:
    """Prepare the ring of the StatefulSet `name` for the change, and return the exit code."""
    settings = Path("/tmp/anel.toml")
    settings.write_bytes(b64decode(os.environ["NEW_SETTINGS"]))
    try:
        load(settings)
    except ConfigurationError as error:
        print(f"Nothing was changed, because a setting is wrong: {error}")
        return REFUSED

    # The former release and the StatefulSet disagree after a `kubectl scale`.
    former = int(Path("/release/replicas").read_text())
    stateful_set = call("GET", f"statefulsets/{name}", none_on=(404,))
    present = 0
    if stateful_set:
        present = stateful_set["spec"]["replicas"]
        disown_replicas(name, stateful_set["metadata"].get("managedFields", []))
    numbers = range(int(os.environ["NEW_REPLICAS"]), max(former, present))
    if not numbers:
        return 0
    pods = [f"{name}-{number}" for number in numbers]
    print(f"Moving the rows of {', '.join(pods)} to the other nodes.")
    leave = [
        "anel",
        "leave",
        *pods,
        "--if-member",
        "--contact",
        f"{name}.{namespace()}.svc:8500",
    ]
    if subprocess.run(leave, check=False).returncode == 0:
        return 0
    print("No pod was removed. See `anel status`, and then run the helm command again.")
    return REFUSED


def disown_replicas(name: str, managers: list[dict[str, object]]) -> None:
    """Remove the claim of `kubectl scale` to the field `replicas`.

    Helm 4 would refuse to change that field, and only after the nodes have left.
    """
    for index, manager in reversed(list(enumerate(managers))):
        if manager.get("subresource") == "scale":
            path = f"/metadata/managedFields/{index}"
            patch = [
                {"op": "test", "path": f"{path}/subresource", "value": "scale"},
                {"op": "remove", "path": path},
            ]
            call("PATCH", f"statefulsets/{name}", patch)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
