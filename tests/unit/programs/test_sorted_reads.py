"""Under test: a sorted index read through any node returns each row once, fresh and in order."""

from random import Random

import pytest

from anel.derived.sorted_index import SortedRange
from anel.errors import Unavailable
from tests.kit.bank import Bank

ALL = SortedRange(b"", b"", 7)


def filled(monkeypatch, nodes=3, **options):
    """Return a bank with forty accounts, half of them older than the index, and its balances."""
    bank, chance = Bank(monkeypatch, nodes, **options), Random(5)
    balances = [chance.randrange(1, 30) for _ in range(40)]
    for account, balance in enumerate(balances):
        if account == 20:
            bank.create_index()
        bank.wait(bank.single(0, account, "add", balance))
    return bank, balances


def key(balance):
    return (balance + (1 << 63)).to_bytes(8, "big")


@pytest.mark.parametrize(("nodes", "copies"), [(1, 1), (3, 3), (5, 3), (4, 1)])
def test_pages_hold_every_row_in_order_in_both_directions(monkeypatch, nodes, copies):
    bank, balances = filled(monkeypatch, nodes, replication=copies)
    for size in (1, 7, 100):
        wanted = ALL._replace(records_max=size)
        assert bank.ranking(nodes - 1, wanted) == sorted(balances)
        assert bank.ranking(0, wanted._replace(backward=True)) == sorted(balances, reverse=True)
    some = SortedRange(key(10), key(20), 3)
    assert bank.ranking(0, some) == sorted(each for each in balances if 10 <= each < 20)


def test_an_acknowledged_write_is_in_the_next_read_of_any_node(monkeypatch):
    bank, balances = filled(monkeypatch)
    for account in range(12):
        balances[account] += 100
        bank.wait(bank.single(account % 3, account, "add", 100))
        assert bank.ranking(account // 4, ALL._replace(records_max=100)) == sorted(balances)


def test_an_index_of_a_keyspace_that_was_never_written_is_empty(monkeypatch):
    bank = Bank(monkeypatch)
    bank.create_index()
    assert bank.ranking(1, ALL) == []


def test_a_read_waits_for_the_election_after_a_crash(monkeypatch):
    bank, balances = filled(monkeypatch)
    bank.ring.crash(2)
    assert bank.ranking(0, ALL) == sorted(balances)


def test_a_read_fails_when_a_group_has_lost_its_majority(monkeypatch):
    bank, _ = filled(monkeypatch)
    bank.ring.crash(1)
    bank.ring.crash(2)
    bank.world.run(15_000)
    assert isinstance(bank.ranking(0, ALL), Unavailable)


def test_the_index_follows_its_rows_through_a_leave(monkeypatch):
    bank, balances = filled(monkeypatch, 4)
    bank.leave(3)
    for _ in range(10):
        assert bank.ranking(0, ALL._replace(records_max=100)) == sorted(balances)
        bank.world.run(100)
    bank.becomes(0, 1, 2)
    assert bank.ranking(1, ALL) == sorted(balances)


def test_a_read_of_one_partition_is_never_answered_by_a_deposed_leader(monkeypatch):
    bank = Bank(monkeypatch)
    bank.create_index()
    bank.wait(bank.single(0, 1, "add", 5))
    prefix = bank.prefix(1)
    old = next(each for each in range(3) if bank.node(each).groups.owner_of(prefix).lead)
    others = [each for each in range(3) if each != old]
    bank.cut(*((old, each) for each in others), *((each, old) for each in others))
    assert bank.wait(bank.single(others[0], 1, "add", 1)) == b"6"
    assert bank.node(old).groups.owner_of(prefix).lead is not None
    assert bank.ranking(old, ALL._replace(partition=prefix)) != [5]
    assert bank.ranking(others[1], ALL._replace(partition=prefix)) == [6]
