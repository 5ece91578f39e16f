"""/data and /query: finds the view, action or language that a door has registered, and runs it."""

from functools import partial
from typing import Annotated, Any

import msgspec

from anel.data.schema.schema import REDIS
from anel.doors.http.backend import InspectedHost
from anel.doors.http.inspection.request_ids import RequestIds
from anel.doors.kit.console.actions import Done, Submission
from anel.doors.kit.http import Request, Response
from anel.doors.kit.ring import Ring, call
from anel.doors.kit.views import (
    Browse,
    Crumb,
    Original,
    Query,
    Row,
    Sheet,
    as_file,
    crumbs_of,
    digest_of,
    read_only,
)
from anel.errors import InvalidRequest, UnknownTable
from anel.registry import DOORS, OBJECT_TRANSFER, SUPERUSERS, View, load
from anel.security.permissions import Kind, Permission, table_path
from anel.security.roles import ANYONE, Principal


class ActionBody(msgspec.Struct, forbid_unknown_fields=True):
    """The body of POST /data. Requests with the same `id` run only once."""

    view: str
    action: str
    values: dict[str, str] = {}
    id: Annotated[str, msgspec.Meta(max_length=64)] = ""


class QueryBody(msgspec.Struct, forbid_unknown_fields=True):
    """The body of POST /query."""

    language: str
    text: str
    cursor: str = ""
    download: str = ""


class Data:
    """The views and query languages of the doors that listen on this node."""

    def __init__(self, host: InspectedHost, request_ids: RequestIds) -> None:
        self._host = host
        self._ring = Ring(host.backend)
        self._request_ids = request_ids
        doors = [door for door in DOORS.values() if door.name in host.addresses]
        doors.sort(key=lambda door: door.name == "http")
        self._views = {
            name: (door, each) for door in doors for name, each in door.views.items()
        }
        self._languages = {
            name: (door, each) for door in doors for name, each in door.query_languages.items()
        }

    async def browse(self, who: Principal, request: Request) -> Response:
        path = request.query.get("path", [])
        crumbs = [Crumb("Data", [])]
        if not path:
            rows = [
                Row([view.label, view.summary], [name])
                for name, (_, view) in self._views.items()
                if self._is_offered(view, who)
            ]
            return _response(Sheet(["View", "Shows"], rows, title="Data", crumbs=crumbs))
        name, *rest = path
        if name not in self._views:
            raise UnknownTable(f"there is no view {name[:40]!r}; use {', '.join(self._views)}")
        door, view = self._views[name]
        filter_, cursor, after, download = (
            request.query.get(each, [""])[-1]
            for each in ("filter", "cursor", "after", "download")
        )
        sheet: Sheet = await self._run(
            door.name, view.browse, Browse(self._ring, who, rest, filter_, cursor, after)
        )
        for row in sheet.rows:
            row.path = row.path and [name, *row.path]
        below = sheet.crumbs or crumbs_of(rest)
        for link in (*sheet.links, *below):
            link.path = [name, *link.path]
        crumbs += (Crumb(view.label, [name]), *below)
        sheet.title, sheet.path, sheet.crumbs = crumbs[-1].label, path, crumbs
        sheet.actions = [each for each in sheet.actions if each.is_offered_to(who)]
        sheet.allows_writes = self._host.config.console.allow_writes
        # Only the last page can tell that there is nothing.
        if sheet.cursor and not sheet.rows:
            sheet.searched = sheet.searched or 0.0
        sheet.is_partial |= bool(sheet.cursor) and sheet.searched is not None
        return _response(sheet, download)

    def _is_offered(self, view: View, who: Principal) -> bool:
        if not view.reads or who is ANYONE or who.is_superuser:
            return True
        if view.reads in Kind:
            return who.may_on_some(Permission.SELECT, Kind(view.reads))
        keyspace, _, table = view.reads.partition(".")
        roles = self._host.backend.logins.roles.of(who.name)
        if keyspace == REDIS and any(
            role.redis for role in roles
        ):  # Rules stand in for grants.
            return True
        return view.reads != SUPERUSERS and who.may(
            Permission.SELECT, table_path(keyspace, table)
        )

    async def act(self, who: Principal, request: Request) -> Done:
        if not self._host.config.console.allow_writes:
            raise read_only()
        body = _decoded(request.body, ActionBody)
        door, view = self._views.get(body.view, (None, None))
        if not (door and view and view.actions):
            raise UnknownTable(f"there is no view {body.view[:40]!r} that has actions")
        shared, actions = await self._reach(door.name, view.actions)
        if body.action not in actions:
            raise InvalidRequest(
                f"unknown action {body.action[:40]!r}; use {', '.join(actions)}"
            )
        await self._request_ids.claim(body.id)
        done: Done = await actions[body.action](
            shared, Submission(who, body.values, request.client, request.scheme)
        )
        done.path = done.path and [body.view, *done.path]
        return done

    async def languages(self) -> dict[str, object]:
        languages = [
            {"name": name, "label": each.label, "example": each.example}
            for name, (_, each) in self._languages.items()
        ]
        return {"allows_writes": self._host.config.console.allow_writes, "languages": languages}

    async def query(self, who: Principal, request: Request) -> Response:
        body = _decoded(request.body, QueryBody)
        if body.language not in self._languages:
            known = ", ".join(self._languages)
            raise InvalidRequest(f"unknown language {body.language[:40]!r}; use {known}")
        door, language = self._languages[body.language]
        allows_writes = self._host.config.console.allow_writes
        if allows_writes:
            await self._request_ids.claim(request.headers.get("anel-request-id", ""))
        query = Query(
            who, body.text, body.cursor, allows_writes, request.client, bool(body.download)
        )
        return _response(await self._run(door.name, language.run, query), body.download)

    async def transfer(self, who: Principal, request: Request) -> Response:
        if "aws" not in self._host.addresses:
            raise UnknownTable("this node serves no objects; set listen.aws")
        response: Response = await self._run("aws", OBJECT_TRANSFER, who, request)
        return response

    async def _run(self, door: str, place: str, *arguments: object) -> Any:
        shared, flow = await self._reach(door, place)
        return await flow(shared, *arguments)

    async def _reach(self, door: str, place: str) -> tuple[Any, Any]:
        """Return a door's shared state, and what is at MODULE:NAME."""
        shared = await call(partial(self._host.reach_door, door, place.partition(":")[0]))
        return shared, load(place)


def _decoded[T](body: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(body, type=kind)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise InvalidRequest(f"invalid request body: {error}") from None


def _response(sheet: Sheet, download: str = "") -> Response:
    """Answer with a sheet, or with its value whose digest is `download`."""
    originals: dict[str, bytes] = {}

    def describe(original: Original) -> dict[str, object]:
        digest = digest_of(original.data)
        originals[digest] = original.data
        return {"digest": digest, "is_cut": original.is_cut}

    body = msgspec.json.encode(sheet, enc_hook=describe)
    if download and download not in originals:
        raise UnknownTable("this value has changed since it was shown; refresh the page")
    return as_file(Response(originals[download]), "value") if download else Response(body)
