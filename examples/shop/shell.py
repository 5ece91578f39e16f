"""Moves parts out of the monolith, or back, while people go on buying.

For a part that moves, every write goes to both sides, the present one first. Then all that was
there before is copied, one thing at a time, until a whole pass finds both sides equal. From
then on the new side answers. The old one keeps its data.
"""

import asyncio
import os
import tomllib
from collections import defaultdict
from pathlib import Path

import httpx
from identity import ADMIN, token
from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.types import ASGIApp, Receive, Scope, Send
from store import Store

MONOLITH, SERVICE = "monolith", "service"
PARTS = ("catalog", "orders", "basket")
TRIES = 20
PAUSE_S = 0.1
LOOK_S = 0.3
COPIED_AT_ONCE = 16
FAILED = (500, 502, 503, 504)  # A part answers 500 while the ring fails it.
ASK_S = 2.0
LIST_S = 20.0  # For all things of a part, which grow in number.


class Shell:
    """Sends each request to where its part is.

    Args:
        inside: The monolith's own parts.
        plan: The file that says where parts are to be.
    """

    def __init__(self, inside: ASGIApp, plan: Path) -> None:
        self._inside = inside
        self._plan = plan
        self._store = Store("shop", ["places (part text PRIMARY KEY, place text)"])
        rows = self._store.run("SELECT part, place FROM places")
        self._at = dict.fromkeys(PARTS, MONOLITH) | {row.part: row.place for row in rows}
        self._moving: dict[str, str] = {}
        self._wrong = ""
        self._locks: defaultdict[tuple[str, str], asyncio.Lock] = defaultdict(asyncio.Lock)
        self._mover: asyncio.Task[None] | None = None
        self._monolith = httpx.AsyncClient(
            transport=httpx.ASGITransport(inside, raise_app_exceptions=False),
            base_url="http://monolith",
        )
        self._services = {
            part: httpx.AsyncClient(base_url=os.environ[f"{part.upper()}_URL"])
            for part in PARTS
            if f"{part.upper()}_URL" in os.environ
        }

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Answer a request."""
        if self._mover is None:
            self._mover = asyncio.create_task(self._move_parts())
        part = scope.get("path", "/").split("/")[1] if scope["type"] == "http" else ""
        if part == "places":
            told = {"at": self._at, "moving": self._moving, "wrong": self._wrong}
            await JSONResponse(told)(scope, receive, send)
        elif self._at.get(part, MONOLITH) == MONOLITH and part not in self._moving:
            await self._inside(scope, receive, send)
        else:
            request = Request(scope, receive)
            answer = await self._answer(part, request, await request.body())
            kind = answer.headers.get("content-type")
            response = Response(answer.content, answer.status_code, media_type=kind)
            await response(scope, receive, send)

    async def _answer(self, part: str, request: Request, body: bytes) -> httpx.Response:
        path = f"{request.url.path}?{request.url.query}"
        headers = {
            name: request.headers[name]
            for name in ("authorization", "content-type")
            if name in request.headers
        }
        if request.method == "GET":
            return await self._ask(part, self._at[part], "GET", path, headers)
        async with self._locks[request.headers.get("authorization", ""), request.url.path]:
            sides = [self._at[part], *([self._moving[part]] if part in self._moving else [])]
            for side in reversed(sides):  # Acknowledged means that both have it.
                answer = await self._ask(part, side, request.method, path, headers, body)
                if answer.is_error:
                    break
            return answer

    async def _ask(
        self,
        part: str,
        side: str,
        method: str,
        path: str,
        headers: dict[str, str],
        body: bytes = b"",
        within_s: float = ASK_S,
    ) -> httpx.Response:
        """Ask one side, again while it is away: every request of the shop may come twice."""
        client = self._monolith if side == MONOLITH else self._services[part]
        for _ in range(TRIES):
            try:
                answer = await client.request(
                    method, path, headers=headers, content=body, timeout=within_s
                )
            except httpx.TransportError:
                await asyncio.sleep(PAUSE_S)
                continue
            if answer.status_code not in FAILED:
                return answer
            await asyncio.sleep(PAUSE_S)
        return httpx.Response(503, json={"detail": f"{part} is away"})

    async def _move_parts(self) -> None:
        """Follow the plan, one part after the other."""
        while True:
            try:
                for part, place in self._read_plan().items():
                    if place != self._at[part]:
                        await self._move(part, place)
                self._wrong = ""
            except Exception as error:  # noqa: BLE001 - /places shows it; the next turn retries.
                self._wrong = str(error)
            await asyncio.sleep(LOOK_S)

    def _read_plan(self) -> dict[str, str]:
        wanted = tomllib.loads(self._plan.read_text("utf-8-sig"))
        for part, place in wanted.items():
            if part not in PARTS or place not in (MONOLITH, SERVICE):
                raise ValueError(
                    f"{part} = {place!r}: use {MONOLITH!r} or {SERVICE!r} for a part"
                )
            if place == SERVICE and part not in self._services:
                raise ValueError(f"no service {part!r} runs")
        return wanted

    async def _move(self, part: str, to: str) -> None:
        self._moving[part] = to
        while await self._copy(part, to):
            pass
        place = "INSERT INTO places (part, place) VALUES (?, ?)"
        await asyncio.to_thread(self._store.run, place, part, to)
        self._at[part] = to
        del self._moving[part]

    async def _copy(self, part: str, to: str) -> int:
        """Copy what differs; return how much that was, at least 1 if a side is away."""
        admin = {"authorization": f"Bearer {token(ADMIN)}"}
        old, new = [
            await self._ask(part, side, "GET", f"/{part}/all", admin, within_s=LIST_S)
            for side in (self._at[part], to)
        ]
        if old.is_error or new.is_error:
            return 1
        there = {(login, path): content for login, path, content in new.json()}
        missing = [
            (login, path)
            for login, path, content in old.json()
            if there.get((login, path)) != content
        ]
        for begin in range(0, len(missing), COPIED_AT_ONCE):
            some = missing[begin : begin + COPIED_AT_ONCE]
            await asyncio.gather(*(self._copy_one(part, to, *each) for each in some))
        return len(missing)

    async def _copy_one(self, part: str, to: str, login: str, path: str) -> None:
        headers = {"authorization": f"Bearer {token(login)}"}
        async with self._locks[headers["authorization"], path]:  # No write comes between.
            content = await self._ask(part, self._at[part], "GET", path, headers)
            if content.is_success:
                headers["content-type"] = "application/json"
                await self._ask(part, to, "PUT", path, headers, content.content)
