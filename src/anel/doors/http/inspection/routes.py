"""Answers the console's routes, each under the rights of whoever asks (docs/reference/http.md)."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Protocol

import msgspec

from anel.coordinator.fault import fault
from anel.doors.http.backend import AdminBackend
from anel.doors.http.failure import failure
from anel.doors.http.inspection.diagram import diagram
from anel.doors.kit.door import Host
from anel.doors.kit.http import Request, Respond, Response
from anel.doors.kit.ring import call
from anel.doors.kit.series import WINDOWS
from anel.errors import InvalidRequest, NotReady, UnknownTable
from anel.flow import Flow
from anel.security.roles import Principal

ROUTES = {
    "/stats": "request rates and latencies of the ring",
    "/requests": "sampled and slow requests, with their steps",
}


class InspectedHost(Host, Protocol):
    @property
    def admin(self) -> AdminBackend:
        """Reports on the node and its ring."""


class Inspection:
    """Serves `ROUTES` on one node."""

    def __init__(self, host: InspectedHost) -> None:
        self._host = host
        self._handlers: dict[
            tuple[str, str], Callable[[Principal, Request], Awaitable[object]]
        ] = {
            ("GET", "/stats"): self._stats,
            ("GET", "/requests"): self._requests,
        }

    def answer(self, who: Principal, request: Request, respond: Respond) -> None:
        handler = self._handlers.get((request.method.replace("HEAD", "GET"), request.path))
        if handler is None:
            allowed = ", ".join(
                method for method, path in self._handlers if path == request.path
            )
            error = InvalidRequest(
                f"{request.method} is not allowed on {request.path}; use {allowed}"
            )
            respond(failure(error, 405)._replace(headers=(("Allow", allowed),)))
        elif not self._host.admin.is_ready:
            respond(failure(NotReady("the node is starting or stopping; retry in a second")))
        else:
            Flow(self._host.backend, partial(_respond, partial(handler, who, request), respond))

    async def _stats(self, _: Principal, request: Request) -> object:
        return await call(
            partial(self._host.activity.stats, _choice(request, "window", *WINDOWS))
        )

    async def _requests(self, who: Principal, request: Request) -> object:
        activity = self._host.activity
        if "id" not in request.query:
            by_duration = _choice(request, "kind", "recent", "slowest") == "slowest"
            listed = await call(partial(activity.requests, who, by_duration=by_duration))
            return {"requests": listed}
        report = await call(partial(activity.trace, who, request.query["id"][-1]))
        if report is None:
            raise UnknownTable("this request is not kept any more; pick one from /requests")
        names = {
            node.id: f"node {node.id[:8] if node.number is msgspec.UNSET else node.number}"
            for node in self._host.admin.status().nodes
        }
        return diagram(report, names)


async def _respond(handler: Callable[[], Awaitable[object]], respond: Respond) -> None:
    try:
        result = await handler()
        response = (
            result if isinstance(result, Response) else Response(msgspec.json.encode(result))
        )
    except Exception as error:  # noqa: BLE001 - It fails this request, nothing else.
        response = failure(fault(error))
    respond(response)


def _choice(request: Request, name: str, *choices: str) -> str:
    """Return a parameter that has one of some values; the first is the default."""
    value = request.query.get(name, choices[:1])[-1]
    if value not in choices:
        raise InvalidRequest(f"invalid {name} {value[:40]!r}; use {' or '.join(choices)}")
    return value
