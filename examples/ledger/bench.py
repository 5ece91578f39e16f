"""`python bench.py [BTCD]`: what it costs to follow 2,000 blocks of ten spends, beside btcd.

A btcd gets the blocks; then another btcd and a ledger, with a ring in its process, learn them from
it. CPU is user and system time. Then both are asked for an address with 100 transactions.
"""

import argparse
import os
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from btclib.tx import OutPoint
from embit import ec
from embit import script as scripts
from embit.networks import NETWORKS
from tests.btcd import Btcd, build
from tests.miner import Miner, pay
from tests.running import RunningLedger, wait
from tests.signing import spend

from anel.testing.free_ports import FreePorts

KEY = ec.PrivateKey(b"k" * 32)
OWN = scripts.p2wpkh(KEY.get_public_key())
SPENDS = 10
COIN = 100_000_000
OTHER = scripts.p2wpkh(ec.PrivateKey(b"o" * 32).get_public_key())


def chain(blocks: int) -> Miner:
    """Mine blocks in each of which ten outputs are spent; a hundred times OTHER is paid."""
    miner = Miner()
    for _ in range(100):
        miner.mine()
    value = 50 * COIN // SPENDS
    first = pay(miner.coinbase(1), *[(value, OWN.data)] * SPENDS)
    miner.mine(first)
    coins = [OutPoint(first.id, number) for number in range(SPENDS)]
    for number in range(blocks):
        spends = [spend(KEY, coin, value, OWN.data) for coin in coins]
        coins = [OutPoint(tx.id, 0) for tx in spends]
        if number < 100:
            reward = pay(miner.coinbase(number + 2), (50 * COIN, OTHER.data))
            spends.append(reward)
        miner.mine(*spends)
    return miner


def cpu_s(pid: int) -> float:
    """Return the CPU seconds of a process."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def timed_ms(ask: Callable[[], object]) -> float:
    """Return the median of fifty answers."""
    times = []
    for _ in range(50):
        began = time.perf_counter()
        ask()
        times.append(time.perf_counter() - began)
    return median(times) * 1000


def main() -> None:
    """Measure, and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("btcd", type=Path, nargs="?", help="default: Go builds it")
    parser.add_argument("--blocks", type=int, default=2_000)
    options = parser.parse_args()
    miner = chain(options.blocks)
    height = len(miner.blocks) - 1
    address, other = OWN.address(NETWORKS["regtest"]), OTHER.address(NETWORKS["regtest"])
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        program, ports = options.btcd or build(folder), FreePorts()
        nodes = []
        for name in ("first", "second"):
            (folder / name).mkdir()
            connect = f"127.0.0.1:{nodes[0].p2p}" if nodes else ""
            node = Btcd(program, folder / name, ports, address, connect)
            stack.callback(node.stop)
            nodes.append(node)
            if name == "first":
                for block in miner.blocks[1:]:
                    raw = block.serialize(include_witness=True, check_validity=False)
                    assert node("submitblock", raw.hex()) is None
        wait(lambda: nodes[1]("getblockcount") == height, 900)
        judge_s = cpu_s(nodes[1].pid)
        ledger = RunningLedger(folder, [f"--peer=127.0.0.1:{nodes[0].p2p}"])
        stack.callback(ledger.kill)
        wait(lambda: ledger.get("/blocks/tip/height") == str(height), 900)
        own_s = cpu_s(ledger.pid)
        print(f"btcd    {height / judge_s:8.0f} blocks a CPU second")
        print(
            f"ledger  {height / own_s:8.0f} blocks a CPU second, {judge_s / own_s:.3f} of btcd"
        )
        print(f"        {resident_mb(ledger.pid):8.0f} MB resident, its ring included")
        asked = timed_ms(lambda: nodes[1]("searchrawtransactions", other, 1, 0, 100))
        print(f"btcd    {asked:8.1f} ms for 100 transactions of an address")
        told = timed_ms(lambda: ledger.get(f"/address/{other}/txs"))
        print(f"ledger  {told:8.1f} ms for the newest 25 of them")


def resident_mb(pid: int) -> float:
    """Return the memory of a process."""
    pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE") / 1e6


if __name__ == "__main__":
    main()
