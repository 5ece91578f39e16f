"""Under test: `anel copy` from real Cassandra to a ring of three, and back."""

from contextlib import contextmanager

import psutil
import pytest
from cassandra.cluster import NoHostAvailable

from anel.cli.copy import cql_compare
from anel.errors import CommandFailed
from tests.clients.copy.kit import cql_data, jvm, processes
from tests.clients.copy.kit.command import copy, findings
from tests.clients.copy.kit.cql_data import assert_same, fill, load, send
from tests.clients.copy.kit.cql_kills import copy_with_kills
from tests.clients.copy.kit.peers import SECRET
from tests.process.kit.evidence import IS_LONG
from tests.process.kit.waiting import wait_until

ROWS = 100_000 if IS_LONG else 30_000
LOGINS = "authenticator: PasswordAuthenticator\n"
RIGHTS = "authorizer: CassandraAuthorizer\npermissions_validity: 1h\n"
MASKED = """
CREATE TABLE t (k int PRIMARY KEY, a text MASKED WITH {mask}())
INSERT INTO t (k, a) VALUES (1, 'clear')
CREATE ROLE {role} WITH PASSWORD = 'cassandra' AND LOGIN = true
"""


@contextmanager
def started_cassandra(settings):
    """Yield a URL whose keyspace is still to be filled in."""

    def has_superuser():
        try:
            return send(url.format("system"), "SELECT key FROM local")
        except NoHostAvailable:
            return False

    with jvm.cassandra(settings) as port:
        url = f"cql://cassandra:cassandra@127.0.0.1:{port}/{{}}"
        wait_until(has_superuser)
        yield url


def url_of(up):
    return f"cql://127.0.0.1:{up.port(0, 'cql')}/{{}}"


@pytest.fixture(scope="module")
def cassandra():
    with started_cassandra(LOGINS + RIGHTS + "user_defined_functions_enabled: true\n") as url:
        yield url


@pytest.fixture(scope="module")
def up(tmp_path_factory):
    with processes.ring(tmp_path_factory.mktemp("ring")) as started:
        yield started


@pytest.fixture(autouse=True)
def long_tolerance(monkeypatch):
    """Let a busy machine delay a write, and so its expiries."""
    monkeypatch.setattr(cql_compare, "EXPIRY_TOLERANCE_S", 200)


@pytest.fixture(scope="module")
def hard(cassandra):
    url = cassandra.format("hard")
    fill(url, cql_data.HARD)
    cql_data.fill_large(url, 10 << 20)
    cql_data.fill_unrepeatable(url, 2000)
    return url


def move_in_and_out(source, middle, last):
    for old, new in ((source, middle), (middle, last)):
        copy_with_kills(old, new)
        assert_same(source, new)


def test_hard_cases_move_in_and_out_through_kills(hard, up, cassandra):
    move_in_and_out(hard, url_of(up).format("hard"), cassandra.format("back"))


def test_hard_cases_move_through_a_ring_with_logins_and_tls(hard, cassandra, tmp_path):
    with processes.ring(tmp_path, is_secured=True) as up:
        untrusting = f"cqls://{processes.SUPERUSER}:{SECRET}@127.0.0.1:{up.port(0, 'cql')}/hard"
        with pytest.raises(CommandFailed, match="certificate verify failed"):
            copy(hard, untrusting)
        middle = f"{untrusting}?ca={processes.authority(up)}"
        move_in_and_out(hard, middle, cassandra.format("secured"))


def test_what_anel_refuses_is_named(cassandra, up):
    source, target = cassandra.format("too_much"), url_of(up).format("too_much")
    fill(
        source,
        """
        CREATE FUNCTION same (a int) CALLED ON NULL INPUT RETURNS int LANGUAGE java AS 'return a;'
        CREATE TABLE t (k int PRIMARY KEY, a text, s set<int>)
        INSERT INTO t (k, a) VALUES (1, 'in nanoseconds') USING TIMESTAMP 1700000000000000000
        INSERT INTO t (k, a) VALUES (2, 'ordinary')
        """,
    )
    load(source, "INSERT INTO t (k, s) VALUES (3, ?)", [[set(range(131_073))]])
    output = copy(source, target, exits=1)
    subjects = sorted(each.partition(":")[0] for each in findings(output, "not copied"))
    assert subjects == ["function same(int)", "table t, row (1)", "table t, row (3)"]
    assert send(target, "SELECT k FROM t") == [{"k": 2}]


def test_what_cassandra_refuses_or_lacks_is_named(cassandra, up):
    source, target = url_of(up).format("own"), cassandra.format("own")
    fill(source, cql_data.OF_ANEL)
    assert "table agreed: the target has no option change_topic, serial" in copy(source, target)
    assert_same(source, target)
    send(
        source,
        """
        INSERT INTO kept (k, a) VALUES (1, 1) USING TTL 600000000
        CREATE CUSTOM INDEX sasi ON kept (a) USING 'org.apache.cassandra.index.sasi.SASIIndex'
        """,
    )
    refused = findings(copy(source, target, exits=1), "not copied")
    assert [each.partition(":")[0] for each in refused] == ["table kept, row (1)", "index sasi"]


def test_replace_restores_rows_that_were_deleted_at_cassandra(cassandra, up):
    source, target = url_of(up).format("deleted"), cassandra.format("deleted")
    fill(
        source, "CREATE TABLE t (k int PRIMARY KEY, a int)\nINSERT INTO t (k, a) VALUES (1, 1)"
    )
    copy(source, target)
    send(target, "DELETE FROM t WHERE k = 1")
    assert findings(copy(source, target, exits=1)) == [
        "table t, row (1): missing at the target"
    ]
    copy("--replace", source, target)
    assert_same(source, target)


@pytest.mark.parametrize("mask", ["mask_default", "mask_null"])
@pytest.mark.parametrize("rights", ["SELECT", "SELECT, SELECT_MASKED"])
def test_a_role_that_sees_masked_values_gets_no_agreement(cassandra, up, mask, rights):
    name = f"{mask}_{len(rights)}"
    source, target = cassandra.format(name), url_of(up).format(name)
    fill(
        source,
        f"{MASKED.format(mask=mask, role=name)}GRANT {rights} ON KEYSPACE {name} TO {name}",
    )
    as_reader = source.replace("//cassandra", f"//{name}")
    assert "grant it UNMASK" in copy(as_reader, target, exits=1)
    assert send(as_reader, "SELECT a FROM t") != [{"a": "clear"}]
    send(source, f"GRANT UNMASK ON KEYSPACE {name} TO {name}")
    # Cassandra lists that permission now, but its cache lacks it for an hour.
    assert "UNMASK" in copy(as_reader, target, exits=1)
    assert not send(target, "SELECT * FROM t")
    send(source, f"CREATE ROLE heir_{name} WITH PASSWORD = 'cassandra' AND LOGIN = true")
    send(source, f"GRANT {name} TO heir_{name}")
    copy(source.replace("//cassandra", f"//heir_{name}"), target)
    assert_same(source, target)


def test_every_role_sees_clear_values_where_cassandra_checks_no_permissions(up):
    with started_cassandra(LOGINS) as cassandra:
        source, target = cassandra.format("unchecked"), url_of(up).format("unchecked")
        fill(source, MASKED.format(mask="mask_default", role="reader"))
        copy(source.replace("//cassandra", "//reader"), target)
        assert_same(source, target)


@pytest.mark.parametrize(("width", "size_bytes"), [(1, 100), (1000, 100), (1000, 2000)])
def test_memory_does_not_grow_with_the_rows(cassandra, up, width, size_bytes):
    nodes = [psutil.Process(up.pid(node)) for node in range(3)]
    peaks = []
    for count in (ROWS // 10, ROWS):
        keyspace = f"rows_{width}_{size_bytes}_{count}"
        source, target = cassandra.format(keyspace), url_of(up).format(keyspace)
        fill(source, "CREATE TABLE t (p int, c int, a text, b bigint, PRIMARY KEY (p, c))")
        rows = ((n // width, n, "x" * size_bytes, n) for n in range(count))
        load(source, "INSERT INTO t (p, c, a, b) VALUES (?, ?, ?, ?)", rows)
        before_s = sum(sum(node.cpu_times()[:2]) for node in nodes)
        run = processes.run_copy(source, target)
        nodes_s = sum(sum(node.cpu_times()[:2]) for node in nodes) - before_s
        assert f"Copied {count:,} rows and compared {count:,}. The source" in run.output
        print(
            f"{keyspace}: {count / run.took_s:.0f} rows a second, {run.peak_bytes >> 20} MiB; "
            f"CPU for a row: command {1e6 * run.cpu_s / count:.0f} us, nodes {1e6 * nodes_s / count:.0f} us"
        )
        peaks.append(run.peak_bytes)
    assert peaks[1] < 1.5 * peaks[0]
