"""The cart's page in a browser: two devices diverge, are united, and a wrong order is refunded."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.browser.conftest import TIMEOUT_MS, example


@pytest.fixture
def shop() -> Iterator[str]:
    with example("cart") as address:
        yield address


def device(page: Page, name: str) -> Locator:
    return page.locator("section", has=page.get_by_role("heading", name=name, exact=True))


def press(where: Locator | Page, name: str) -> None:
    where.get_by_role("button", name=name, exact=True).click()


def test_a_cart_diverges_is_united_and_a_wrong_order_is_refunded(page: Page, shop: str) -> None:
    expect.set_options(timeout=TIMEOUT_MS)
    page.goto(shop)
    phone, laptop = device(page, "Phone"), device(page, "Laptop")
    carts = [each.locator(".items li") for each in (phone, laptop)]

    press(phone, "Add book")
    expect(carts[0]).to_have_count(1)
    press(phone, "Add pen")
    for cart in carts:
        expect(cart).to_have_text(["book Remove book", "pen Remove pen"])

    press(page, "Cut the link")
    expect(page.get_by_role("status")).to_have_text("The servers cannot hear each other.")
    press(phone, "Remove pen")
    press(laptop, "Add ink")
    expect(carts[0]).to_have_text(["book Remove book"])
    expect(carts[1]).to_have_text(["book Remove book", "ink Remove ink", "pen Remove pen"])

    press(page, "Mend the link")
    for cart in carts:
        expect(cart).to_have_text(["book Remove book", "ink Remove ink", "pen Remove pen"])
    expect(page.locator("#united")).to_contain_text("Only one of them had: ink, pen.")
    expect(page.locator("#united")).to_contain_text("If you had removed something, it is back")

    press(page, "Cut the link")
    expect(page.get_by_role("status")).to_have_text("The servers cannot hear each other.")
    for each, cart in zip((phone, laptop), carts, strict=True):
        press(each, "Add lamp")  # There is one.
        expect(cart).to_have_count(4)
        press(each, "Order")
        expect(cart).to_have_count(0)
        expect(each.locator(".orders")).to_contain_text("lamp: accepted")
    press(page, "Mend the link")
    for each in (phone, laptop):
        lamps = each.locator(".orders li", has_text="lamp")
        expect(lamps).to_have_text(["lamp: accepted", "lamp: refunded"])
        expect(each.locator(".refund")).to_be_visible()
