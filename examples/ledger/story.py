"""Two Bitcoin nodes on loopback: a payment, a fork with a double spend, and its resolution."""

import asyncio
import logging
import sys
from collections.abc import Callable
from contextlib import ExitStack, closing
from textwrap import fill

from btclib.tx import OutPoint, Tx
from embit.ec import PrivateKey
from ledger.node import Node
from ledger.rows import Rows, script_hash
from tests.miner import REGTEST, Miner, pay
from tests.signing import script_of, spend

from anel.testing import cluster

COIN = 100_000_000
MATURITY = 100  # A block's reward can be spent so many blocks later.
TIMEOUT_S = 180
KEYS = {name: PrivateKey(name.encode().ljust(32)) for name in ("Ana", "Bia", "Caio", "Dora")}
SCRIPTS = {name: script_of(key) for name, key in KEYS.items()}
ANY_PORT = "127.0.0.1", 0


def say(text: str) -> None:
    print(f"\n{fill(text, 100)}", flush=True)


async def until(holds: Callable[[], object]) -> None:
    async with asyncio.timeout(TIMEOUT_S):
        while not holds():
            await asyncio.sleep(0.02)


async def show(nodes: dict[str, Node], **wanted: list[int]) -> None:
    """Print each node's last block and the balances in its chain, and check those."""
    print(f"    node    block  hash      {''.join(f'{name:>6}' for name in KEYS)}")
    for name, node in nodes.items():
        chain, coins = node.ledger.chain, []
        for script in SCRIPTS.values():
            rows = await node.ledger.rows.history(script_hash(script), chain.holds)
            coins.append(sum(row.received - row.sent for row in rows) // COIN)
        balances = "".join(f"{each:6}" for each in coins)
        print(
            f"    {name:8}{chain.tip.height:5}  {chain.tip.hash.hex()[-8:]}  {balances}",
            flush=True,
        )
        if coins != wanted[name]:
            sys.exit(f"The example has failed: it expected the balances {wanted[name]}.")


def from_ana(coin: OutPoint, receiver: str) -> Tx:
    return spend(KEYS["Ana"], coin, 25 * COIN, SCRIPTS[receiver])


async def play(nodes: dict[str, Node], tasks: asyncio.TaskGroup) -> None:
    north, south = (node.ledger for node in nodes.values())
    running = [tasks.create_task(node.run([], ANY_PORT, ANY_PORT)) for node in nodes.values()]
    await until(lambda: all(node.p2p[1] for node in nodes.values()))

    def connect() -> asyncio.Task[None]:
        return tasks.create_task(nodes["south"].stay_connected(nodes["north"].p2p))

    def have_agreed() -> bool:
        return north.chain.tip.hash == south.chain.tip.hash

    say(
        f"The north mines {MATURITY + 1} blocks, since a reward can be spent only {MATURITY} blocks later, and "
        "gives Ana the first reward in two coins of 25. "
        "The south learns the chain by Bitcoin's protocol, and checks every block."
    )
    miner = Miner()
    for _ in range(MATURITY):
        await north.take_block(miner.mine())
    gift = pay(miner.coinbase(1), *[(25 * COIN, SCRIPTS["Ana"])] * 2)
    await north.take_block(miner.mine(gift))
    link = connect()
    await until(have_agreed)
    await show(nodes, north=[50, 0, 0, 0], south=[50, 0, 0, 0])

    say("A payment: Ana signs one coin over to Bia, and the next block confirms that.")
    await north.take_block(miner.mine(from_ana(OutPoint(gift.id, 0), "Bia")))
    await until(have_agreed)
    await show(nodes, north=[25, 25, 0, 0], south=[25, 25, 0, 0])

    say(
        "A fork: the link breaks, and Ana spends her other coin twice, on Caio in the north and "
        "on Dora in the south. Each side mines a block, and each believes its own."
    )
    link.cancel()
    await asyncio.wait([link])
    rival, coin = Miner(miner.blocks, b"south"), OutPoint(gift.id, 1)
    await north.take_block(miner.mine(from_ana(coin, "Caio")))
    await south.take_block(rival.mine(from_ana(coin, "Dora")))
    await show(nodes, north=[0, 25, 25, 0], south=[0, 25, 0, 25])

    say(
        "The resolution: the south mines one more block, and the link returns. The chain with "
        "the most work wins, so the north abandons its block, and Caio was never paid."
    )
    await south.take_block(rival.mine())
    link = connect()
    await until(have_agreed)
    await show(nodes, north=[0, 25, 0, 25], south=[0, 25, 0, 25])
    for task in (link, *running):
        task.cancel()


async def run(nodes: dict[str, Node]) -> None:
    async with asyncio.TaskGroup() as tasks:
        await play(nodes, tasks)


def main() -> None:
    logging.getLogger("cassandra").setLevel(logging.ERROR)
    say(
        "Two Bitcoin nodes start on a private network, one in the north and one in the south. "
        "Each keeps its chain in a keyspace of a ring."
    )
    with cluster(1) as ring, ExitStack() as stack:
        nodes = {
            name: Node(
                REGTEST, stack.enter_context(closing(Rows(ring.contact_points(), name, 1)))
            )
            for name in ("north", "south")
        }
        asyncio.run(run(nodes))
    say(
        "Every balance was right. A seller must wait for more blocks. To see for how many, run:"
    )
    print("    .venv/bin/ledger double-spend")


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(130)
