"""The ledger: checks blocks, writes their rows, and moves the chain's end.

Several ledgers may feed one ring. Each checks what it takes from peers, all write the same rows,
and the row `tip` decides by compare-and-set which block ends the chain.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence

from btclib.block import Block, BlockHeader
from btclib.tx import Coin, OutPoint, Tx

from ledger.chain import Chain, Link
from ledger.pool import Pool
from ledger.rows import SHELF, Rows
from ledger.rules import (
    Network,
    RuleError,
    check_block,
    check_header,
    check_spends,
    check_transaction,
)

log = logging.getLogger("ledger")


class OrphanError(Exception):
    """The parent of a block is unknown."""


class Ledger:
    """One chain, kept in a ring.

    Attributes:
        chain: The blocks whose rows are complete.
        pool: Transactions that wait for a block.
        on_tip: Called after the chain's end has moved.
    """

    def __init__(self, network: Network, rows: Rows) -> None:
        self.chain = Chain(network)
        self.pool = Pool()
        self.rows = rows
        self.on_tip: list[Callable[[Link], None]] = []
        self._changing = asyncio.Lock()

    async def start(self) -> None:
        """Take over what the ring has."""
        if await self.rows.tip() is None:
            await self.rows.move_tip(None, self.chain.genesis.hash, 0)
        await self.follow()

    async def follow(self) -> None:
        """Go on from where another ledger has moved the chain's end."""
        async with self._changing:
            await self._follow()

    async def take_block(self, block: Block) -> None:
        """Check a block and write its rows; let it end the chain if that is then the heaviest.

        Raises:
            OrphanError: Its parent is unknown.
            RuleError: It breaks a rule.
        """
        name = block.header.hash
        async with self._changing:
            if name in self.chain:
                return
            parent = await self._parent(block.header.previous_block_hash)
            if parent is None:
                raise OrphanError(name.hex())
            spent = await self._check(block, parent)
            await self.rows.put_block(block, parent.height + 1, spent)
            link = self.chain.add(block.header)
            if link.work > self.chain.tip.work:
                await self._extend(link)

    async def take_transaction(self, tx: Tx) -> None:
        """Check a transaction and keep it until a block has it.

        Raises:
            RuleError: The next block could not hold it.
        """
        async with self._changing:
            await self._pool(tx)

    async def block(self, name: bytes) -> Block:
        """Return a block of any branch."""
        raw = await self.rows.block(name)
        assert raw is not None, "a header without its block"
        return Block.parse(raw, check_validity=False)

    async def unspent(
        self, wanted: Sequence[OutPoint], end: Link | None = None
    ) -> dict[OutPoint, Coin]:
        """Return those of some outputs that are unspent in a chain."""
        return await self.rows.coins(
            wanted, lambda block: self.chain.holds(block, end), self._height_of
        )

    async def _check(self, block: Block, parent: Link) -> list[list[Coin]]:
        """Check a block on its parent; return what each transaction spends.

        Only wrong spends are remembered. Until `check_block` has passed, the body may not be
        the one that the header stands for, and the header may only be early.
        """
        if rule := await self.rows.rule_broken_by(block.header.hash):
            raise RuleError(rule)
        place = self.chain.place_after(parent)
        check_header(block.header, place)
        await asyncio.to_thread(check_block, block, place)
        own = {tx.id for tx in block.transactions}
        wanted = [tx_in.prev_out for tx in block.transactions[1:] for tx_in in tx.vin]
        outside = await self.unspent([name for name in wanted if name.tx_id not in own], parent)
        try:
            return await asyncio.to_thread(check_spends, block, place, outside)
        except RuleError as error:
            await self.rows.put_invalid(block.header.hash, str(error))
            raise

    async def _extend(self, link: Link) -> None:
        """Offer a heavier end; give way to another ledger that has a heavier one."""
        while link.work > self.chain.tip.work:
            if await self.rows.move_tip(self.chain.tip.hash, link.hash, link.height):
                await self._switch(link)
                return
            await self._follow()

    async def _follow(self) -> None:
        tip = await self.rows.tip()
        if tip is None or tip[0] == self.chain.tip.hash:
            return
        if tip[0] not in self.chain:
            await self._load(tip[1])
        link = self.chain.get(tip[0])
        assert link is not None, "the chain ends with a block that has no header"
        await self._switch(link)

    async def _parent(self, name: bytes) -> Link | None:
        """Return a block, also one that only another ledger has seen so far."""
        if name not in self.chain and (height := await self.rows.height(name)) is not None:
            await self._load(height)
        return self.chain.get(name)

    async def _load(self, height: int) -> None:
        """Add the headers that other ledgers have written, of all branches up to a height."""
        headers: list[BlockHeader] = []
        for shelf in range(height // SHELF, -1, -1):
            headers = await self.rows.headers(shelf) + headers
            if headers[0].previous_block_hash in self.chain:
                break
        for header in headers:
            if header.previous_block_hash in self.chain:
                self.chain.add(header)

    async def _switch(self, tip: Link) -> None:
        """Let a block end the chain here; what only the former end confirmed waits again."""
        left, came = self.chain.switch(tip)
        if left:
            log.info("reorganisation: %d blocks left the chain, %d came", len(left), len(came))
        for link in came if self.pool.entries else ():
            for tx in (await self.block(link.hash)).transactions[1:]:
                self.pool.confirm(tx)
        for link in left:
            for tx in (await self.block(link.hash)).transactions[1:]:
                try:
                    await self._pool(tx)
                except RuleError as error:
                    log.info("%s is gone: %s", tx.id.hex(), error)
        for tell in self.on_tip:
            tell(tip)

    async def _pool(self, tx: Tx) -> None:
        if tx.id in self.pool:
            return
        place = self.chain.place_after(self.chain.tip)
        wanted = [tx_in.prev_out for tx_in in tx.vin]
        coins = self.pool.coins(place.height) | await self.unspent(wanted)
        spent = [coins.get(name) for name in wanted]
        if missing := [name for name, coin in zip(wanted, spent, strict=True) if coin is None]:
            raise RuleError(
                f"output {missing[0].tx_id.hex()}:{missing[0].vout} is missing or spent"
            )
        found = [coin for coin in spent if coin is not None]
        await asyncio.to_thread(check_transaction, tx, found, place)
        self.pool.add(tx, found)

    def _height_of(self, block: bytes) -> int:
        link = self.chain.get(block)
        assert link is not None
        return link.height
