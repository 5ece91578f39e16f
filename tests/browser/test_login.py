"""The console of a ring that asks for passwords: logins, and what a role gets to see."""

import re
from collections.abc import Iterator

import pytest
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import Session
from msgspec.structs import replace
from playwright.sync_api import Page, expect

from anel import testing
from anel.doors.http.endpoints import GETS
from anel.doors.http.inspection.routes import ROUTES
from anel.security.permissions import Kind
from anel.testing.local_ring import LocalRing
from tests.browser.audit import audit
from tests.browser.conftest import TIMEOUT_MS
from tests.process.kit.cql_client import long_timeout_cluster
from tests.process.kit.waiting import wait_until


@pytest.fixture(scope="module")
def ring() -> Iterator[LocalRing]:
    expect.set_options(timeout=TIMEOUT_MS)
    with testing.cluster(1, store="memory", roles={"ana": "secret"}) as ring:
        yield ring


@pytest.fixture
def home(ring: LocalRing) -> str:
    return "http://{}:{}/".format(*ring.nodes[0].address("http"))


@pytest.fixture
def superuser(ring: LocalRing) -> Iterator[Session]:
    host, port = ring.nodes[0].address("cql")
    login = PlainTextAuthProvider("ana", "secret")
    with long_timeout_cluster(
        [host], port, auth_provider=login, protocol_version=4, connect_timeout=60
    ) as cluster:
        yield cluster.connect()


def log_in(page: Page, role: str, password: str) -> None:
    page.get_by_label("Role").fill(role)
    page.get_by_label("Password").fill(password)
    page.get_by_role("button", name="Log in").click()


def test_a_person_logs_in_and_out(page: Page, home: str) -> None:
    page.goto(home)
    log_in(page, "ana", "wrong")
    expect(page.get_by_role("alert")).to_have_text("Wrong name or password.")
    audit(page)
    log_in(page, "ana", "secret")
    expect(page.locator("#health")).to_contain_text("1 of 1 up")
    expect(page.get_by_role("link", name="Faults")).to_have_count(0)
    audit(page, with_axe=False)
    (cookie,) = page.context.cookies()
    assert cookie["httpOnly"]
    assert cookie["sameSite"] == "Strict"

    page.get_by_role("button", name="Log out ana").click()
    expect(page.get_by_role("heading", name="Log in")).to_be_visible()
    assert page.context.cookies() == []
    page.goto(home)
    expect(page.get_by_role("heading", name="Log in")).to_be_visible()


def test_a_role_sees_only_what_it_may_read(page: Page, home: str, superuser: Session) -> None:
    for statement in (
        "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TABLE k.menu (id text PRIMARY KEY)",
        "CREATE TABLE k.salaries (id text PRIMARY KEY)",
        "CREATE ROLE bia WITH PASSWORD = 'other' AND LOGIN = true",
        "GRANT SELECT ON k.menu TO bia",
    ):
        superuser.execute(statement, timeout=60)
    page.goto(home)
    log_in(page, "bia", "other")
    main = page.get_by_role("main")

    def is_sampled() -> bool:
        superuser.execute("INSERT INTO k.salaries (id) VALUES ('hidden')", timeout=60)
        superuser.execute("INSERT INTO k.menu (id) VALUES ('soup')", timeout=60)
        page.wait_for_timeout(300)
        return main.get_by_text("soup").count() > 1

    page.get_by_role("link", name="Requests").click()
    wait_until(is_sampled)
    expect(main).not_to_contain_text("salaries")

    page.goto(f"{home}#/data?path=cql")
    expect(main.get_by_role("link", name="k.menu")).to_be_visible()
    expect(main).not_to_contain_text("salaries")
    for address in ("data?path=cql&path=k.salaries", "ring?table=k.salaries&key=hidden"):
        page.goto(f"{home}#/{address}")
        expect(main).to_contain_text("no SELECT permission")
        expect(main.get_by_role("cell")).to_have_count(0)

    page.context.clear_cookies()  # As when the session ends.
    expect(page.get_by_role("heading", name="Log in")).to_be_visible()


def test_a_role_with_one_bucket_learns_no_other_names(
    page: Page, ring: LocalRing, home: str, superuser: Session
) -> None:
    def add_role() -> None:
        roles = ring.nodes[0].server.node.roles
        role = replace(roles.get("ana"), name="eva", is_superuser=False, permissions={})
        roles.take({"eva": role.granted(Kind.S3_BUCKET.path("photos"), "SELECT")})

    replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}"
    superuser.execute(f"CREATE KEYSPACE payroll WITH replication = {replication}", timeout=60)
    superuser.execute("CREATE TABLE payroll.wages (id int PRIMARY KEY)", timeout=60)
    ring.call(add_role)
    page.goto(home)
    log_in(page, "eva", "secret")
    expect(page.locator("#health")).to_contain_text("1 of 1 up")
    for path in (*GETS, *ROUTES, "/data?path=cql", "/data?path=dynamodb"):
        assert not re.search("payroll|wages", page.request.get(home + path[1:]).text()), path
    for route in ("lookup", "why"):
        answers = (
            page.request.get(f"{home}{route}?key=1&table=payroll.{it}")
            for it in ("wages", "none")
        )
        assert [each.status for each in answers] == [403, 403]
    page.get_by_role("link", name="Ring", exact=True).click()
    expect(page.get_by_role("combobox")).to_contain_text("Redis")
    expect(page.get_by_role("combobox")).not_to_contain_text(".")

    page.get_by_role("link", name="Data", exact=True).click()
    tiles = page.locator(".tiles b")
    expect(tiles).to_have_text(["CQL tables", "DynamoDB tables", "S3 buckets", "Roles"])
    for tile in page.request.get(f"{home}data").json()["rows"]:
        assert page.request.get(f"{home}data", params={"path": tile["path"][0]}).ok
