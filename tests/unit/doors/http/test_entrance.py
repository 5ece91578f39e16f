"""Under test: who asks over HTTP, by password, pass or cookie, and what each may do."""

import re
from base64 import b64encode
from urllib.parse import urlencode

import pytest

from anel.config import Passwords
from anel.doors.http.endpoints import GETS, HEALTH, POSTS
from anel.security.passes import LIFETIME_S
from anel.security.role import Role
from tests.kit.logins import logins, role
from tests.unit.doors.http.node import Browser, body_of, status_of

FORM = "application/x-www-form-urlencoded"


def basic(name: str, password: str) -> dict[str, str]:
    """Make the header of Basic authentication."""
    return {"Authorization": "Basic " + b64encode(f"{name}:{password}".encode()).decode()}


def open_browser(passwords: Passwords = "required") -> Browser:
    """Open a connection to a node with some roles."""
    roles = (
        role("ana", "secret"),
        role("root", "master", is_superuser=True),
        role("maker", "m", permissions={"data": ("CREATE",), "data/shop": ("DROP",)}),
        Role("group", passwords=role("", "g").passwords),
    )
    return Browser(known=logins(*roles, passwords=passwords))


def log_in(browser: Browser, name: str, password: str, **headers: str) -> bytes:
    """Send the login page's form."""
    form = urlencode({"user": name, "password": password}).encode()
    return browser.ask("POST", "/login", form, **{"Content-Type": FORM, **headers})


def cookie_of(response: bytes) -> str:
    """Return a response's cookie, as a browser sends it back."""
    found = re.search(rb"Set-Cookie: ([^;]+);", response)
    assert found is not None
    return found[1].decode()


@pytest.mark.parametrize("path", [path for path in GETS if path not in HEALTH])
def test_without_a_login_nothing_is_told(path: str) -> None:
    answer = open_browser().ask("GET", path)
    assert status_of(answer) == 401
    assert b"aaaaaa" not in answer  # No node.
    assert b"WWW-Authenticate: " in answer
    if path != "/":
        assert body_of(answer).startswith(b'{"code":"Q11",')


@pytest.mark.parametrize("path", [*POSTS, "/kv/a/b"])
def test_without_a_login_nothing_is_done(path: str) -> None:
    browser = open_browser()
    method = "PUT" if path.startswith("/kv") else "POST"
    assert status_of(browser.ask(method, path, b"{}")) == 401
    assert status_of(browser.ask(method, path, b"{}", **basic("ana", "wrong"))) == 401
    assert status_of(browser.ask(method, path, b"{}", **basic("group", "g"))) == 401


@pytest.mark.parametrize("path", [path for path in POSTS if path != "/keyspaces"])
def test_an_operators_requests_need_a_superuser(path: str) -> None:
    browser = open_browser()
    answer = browser.ask("POST", path, b"{}", **basic("ana", "secret"))
    assert status_of(answer) == 403
    assert body_of(answer).startswith(b'{"code":"Q10",')
    status = 200 if path == "/reclaim" else 400  # The others need a body.
    assert status_of(browser.ask("POST", path, b"{}", **basic("root", "master"))) == status


def test_roles_need_a_login_even_where_other_requests_need_none() -> None:
    answer = Browser().ask("POST", "/roles", b'{"do": "list"}')
    assert status_of(answer) == 403
    assert b"superuser's login" in answer


def test_whoever_has_logged_in_may_look_at_the_ring() -> None:
    browser = open_browser()
    for path in ("/", "/status", "/metrics", "/keyspaces"):
        assert status_of(browser.ask("GET", path, **basic("ana", "secret"))) == 200


def test_keyspaces_are_changed_by_whom_cql_lets() -> None:
    browser = open_browser()
    make = b'{"do": "create", "name": "shop", "replication": 1}'
    assert status_of(browser.ask("POST", "/keyspaces", make, **basic("ana", "secret"))) == 403
    for change in (make, b'{"do": "drop", "name": "shop"}'):
        assert browser.ask("POST", "/keyspaces", change, **basic("maker", "m")) == b""
        browser.node.waiting.pop()(None)
        assert status_of(browser.send(b"")) == 200
    other = b'{"do": "drop", "name": "other"}'
    answers = browser.ask("POST", "/keyspaces", other, **basic("maker", "m"))
    assert answers.endswith(b'"maker has no DROP permission on <keyspace other>","next":""}')


def test_a_value_of_a_bucket_needs_its_right() -> None:
    browser = open_browser()
    for method in ("GET", "PUT", "DELETE"):
        answer = browser.ask(method, "/kv/carts/ana", b"x", **basic("ana", "secret"))
        assert status_of(answer) == 403


@pytest.mark.parametrize("path", HEALTH)
def test_a_health_check_needs_no_login_and_tells_no_reason(path: str) -> None:
    browser = open_browser()
    assert status_of(browser.ask("GET", path)) == 200
    browser.node.is_ready = False
    browser.node.waits_for = "node bbbb is away"
    answer = browser.ask("GET", path)
    assert b"bbbb" not in answer
    assert b"starting" not in answer


def test_a_person_logs_in_on_the_page_and_out_again() -> None:
    browser = open_browser()
    assert b'action="/login"' in browser.ask("GET", "/")
    answer = log_in(browser, "ana", "secret", Origin="http://localhost:8500")
    assert status_of(answer) == 303
    assert b"; Path=/; Max-Age=43200; HttpOnly; SameSite=Strict\r\n" in answer
    cookie = cookie_of(answer)
    assert b"Log out ana" in browser.ask("GET", "/", Cookie=f"other=1; {cookie}")
    answer = browser.ask("POST", "/logout", Cookie=cookie)
    assert status_of(answer) == 303
    assert b"Max-Age=0;" in answer
    assert status_of(browser.ask("GET", "/status", Cookie=cookie)) == 401


@pytest.mark.parametrize(
    "other", ['g_state={"i_l":0}', "name=Ana Maria", "version=2", "nameless", 'a="', "a=1,2"]
)
def test_cookies_of_other_sites_on_the_same_host_do_not_hide_the_login(other: str) -> None:
    browser = open_browser()
    cookie = cookie_of(log_in(browser, "ana", "secret"))
    for header in (f"{other}; {cookie}", f"{cookie}; {other}", f"{other}\r\nCookie: {cookie}"):
        assert status_of(browser.ask("GET", "/status", Cookie=header)) == 200


def test_under_tls_the_cookie_never_leaves_without() -> None:
    browser = open_browser()
    browser.is_secure = True
    assert b"; SameSite=Strict; Secure\r\n" in log_in(browser, "ana", "secret")


def test_a_wrong_password_on_the_page_is_told_there() -> None:
    answer = log_in(open_browser(), "<ana>", "wrong")
    assert status_of(answer) == 401
    assert b"Wrong name or password." in answer
    assert b"Set-Cookie" not in answer


def test_another_site_can_neither_log_in_nor_out() -> None:
    browser = open_browser()
    assert status_of(log_in(browser, "ana", "secret", Origin="http://evil.example")) == 403
    cookie = cookie_of(log_in(browser, "ana", "secret"))
    answer = browser.ask("POST", "/logout", Cookie=cookie, Sec_Fetch_Site="cross-site")
    assert status_of(answer) == 403
    assert status_of(browser.ask("GET", "/status", Cookie=cookie)) == 200


def test_a_login_ends_with_its_time_and_with_its_password() -> None:
    browser = open_browser()
    cookie = cookie_of(log_in(browser, "ana", "secret"))
    browser.now_ns = LIFETIME_S * 1_000_000_000
    assert status_of(browser.ask("GET", "/status", Cookie=cookie)) == 401
    cookie = cookie_of(log_in(browser, "ana", "secret"))
    browser.logins.roles.take({"ana": role("ana", "another")})
    assert status_of(browser.ask("GET", "/status", Cookie=cookie)) == 401


def test_scripts_of_the_page_are_not_asked_by_a_window_of_the_browser() -> None:
    browser = open_browser()
    assert b'WWW-Authenticate: Basic realm="Anel"' in browser.ask("GET", "/status")
    answer = browser.ask("GET", "/status", Sec_Fetch_Site="same-origin")
    assert b"WWW-Authenticate: Cookie " in answer


def test_a_password_that_nobody_asked_for_is_checked_where_it_may_matter() -> None:
    wrong = basic("ana", "wrong")
    assert status_of(open_browser("off").ask("GET", "/status", **wrong)) == 200
    assert status_of(open_browser("optional").ask("GET", "/status")) == 200
    assert status_of(open_browser("optional").ask("GET", "/status", **wrong)) == 401


@pytest.mark.parametrize(
    "header",
    ["Basic", "Basic ???", "Basic YW5h", "Basic /////w==", "Digest x"],
)
def test_a_header_that_cannot_be_used_lets_nobody_in(header: str) -> None:
    assert status_of(open_browser().ask("GET", "/status", Authorization=header)) == 401


@pytest.mark.parametrize("form", [b"", b"user=ana", b"\xff", b"&".join([b"a=1"] * 40)])
def test_a_form_that_lacks_something_is_refused(form: bytes) -> None:
    assert (
        status_of(open_browser().ask("POST", "/login", form, **{"Content-Type": FORM})) == 400
    )
