"""A bug planted behind any door fails the request that meets it, in that door's own form."""

import urllib.error
import urllib.request
from collections.abc import Iterator

import pytest

import anel.testing
from anel.testing.local_ring import LocalRing
from tests.process.kit.cql_pipe import CqlPipe, query
from tests.process.kit.redis_wire import ask

SELECT = "SELECT v FROM k.t WHERE p = 1"
CONDITIONAL = "UPDATE k.t SET v = 2 WHERE p = 1 AND c = 1 IF v = 1"


@pytest.fixture(scope="module")
def ring() -> Iterator[LocalRing]:
    with anel.testing.cluster(3, store="memory") as ring:
        ring.create_keyspace("k")
        with CqlPipe(ring.nodes[0].address("cql")) as pipe:
            pipe.run("CREATE TABLE k.t (p int, c int, v int, l list<int>, PRIMARY KEY (p, c))")
            pipe.run("CREATE TABLE k.n (p int PRIMARY KEY, n counter)")
            pipe.run("INSERT INTO k.t (p, c, v, l) VALUES (1, 1, 1, [1, 2])")
        yield ring


@pytest.fixture(autouse=True)
def no_node_ends(ring: LocalRing, caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    """What nobody caught would end the process of a real node: the loop says so."""
    yield
    assert "asyncio" not in [each.name for each in caplog.get_records("call")]
    logged = [line for node in ring.nodes for line in node.log_lines()]
    assert any("AssertionError: planted" in line for line in logged)


def plant(patch: pytest.MonkeyPatch, place: str) -> None:
    def stumble(*_: object, **__: object) -> None:
        raise AssertionError("planted")

    patch.setattr(f"anel.doors.{place}", stumble)


@pytest.mark.parametrize(
    ("place", "text"),
    [  # Blanks make a text new: a known one is planned already.
        ("cql.door.parse", SELECT + " "),
        ("cql.door.plan", SELECT + "  "),
        ("cql.statements.select.row_reader.RowReader.packed", SELECT),
        ("cql.statements.select.row_reader.RowReader.read", f"{SELECT} AND c = 1"),
        ("cql.statements.select.select_run.Rows", SELECT),
        (
            "cql.statements.modify.write_execution.row.live",
            "DELETE l[0] FROM k.t WHERE p = 1 AND c = 1",
        ),
        ("cql.conditional.evaluator.decode_payload", "UPDATE k.n SET n = n + 1 WHERE p = 1"),
        ("cql.conditional.evaluator.decode_payload", f"{CONDITIONAL} "),
        (
            "cql.statements.modify.program_sending.decode_answer",
            "UPDATE k.n SET n = n + 1 WHERE p = 1",
        ),
        ("cql.statements.modify.program_sending.told", CONDITIONAL),
        ("cql.protocol.responses.rows_skipped", SELECT),
    ],
)
def test_cql(ring: LocalRing, monkeypatch: pytest.MonkeyPatch, place: str, text: str) -> None:
    with CqlPipe(ring.nodes[0].address("cql")) as pipe:
        with monkeypatch.context() as patch:
            plant(patch, place)
            answer = pipe.ask(query(text))
        assert answer.code == "0x0000", answer
        assert "internal error in this node (AssertionError)" in answer.text
        assert not pipe.ask(query(text)).is_error


@pytest.mark.parametrize(
    ("place", "words"),
    [
        ("resp.scripts.speculation.read", (b"INCR", b"a")),
        ("resp.execution.running.string_in", (b"MGET", b"a", b"b")),
        ("resp.execution.running.one_command", (b"STRLEN", b"a")),
        ("resp.execution.batching.one_command", (b"INCR", b"a")),
        ("resp.server.scan.head_of", (b"SCAN", b"0", b"COUNT", b"1000")),
    ],
)
def test_redis(
    ring: LocalRing, monkeypatch: pytest.MonkeyPatch, place: str, words: tuple[bytes, ...]
) -> None:
    address = ring.nodes[0].address()
    ask(address, b"SET", b"a", b"1")
    with monkeypatch.context() as patch:
        plant(patch, place)
        assert ask(address, *words).startswith(b"-ERR internal A1: internal error in this node")
    assert not ask(address, *words).startswith(b"-")


@pytest.mark.parametrize("path", ["/lookup?key=a", "/status", "/metrics"])
def test_http(ring: LocalRing, monkeypatch: pytest.MonkeyPatch, path: str) -> None:
    host, port = ring.nodes[0].address("http")
    url = f"http://{host}:{port}{path}"
    with monkeypatch.context() as patch:
        plant(patch, "http.endpoints.Response")
        with pytest.raises(urllib.error.HTTPError) as caught:
            urllib.request.urlopen(url)
    assert caught.value.code == 500
    assert b'"code":"A1"' in caught.value.read()
    assert urllib.request.urlopen(url).status == 200


@pytest.mark.parametrize(
    ("method", "place"),
    [
        ("GET", "buckets.read"),
        ("GET", "endpoint.pack"),
        ("PUT", "endpoint.media_type_of"),
        ("PUT", "buckets.written"),
        ("PUT", "endpoint.pack"),
    ],
)
def test_buckets(
    ring: LocalRing, monkeypatch: pytest.MonkeyPatch, method: str, place: str
) -> None:
    host, port = ring.nodes[0].address("http")
    url = f"http://{host}:{port}/kv/carts/ana"
    put = urllib.request.Request(url, b"book", method="PUT")
    urllib.request.urlopen(put)
    with monkeypatch.context() as patch:
        plant(patch, f"http.buckets.{place}")
        with pytest.raises(urllib.error.HTTPError) as caught:
            urllib.request.urlopen(put if method == "PUT" else url, timeout=30)
    assert caught.value.code == 500
    assert b'"code":"A1"' in caught.value.read()
    assert urllib.request.urlopen(url).read() == b"book"
