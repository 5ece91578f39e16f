"""Customers who buy all the time, and whether each order is there once.

    python buy.py load     until SIGTERM
    python buy.py check    exit code 1 if an acknowledged order is lost, or any is there twice

They ask again until they are answered, with the same number: so no order should be doubled.
"""

import asyncio
import os
import sys
import uuid
from collections import Counter
from pathlib import Path

import httpx
from identity import token

CUSTOMERS = [f"customer-{number}" for number in range(6)]
TIMEOUT_S = 1.5
PACE_S = 0.2


async def load(url: str, folder: Path) -> None:
    """Buy until cancelled; remember what was acknowledged."""
    async with httpx.AsyncClient(base_url=url, timeout=TIMEOUT_S) as shop:
        with (folder / "acknowledged").open("a", buffering=1) as acknowledged:

            async def buy(login: str) -> None:
                while True:
                    number = uuid.uuid4().hex
                    while not await _is_ordered(shop, login, number):
                        await asyncio.sleep(PACE_S)
                    print(number, file=acknowledged)
                    await asyncio.sleep(PACE_S)

            await asyncio.gather(*map(buy, CUSTOMERS))


async def _is_ordered(shop: httpx.AsyncClient, login: str, number: str) -> bool:
    """Order a pen, with the order's number engraved."""
    try:
        answer = await shop.put(
            f"/orders/{number}", json=["pen", number], headers=_signed(login)
        )
    except httpx.TransportError:
        return False
    return answer.is_success


def check(url: str, folder: Path) -> list[str]:
    """Return what is wrong with the orders."""
    acknowledged = (folder / "acknowledged").read_text().split()
    found: Counter[str] = Counter()
    with httpx.Client(base_url=url, timeout=30) as shop:
        for login in CUSTOMERS:
            orders = shop.get("/orders", headers=_signed(login)).raise_for_status().json()
            found.update(engraved for _, engraved in orders.values())
    lost = [number for number in acknowledged if number not in found]
    doubled = [number for number, count in found.items() if count > 1]
    return [
        f"{len(wrong)} of {len(acknowledged)} orders {what}, first {wrong[0]}"
        for what, wrong in (("lost", lost), ("doubled", doubled))
        if wrong
    ]


def _signed(login: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {token(login)}"}


if __name__ == "__main__":
    place = os.environ["ORDERS_URL"], Path(os.environ["DATA"])
    if sys.argv[1] == "load":
        print("customers come")
        asyncio.run(load(*place))
    sys.exit("\n".join(check(*place)) or None)
