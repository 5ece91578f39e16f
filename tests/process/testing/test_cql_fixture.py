"""Under test: the pytest fixture `anel_cql`: a driver's session in a keyspace of its own."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from anel.testing import cluster
from anel.testing.cql import cql_session
from tests.process.kit.waiting import HANG_SECONDS

pytest_plugins = ["pytester"]

QUICK_START = Path(__file__).parents[3] / "docs" / "quick-start.md"
HOWTO = QUICK_START.parent / "testing" / "test-with-pytest.md"

TESTS = """
from pathlib import Path

import pytest
from cassandra import ConsistencyLevel
from cassandra.query import SimpleStatement

def names(session):
    return {row.keyspace_name for row in session.execute(
        "SELECT keyspace_name FROM system_schema.keyspaces")}

HURTS = {
    "nothing": lambda ring: None,
    "killed": lambda ring: ring.nodes[1].kill(),
    "split": lambda ring: (ring.partition({0}, {1, 2}), ring.heal()),
}

@pytest.mark.parametrize("hurt", HURTS)
def test_it(anel_cql, anel_ring, hurt):
    assert not {"other", *Path("used").read_text().split()} & names(anel_cql)
    with Path("used").open("a") as used:
        used.write(anel_cql.keyspace + "\\n")
    anel_cql.execute("CREATE TABLE people (name text PRIMARY KEY, born int)")
    anel_cql.execute("CREATE KEYSPACE other WITH replication = "
                     "{'class': 'SimpleStrategy', 'replication_factor': 1}")
    anel_cql.execute("CREATE TABLE other.t (k int PRIMARY KEY)")
    insert = anel_cql.prepare("INSERT INTO people (name, born) VALUES (?, ?)")
    anel_cql.execute(insert, ("Ana", 1990))
    HURTS[hurt](anel_ring)
    assert anel_cql.execute("SELECT born FROM people WHERE name = 'Ana'").one().born == 1990
    asked = SimpleStatement("SELECT * FROM people", consistency_level=ConsistencyLevel.ONE)
    assert len(anel_cql.execute(asked).all()) == 1

def test_a_paused_node_holds_up_no_end(anel_cql, anel_ring):
    anel_ring.nodes[2].pause()

def test_the_next_finds_it_awake(anel_cql):
    assert not {"other", *Path("used").read_text().split()} & names(anel_cql)
"""

WITHOUT_DRIVER = """
import sys

class Absent:
    def find_spec(self, name, path=None, target=None):
        if name.partition(".")[0] == "cassandra":
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)

sys.meta_path.insert(0, Absent())
"""


def run(pytester: pytest.Pytester, *arguments: str) -> pytest.RunResult:
    """Run the tests that are there, warnings as errors, and within a time."""
    return pytester.runpytest_subprocess("-W", "error", *arguments, timeout=HANG_SECONDS)


def test_each_test_has_a_session_in_a_keyspace_of_its_own(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(TESTS)
    (pytester.path / "used").write_text("none_yet\n")
    run(pytester).assert_outcomes(passed=5)
    assert len(set((pytester.path / "used").read_text().split())) == 4


def test_without_the_driver_it_says_what_to_install(pytester: pytest.Pytester) -> None:
    pytester.makeconftest(WITHOUT_DRIVER)
    pytester.makepyfile("def test_it(anel_cql): pass")
    outcome = run(pytester, "--anel-nodes", "1")
    outcome.assert_outcomes(errors=1)
    outcome.stdout.fnmatch_lines(
        ["anel_cql: a CQL session needs cassandra-driver: pip install cassandra-driver"]
    )
    outcome.stdout.no_fnmatch_line("*Traceback*")


def test_a_ring_of_one_s_own_has_sessions_too() -> None:
    with cluster(1, store="memory") as ring, cql_session(ring, "redis") as session:
        assert session.execute("SELECT * FROM data").all() == []


def test_the_test_in_the_quick_start_passes(pytester: pytest.Pytester) -> None:
    blocks = re.findall(r"```python\n(.*?)```", QUICK_START.read_text("utf-8"), re.DOTALL)
    (test,) = (block for block in blocks if "def test_" in block)
    pytester.makepyfile(test)
    run(pytester).assert_outcomes(passed=1)


def test_the_examples_of_the_documentation_run(pytester: pytest.Pytester) -> None:
    blocks = re.findall(r"```python\n(.*?)```", HOWTO.read_text("utf-8"), re.DOTALL)
    tests = [block for block in blocks if "def test_" in block]
    for number, block in enumerate(tests):
        (pytester.path / f"test_example_{number}.py").write_text(block, "utf-8")
    run(pytester).assert_outcomes(passed="".join(tests).count("def test_"))
    (alone,) = (block for block in blocks if block not in tests)
    told = subprocess.run(
        [sys.executable, "-W", "error", "-c", alone],
        capture_output=True,
        text=True,
        check=True,
        timeout=HANG_SECONDS,
    )
    assert told.stdout.startswith("Row(release_version='5.")
