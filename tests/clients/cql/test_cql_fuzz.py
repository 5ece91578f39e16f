"""Under test: random statements are answered as Cassandra answers them.

What Cassandra answered lies in tests/vectors/cql_fuzz. More seeds, beside a running Cassandra:
`ANEL_CASSANDRA=127.0.0.1:9042 python -m tests.clients.kit.cql_fuzz --seeds 1-100`.
"""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.clients.fuzz.outcomes import KNOWN, kind_of, report, same
from tests.clients.kit import cql_fuzz
from tests.clients.kit.cql_target import CqlTarget
from tests.clients.kit.cql_wire import CqlWire

DOCS = Path(__file__).resolve().parents[3] / "docs"
SEEDS = (101, 102, 103, 104, 105)


@pytest.mark.parametrize("seed", SEEDS)
def test_random_statements_are_answered_as_cassandra_answered_them(
    cql: CqlTarget, seed: int
) -> None:
    with CqlWire(cql.addresses[0]) as link:
        found = list(cql_fuzz.replay(seed, link))
    wrong = [
        report(each.statement, each.ours, each.theirs)
        for each in found
        if cql_fuzz.differs(each, by_texts=False)
    ]
    assert not wrong, "\n".join(wrong)


def test_most_recorded_answers_have_rows() -> None:
    told = [kind_of(theirs) for seed in SEEDS for _, _, theirs in cql_fuzz.recorded(seed)]
    assert told.count("rows") > len(told) / 2


def test_every_known_difference_is_documented() -> None:
    pages = [(DOCS / part / "cql.md").read_text() for part in ("reference", "design")]
    text = " ".join("\n".join(pages).split())
    assert [name for name in KNOWN if name not in text] == []


def test_another_answer_is_noticed() -> None:
    rows = {"columns": [["ttl(v)", "int"]], "rows": [[101000]]}
    late = {"columns": [["ttl(v)", "int"]], "rows": [[100999]]}
    none = {"columns": [["ttl(v)", "int"]], "rows": [[None]]}
    assert same(late, rows)
    assert not same(none, rows)
    assert not same({"void": True, "left": none}, {"void": True, "left": rows})
    assert not same({"error": "0x0000", "text": ""}, rows)
    assert not same({"error": "0x0000"}, {"error": "0x1300"})


def test_without_a_cassandra_it_says_how_to_give_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("ANEL_CASSANDRA", raising=False)
    command = [sys.executable, "-m", "tests.clients.kit.cql_fuzz"]
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    assert ended.returncode == 2
    assert "ANEL_CASSANDRA=127.0.0.1:9042" in ended.stderr
