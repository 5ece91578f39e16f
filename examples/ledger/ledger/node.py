"""The process: sockets to other nodes, the HTTP API, and what ties them to the ledger."""

import asyncio
import logging
from collections.abc import Sequence

from aiohttp import web
from cassandra import DriverException
from cassandra.cluster import NoHostAvailable

from ledger.chain import Link
from ledger.esplora import Esplora
from ledger.ledger import Ledger
from ledger.peer import Peer
from ledger.rows import Rows
from ledger.rules import Network

log = logging.getLogger("ledger.node")

Address = tuple[str, int]
PEERS_MAX = 32
RECONNECT_S = 1.0
FOLLOW_S = 0.5  # How soon the block of another ledger of the same ring is seen.


class Node:
    """One running ledger.

    Attributes:
        ledger: What it knows.
        http, p2p: Where it listens, once it runs.
    """

    def __init__(self, network: Network, rows: Rows) -> None:
        self.ledger = Ledger(network, rows)
        self.http: Address = "", 0
        self.p2p: Address = "", 0
        self._peers: set[Peer] = set()
        self._tasks: set[asyncio.Task[None]] = set()

    async def run(self, peers: Sequence[Address], http: Address, p2p: Address) -> None:
        """Serve until cancelled.

        Args:
            peers: Nodes to connect to, again whenever the connection is lost.
            http: Where the HTTP API listens; port 0 takes a free one.
            p2p: Where other nodes may connect.
        """
        await self.ledger.start()
        self.ledger.on_tip.append(self._tell_block)
        runner = web.AppRunner(Esplora(self.ledger, self._tell_transaction).application())
        await runner.setup()
        try:
            site = web.TCPSite(runner, *http)
            await site.start()
            self.http = runner.addresses[0][:2]
            server = await asyncio.start_server(self._welcome, *p2p)
            self.p2p = server.sockets[0].getsockname()[:2]
            async with server, asyncio.TaskGroup() as group:
                group.create_task(self._follow())
                for address in peers:
                    group.create_task(self.stay_connected(address))
        finally:
            await runner.cleanup()

    async def _follow(self) -> None:
        while True:
            await asyncio.sleep(FOLLOW_S)
            try:
                await self.ledger.follow()
            except (DriverException, NoHostAvailable) as error:  # No quorum for a while.
                log.warning("the ring does not answer: %s", error)

    async def stay_connected(self, address: Address) -> None:
        """Talk to another node until cancelled, and connect again when the link is lost."""
        while True:
            try:
                reader, writer = await asyncio.open_connection(*address)
            except OSError as error:
                log.info("%s:%d cannot be reached: %s", *address, error)
            else:
                await self._talk(reader, writer, calls=True)
            await asyncio.sleep(RECONNECT_S)

    async def _welcome(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        if len(self._peers) >= PEERS_MAX:
            writer.close()
            return
        await self._talk(reader, writer, calls=False)

    async def _talk(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, calls: bool
    ) -> None:
        peer = Peer(self.ledger, reader, writer)
        self._peers.add(peer)
        try:
            await peer.run(calls=calls)
        except Exception:
            log.exception("%s is dropped", peer.name)
        finally:
            self._peers.discard(peer)

    def _tell_block(self, link: Link) -> None:
        for peer in self._peers:
            peer.announce_block(link)

    def _tell_transaction(self, txid: bytes) -> None:
        for peer in self._peers:
            peer.announce_transaction(txid)
