"""What there is to buy, and how often each product was sold."""

import os
import threading
from collections import Counter
from typing import Any

from events import follow
from fastapi import APIRouter, Depends, HTTPException
from identity import ADMIN, is_admin
from pydantic import BaseModel
from store import Store

VERSION = os.environ.get("VERSION", "v1")
PRODUCTS = {"book": 30, "ink": 5, "lamp": 40, "pen": 2}


class Product(BaseModel):
    """What a product costs."""

    price: int


class Sales:
    """Counts what was sold, from the events of the orders.

    Each copy of the catalog replays the whole topic. An event may come twice, so each
    order counts once, by its number.
    """

    def __init__(self) -> None:
        self._orders: dict[str, list[str]] = {}
        threading.Thread(target=self._follow, daemon=True).start()

    def sold(self) -> Counter[str]:
        """Return how often each product was ordered."""
        return Counter(item for items in list(self._orders.values()) for item in items)

    def _follow(self) -> None:
        for number, items in follow():
            self._orders[number] = items


def part(keyspace: str) -> APIRouter:
    """Return the routes of this part."""
    store = Store(
        keyspace, ["products (shop text, id text, price int, PRIMARY KEY (shop, id))"]
    )
    put = "INSERT INTO products (shop, id, price) VALUES ('shop', ?, ?)"
    if not store.run("SELECT id FROM products WHERE shop = 'shop'"):
        for name, price in PRODUCTS.items():
            store.run(put, name, price)
    sales = Sales()
    routes = APIRouter(prefix="/catalog")

    @routes.get("")
    def products() -> dict[str, Any]:
        """List all products."""
        sold = sales.sold()
        rows = store.run("SELECT id, price FROM products WHERE shop = 'shop'")
        return {
            "version": VERSION,
            "products": [
                {"id": row.id, "price": row.price, "sold": sold[row.id]} for row in rows
            ],
        }

    @routes.get("/all", dependencies=[Depends(is_admin)])
    def everything() -> list[tuple[str, str, Any]]:
        """List what a move must copy: who may read it, its path and its content."""
        rows = store.run("SELECT id, price FROM products WHERE shop = 'shop'")
        return [(ADMIN, f"/catalog/{row.id}", {"price": row.price}) for row in rows]

    @routes.get("/{product}")
    def one(product: str) -> Product:
        """Return a product."""
        rows = store.run("SELECT price FROM products WHERE shop = 'shop' AND id = ?", product)
        if not rows:
            raise HTTPException(404, f"no product {product!r}")
        return Product(price=rows[0].price)

    @routes.put("/{product}", dependencies=[Depends(is_admin)])
    def change(product: str, new: Product) -> None:
        """Change a product."""
        store.run(put, product, new.price)

    return routes
