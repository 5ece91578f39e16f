"""Looks at a node's ring before this release first changes the node's folder.

A node that could link with none of its ring would only take the folder out of service, because
the ring's release could not open it again. So it stops, having written only to its log.

It goes on if another member already runs its own release, since two members that return late must
not hold each other up. An old node that does not answer goes unnoticed, and its links are refused
later.

Source: docs/design/processes.md#releases-and-upgrades.
"""

import asyncio
import os
from contextlib import closing
from pathlib import Path

from anel import __version__
from anel.config import NodeConfig
from anel.env import Address, NodeId
from anel.errors import AnelError, ConfigurationError
from anel.internode.handshake import Hello
from anel.internode.releases import is_too_old, release_of, upgrade_advice
from anel.ring.ring import META
from anel.ring.ring_view import RingView, decode
from anel.runtime.identity import STORE
from anel.runtime.net.asking import ask_hello
from anel.storage.layout.file_names import DATABASE, LIVE, LOCK
from anel.storage.store_copy import StoreCopy
from anel.system import files
from anel.system.paths import exists


async def meet_ring(config: NodeConfig) -> list[Hello]:
    """Return the hellos of the running nodes that the folder or the settings name.

    Raises:
        ConfigurationError: One of them is too old to link with, and none runs this release. If one
            does, the ring has been upgraded, and the old node is only a member that has returned
            late. Or another process has the folder's store open.
    """
    _refuse_open_store(Path(config.data))
    view = stored_view(Path(config.data))
    others = _others(config, view)
    hellos = [
        hello
        for hello in await asyncio.gather(*(_hello_at(config, each) for each in others))
        if hello is not None
        and hello.cluster_name == config.cluster_name
        and (view is None or hello.ring_id in (view.ring_id, b""))
    ]
    old = next((hello for hello in hellos if is_too_old(hello.release)), None)
    own = release_of(__version__)
    if old is not None and all(release_of(hello.release) < own for hello in hellos):
        advice = upgrade_advice(old.name, old.release, __version__)
        raise ConfigurationError(f"{advice}. Nothing in {config.data} was changed")
    return hellos


async def ring_can_refill(config: NodeConfig, node: NodeId) -> bool:
    """Ask the peers of a node that cannot open its store whether they could replace its data."""
    others = _others(config, stored_view(Path(config.data)))
    hellos = await asyncio.gather(*(_hello_at(config, each, node) for each in others))
    return any(
        it.cluster_name == config.cluster_name and it.can_refill_asker
        for it in hellos
        if it is not None and not is_too_old(it.release)
    )


def _refuse_open_store(data: Path) -> None:
    """Find a node that runs on this very folder, as in another container with the same volume."""
    try:
        lock = os.open(data / STORE / LOCK, os.O_RDONLY)
    except OSError:
        return  # There is no store, or the node meets the same error when it opens it.
    try:
        files.lock(lock, is_shared=True)
    except BlockingIOError:
        raise ConfigurationError(
            f"the store in {data / STORE} is open in another process: stop that one first, or give "
            "this node another data folder. Nothing was changed"
        ) from None
    finally:
        os.close(lock)


def _others(config: NodeConfig, view: RingView | None) -> list[Address]:
    addresses = [
        *(member.address for member in (view.everyone if view else ())),
        *(member.endpoint for member in config.initial_ring),
        *config.seed_addresses,
    ]
    return [each for each in dict.fromkeys(addresses) if each != config.advertised]


async def _hello_at(
    config: NodeConfig, address: Address, asker: NodeId | None = None
) -> Hello | None:
    try:
        return await ask_hello(config, address, asker)
    except OSError, AnelError:
        return None  # If it is old and returns, its handshakes are refused.


def stored_view(data: Path) -> RingView | None:
    """Read the ring's view from a folder without writing to it."""
    database = data / STORE / LIVE / DATABASE
    if not exists(database):
        return None
    try:
        with closing(StoreCopy(database)) as store:
            kept = store.get_meta(META)
        return None if kept is None else decode(kept)
    except AnelError, OSError:
        return None  # The node meets the same error when it opens the store, and handles it.
