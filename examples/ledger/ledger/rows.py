"""The chain's rows in the ring, and the CQL that reads and writes them.

Every row belongs to a block and never changes, so any number of ledgers may write the same ones.
`header` is written after all other rows of its block, and `tip` after that: who finds a block
there finds all of it. Readers leave out rows whose block is not in their chain.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from btclib.block import Block, BlockHeader
from btclib.hashes import sha256
from btclib.tx import Coin, OutPoint, Tx
from cassandra import ConsistencyLevel
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.policies import RoundRobinPolicy, TokenAwarePolicy
from cassandra.query import BatchStatement, BatchType

TABLES = (
    "block (hash blob PRIMARY KEY, height int, raw blob)",
    "header (shelf int, height int, hash blob, raw blob, PRIMARY KEY (shelf, height, hash))",
    "tx (txid blob, block blob, position int, raw blob, PRIMARY KEY (txid, block))",
    "spend (txid blob, output int, block blob, spender blob, input int, "
    "PRIMARY KEY (txid, output, block))",
    "history (script blob, height int, block blob, position int, txid blob, received_count int, "
    "received bigint, sent_count int, sent bigint, PRIMARY KEY (script, height, block, position)) "
    "WITH CLUSTERING ORDER BY (height DESC, block ASC, position DESC)",
    "wrong_spends (hash blob PRIMARY KEY, rule text)",
    "tip (id int PRIMARY KEY, hash blob, height int) WITH serial = true",
)
STATEMENTS = {
    "put_block": "INSERT INTO block (hash, height, raw) VALUES (?, ?, ?)",
    "put_header": "INSERT INTO header (shelf, height, hash, raw) VALUES (?, ?, ?, ?)",
    "put_tx": "INSERT INTO tx (txid, block, position, raw) VALUES (?, ?, ?, ?)",
    "put_spend": "INSERT INTO spend (txid, output, block, spender, input) VALUES (?, ?, ?, ?, ?)",
    "put_history": "INSERT INTO history (script, height, block, position, txid, received_count, "
    "received, sent_count, sent) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)",
    "put_invalid": "INSERT INTO wrong_spends (hash, rule) VALUES (?, ?)",
    "block": "SELECT raw FROM block WHERE hash = ?",
    "height": "SELECT height FROM block WHERE hash = ?",
    "headers": "SELECT raw FROM header WHERE shelf = ?",
    "txs": "SELECT txid, block, position, raw FROM tx WHERE txid IN ?",
    "spends": "SELECT txid, output, block, spender, input FROM spend "
    "WHERE txid IN ? AND output IN ?",
    "history": "SELECT * FROM history WHERE script = ?",
    "invalid": "SELECT rule FROM wrong_spends WHERE hash = ?",
    "tip": "SELECT hash, height FROM tip WHERE id = 0",
    "first_tip": "INSERT INTO tip (id, hash, height) VALUES (0, ?, ?) IF NOT EXISTS",
    "next_tip": "UPDATE tip SET hash = ?, height = ? WHERE id = 0 IF hash = ?",
}
SHELF = 1_000  # Headers of a partition.
BATCH_ROWS = 100
KEYS_MAX = 50  # Partitions that one statement names.
IsThere = Callable[[bytes], bool]


@dataclass(slots=True)
class Share:
    """What one transaction gives to a script, and takes from it."""

    received: list[int] = field(default_factory=list)
    sent: list[int] = field(default_factory=list)

    def sums(self) -> tuple[int, int, int, int]:
        """Count and add up the outputs received, then those sent."""
        return len(self.received), sum(self.received), len(self.sent), sum(self.sent)


def script_hash(script: bytes) -> bytes:
    """Return the name under which a script's history is kept, and asked for."""
    return sha256(script)


def shares(tx: Tx, spent: Iterable[Coin]) -> dict[bytes, Share]:
    """Return what a transaction changes for each script that it touches."""
    found: defaultdict[bytes, Share] = defaultdict(Share)
    for output in tx.vout:
        found[script_hash(output.script_pub_key.script)].received.append(output.value)
    for coin in spent:
        found[script_hash(coin.tx_out.script_pub_key.script)].sent.append(coin.tx_out.value)
    return found


class Rows:
    """A keyspace of the ring, through Cassandra's driver."""

    def __init__(self, contacts: Sequence[tuple[str, int]], keyspace: str, copies: int) -> None:
        profile = ExecutionProfile(
            TokenAwarePolicy(RoundRobinPolicy()),
            consistency_level=ConsistencyLevel.QUORUM,
            serial_consistency_level=ConsistencyLevel.SERIAL,
            request_timeout=30,
        )
        self._cluster = Cluster(
            contacts, execution_profiles={EXEC_PROFILE_DEFAULT: profile}, protocol_version=5
        )
        self._session = self._cluster.connect()
        replication = {"class": "SimpleStrategy", "replication_factor": copies}
        self._session.execute(
            f"CREATE KEYSPACE IF NOT EXISTS {keyspace} WITH replication = {replication}"
        )
        self._session.set_keyspace(keyspace)
        for table in TABLES:
            self._session.execute(f"CREATE TABLE IF NOT EXISTS {table}")
        self._prepared = {
            name: self._session.prepare(text) for name, text in STATEMENTS.items()
        }
        self._prepared["tip"].consistency_level = ConsistencyLevel.SERIAL

    def close(self) -> None:
        """Disconnect."""
        self._cluster.shutdown()

    # -- What is written

    async def put_block(
        self, block: Block, height: int, spent: Sequence[Sequence[Coin]]
    ) -> None:
        """Write all rows of a checked block, its header last.

        Args:
            block: The block.
            height: Its height.
            spent: For each transaction the outputs that it spends.
        """
        name = block.header.hash
        rows: list[tuple[str, tuple[Any, ...]]] = []
        for position, (tx, coins) in enumerate(zip(block.transactions, spent, strict=True)):
            txid = tx.id
            raw = tx.serialize(include_witness=True, check_validity=False)
            rows.append(("put_tx", (txid, name, position, raw)))
            for number, tx_in in enumerate(tx.vin if position else ()):
                out_point = tx_in.prev_out
                rows.append(
                    ("put_spend", (out_point.tx_id, out_point.vout, name, txid, number))
                )
            for script, share in shares(tx, coins).items():
                place = script, height, name, position, txid
                rows.append(("put_history", (*place, *share.sums())))
        raw = block.serialize(include_witness=True, check_validity=False)
        await asyncio.gather(
            self._run("put_block", name, height, raw),
            *(
                self._batch(rows[at : at + BATCH_ROWS])
                for at in range(0, len(rows), BATCH_ROWS)
            ),
        )
        raw = block.header.serialize(check_validity=False)
        await self._run("put_header", height // SHELF, height, name, raw)

    async def put_invalid(self, block: bytes, rule: str) -> None:
        """Remember which rule a block breaks."""
        await self._run("put_invalid", block, rule)

    async def move_tip(self, old: bytes | None, new: bytes, height: int) -> bool:
        """Let another block end the chain, if nobody else has moved its end meanwhile."""
        if old is None:
            rows = await self._run("first_tip", new, height)
        else:
            rows = await self._run("next_tip", new, height, old)
        return bool(rows[0].applied)

    # -- What is read

    async def tip(self) -> tuple[bytes, int] | None:
        """Return the last block of the chain and its height; None in a new ring."""
        rows = await self._run("tip")
        return (rows[0].hash, rows[0].height) if rows else None

    async def height(self, block: bytes) -> int | None:
        """Return a block's height, whether all its rows are written or not."""
        rows = await self._run("height", block)
        return rows[0].height if rows else None

    async def headers(self, shelf: int) -> list[BlockHeader]:
        """Return the headers of all branches on a shelf, lower ones first."""
        rows = await self._run("headers", shelf)
        return [BlockHeader.parse(row.raw, check_validity=False) for row in rows]

    async def block(self, name: bytes) -> bytes | None:
        """Return a block's bytes."""
        rows = await self._run("block", name)
        return rows[0].raw if rows else None

    async def rule_broken_by(self, block: bytes) -> str | None:
        """Return why a block was refused; None if it was not."""
        rows = await self._run("invalid", block)
        return rows[0].rule if rows else None

    async def transactions(self, txids: Iterable[bytes], is_there: IsThere) -> dict[bytes, Any]:
        """Return where in one chain transactions stand: rows of block, position, raw."""
        rows = await self._each("txs", list(dict.fromkeys(txids)))
        return {row.txid: row for row in rows if is_there(row.block)}

    async def spenders(
        self, out_points: Sequence[OutPoint], is_there: IsThere
    ) -> dict[OutPoint, Any]:
        """Return what in one chain spends outputs: rows of block, spender, input."""
        txids = list({name.tx_id for name in out_points})
        rows = await self._each("spends", txids, list({name.vout for name in out_points}))
        return {OutPoint(row.txid, row.output): row for row in rows if is_there(row.block)}

    async def history(self, script: bytes, is_there: IsThere) -> list[Any]:
        """Return what a chain knows of a script, the newest first."""
        rows = await self._run("history", script)
        return [row for row in rows if is_there(row.block)]

    async def coins(
        self, wanted: Sequence[OutPoint], is_there: IsThere, height_of: Callable[[bytes], int]
    ) -> dict[OutPoint, Coin]:
        """Return those of some outputs that exist in a chain and are not spent there."""
        rows, spent = await asyncio.gather(
            self.transactions((name.tx_id for name in wanted), is_there),
            self.spenders(wanted, is_there),
        )
        made = {txid: Tx.parse(row.raw, check_validity=False) for txid, row in rows.items()}
        coins = {}
        for name in wanted:
            if name in spent or name.tx_id not in made:
                continue
            row, outputs = rows[name.tx_id], made[name.tx_id].vout
            if name.vout < len(outputs):
                height, is_coinbase = height_of(row.block), row.position == 0
                coins[name] = Coin(
                    outputs[name.vout], height, is_coinbase, check_validity=False
                )
        return coins

    # -- How

    async def _batch(self, rows: Sequence[tuple[str, tuple[Any, ...]]]) -> None:
        batch = BatchStatement(BatchType.UNLOGGED)
        for name, values in rows:
            batch.add(self._prepared[name], values)
        await self._ask(batch)

    async def _each(self, name: str, keys: Sequence[bytes], *values: Any) -> list[Any]:
        """Read rows of many partitions, some of them at a time."""
        parts = [keys[at : at + KEYS_MAX] for at in range(0, len(keys), KEYS_MAX)]
        found = await asyncio.gather(*(self._run(name, part, *values) for part in parts))
        return [row for rows in found for row in rows]

    async def _run(self, name: str, *values: Any) -> list[Any]:
        return await self._ask(self._prepared[name], values)

    async def _ask(self, statement: Any, values: Sequence[Any] = ()) -> list[Any]:
        """Send a statement; return all rows of all pages."""
        loop = asyncio.get_running_loop()
        answered = loop.create_future()
        response = self._session.execute_async(statement, values or None)
        rows: list[Any] = []

        def settle(error: Exception | None) -> None:
            if not answered.done():
                answered.set_result(None) if error is None else answered.set_exception(error)

        def page(found: Iterable[Any] | None) -> None:  # On the driver's thread.
            rows.extend(found or ())
            if response.has_more_pages:
                response.start_fetching_next_page()
            else:
                loop.call_soon_threadsafe(settle, None)

        response.add_callbacks(page, lambda error: loop.call_soon_threadsafe(settle, error))
        await answered
        return rows
