"""Under test: a due row is handled once its time has come, whichever nodes die meanwhile."""

import pytest

from anel.limits import DUE_ROWS_RUNNING_MAX
from tests.kit import bank as door
from tests.kit.bank import BONUS, Bank


def handled(bank):
    return sum(machine.node.sweeper.handled for machine in bank.ring.living())


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_row_is_handled_when_it_is_due_and_not_before(monkeypatch, nodes):
    bank = Bank(monkeypatch, nodes, replication=nodes)
    bank.wait(bank.single(0, 1, "promise", 60_000))
    bank.wait(bank.single(0, 2, "promise", 2_000))
    bank.world.run(1_900)
    assert handled(bank) == 0
    bank.world.run(300)
    assert (bank.balance(1), bank.balance(2), handled(bank)) == (0, BONUS, 1)
    assert all(machine.node.sweeper.is_idle for machine in bank.ring.living())


def test_the_next_leader_handles_the_rows_of_one_that_died(monkeypatch):
    bank = Bank(monkeypatch)
    for account in range(12):
        bank.wait(bank.single(0, account, "promise", 1_000))
    bank.ring.crash(1)
    bank.world.run(3_000)
    assert [bank.balance(account) for account in range(12)] == [BONUS] * 12


def test_due_rows_survive_a_restart_of_all_nodes(monkeypatch):
    bank = Bank(monkeypatch)
    bank.wait(bank.single(0, 1, "promise", 1_000))
    for index in range(3):
        bank.ring.crash(index)
    bank.ring.start_all()
    bank.world.run(5_000)
    assert bank.balance(1) == BONUS


def test_a_row_in_a_bad_sector_neither_restarts_a_lone_node_nor_holds_up_others(monkeypatch):
    bank = Bank(monkeypatch, 1, replication=1)
    bank.wait(bank.single(0, 1, "promise", 1_000))
    bank.wait(bank.single(0, 2, "promise", 2_000))
    node, prefix = bank.node(0), bank.prefix(1)
    for key, _ in node.store.page(prefix, prefix + b"\xff", 10, 1 << 20).records:
        node.store.break_sector(key)
    bank.world.run(25_000)
    assert bank.ring.machines[0].node is node
    assert bank.balance(2) == BONUS


def test_rows_whose_handler_fails_starve_no_others(monkeypatch):
    bank, evaluate = Bank(monkeypatch, 1, replication=1), door.program
    accounts = range(3 * DUE_ROWS_RUNNING_MAX)
    stuck = {bank.prefix(account) for account in accounts[:-1]}
    for account in accounts:
        bank.wait(bank.single(0, account, "promise", 5_000))
    monkeypatch.setattr(
        door,
        "program",
        lambda prefix, *rest: evaluate(prefix, *(["get"] if prefix in stuck else rest)),
    )
    bank.world.run(6_000)
    assert bank.balance(accounts[-1]) == BONUS
    assert not bank.node(0).sweeper.is_idle
