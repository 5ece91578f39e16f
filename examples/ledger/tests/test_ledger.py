"""Under test: what a ledger keeps of its blocks, and which ones it refuses."""

from collections.abc import Iterator
from datetime import datetime, timedelta
from functools import cache
from types import SimpleNamespace

import pytest
from btclib.block import Block
from btclib.script.witness import Witness
from btclib.tx import OutPoint, Tx
from ledger.ledger import Ledger, OrphanError
from ledger.rows import Rows, script_hash
from ledger.rules import RuleError
from tests.miner import ANYONE, REGTEST, SOMEBODY, Miner, changed, pay

COIN = 100_000_000


async def feed(ledger: Ledger, *blocks: Block) -> None:
    for block in blocks:
        await ledger.take_block(block)


def balance(run, ledger: Ledger, script: bytes) -> int:
    rows = run(ledger.rows.history(script_hash(script), ledger.chain.holds))
    return sum(row.received - row.sent for row in rows)


@cache
def grown() -> Miner:
    """Return a branch whose first coinbase can be spent by the next block."""
    miner = Miner()
    for _ in range(100):
        miner.mine()
    return miner


@pytest.fixture
def miner(run, ledger) -> Miner:
    run(feed(ledger, *grown().blocks[1:]))
    return Miner(grown().blocks)


def test_a_payment_is_in_the_histories_of_both(run, ledger, miner) -> None:
    run(feed(ledger, miner.mine(pay(miner.coinbase(1), (20 * COIN, SOMEBODY)), fees=30 * COIN)))
    assert ledger.chain.tip.height == 101
    assert balance(run, ledger, SOMEBODY) == 20 * COIN
    assert balance(run, ledger, ANYONE) == (101 * 50 - 50 + 30) * COIN
    coin = miner.coinbase(1)
    spends = run(ledger.rows.spenders([coin], ledger.chain.holds))
    assert spends[coin].spender == miner.blocks[-1].transactions[1].id


def test_a_reorganisation_takes_a_payment_back(run, ledger, miner) -> None:
    other = Miner(miner.blocks, b"other")
    payment = pay(miner.coinbase(1), (50 * COIN, SOMEBODY))
    run(feed(ledger, miner.mine(payment)))
    run(feed(ledger, other.mine()))
    assert ledger.chain.tip.hash == miner.blocks[-1].header.hash, (
        "the first of two equals stays"
    )
    run(feed(ledger, other.mine()))
    assert ledger.chain.tip.hash == other.blocks[-1].header.hash
    assert balance(run, ledger, SOMEBODY) == 0
    assert payment.id in ledger.pool
    run(feed(ledger, other.mine(payment)))
    assert balance(run, ledger, SOMEBODY) == 50 * COIN
    assert payment.id not in ledger.pool


def test_two_ledgers_feed_one_ring(run, ledger, rows, miner) -> None:
    async def second() -> Ledger:
        ledger = Ledger(REGTEST, rows)
        await ledger.start()
        return ledger

    other = run(second())
    assert other.chain.tip.hash == ledger.chain.tip.hash
    run(feed(other, miner.mine()))
    run(feed(ledger, miner.mine()))  # On a block that only the other one has checked.
    run(other.follow())
    assert other.chain.tip.hash == ledger.chain.tip.hash == miner.blocks[-1].header.hash


def unsolved(miner: Miner) -> Block:
    block = miner.next()
    while block.header.hash < block.header.target:
        block.header.nonce += 1
    return block


def with_witness(miner: Miner) -> Block:
    payment = pay(miner.coinbase(1), (1, ANYONE))
    payment.vin[0].script_witness = Witness([b"w"])
    block = miner.next()
    return changed(block, [*block.transactions, payment])


def mutated(miner: Miner) -> Block:
    """Repeat the last transaction of three, which leaves the Merkle root as it was."""
    first = pay(miner.coinbase(1), (1, ANYONE))
    second = pay(OutPoint(first.id, 0), (1, ANYONE))
    return miner.next(first, second, second)


def coinbases(miner: Miner, number: int) -> list[Tx]:
    return [
        Miner(miner.blocks, bytes([extra])).next().transactions[0] for extra in range(number)
    ]


def paid(miner: Miner, *outputs: int, **changes: int) -> Block:
    return miner.next(
        pay(miner.coinbase(1), *((value, ANYONE) for value in outputs), **changes)
    )


# Each breaks one rule. The second word is of the text that names it.
WRONG = {
    "no work": (unsolved, "proof-of-work"),
    "another target": (lambda m: changed(m.next(), bits=bytes.fromhex("207ffffe")), "target"),
    "an old time": (lambda m: changed(m.next(), time=m.blocks[-20].header.time), "median"),
    "a time to come": (
        lambda m: changed(m.next(), time=m.blocks[-1].header.time + timedelta(hours=3)),
        "future",
    ),
    "an old version": (lambda m: changed(m.next(), version=1), "version"),
    "another Merkle root": (lambda m: changed(m.next(), merkle_root=b"r" * 32), "merkle root"),
    "a transaction twice": (mutated, "duplicate"),
    "no coinbase": (lambda m: changed(m.next(), [pay(m.coinbase(1), (1, ANYONE))]), "coinbase"),
    "two coinbases": (lambda m: changed(m.next(), coinbases(m, 2)), "coinbase"),
    "another height": (lambda m: changed(m.next(), [m.blocks[7].transactions[0]]), "height"),
    "too high a reward": (lambda m: m.next(fees=1), "bad-cb-amount"),
    "a witness without its commitment": (with_witness, "witness"),
    "no outputs": (paid, "output"),
    "a missing output": (lambda m: m.next(pay(OutPoint(b"x" * 32, 0), (1, ANYONE))), "missing"),
    "a young coinbase": (lambda m: m.next(pay(m.coinbase(5), (1, ANYONE))), "coinbase"),
    "coins from nothing": (lambda m: paid(m, 51 * COIN), "amounts"),
    "more coins than there are": (lambda m: paid(m, 21_000_001 * COIN), "amount"),
    "an output spent twice": (
        lambda m: m.next(pay(m.coinbase(1), (1, ANYONE)), pay(m.coinbase(1), (2, ANYONE))),
        "missing or spent",
    ),
    "a lock in time": (lambda m: paid(m, 1, lock_time=500, sequence=0), "final"),
    "a relative lock": (lambda m: paid(m, 1, sequence=200), "final"),
    "a script that fails": (
        lambda m: m.next(
            first := pay(m.coinbase(1), (COIN, b"\x00")),
            pay(OutPoint(first.id, 0), (1, ANYONE)),
        ),
        "false top stack element",
    ),
}


@pytest.fixture(scope="module")
def proven(ring, run) -> Iterator[tuple[Ledger, Miner]]:
    rows = Rows(ring.contact_points(), "ledger_wrong", 3)
    ledger, miner = Ledger(REGTEST, rows), grown()
    run(ledger.start())
    run(feed(ledger, *miner.blocks[1:]))
    yield ledger, miner
    rows.close()


@pytest.mark.parametrize("what", WRONG)
def test_a_wrong_block_is_refused_by_name(what, run, proven) -> None:
    ledger, miner = proven
    make, rule = WRONG[what]
    block = make(miner)
    tip = ledger.chain.tip
    for _ in range(2):
        with pytest.raises(RuleError, match=rule):
            run(ledger.take_block(block))
    assert ledger.chain.tip is tip
    assert block.header.hash not in ledger.chain


def test_the_ring_remembers_a_block_that_spends_wrongly(run, proven) -> None:
    ledger, miner = proven
    block = paid(miner, 52 * COIN)
    with pytest.raises(RuleError) as refused:
        run(ledger.take_block(block))
    assert run(ledger.rows.rule_broken_by(block.header.hash)) == str(refused.value)


def test_a_damaged_body_says_nothing_about_its_block(run, ledger, miner) -> None:
    first = pay(miner.coinbase(1), (2, ANYONE))
    block = miner.next(first, second := pay(OutPoint(first.id, 0), (1, ANYONE)))
    witnessed = pay(miner.coinbase(1), (2, ANYONE))
    witnessed.vin[0].script_witness = Witness([b"w"])
    coinbase = block.transactions[0]
    for body in ([coinbase], [coinbase, first, second, second], [coinbase, witnessed, second]):
        with pytest.raises(RuleError):
            run(ledger.take_block(Block(block.header, body, check_validity=False)))
    run(ledger.take_block(block))
    assert ledger.chain.tip.hash == block.header.hash


def test_a_block_from_the_future_is_taken_once_its_time_has_come(
    run, ledger, monkeypatch
) -> None:
    block = Miner().next()
    block = changed(block, time=block.header.time + timedelta(hours=3))
    with pytest.raises(RuleError, match="future"):
        run(ledger.take_block(block))
    later = SimpleNamespace(now=lambda zone: datetime.now(zone) + timedelta(hours=2))
    monkeypatch.setattr("ledger.rules.datetime", later)
    run(ledger.take_block(block))
    assert ledger.chain.tip.hash == block.header.hash


def test_a_higher_fee_replaces_a_payment_and_what_spends_it(run, ledger, miner) -> None:
    def paying(fee: int, *more: tuple[int, bytes]) -> Tx:
        return pay(miner.coinbase(1), (50 * COIN - fee, ANYONE), *more)

    first = paying(1_000)
    child = pay(OutPoint(first.id, 0), (50 * COIN - 6_000, SOMEBODY))
    for tx in (first, child):
        run(ledger.take_transaction(tx))
    own_parent = paying(COIN)
    own_parent.vin += pay(OutPoint(child.id, 0)).vin
    for tx, rule in (
        (paying(900), "fee rate"),
        (paying(7_000, (0, bytes(900))), "fee rate"),
        (paying(6_000 + first.vsize - 1), f"at least {6_000 + first.vsize}"),
        (own_parent, "that it replaces"),
    ):
        with pytest.raises(RuleError, match=rule):
            run(ledger.take_transaction(tx))
    assert list(ledger.pool.entries) == [first.id, child.id]
    run(ledger.take_transaction(bumped := paying(6_000 + first.vsize)))
    assert list(ledger.pool.entries) == [bumped.id]
    assert ledger.pool.spender(miner.coinbase(1)) == bumped.id


def test_a_block_without_its_parent_waits(run, ledger) -> None:
    miner = Miner()
    miner.mine()
    with pytest.raises(OrphanError):
        run(ledger.take_block(miner.mine()))
