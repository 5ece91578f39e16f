"""Under test: the ledger beside btcd, with a real wallet, while processes are killed."""

import json
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from btclib.block import Block
from tests.btcd import Btcd, RefusedError
from tests.running import RunningLedger, wait
from tests.test_ledger import WRONG, grown

from anel.testing.free_ports import FreePorts
from tests import btcd

pytestmark = pytest.mark.btcd


def new_wallet():
    from tests.wallet import BdkWallet  # The quick tests run without its package.

    return BdkWallet()


COIN = 100_000_000


@pytest.fixture(scope="session")
def program(tmp_path_factory) -> Path:
    built = os.environ.get("BTCD")
    return Path(built) if built else btcd.build(tmp_path_factory.mktemp("btcd"))


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def mines(program, tmp_path, stack) -> Callable[..., Btcd]:
    """Start a btcd that pays an address."""
    ports = FreePorts()
    stack.callback(ports.close)

    def start(address: str, connect: str = "") -> Btcd:
        folder = tmp_path / f"btcd-{address}-{connect.replace(':', '-')}"
        folder.mkdir()
        node = Btcd(program, folder, ports, address, connect)
        stack.callback(node.stop)
        return node

    return start


@pytest.fixture
def follows(ring, keyspace, tmp_path, stack) -> Callable[..., RunningLedger]:
    """Start a ledger that follows some btcd."""

    def start(*nodes: Btcd) -> RunningLedger:
        host, port = ring.nodes[0].address("cql")
        arguments = [f"--ring={host}:{port}", f"--keyspace={keyspace}"]
        arguments += [f"--peer=127.0.0.1:{node.p2p}" for node in nodes]
        ledger = RunningLedger(tmp_path, arguments)
        stack.callback(ledger.kill)
        return ledger

    return start


def same_tip(ledger: RunningLedger, node: Btcd) -> bool:
    return ledger.get("/blocks/tip/hash") == node("getbestblockhash")


def test_another_node_learns_the_chain_from_the_ledger_alone(mines, follows) -> None:
    wallet = new_wallet()
    miner = mines(wallet.address())
    ledger = follows(miner)
    miner("generate", 120)
    wait(lambda: same_tip(ledger, miner))
    pupil = mines(wallet.address(), ledger.p2p)
    wait(lambda: pupil("getbestblockhash") == miner("getbestblockhash"))
    miner("generate", 1)
    wait(lambda: pupil("getbestblockhash") == miner("getbestblockhash"))


def test_a_wallet_pays_while_a_node_of_the_ring_is_dead(ring, mines, follows) -> None:
    payer, payee = new_wallet(), new_wallet()
    miner = mines(payer.address())
    ledger = follows(miner)
    miner("generate", 101)
    wait(lambda: same_tip(ledger, miner))
    payer.look(ledger.url)
    assert payer.confirmed == 101 * 50 * COIN
    ring.nodes[2].kill()
    txid = payer.send(ledger.url, payee.address(), 7 * COIN)
    payee.look(ledger.url)
    assert (payee.confirmed, payee.total) == (0, 7 * COIN)
    wait(lambda: txid in miner("getrawmempool"))
    miner("generate", 1)
    wait(lambda: same_tip(ledger, miner))
    payee.look(ledger.url)
    assert payee.confirmed == 7 * COIN
    ring.nodes[2].start()


def test_two_halves_of_a_split_network_rejoin(mines, follows) -> None:
    payer, payee = new_wallet(), new_wallet()
    one, other = mines(payer.address()), mines(payer.address())
    link = f"127.0.0.1:{other.p2p}"
    one("node", "connect", link, "temp")
    one("generate", 101)
    wait(lambda: other("getbestblockhash") == one("getbestblockhash"))
    one("node", "disconnect", link)
    wait(lambda: not one("getpeerinfo"))
    ledger = follows(one)  # To both it would be a bridge.
    wait(lambda: same_tip(ledger, one))
    payer.look(ledger.url)
    txid = payer.send(ledger.url, payee.address(), 7 * COIN)
    wait(lambda: txid in one("getrawmempool"))
    one("generate", 1)
    other("generate", 2)
    wait(lambda: same_tip(ledger, one))
    payee.look(ledger.url)
    assert payee.confirmed == 7 * COIN
    one("node", "connect", link, "temp")
    wait(lambda: one("getbestblockhash") == other("getbestblockhash"))
    wait(lambda: same_tip(ledger, one))
    assert json.loads(ledger.get(f"/tx/{txid}/status")) == {"confirmed": False}
    one("generate", 1)
    wait(lambda: same_tip(ledger, one))
    assert json.loads(ledger.get(f"/tx/{txid}/status"))["confirmed"]


def test_btcd_refuses_the_same_blocks(mines) -> None:
    judge = mines(new_wallet().address())
    miner = grown()
    for block in miner.blocks[1:]:
        assert judge("submitblock", raw(block)) is None
    taken = [name for name, (make, _) in WRONG.items() if accepts(judge, make(miner))]
    assert taken == []


def accepts(judge: Btcd, block: Block) -> bool:
    """Return whether btcd takes a block."""
    try:
        return judge("submitblock", raw(block)) is None
    except RefusedError:
        return False


def raw(block: Block) -> str:
    return block.serialize(include_witness=True, check_validity=False).hex()


def test_two_ledgers_that_are_killed_keep_the_histories_right(mines, follows) -> None:
    payer, payee = new_wallet(), new_wallet()
    miner = mines(payer.address())
    miner("generate", 110)
    ledgers = [follows(miner), follows(miner)]
    wait(lambda: same_tip(ledgers[0], miner))
    address = payee.address()
    for round_ in range(10):
        payer.look(ledgers[0].url)
        txid = payer.send(ledgers[0].url, address, COIN + round_)
        wait(lambda: txid in miner("getrawmempool"))  # noqa: B023
        miner("generate", 3)
        ledgers[round_ % 2].kill()
        ledgers[round_ % 2] = follows(miner)
        wait(lambda: same_tip(ledgers[0], miner))
    told = miner("searchrawtransactions", address, 1, 0, 100)
    for ledger in ledgers:
        wait(lambda: same_tip(ledger, miner))  # noqa: B023
        history = json.loads(ledger.get(f"/address/{address}/txs"))
        assert [tx["txid"] for tx in history] == [tx["txid"] for tx in reversed(told)]
        assert [tx["status"]["block_hash"] for tx in history] == [
            tx["blockhash"] for tx in reversed(told)
        ]
