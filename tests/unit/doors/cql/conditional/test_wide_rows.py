"""A statement decodes only the columns of a wide row that it needs, and answers as if it had all."""

from random import Random

import pytest

from anel.data import row
from tests.unit.doors.cql.statements.programs_node import ProgramsClient
from tests.unit.doors.cql.statements.rows_node import literals

TABLE = (
    "CREATE TABLE t (k int, c int, a int, b int, l list<int>, m map<int, int>, "
    "s int static, sm map<int, int> static, PRIMARY KEY (k, c))"
)


def random_statement(chance: Random) -> str:
    n, where = chance.randrange(3), f"WHERE k = 0 AND c = {chance.randrange(2)}"
    changes = (
        "a = N; a = null; b = N; m[N] = N; m = m - {N}; m = null; l = l + [N]; l = l - [N]; "
        "s = N; s = null; sm[N] = 1; sm = {}"
    )
    change = chance.choice(changes.replace("N", str(n)).split("; "))
    condition = chance.choice(
        ["EXISTS", f"a = {n}", "a = null", f"b != {n}", f"m[{n}] = {n}", f"s = {n}", "s = null"]
    )
    update = f"UPDATE t SET {change} {where if change[0] != 's' else 'WHERE k = 0'}"
    return chance.choice(
        3
        * [
            update,
            f"UPDATE t SET b = {n}, {change.replace('b =', 'a =')} {where} IF {condition}",
        ]
        + [f"INSERT INTO t (k, c, a) VALUES (0, {n}, 1) IF NOT EXISTS"]
        + [
            f"UPDATE t SET s = {n} WHERE k = 0 IF s = 1",
            f"DELETE FROM t {where} IF {condition}",
        ]
        + [f"SELECT a, s FROM t {where}", "SELECT c, b FROM t", "SELECT DISTINCT k, s FROM t"]
        + [
            f"BEGIN BATCH UPDATE t SET a = 1 WHERE k = 0 AND c = 0 IF a = {n}; "
            "INSERT INTO t (k, c) VALUES (0, 1) IF NOT EXISTS; APPLY BATCH"
        ]
    )


def answers(seed: int) -> list[object]:
    client, chance, found = ProgramsClient(), Random(seed), []
    client.run(TABLE)
    for _ in range(250):
        outcome = client.run(random_statement(chance))
        found.append(literals(outcome) if hasattr(outcome, "columns") else None)
    return found


@pytest.mark.parametrize("seed", range(3))
def test_the_answers_do_not_depend_on_whether_rows_count_as_wide(seed, monkeypatch) -> None:
    wanted = answers(seed)
    for name, value in {"WIDE": 1, "_SMALL": 0, "_BLOCK_ENTRIES": 1}.items():
        monkeypatch.setattr(row, name, value)
    assert answers(seed) == wanted


@pytest.mark.parametrize(
    "text",
    [
        "UPDATE t SET a = 2 WHERE k = 0 AND c = 0 IF a = 1",
        "UPDATE t SET a = 2 WHERE k = 0 AND c = 0 IF a = 9",
        "UPDATE t SET m[5] = 2 WHERE k = 0 AND c = 0 IF EXISTS",
        "SELECT a FROM t WHERE k = 0 AND c = 0",
    ],
)
def test_a_statement_beside_a_large_map_decodes_few_entries(text, monkeypatch) -> None:
    client, decoded, usual = ProgramsClient(), [], row._flatten_shape
    client.run(TABLE)
    client.run(f"INSERT INTO t (k, c, m) VALUES (0, 0, {dict.fromkeys(range(2000), 1)})")
    client.run("UPDATE t SET a = 1 WHERE k = 0 AND c = 0")

    def counting(*arguments):
        flats, end = usual(*arguments)
        decoded.extend(flats)
        return flats, end

    monkeypatch.setattr(row, "_flatten_shape", counting)
    client.run(text)
    assert 0 < len(decoded) < 400
