"""Where a node takes faults from `anel chaos` and `anel up`: a socket in its folder.

    {"delay_ms": 50, "skew_ms": -200}   ->   ok            see `anel.runtime.net.faults.Faults`

It exists only where the setting `faults` is on, which no node that serves people has.
"""

import asyncio
from collections.abc import Callable
from pathlib import Path

import msgspec

from anel.errors import ConfigurationError
from anel.runtime.net import local_socket
from anel.runtime.net.faults import Faults, FaultyServer, read_faults

NAME = "faults.sock"
PATIENCE_S = 5.0


async def take_faults(loop: asyncio.AbstractEventLoop, server: FaultyServer) -> asyncio.Server:
    """Take faults for a node as long as what this gives is kept.

    Raises:
        ConfigurationError: The socket cannot be made.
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
    """Let the node of a folder suffer exactly this; called from another process.

    Raises:
        OSError: It does not run, is silent, or refuses.
    """
    answer = local_socket.ask(folder / NAME, msgspec.json.encode(faults), PATIENCE_S)
    if answer != b"ok":
        raise OSError(f"the node refuses the faults: {answer.decode() or 'no answer'}")
