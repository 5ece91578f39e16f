"""`anel ready`: the health check of a container. It runs every few seconds, so it imports little."""

import json
import sys
from pathlib import Path

from anel.config import OPERATOR_SOCKET
from anel.errors import EXIT_FAILED, EXIT_WELL
from anel.runtime.net.local_socket import READY_ORDER, ask
from anel.runtime.process_settings import process_folders

_PATIENCE_S = 5.0


def ready(data: Path) -> int:
    """Say whether the nodes in a folder are ready, and return the exit code.

    It asks through their folders, so it needs no address, login or certificate.
    """
    reason = next(filter(None, map(_waits_for, process_folders(data) or [data])), "")
    sys.stdout.write(f"not ready: {reason}\n" if reason else "ready\n")
    return EXIT_FAILED if reason else EXIT_WELL


def _waits_for(folder: Path) -> str:
    try:
        answer = json.loads(ask(folder / OPERATOR_SOCKET, READY_ORDER, _PATIENCE_S))
    except (OSError, ValueError) as error:
        return f"no node answers in {folder} ({error})"
    return str(answer.get("waits_for", "the node runs an earlier release; ask its /readyz"))
