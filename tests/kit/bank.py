"""A toy door on whole simulated nodes: accounts with a sorted index, due rows and transactions."""

from collections.abc import Callable

import msgspec
import pytest

from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import ROW, prefix_of_key, suffix_in
from anel.data.schema.schema_state import Column, IndexDefinition, TableDefinition
from anel.data.token import murmur3_token, prefix_of
from anel.derived.due_index import due_cell
from anel.derived.sorted_index import SortedRange
from anel.doors.kit.ring import Ring
from anel.errors import AnelError
from anel.programs.program import Language, Outcome, Program
from anel.programs.transactions.locks import lock_in
from anel.registry import DOORS, Door, Due, IndexClass
from anel.storage.summary import after
from tests.kit.ring import WholeRing

BANK = "bank"
LANGUAGE = Language.FILES  # No test of the bank stores files.
WAIT_MS = 20_000
BONUS = 1_000
_KEY = (Column("name", "blob", "partition"), Column("part", "blob", "clustering"))
TABLES = {
    "accounts": TableDefinition((*_KEY, Column("balance", "bigint")), serial=True),
    "records": TableDefinition(_KEY, serial=True),
}
SUFFIX = ROW + b"\0\0"
DOOR = Door(
    BANK,
    1,
    "Bank",
    "",
    evaluators={LANGUAGE.name: f"{__name__}:evaluate"},
    index_classes={"by_balance": IndexClass(f"{__name__}:by_balance")},
    due_rows={BANK: Due("pay bonuses", f"{__name__}:pay_bonus")},
)


def balance_in(value: bytes) -> int | None:
    cell = row.live(row.decode(value), now_ms=0).cells.get((b"balance", b""))
    return None if cell is None else int.from_bytes(cell.value, "big", signed=True)


def evaluate(payload, rows, moment):
    """Answer the balance after an operation: get, add, a bonus after a delay, or its payment."""
    operation, amount = msgspec.msgpack.decode(payload)
    balance, now = balance_in(rows[SUFFIX]) or 0, moment.timestamp
    is_due = any(name == b"\0due" for name, _ in row.live(row.decode(rows[SUFFIX]), 0).cells)
    cells = []
    if operation == "add":
        balance += amount
    elif operation == "promise":
        cells = [due_cell(moment.now_ms + amount, now)]
    elif operation == "pay" and is_due:
        balance, cells = balance + BONUS, [due_cell(None, now)]
    else:
        return Outcome(b"%d" % balance)
    cells.append(row.cell(b"balance", balance.to_bytes(8, "big", signed=True), now))
    return Outcome(b"%d" % balance, ((SUFFIX, row.encode(cells)),))


def by_balance(table, index):
    def sort_key(key, value):
        balance = balance_in(value)
        return None if balance is None else (balance + (1 << 63)).to_bytes(8, "big")

    return sort_key


def program(prefix: bytes, operation: str, amount: int = 0) -> Program:
    payload = msgspec.msgpack.encode((operation, amount))
    return Program(LANGUAGE, prefix, (SUFFIX,), payload, writes=operation != "get")


async def pay_bonus(backend, table, key, value):
    await Ring(backend).run(table, program(prefix_of_key(key), "pay"))


class Bank(WholeRing):
    """A ring whose nodes all know the bank's tables."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, nodes: int = 3, **options) -> None:
        monkeypatch.setitem(DOORS, BANK, DOOR)
        super().__init__(nodes, rows=0, **options)
        self.node(0).schema.found_tables(BANK, TABLES)
        self.world.run(200)
        self.accounts = self.node(0).schema.table(BANK, "accounts")
        self.records = self.node(0).schema.table(BANK, "records")
        self.home = self.records.id

    def prefix(self, account: int) -> bytes:
        return prefix_of(self.accounts.id, murmur3_token(b"%d" % account), b"%d" % account)

    def wait(self, begin: Callable[[Callable[[object], None]], None]):
        """Begin a call into a node, and return what it calls back with."""
        outcomes = self.begin(begin)
        assert self.world.run(WAIT_MS, lambda: bool(outcomes))
        return outcomes[0]

    def single(self, through: int, account: int, operation: str, amount: int = 0):
        """Return the call that runs one ordinary program."""
        serial, asked = (
            ConsistencyLevel.SERIAL,
            program(self.prefix(account), operation, amount),
        )
        programs = self.node(through).programs
        return lambda done: programs.run(self.accounts, asked, serial, serial, done)

    def transfer(self, through: int, amounts: dict[int, int], accepts=lambda _: True):
        """Return the call that adds amounts to accounts in one transaction."""
        programs = [
            program(self.prefix(each), "add", amount) for each, amount in amounts.items()
        ]
        transactions = self.node(through).transactions
        return lambda done: transactions.run(self.home, programs, accepts, done)

    def audit(self, through: int, accounts):
        """Return the call that reads accounts at one instant."""
        programs = [program(self.prefix(each), "get") for each in accounts]
        return lambda done: self.node(through).transactions.read(self.home, programs, done)

    def balance(self, account: int, through: int = 0) -> int:
        return int(self.wait(self.single(through, account, "get")))

    def locks(self) -> int:
        """Count the locks in the stores of the running nodes."""
        table = self.accounts.id
        return sum(
            suffix_in(key) != SUFFIX and lock_in(value) is not None
            for machine in self.ring.living()
            for key, value in machine.store.page(table, after(table), 10_000, 1 << 30).records
        )

    def create_index(self) -> None:
        definition = IndexDefinition("balance", class_name="by_balance")

        def change(schema, stamp):
            return schema.create_index(BANK, "accounts", "by_balance", definition, stamp)

        self.ask(lambda done: self.node(0).schema.change("CREATE INDEX", change, done))

    def ranking(self, through: int, wanted: SortedRange) -> list[int] | AnelError:
        """Read a range of the index page by page, and return the balances."""
        table = self.node(through).schema.table(BANK, "accounts")
        read, found = self.node(through).sorted_reads.read, []
        while True:
            page = self.wait(lambda done, at=wanted: read(table, table.indexes[0], at, done))
            if isinstance(page, AnelError):
                return page
            assert len(page.rows) <= wanted.records_max
            found += [balance_in(each.value) for each in page.rows]
            if page.resume is None:
                return found
            wanted = wanted._replace(**{"end" if wanted.backward else "start": page.resume})
