"""`anel ready`: the health check of a container.

It runs every few seconds, and must cost less than the idle node. So it loads neither click, asyncio
nor the settings, and repeats the names that `anel.config` and `anel.runtime` give to their files.
"""

import json
import os
import sys

from anel.system.sockets import short_path, unix_socket

_TIMEOUT_S = 5.0


def ready(data: str) -> int:
    """Say whether the nodes in a folder are ready, and return the exit code.

    It asks through their folders, so it needs no address, login or certificate.
    """
    folder, reason = data, ""
    try:
        others = [
            f"{data}/{it}"
            for it in sorted(os.listdir(data))
            if it.startswith("process-") and it[8:].isdecimal()
        ]
        started = [each for each in (data, *others) if os.path.exists(f"{each}/node.json")]
        for folder in started or [data]:
            if reason := _waits_for(folder):
                break
    except (OSError, ValueError, KeyError) as error:
        reason = f"no node answers in {folder} ({error})"
    sys.stdout.write(f"not ready: {reason}\n" if reason else "ready\n")
    return 1 if reason else 0


def _waits_for(folder: str) -> str:
    with unix_socket() as connection, short_path(f"{folder}/operator.sock") as name:
        connection.settimeout(_TIMEOUT_S)
        connection.connect(name)
        connection.sendall(b'{"do": "ready"}\n')
        answer = json.loads(connection.makefile("rb").read())
    return str(answer["waits_for"])
