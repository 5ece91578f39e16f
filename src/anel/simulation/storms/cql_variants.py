"""Variants of the CQL storm, each with one feature that cannot be combined with the others.

    CollectionStorm   sets and lists: elements are prepended, appended, removed, set by index
    TableStorm        TRUNCATE, and a table that is dropped and created again

Each incarnation of a table has its own registers, named by the table's id. Its data must
neither be lost within that incarnation nor appear in another.
"""

from collections.abc import Callable, Mapping
from typing import Any

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import Outcome, Rows
from anel.errors import AnelError
from anel.simulation.checkers.history import History, HistoryChecker, Read
from anel.simulation.ring import Machine
from anel.simulation.storms.cql_storm import QUIET_MS, CqlStorm
from anel.simulation.workloads.cql_clients import (
    KEYSPACE,
    PARTITIONS,
    ROW_CELLS,
    ROWS,
    decode_rows,
    text,
)

LISTS = "CREATE TABLE IF NOT EXISTS storm.l (p int PRIMARY KEY, e set<text>, l list<text>)"
MORTAL = "CREATE TABLE IF NOT EXISTS storm.d (p int PRIMARY KEY, v text)"
NAMES = ("x0", "x1", "x2")
KEYS = 3
IN = "in"  # The value of an element's register while the element is present.
HELD_MS_MAX = 10_000


class CollectionStorm(CqlStorm):
    """A storm over sets and lists. In partition 1, list elements are also set by index.

    It is unknown which element a write by index replaces. That list is therefore only checked
    for impossible contents, and for being equal on all nodes.
    """

    def __init__(self, seed: int, **setup: Any) -> None:
        super().__init__(seed, **setup)
        self._elements: dict[int, list[str]] = {p: [] for p in range(PARTITIONS)}
        self._appended: dict[str, list[int]] = {}  # Start time and, once known, end time.

    def _created(self) -> list[str]:
        return [*super()._created(), LISTS]

    def _client(self) -> None:
        living = [machine for machine in self._coordinators() if _has(machine, "l")]
        if not living or self._random.random() < 0.3:
            super()._client()
            return
        machine = self._random.choice(living)
        p = self._random.randrange(PARTITIONS)
        draw = self._random.random()
        if draw < 0.35:
            self._read(machine, p)
        elif draw < 0.5:
            self._change_set(machine, p)
        else:
            self._change_list(machine, p)

    def _change_set(self, machine: Machine, p: int) -> None:
        name = self._random.choice(NAMES)
        registers: dict[str, str | None]
        draw = self._random.random()
        if draw < 0.5:
            change, registers = f"e = e + {{'{name}'}}", {name: IN}
        elif draw < 0.8:
            change, registers = f"e = e - {{'{name}'}}", {name: None}
        else:
            change = f"e = {{'{name}'}}"
            registers = {each: IN if each == name else None for each in NAMES}
        self.cql.write(
            machine,
            f"UPDATE storm.l SET {change} WHERE p = {p}",
            {f"{p}/e/{each}": value for each, value in registers.items()},
        )

    def _change_list(self, machine: Machine, p: int) -> None:
        draw = self._random.random()
        known = self._elements[p]
        if known and draw < 0.25:
            value = self._random.choice(known)
            registers: dict[str, str | None] = {f"{p}/l/{value}": None} if p == 0 else {}
            self._update_list(machine, p, f"l = l - ['{value}']", registers)
            return
        value = self.cql.new_value()
        known.append(value)
        registers = {f"{p}/l/{value}": IN} if p == 0 else {}
        if p and draw < 0.45:
            self._update_list(machine, p, f"l[0] = '{value}'", registers)
        elif draw < 0.6:
            self._update_list(machine, p, f"l = ['{value}'] + l", registers)
        else:
            spans = self._appended[value] = [self.world.now_ns]
            self._update_list(
                machine, p, f"l = l + ['{value}']", registers, lambda: spans.append(self.now_ns)
            )

    @property
    def now_ns(self) -> int:
        return self.world.now_ns

    def _update_list(
        self,
        machine: Machine,
        p: int,
        change: str,
        registers: Mapping[str, str | None],
        then: Callable[[], None] = lambda: None,
    ) -> None:
        statement = f"UPDATE storm.l SET {change} WHERE p = {p}"
        self.cql.write(machine, statement, registers, then=then)

    def _read(self, machine: Machine, p: int) -> None:
        began = self.now_ns

        def take(outcome: Outcome) -> None:
            if isinstance(outcome, AnelError):
                self.cql.failed(outcome)
                return
            for name, value in self._state(outcome, p).items():
                seen = None if value is None else value.encode()
                self.cql.history.reads.append(Read(name.encode(), seen, began, self.now_ns))

        self.cql.run(machine, f"SELECT e, l FROM storm.l WHERE p = {p}", take)

    def _state(self, outcome: Outcome, p: int) -> dict[str, str | None]:
        """Return a row's elements as registers; check its list for impossible values."""
        assert isinstance(outcome, Rows), outcome
        (values,) = decode_rows(outcome) or [{"e": None, "l": None}]
        names, elements = texts_of(values["e"]), texts_of(values["l"])
        known = self._elements[p]
        if len(dict.fromkeys(elements)) != len(elements):
            self.cql.complain(f"a list holds an element twice: {elements}")
        if any(element not in known for element in elements):
            self.cql.complain(f"a list holds an element that was never added: {elements}")
        self._judge_order(elements)
        state = {f"{p}/e/{name}": IN if name in names else None for name in NAMES}
        if p == 0:
            state |= {f"0/l/{each}": IN if each in elements else None for each in known}
        return state

    def _judge_order(self, elements: list[str]) -> None:
        """Check that appends are in real-time order, unless clocks are skewed or nodes crash.

        A restarted node's clock begins at its stored ceiling, which is ahead of the other
        clocks.
        """
        if self.options.skew_ms or self.options.crash:
            return
        spans = [(each, self._appended[each]) for each in elements if each in self._appended]
        for at, (one, span) in enumerate(spans):
            for other, later in spans[:at]:
                if len(span) > 1 and span[1] < later[0]:
                    self.cql.complain(
                        f"{other} came after {one}, and stands before: {elements}"
                    )

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        del checker  # Each part of the history gets its own checker.
        self.world.run(QUIET_MS)
        living = self.ring.living()
        complaints = []
        states: list[list[object]] = []
        held: dict[bytes, bytes | None] = {}
        for machine in living:
            shown: list[object] = []
            for p in range(PARTITIONS):
                statement = f"SELECT e, l FROM storm.l WHERE p = {p}"
                outcome = read_at_all(self, machine, statement)
                if not isinstance(outcome, Rows):
                    return [f"{statement}: {outcome}"]
                shown.append(outcome.content)
                state = self._state(outcome, p)
                held |= {
                    n.encode(): None if v is None else v.encode() for n, v in state.items()
                }
            states.append(shown)
        if any(state != states[0] for state in states):
            complaints.append(f"nodes read different collections at ALL: {states}")
        mine, rest = split(self.cql.history, lambda name: name in held)
        if self.is_ordered():
            own = HistoryChecker(mine)
            complaints += own.reads() + own.final(held, self.ring.now_ms())
        else:
            complaints += HistoryChecker(mine).final_unordered(held)
        self.cql.history = rest
        return complaints + super().judge_history(HistoryChecker(rest))


class TableStorm(CqlStorm):
    """A storm in which random nodes truncate storm.t, and drop and recreate storm.d."""

    def _created(self) -> list[str]:
        return [*super()._created(), MORTAL]

    def _client(self) -> None:
        living = self._coordinators()
        draw = self._random.random()
        if not living or draw < 0.5:
            super()._client()
            return
        machine = self._random.choice(living)
        if draw < 0.54:
            self.cql.run(machine, "DROP TABLE IF EXISTS storm.d", _ignore)
        elif draw < 0.62:
            self.cql.run(machine, MORTAL, _ignore)
        elif draw < 0.66:
            self._truncate(machine)
        elif _has(machine, "d"):
            self._use(machine)

    def _truncate(self, machine: Machine) -> None:
        if not self._knows(machine):
            return
        registers: dict[str, str | None] = {f"{p}/s": None for p in range(PARTITIONS)}
        for p in range(PARTITIONS):
            for c in range(ROWS):
                registers |= {f"{p}/{c}/{cell}": None for cell in ROW_CELLS}
        self.cql.write(machine, "TRUNCATE storm.t", registers)

    def _use(self, machine: Machine) -> None:
        p = self._random.randrange(KEYS)
        name = f"{_table_version(machine)}/{p}"
        if self._random.random() < 0.6:
            value = self.cql.new_value()
            statement = f"INSERT INTO storm.d (p, v) VALUES ({p}, '{value}')"
            self.cql.write(machine, statement, {name: value})
            return
        began = self.world.now_ns

        def take(outcome: Outcome) -> None:
            if isinstance(outcome, AnelError):
                self.cql.failed(outcome)
                return
            read = Read(name.encode(), _value(outcome), began, self.world.now_ns)
            self.cql.history.reads.append(read)

        self.cql.run(machine, f"SELECT v FROM storm.d WHERE p = {p}", take)

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        del checker  # Each part of the history gets its own checker.
        self.world.run(QUIET_MS)
        living = self.ring.living()
        complaints = []
        versions = [_table_version(machine) if _has(machine, "d") else "" for machine in living]
        if any(version != versions[0] for version in versions):
            complaints.append(f"nodes have different incarnations of a table: {versions}")
        states = []
        for machine in living if versions[0] else ():
            held: dict[bytes, bytes | None] = {}
            for p in range(KEYS):
                statement = f"SELECT v FROM storm.d WHERE p = {p}"
                outcome = read_at_all(self, machine, statement)
                if not isinstance(outcome, Rows):
                    return [f"{statement}: {outcome}"]
                held[f"{versions[0]}/{p}".encode()] = _value(outcome)
            states.append(held)
        if any(state != states[0] for state in states):
            complaints.append(f"nodes read different rows of a new table at ALL: {states}")
        lasting, rest = split(self.cql.history, lambda name: b"/" in name and name[:2] == b"d:")
        own = HistoryChecker(lasting)
        if self.is_ordered():
            complaints += own.reads()
        if states:
            last, _ = split(lasting, lambda name: name in states[0])
            judge = HistoryChecker(last)
            complaints += (
                judge.final(states[0], self.ring.now_ms())
                if self.is_ordered()
                else judge.final_unordered(states[0])
            )
        self.cql.history = rest
        return complaints + super().judge_history(HistoryChecker(rest))


def _ignore(_: Outcome) -> None:
    """Ignore the result of a schema statement."""


def _has(machine: Machine, name: str) -> bool:
    assert machine.node is not None
    return machine.node.schema.table(KEYSPACE, name) is not None


def _table_version(machine: Machine) -> str:
    assert machine.node is not None
    table = machine.node.schema.table(KEYSPACE, "d")
    assert table is not None
    return f"d:{table.id.hex()[:8]}"


def _value(outcome: Outcome) -> bytes | None:
    assert isinstance(outcome, Rows), outcome
    rows = decode_rows(outcome)
    return rows[0]["v"] if rows else None


def read_at_all(storm: CqlStorm, machine: Machine, statement: str) -> Outcome | None:
    """Run one SELECT at ALL after the liveness phase, and wait for its result."""
    answers: list[Outcome] = []
    storm.cql.run(machine, statement, answers.append, level=ConsistencyLevel.ALL)
    storm.world.run(HELD_MS_MAX, lambda: bool(answers))
    return answers[0] if answers else None


def split(history: History, wanted: Callable[[bytes], bool]) -> tuple[History, History]:
    """Split a history into the operations on the keys that `wanted` selects, and the rest.

    The counts of failed requests stay with the rest.
    """
    mine = History(
        [write for write in history.writes if wanted(write.key)],
        [read for read in history.reads if wanted(read.key)],
    )
    rest = History(
        [write for write in history.writes if not wanted(write.key)],
        [read for read in history.reads if not wanted(read.key)],
        history.unavailable,
        history.timeouts,
    )
    return mine, rest


def texts_of(value: bytes | None) -> list[str]:
    """Decode a set or list of text."""
    found: list[str] = []
    at = 4
    for _ in range(int.from_bytes((value or b"")[:4], "big")):
        assert value is not None
        size = int.from_bytes(value[at : at + 4], "big")
        found.append(text(value[at + 4 : at + 4 + size]) or "")
        at += 4 + size
    return found
