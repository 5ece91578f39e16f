"""/data and /query: finds the view or the language that a door has registered, and runs it."""

from functools import partial
from typing import Any

import msgspec

from anel.doors.http.backend import InspectedHost
from anel.doors.kit.http import Request, Response
from anel.doors.kit.ring import Ring, call
from anel.doors.kit.views import Browse, Crumb, Query, Row, Sheet, crumbs_of
from anel.errors import InvalidRequest, UnknownTable
from anel.registry import DOORS, OBJECT_TRANSFER, load
from anel.security.roles import Principal


class QueryBody(msgspec.Struct, forbid_unknown_fields=True):
    """The body of POST /query."""

    language: str
    text: str
    cursor: str = ""


class Data:
    """The views and query languages of the doors that listen on this node."""

    def __init__(self, host: InspectedHost) -> None:
        self._host = host
        self._ring = Ring(host.backend)
        doors = [door for door in DOORS.values() if door.name in host.addresses]
        doors.sort(key=lambda door: door.name == "http")
        self._views = {
            name: (door, each) for door in doors for name, each in door.views.items()
        }
        self._languages = {
            name: (door, each) for door in doors for name, each in door.query_languages.items()
        }

    async def browse(self, who: Principal, request: Request) -> Sheet:
        path = request.query.get("path", [])
        crumbs = [Crumb("Data", [])]
        if not path:
            rows = [
                Row([view.label, view.summary], [name])
                for name, (_, view) in self._views.items()
            ]
            return Sheet(["View", "Shows"], rows, title="Data", crumbs=crumbs)
        name, *rest = path
        if name not in self._views:
            raise UnknownTable(f"there is no view {name[:40]!r}; use {', '.join(self._views)}")
        door, view = self._views[name]
        filter_, cursor = (request.query.get(each, [""])[-1] for each in ("filter", "cursor"))
        sheet: Sheet = await self._run(
            door.name, view.browse, Browse(self._ring, who, rest, filter_, cursor)
        )
        for row in sheet.rows:
            row.path = row.path and [name, *row.path]
        below = sheet.crumbs or crumbs_of(rest)
        for link in (*sheet.links, *below):
            link.path = [name, *link.path]
        crumbs += (Crumb(view.label, [name]), *below)
        sheet.title, sheet.path, sheet.crumbs = crumbs[-1].label, path, crumbs
        return sheet

    async def languages(self) -> dict[str, object]:
        languages = [
            {"name": name, "label": each.label, "example": each.example}
            for name, (_, each) in self._languages.items()
        ]
        return {"allows_writes": self._host.config.console.allow_writes, "languages": languages}

    async def query(self, who: Principal, request: Request) -> Sheet:
        try:
            body = msgspec.json.decode(request.body, type=QueryBody)
        except (msgspec.MsgspecError, UnicodeDecodeError) as error:
            raise InvalidRequest(f"invalid request body: {error}") from None
        if body.language not in self._languages:
            known = ", ".join(self._languages)
            raise InvalidRequest(f"unknown language {body.language[:40]!r}; use {known}")
        door, language = self._languages[body.language]
        allows_writes = self._host.config.console.allow_writes
        query = Query(who, body.text, body.cursor, allows_writes, request.client)
        sheet: Sheet = await self._run(door.name, language.run, query)
        return sheet

    async def transfer(self, who: Principal, request: Request) -> Response:
        if "aws" not in self._host.addresses:
            raise UnknownTable("this node serves no objects; set listen.aws")
        response: Response = await self._run("aws", OBJECT_TRANSFER, who, request)
        return response

    async def _run(self, door: str, place: str, *arguments: object) -> Any:
        shared = await call(partial(self._host.reach_door, door, place.partition(":")[0]))
        return await load(place)(shared, *arguments)
