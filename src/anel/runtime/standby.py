"""Keeps the process of a node that has left its ring alive, and tells health checks so.

Kubernetes restarts every container that exits, so the node would otherwise fail in a loop until its
pod is deleted. Only the HTTP port is open, and the store stays closed.

A node that was dropped because it was away while it joined is still wanted. Its folder is emptied and
the process exits, so that its next start joins again.

Source: docs/design/deployment.md#nodes-behind-a-service.
"""

import asyncio
import signal
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

from anel.config import NodeConfig
from anel.doors.http.failure import failure
from anel.doors.kit.door import OpenDoor
from anel.doors.kit.http import Request, Respond, Response
from anel.doors.kit.http_session import HttpDoor, HttpSession
from anel.errors import EXIT_FAILED, EXIT_WELL, AnelError, NotReady, RemoteProtocolError
from anel.limits import HTTP_CONNECTIONS_MAX, HTTP_IDLE_S_MAX
from anel.runtime.folder_reset import reset_if_left, were_dropped_while_joining
from anel.runtime.identity import reason_to_keep
from anel.runtime.log_file import tell
from anel.runtime.loop import new_event_loop
from anel.runtime.machine import THIS_MACHINE
from anel.runtime.net.certificates import Certificates, Guard
from anel.runtime.net.listener import Listener
from anel.runtime.process_settings import process_folders

HAS_LEFT = "this node has left its ring; use another node"


class _StandbyDoor(HttpDoor):
    """Passes the liveness check, and refuses every other request."""

    def answer(self, request: Request, respond: Respond) -> None:
        is_probe = request.path == "/livez"
        respond(Response(b'{"live":true}') if is_probe else failure(NotReady(HAS_LEFT)))

    def refusal(self, status: int, reason: str) -> Response:
        return failure(RemoteProtocolError(reason), status)


def stand_by(config: NodeConfig, settings: Path) -> int:
    """Answer health checks until a signal stops the process; return the exit code."""
    with asyncio.Runner(loop_factory=new_event_loop) as runner:
        try:
            return runner.run(_answer_until_stopped(config, settings))
        except (AnelError, OSError) as error:
            tell(str(error))
            return EXIT_FAILED


async def _answer_until_stopped(config: NodeConfig, settings: Path) -> int:
    loop, exit_codes = asyncio.get_running_loop(), asyncio.Queue[int]()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        loop.add_signal_handler(number, exit_codes.put_nowait, EXIT_WELL)
    with ExitStack() as opened:
        if (address := config.address("http")) is not None:
            guard = None
            if config.tls.for_clients != "off":
                certificates = Certificates(config.tls, loop, settings)
                guard = Guard(opened.enter_context(closing(certificates)), "http")
            session = partial(
                HttpSession, _StandbyDoor(lambda: THIS_MACHINE.wall_ns() // 1_000)
            )
            door = OpenDoor(
                session=session,
                connections_max=HTTP_CONNECTIONS_MAX,
                idle_s_max=HTTP_IDLE_S_MAX,
            )
            listener = Listener(loop, "http", door)
            opened.callback(listener.abort)
            await listener.start(THIS_MACHINE.bind("listen.http", address), guard)

        async def wait_or_start_over() -> None:
            if await _has_emptied(config):
                tell(
                    "this node was away while it joined: it exits, and joins at its next start"
                )
                exit_codes.put_nowait(EXIT_FAILED)
            else:
                tell(_report(Path(config.data)))

        opened.callback(loop.create_task(wait_or_start_over()).cancel)
        return await exit_codes.get()


async def _has_emptied(config: NodeConfig) -> bool:
    """Empty the folders of nodes that were dropped while they joined, once the ring confirms it."""
    try:
        if not (config.seeds and were_dropped_while_joining(Path(config.data))):
            return False
        await reset_if_left(config)
    except (AnelError, OSError) as error:
        tell(str(error))
        return False
    return True


def _report(data: Path) -> str:
    """Say why the node stands by, and how a node can run here again."""
    kept = filter(None, map(reason_to_keep, process_folders(data)))
    return "\n".join(kept) or (
        "this node has left its ring, and waits to be stopped; after `anel node "
        "--reset-if-left` it would join as a new node"
    )
