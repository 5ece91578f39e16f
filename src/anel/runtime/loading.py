"""Import modules while the loop goes on: many at once would stall clients and gossip."""

import asyncio
import sys
from collections.abc import Sequence
from importlib import import_module

from anel.runtime.disk import SyncThread


def is_loaded(modules: Sequence[str]) -> bool:
    return all(module in sys.modules for module in modules)


async def load(loop: asyncio.AbstractEventLoop, modules: Sequence[str]) -> None:
    """Import modules in a thread; return when they are there.

    Raises:
        ImportError: One of them cannot be imported; so does whatever it raises itself.
    """
    missing = [module for module in modules if module not in sys.modules]
    if not missing:
        return
    ended: asyncio.Future[BaseException | None] = loop.create_future()

    def import_them() -> None:
        for module in missing:
            import_module(module)

    def end(error: BaseException | None) -> None:
        if not ended.done():  # Nobody waits any more: the node was killed meanwhile.
            ended.set_result(error)

    thread = SyncThread(loop)
    thread.run(import_them, end)
    try:
        error = await ended
    finally:
        thread.close(0)
    if error is not None:
        raise error
