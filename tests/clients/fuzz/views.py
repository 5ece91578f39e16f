"""Random tables with materialized views, SASI indexes and masks, and statements on them.

The client is the role ROLE, which creates everything and gives up UNMASK on the masked table.
"""

import json
import re
from collections.abc import Iterator
from itertools import compress
from random import Random
from typing import Any

from anel.derived.text_search import ANALYZERS, SASI
from tests.clients.fuzz import tables
from tests.clients.fuzz.selects import Selects
from tests.clients.fuzz.tables import Keys, Table, Text
from tests.clients.fuzz.values import Types, Value
from tests.clients.fuzz.writes import Writes
from tests.clients.kit.cql_wire import CqlWire
from tests.vectors.cql_corpus import Statement

ROLE = "fuzz"

_WORDS = ("Ana", "ana,Évora", "nova", "Vila Nova,ana", "banana", "a", "ÉVORA", "5%,a_b")
_ANALYSES = (
    {},
    {"analyzer_class": ANALYZERS + "NonTokenizingAnalyzer", "case_sensitive": "false"},
    {"analyzer_class": ANALYZERS + "NonTokenizingAnalyzer", "normalize_uppercase": "true"},
    {"analyzer_class": ANALYZERS + "DelimiterAnalyzer"},
)
_TEXT_MASKS = ("mask_inner(1, null)", "mask_outer(1, 2, '#')", "mask_inner(0, 1)")


def statements(seed: int, count: int) -> Iterator[Statement]:
    """Make the definitions of a seed, then so many statements on them."""
    random = Random(seed)
    types = Types(random)
    user_type, text = tables.make_user_type(random, 0, types)
    types.user_types.append(user_type)
    yield Statement(text, "")
    viewed, masked = (_plain_table(random, number, types) for number in range(2))
    subjects = [_Viewed(random, viewed), _Masked(random, masked), _Searched(random)]
    for subject in subjects:
        yield from (Statement(text, "") for text in subject.definitions())
    for number in range(count):
        (subject,) = random.choices(subjects, (2, 1, 1))
        yield subject.write() if number < 30 or random.random() < 0.4 else subject.read()


def view_read_by(statement: Statement) -> tuple[str, str] | None:
    """Return the view that a statement reads, and its table."""
    found = re.search(r"FROM ((\w+)_view\d)\b", statement.text)
    return None if found is None else (found[1], found[2])


def has_drifted(link: CqlWire, keyspace: str, view: str, table: str) -> bool:
    """Return whether a server's view differs from what follows from that server's own table."""

    def ask(text: str) -> Any:
        return link.run(Statement(text, ""))

    ((where,),) = ask(
        "SELECT where_clause FROM system_schema.views "
        f"WHERE keyspace_name = '{keyspace}' AND view_name = '{view}'"
    )["rows"]
    relations = where.split(" AND ")
    filters = " AND ".join(each for each in relations if not each.endswith(" IS NOT NULL"))
    shown = ask(f"SELECT * FROM {view}")
    names = [name for name, _ in shown["columns"]]
    rows = ask(
        f"SELECT {', '.join(names)} FROM {table} {filters and 'WHERE'} {filters} ALLOW FILTERING"
    )["rows"]
    due = [row for row in rows if None not in row[: len(relations)]]
    return sorted(map(json.dumps, due)) != sorted(map(json.dumps, shown["rows"]))


def _plain_table(random: Random, number: int, types: Types) -> Table:
    while (table := tables.make(random, number, types)).is_compact:
        pass
    return table


class _Viewed:
    """A table with two views."""

    def __init__(self, random: Random, table: Table) -> None:
        self.random, self.table = random, table
        self.keys = Keys(random, table)
        self.writes = Writes(random, table, self.keys)
        self.readers = [Selects(random, table, self.keys)]
        # Views whose partition key has a DESC column of the table; see docs/design/cql.md.
        self._reversed: list[Selects] = []

    def definitions(self) -> Iterator[str]:
        yield self.table.create()
        self.readers.clear()
        for number in range(2):
            yield self._view(f"{self.table.name}_view{number}")

    def write(self) -> Statement:
        return self.writes.make()

    def read(self) -> Statement:
        reader = self.random.choice(self.readers)
        if self.random.random() < 0.2:
            return reader.everything()
        read = reader.make()
        if reader in self._reversed and re.search(r" IN |token\(", read.text):
            return reader.everything()
        return read

    def _view(self, name: str) -> str:
        random, table = self.random, self.table
        fitting = [
            each
            for each in table.regular
            if not each.type.parts and each.type.kind not in {"duration", "decimal"}
        ]
        extra = random.sample(fitting, 1) if fitting and random.random() < 0.8 else []
        for column in extra:
            self.keys.remember(column)
        key = random.sample([*table.key, *extra], len(table.key) + len(extra))
        split = random.randint(1, min(2, len(key)))
        others = [each for each in table.regular if each not in extra]
        descending = [random.random() < 0.4 for _ in key[split:]]
        view = Table(name, key[:split], key[split:], descending, [], others)
        self.readers.append(Selects(random, view, self.keys))
        if any(each in view.partition for each in compress(table.clustering, table.descending)):
            self._reversed.append(self.readers[-1])
        where = [f"{each.name} IS NOT NULL" for each in key]
        if table.clustering and random.random() < 0.3:
            column = table.clustering[0]
            sign = random.choice(["=", ">=", "<="])
            where[key.index(column)] = f"{column.name} {sign} {self.keys.of(column).text}"
        selected = ", ".join(each.name for each in view.columns) if table.statics else "*"
        primary_key = view.create().partition("PRIMARY KEY")[2]
        primary_key, _, order = primary_key.partition(" WITH ")
        if not order and view.clustering:
            ascending = ", ".join(f"{each.name} ASC" for each in view.clustering)
            order = f"CLUSTERING ORDER BY ({ascending})"
        return (
            f"CREATE MATERIALIZED VIEW {name} AS SELECT {selected} FROM {table.name} "
            f"WHERE {' AND '.join(where)} PRIMARY KEY{primary_key[:-1]}{order and ' WITH '}{order}"
        )


class _Masked(_Viewed):
    """A table of which some columns are masked."""

    def definitions(self) -> Iterator[str]:
        random, name = self.random, self.table.name
        yield self.table.create()
        for column in self.table.columns:
            if random.random() < (0.15 if column in self.table.key else 0.6):
                masks = ["DEFAULT", "mask_null()"]
                if not column.type.parts:
                    masks.append(f"mask_replace({self.keys.of(column).text})")
                if column.type.kind in {"text", "ascii"}:
                    masks += _TEXT_MASKS
                mask = random.choice(masks)
                # The reference masks a timeuuid as another type, and cannot store a quote.
                if "timeuuid" not in column.type.name and "''" not in mask:
                    yield f"ALTER TABLE {name} ALTER {column.name} MASKED WITH {mask}"
        yield f"REVOKE UNMASK ON TABLE {name} FROM {ROLE}"
        if random.random() < 0.3:
            yield f"REVOKE SELECT_MASKED ON TABLE {name} FROM {ROLE}"


class _Searched:
    """A table with SASI indexes on two texts and a number."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._modes = {name: random.choice(["PREFIX", "CONTAINS", "CONTAINS"]) for name in "ab"}

    def definitions(self) -> Iterator[str]:
        yield "CREATE TABLE words (k int, c int, a text, b text, n int, PRIMARY KEY (k, c))"
        for name, mode in self._modes.items():
            options = json.dumps({"mode": mode, **self._random.choice(_ANALYSES)}).replace(
                '"', "'"
            )
            yield f"CREATE CUSTOM INDEX ON words ({name}) USING '{SASI}' WITH OPTIONS = {options}"
        yield f"CREATE CUSTOM INDEX ON words (n) USING '{SASI}'"

    def write(self) -> Statement:
        random = self._random
        where = f"WHERE k = {random.randrange(4)} AND c = {random.randrange(4)}"
        if random.random() < 0.12:
            deleted = random.choice(["", "a ", "b "])
            return Statement(f"DELETE {deleted}FROM words {where}", "")
        values = [f"{name} = '{random.choice(_WORDS)}'" for name in "ab"]
        chosen = random.sample([*values, f"n = {random.randrange(5)}"], random.randint(2, 3))
        return Statement(f"UPDATE words SET {', '.join(chosen)} {where}", "")

    def read(self) -> Statement:
        random = self._random
        out = Text(random, [] if random.random() < 0.35 else None)
        if out.chance(0.3):
            out.options["page"] = random.choice([1, 2, 5])
        parts = [self._like(out, name) for name in random.sample("ab", 1 + out.chance(0.15))]
        if out.chance(0.2):
            parts.append(f"n {random.choice(['=', '<', '>='])} {random.randrange(5)}")
        filtering = " ALLOW FILTERING" if len(parts) > 1 and out.chance(0.9) else ""
        if out.chance(0.15):
            parts.append(f"k = {random.randrange(4)}")
        limit = f" LIMIT {random.randint(1, 4)}" if out.chance(0.2) else ""
        return out.done(f"SELECT * FROM words WHERE {' AND '.join(parts)}{limit}{filtering}")

    def _like(self, out: Text, name: str) -> str:
        random = self._random
        word = random.choice(random.choice(_WORDS).split(","))
        word = word.swapcase() if out.chance(0.15) else word
        start, size = random.randrange(len(word)), random.randint(1, 4)
        patterns = [word, f"{word[:size]}%"]
        if self._modes[name] == "CONTAINS" or out.chance(0.05):
            patterns += [f"%{word[start:]}", *[f"%{word[start : start + size]}%"] * 2]
        sign, text = ("=", word) if out.chance(0.1) else ("LIKE", random.choice(patterns))
        value = Value(f"'{text}'", text.encode(), json.dumps(text))
        return f"{name} {sign} {out.term(value)}"
