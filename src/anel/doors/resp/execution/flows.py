"""Adapts commands written as coroutines: the rare ones, and those with several steps."""

from collections.abc import Awaitable, Callable
from functools import partial, wraps

from anel.doors.kit.ring import spawn
from anel.doors.resp.client import Client, Operation
from anel.errors import AnelError
from anel.flow import Signal


def in_flow(
    command: Callable[[Client, list[bytes]], Awaitable[bytes]],
) -> Callable[[Client, list[bytes]], bytes | Operation]:
    """Turn a coroutine that returns a reply into a command's `run`."""

    @wraps(command)
    def run(client: Client, words: list[bytes]) -> bytes | Operation:
        operation = Operation(client)

        def done(outcome: bytes | AnelError) -> None:
            if isinstance(outcome, AnelError):
                operation.fail(outcome)
            else:
                operation.finish(outcome)

        spawn(partial(command, client, words), done)
        return operation.reply or operation

    return run


async def reply_of(begun: bytes | Operation) -> bytes:
    """Wait for the reply of a command, given what the command's `run` returned."""
    if isinstance(begun, bytes):
        return begun
    ended: Signal[bytes] = Signal()
    begun.when_done = ended.fire
    return begun.reply or await ended
