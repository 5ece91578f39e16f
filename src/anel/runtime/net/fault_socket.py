"""A socket in the node's folder on which `anel chaos` and `anel up` inject faults.

It takes one line of JSON, such as `{"delay_ms": 50, "skew_ms": -200}` (see
`anel.runtime.net.faults.Faults`), and replies `ok`. The socket exists only if the setting
`faults` is on, which is for tests only.
"""

import asyncio
from collections.abc import Callable
from pathlib import Path

import msgspec

from anel.errors import ConfigurationError
from anel.runtime.net import local_socket
from anel.runtime.net.faults import Faults, FaultyServer, read_faults
from anel.system import sockets

NAME = "faults.sock"
TIMEOUT_S = 5.0


async def take_faults(
    loop: asyncio.AbstractEventLoop, server: FaultyServer
) -> local_socket.LocalSocket:
    """Listen for faults to inject. The caller must keep the result.

    Raises:
        ConfigurationError: The socket cannot be created.
    """

    def suffer(line: bytes, answer: Callable[[bytes], None]) -> None:
        try:
            server.suffer(read_faults(line))
        except (msgspec.MsgspecError, ValueError) as error:
            answer(str(error).encode())
        else:
            answer(b"ok")

    path = Path(server.config.data) / NAME
    try:
        return await local_socket.serve(loop, path, suffer)
    except OSError as error:
        raise ConfigurationError(f"faults: {path} cannot be made ({error})") from error


def tell_faults(folder: Path, faults: Faults) -> None:
    """Replace the faults of the node in `folder`; called from another process.

    Raises:
        OSError: The node is not running, does not reply, or rejects the faults.
    """
    answer = sockets.ask(folder / NAME, msgspec.json.encode(faults), TIMEOUT_S)
    if answer != b"ok":
        raise OSError(f"the node refuses the faults: {answer.decode() or 'no answer'}")
