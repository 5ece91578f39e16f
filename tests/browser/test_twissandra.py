"""Twissandra's page in a browser: people write and follow while a node is dead."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from tests.browser.conftest import TIMEOUT_MS, example


@pytest.fixture
def site() -> Iterator[str]:
    with example("twissandra") as address:
        yield address


def enter(page: Page, name: str, how: str) -> None:
    page.get_by_label("Name").fill(name)
    page.get_by_label("Password").fill("secret")
    page.get_by_role("button", name=how, exact=True).click()
    expect(page.get_by_role("heading", level=2)).to_have_text(f"{name} and friends")


def say(page: Page, text: str) -> None:
    page.get_by_label("What are you doing?").fill(text)
    page.get_by_role("button", name="Tweet").click()
    expect(page.locator("#tweets")).to_contain_text(text)


def test_people_write_and_follow_while_a_node_is_dead(page: Page, site: str) -> None:
    expect.set_options(timeout=TIMEOUT_MS)
    page.goto(site)
    enter(page, "ana", "Register")
    say(page, "<b>good</b> morning")
    page.get_by_role("button", name="Kill node 1").click()
    expect(page.get_by_role("button", name="Start node 1")).to_be_visible()
    enter(page, "bia", "Register")
    expect(page.locator("#tweets li")).to_have_count(0)

    page.reload()
    page.get_by_label("Name").fill("bia")
    page.get_by_label("Password").fill("wrong")
    page.get_by_role("button", name="Log in").click()
    expect(page.get_by_role("alert")).to_have_text("Invalid username and/or password")
    expect(page.locator("#tweets li")).to_have_text("ana <b>good</b> morning")
    enter(page, "bia", "Log in")
    page.get_by_label("Whom?").fill("ana")
    page.get_by_role("button", name="Follow", exact=True).click()
    expect(page.get_by_role("button", name="Unfollow ana")).to_be_visible()
    enter(page, "ana", "Log in")
    say(page, "still here")
    enter(page, "bia", "Log in")
    expect(page.locator("#tweets li")).to_have_text("ana still here")
    page.get_by_role("button", name="Start node 1").click()
    expect(page.get_by_role("button", name="Kill node 1")).to_be_visible()
