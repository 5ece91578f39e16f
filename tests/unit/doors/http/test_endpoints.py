"""What each path of the HTTP door answers, and to whom it answers nothing."""

import json

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.doors.http.endpoints import GETS
from anel.errors import AlreadyExists, InvalidRequest, Unavailable
from tests.unit.doors.http.node import Browser, body_of, status_of


@pytest.mark.parametrize("path", GETS)
def test_every_path_answers(path: str) -> None:
    target = path + "?key=a" if path == "/lookup" else path
    response = Browser().ask("GET", target)
    assert status_of(response) == 200
    assert f"Content-Length: {len(body_of(response))}\r\n".encode() in response
    assert b"X-Content-Type-Options: nosniff" in response


def test_head_answers_without_a_body() -> None:
    response = Browser().ask("HEAD", "/status")
    assert status_of(response) == 200
    assert body_of(response) == b""
    assert b"Content-Length: 0" not in response


def test_status_says_what_the_node_knows() -> None:
    status = json.loads(body_of(Browser().ask("GET", "/status")))
    assert status["nodes"][0]["rows"] == 1234
    assert status["keyspaces"][0]["levels"]["QUORUM"] == 0.5
    assert status["next_step"] == "start it"


def test_a_node_that_is_not_ready_is_not_healthy() -> None:
    browser = Browser()
    browser.node.is_ready = False
    response = browser.ask("GET", "/healthz")
    assert status_of(response) == 503
    assert json.loads(body_of(response))["code"] == "X4"


def test_a_node_that_waits_for_others_lives_and_says_what_it_waits_for() -> None:
    browser = Browser()
    browser.node.is_ready = False
    browser.node.waits_for = "the node compares its rows"
    assert status_of(browser.ask("GET", "/livez")) == 200
    response = browser.ask("GET", "/readyz")
    assert status_of(response) == 503
    assert "compares its rows" in json.loads(body_of(response))["message"]


@pytest.mark.parametrize(
    ("query", "key"),
    [("key=a%20b", "a b"), ("key=Jos%C3%A9", "José"), ("key=", ""), ("key=a&key=2", "a, 2")],
)
def test_a_key_is_looked_up_by_the_values_of_its_columns(query: str, key: str) -> None:
    found = json.loads(body_of(Browser().ask("GET", f"/lookup?{query}&table=redis")))
    assert found["key"] == key


@pytest.mark.parametrize(
    ("target", "status", "word"),
    [
        ("/lookup", 400, "no key given"),
        ("/lookup?key=a&table=none", 404, "no keyspace none"),
        ("/nothing", 404, "/nothing not found"),
    ],
)
def test_wrong_questions_are_answered_with_what_to_do(
    target: str, status: int, word: str
) -> None:
    response = Browser().ask("GET", target)
    assert status_of(response) == status
    error = json.loads(body_of(response))
    assert set(error) == {"code", "message", "next"}
    assert word in error["message"]
    assert error["next"] in error["message"]


def test_a_wrong_method_names_the_right_ones() -> None:
    response = Browser().ask("DELETE", "/status")
    assert status_of(response) == 405
    assert b"\r\nAllow: GET, HEAD\r\n" in response


@pytest.mark.parametrize(
    "host",
    [
        "localhost",
        "LOCALHOST:1",
        "127.0.0.1:8500",
        "127.9.9.9",
        "[::1]:8500",
        "10.0.0.7",
        "db1.example",
        "n2.ring.example:8500",
    ],
)
def test_the_nodes_own_names_are_answered(host: str) -> None:
    assert status_of(Browser().ask("GET", "/status", Host=host)) == 200


@pytest.mark.parametrize(
    "host",
    [
        "evil.example",
        "ring.example",
        "a.b.ring.example",
        "127.0.0.1.evil.example",
        "localhost.evil.example:8500",
        "",
        "::",
        "localhost:x",
        "localhost,evil.example",
        "[::1",
        "127.0.0.1:8500@evil.example",
    ],
)
@pytest.mark.parametrize("method", ["GET", "POST"])
def test_names_that_others_can_point_here_are_refused(host: str, method: str) -> None:
    browser = Browser()
    response = browser.ask(method, "/keyspaces", b"{}", Host=host)
    assert status_of(response) == 421
    assert browser.node.changes == []


CREATE = b'{"do": "create", "name": "shop", "replication": 2}'


@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": "http://evil.example"},
        {"Origin": "null"},
        {"Origin": "http://localhost:8501"},
        {"Sec_Fetch_Site": "cross-site"},
        {"Sec_Fetch_Site": "same-site"},
    ],
)
def test_another_sites_page_changes_nothing(headers: dict[str, str]) -> None:
    browser = Browser()
    assert status_of(browser.ask("POST", "/keyspaces", CREATE, **headers)) == 403
    assert browser.node.changes == []


def test_a_form_changes_nothing() -> None:
    browser = Browser()
    response = browser.ask("POST", "/keyspaces", CREATE, Content_Type="text/plain")
    assert status_of(response) == 415
    assert browser.node.changes == []


def test_the_nodes_own_page_may_change_things() -> None:
    browser = Browser()
    browser.ask("POST", "/keyspaces", CREATE, Origin="http://localhost:8500")
    assert browser.node.changes == [("create", "shop", 2, False)]


@pytest.mark.parametrize(
    ("body", "change"),
    [
        (CREATE, ("create", "shop", 2, False)),
        (b'{"do":"alter","name":"shop","first_copy":true}', ("alter", "shop", None, True)),
        (b'{"do":"drop","name":"shop"}', ("drop", "shop", None, None)),
    ],
)
def test_keyspaces_are_changed_and_the_answer_waits_for_the_ring(
    body: bytes, change: tuple[str, str, int | None, bool | None]
) -> None:
    browser = Browser()
    assert browser.ask("POST", "/keyspaces", body) == b""
    assert browser.session.paused
    assert not browser.session.is_idle
    assert browser.node.changes == [change]
    browser.node.waiting.pop()(None)
    assert json.loads(body_of(browser.received)) == {"keyspace": "shop", "done": change[0]}
    assert browser.session.is_idle


def test_a_keyspace_that_stops_healing_is_created_with_a_warning() -> None:
    browser = Browser()
    browser.ask("POST", "/keyspaces", b'{"do":"create","name":"lone","replication":1}')
    browser.node.waiting.pop()(None)
    assert json.loads(body_of(browser.received))["warning"] == "it stops healing"


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"{",
        b'{"do":"create","name":"a"}',
        b'{"do":"create","name":"a","replication":0}',
        b'{"do":"alter","name":"a"}',
        b'{"do":"burn","name":"a"}',
        b'{"do":"drop","name":"a","more":1}',
        b'{"do":"drop","name":"\xff"}',
    ],
)
def test_a_change_that_makes_no_sense_is_refused(body: bytes) -> None:
    browser = Browser()
    assert status_of(browser.ask("POST", "/keyspaces", body)) == 400
    assert browser.node.changes == []


def test_the_rings_refusal_keeps_its_code() -> None:
    browser = Browser()
    browser.ask("POST", "/keyspaces", CREATE)
    browser.node.waiting.pop()(AlreadyExists("keyspace shop is there; alter it"))
    assert status_of(browser.received) == 409
    assert json.loads(body_of(browser.received)) == {
        "code": "Q5",
        "message": "keyspace shop is there; alter it",
        "next": "alter it",
    }
    browser.received = b""
    browser.ask("POST", "/keyspaces", CREATE)
    browser.node.waiting.pop()(Unavailable(ConsistencyLevel.QUORUM, 2, 1))
    assert status_of(browser.received) == 503


def test_rows_of_a_backup_are_taken_in() -> None:
    browser = Browser()
    begin = b'{"do":"begin","schema":"AQI="}'
    assert status_of(browser.ask("POST", "/restore", begin)) == 400
    begin = b'{"do":"begin","schema":"AQI=","may_hold":["*"]}'
    told = json.loads(body_of(browser.ask("POST", "/restore", begin)))
    assert told["tables"] == {"shop.orders": {"life": "0102", "is_serial": True}}
    put = b'{"do":"put","table":"shop.orders","records":[["a2V5","dmFsdWU="]]}'
    told = json.loads(body_of(browser.ask("POST", "/restore", put)))
    assert told == {"written": 1, "same": 0, "kept": 0}
    assert status_of(browser.ask("POST", "/restore", b'{"do":"put"}')) == 400
    assert status_of(browser.ask("GET", "/restore")) == 405


def test_a_node_is_asked_to_leave_and_the_answer_waits_for_the_ring() -> None:
    browser = Browser()
    wish = b'{"do": "leave", "node": "bb"}'
    assert browser.ask("POST", "/ring", wish) == b""
    assert browser.node.changes == [("leave", "bb", None, None)]
    browser.node.waiting.pop()(None)
    assert status_of(browser.received) == 200
    browser.received = b""
    assert status_of(browser.ask("POST", "/ring", b'{"do": "fly"}')) == 400


def test_several_nodes_leave_by_one_request_that_is_answered_once() -> None:
    browser = Browser()
    assert browser.ask("POST", "/ring", b'{"do": "leave", "nodes": ["bb", "cc"]}') == b""
    assert [change[:2] for change in browser.node.changes] == [("leave", "bb"), ("leave", "cc")]
    browser.node.waiting.pop()(None)
    assert browser.received == b""
    browser.node.waiting.pop()(None)
    assert status_of(browser.received) == 200
    browser.received = b""
    assert status_of(browser.ask("POST", "/ring", b'{"do": "give_up", "nodes": ["bb"]}')) == 400


def test_a_plan_is_answered_at_once_and_its_question_is_bounded() -> None:
    browser = Browser()
    assert b'"moved_percent":25.0' in browser.ask("POST", "/ring-plan", b'{"do": "join"}')
    for body in (b'{"do": "join", "count": 0}', b'{"do": "join", "capacity": 1e9}'):
        assert status_of(browser.ask("POST", "/ring-plan", body)) == 400


def test_the_loss_of_one_named_node_is_accepted() -> None:
    browser = Browser()
    other, own = ('{"node":"%s"}' % (name * 16) for name in ("bb", "aa"))
    assert status_of(browser.ask("POST", "/accept-loss", other.encode())) == 400
    assert status_of(browser.ask("POST", "/accept-loss", own.encode())) == 200
    assert browser.node.losses == ["aa" * 16]


def test_the_log_begins_anew_without_named_nodes() -> None:
    browser = Browser()
    assert browser.ask("POST", "/ring-log", b'{"without":["%s"]}' % (b"bb" * 16)) == b""
    assert browser.node.changes == [("log", "bb" * 16, None, None)]
    browser.node.waiting.pop()(InvalidRequest("it works"))
    assert status_of(browser.received) == 400


def test_healing_is_suspended_for_a_bounded_time() -> None:
    def ask(seconds: int) -> bytes:
        return Browser().ask("POST", "/healing", b'{"suspend_seconds":%d}' % seconds)

    assert body_of(ask(60)) == b'{"suspended_until":"in 60 s"}'
    assert [status_of(ask(seconds)) for seconds in (-1, 0, 31 * 86_400)] == [400, 200, 400]


def test_metrics_are_prometheus_text() -> None:
    response = Browser().ask("GET", "/metrics")
    text = body_of(response).decode()
    assert 'anel_nodes{state="alive"} 2.0' in text
    assert 'anel_requests_total{kind="writes"} 7.0' in text
    assert "# TYPE anel_requests_total counter" in text


def test_a_route_is_traced_when_asked_for() -> None:
    found = json.loads(body_of(Browser().ask("GET", "/lookup?key=a&trace=1&bits=5")))
    assert found["route"]["bits"] == 5
    assert found["route"]["fingers"] == [
        {"identifier": "5", "node": "aa" * 16, "finger": 0, "microseconds": 12}
    ]
    assert json.loads(body_of(Browser().ask("GET", "/lookup?key=a")))["route"] is None


def test_a_point_of_the_ring_is_looked_up_by_its_identifier() -> None:
    found = json.loads(body_of(Browser().ask("GET", "/lookup?identifier=26&bits=5")))
    assert (found["key"], found["token"]) == ("26", "5")


@pytest.mark.parametrize(
    ("query", "status", "reason"),
    [
        ("key=a&trace=1&bits=65", 400, "1 to 64"),
        ("key=a&trace=1&bits=x", 400, "1 to 64"),
        ("key=a&trace=1&bits=7", 400, "share an identifier"),
        ("key=lost&trace=1", 503, "ends there"),
    ],
)
def test_a_route_that_cannot_be_traced_says_why(query: str, status: int, reason: str) -> None:
    answer = Browser().ask("GET", f"/lookup?{query}")
    assert status_of(answer) == status
    assert reason in body_of(answer).decode()
