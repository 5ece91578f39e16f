"""Under test: the console's documents and files, as the HTTP door serves them."""

import re

import pytest

from anel.doors.http.console.pages import STATIC, console_page, login_page
from tests.kit.logins import logins, role
from tests.unit.doors.http.node import Browser, FakeNode, body_of, status_of

FILES = sorted(path.name for path in STATIC.iterdir())


def test_without_javascript_the_page_lists_the_nodes() -> None:
    text = body_of(Browser().ask("GET", "/")).decode()
    assert "node bbbbbbbb at 127.0.0.1:7001 is dead" in text
    assert "5 mutations wait" in text


def test_names_stay_text() -> None:
    status = FakeNode().status()
    status.cluster_name = "<ring>\x1b[31m\u202e"
    text = console_page(status, "<b>ana").body.decode()
    assert r"&lt;ring&gt;\x1b[31m\u202e" in text
    assert "Log out &lt;b&gt;ana" in text
    assert "&lt;b&gt;" in login_page("<b>").body.decode()


def test_the_policy_allows_only_the_nodes_own_files() -> None:
    for response in (console_page(FakeNode().status(), ""), login_page()):
        policy = dict(response.headers)["Content-Security-Policy"]
        assert set(re.findall(r"'[^']*'", policy)) == {"'none'", "'self'", "'script'"}
        assert "default-src 'none'" in policy
        assert "trusted-types 'none'" in policy


@pytest.mark.parametrize("name", FILES)
def test_files_need_no_login_and_name_no_other_host(name: str) -> None:
    browser = Browser(known=logins(role("ana", "secret"), passwords="required"))
    body = body_of(browser.ask("GET", f"/console/{name}"))
    assert body == (STATIC / name).read_bytes()
    assert b"://" not in body.replace(b"http://www.w3.org/2000/svg", b"")


@pytest.mark.parametrize(
    "name", ["", "missing.js", "../pages.py", "%2e%2e/pages.py", "/etc/hosts"]
)
def test_no_other_file_is_served(name: str) -> None:
    assert status_of(Browser().ask("GET", f"/console/{name}")) == 404


KILL = b'{"do": "kill", "node": 1}'


def test_a_fault_is_passed_on() -> None:
    browser = Browser()
    assert body_of(browser.ask("POST", "/faults", KILL)) == b'{"node":1,"done":"kill"}'
    assert [(order.do, order.node) for order in browser.node.faults.orders] == [("kill", 1)]


@pytest.mark.parametrize(
    ("body", "headers", "status"),
    [
        (KILL, {"Origin": "http://elsewhere.example"}, 403),
        (KILL, {"Content_Type": "text/plain"}, 415),
        (b'{"do": "stop", "node": 1}', {}, 400),
        (b'{"do": "kill"}', {}, 400),
        (b'{"do": "slow", "node": 1, "delay_ms": 10001}', {}, 400),
    ],
)
def test_a_wrong_order_injects_no_fault(
    body: bytes, headers: dict[str, str], status: int
) -> None:
    browser = Browser()
    assert status_of(browser.ask("POST", "/faults", body, **headers)) == status
    assert browser.node.faults.orders == []
