"""What was bought. The client chooses an order's number, so that it may ask again safely."""

import json
import os
import uuid
from typing import Annotated

from events import Publisher
from fastapi import APIRouter, Depends, HTTPException
from identity import is_admin, signed_in
from store import Store

FORGETS_NUMBERS = "FORGETS_NUMBERS" in os.environ  # A planted bug, for the monkeys to find.


def part(keyspace: str) -> APIRouter:
    """Return the routes of this part."""
    store = Store(
        keyspace, ["orders (login text, id text, items text, PRIMARY KEY (login, id))"]
    )
    events = Publisher()
    routes = APIRouter(prefix="/orders")

    @routes.get("/all", dependencies=[Depends(is_admin)])
    def everything() -> list[tuple[str, str, list[str]]]:
        """List what a move must copy: who may read it, its path and its content."""
        rows = store.run("SELECT login, id, items FROM orders")
        return [(row.login, f"/orders/{row.id}", json.loads(row.items)) for row in rows]

    @routes.get("")
    def every(login: Annotated[str, Depends(signed_in)]) -> dict[str, list[str]]:
        """List somebody's orders."""
        rows = store.run("SELECT id, items FROM orders WHERE login = ?", login)
        return {row.id: json.loads(row.items) for row in rows}

    @routes.get("/{number}")
    def one(number: str, login: Annotated[str, Depends(signed_in)]) -> list[str]:
        """Return one order."""
        rows = store.run("SELECT items FROM orders WHERE login = ? AND id = ?", login, number)
        if not rows:
            raise HTTPException(404, f"no order {number!r}")
        return json.loads(rows[0].items)

    @routes.put("/{number}")
    def order(number: str, items: list[str], login: Annotated[str, Depends(signed_in)]) -> None:
        """Order something, and tell the other parts."""
        number = uuid.uuid4().hex if FORGETS_NUMBERS else number
        insert = "INSERT INTO orders (login, id, items) VALUES (?, ?, ?)"
        store.run(insert, login, number, json.dumps(items))
        # If this fails, the client gets no answer and asks again, so the event is not lost.
        events.publish(number, items)

    return routes
