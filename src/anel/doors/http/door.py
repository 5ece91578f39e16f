"""The HTTP door: authenticates and authorises requests, and passes them to `endpoints`."""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from urllib.parse import unquote

from anel.doors.http.backend import AdminBackend
from anel.doors.http.buckets import endpoint as buckets
from anel.doors.http.endpoints import HEALTH, Endpoints
from anel.doors.http.entrance import LOGIN, LOGOUT, Entrance
from anel.doors.http.failure import failure
from anel.doors.http.files import endpoint as files
from anel.doors.http.files.tracker import SCRAPE
from anel.doors.http.inspection.routes import OBJECT, ROUTES, Inspection
from anel.doors.http.machine import Machine
from anel.doors.http.rights import is_for_data, refusal_of, table_of
from anel.doors.kit.http import REASONS, Request, Respond, Response
from anel.doors.kit.http_session import HttpDoor, HttpRefusal
from anel.doors.kit.meter import Meter
from anel.doors.kit.origin import Gate
from anel.errors import InvalidRequest, LoginFailed, NotReady, RemoteProtocolError
from anel.files.torrent import ANNOUNCE
from anel.limits import (
    BUCKET_VALUE_BYTES_MAX,
    HTTP_BODY_BYTES_MAX,
    HTTP_RESTORE_BYTES_MAX,
    HTTP_RESTORES_MAX,
    MIB,
)
from anel.request_context import under
from anel.security.roles import ANYONE, Principal

_RESTORE = "/restore"
_ACTION_BYTES_MAX = 2 * MIB  # An edited value with all its bytes escaped, or an item twice.
_STATIC = "/console/"


class StatusDoor(HttpDoor):
    """The state that all connections of a node's HTTP door share.

    Attributes:
        restores: How many bodies of POST /restore are being received. They may be large, so their
            number is limited.

    Args:
        names: The host names under which the node answers, in addition to IP addresses.
        wall_us: Returns the wall clock, in microseconds since the Unix epoch.
        entrance: Authenticates requests.
        meter: Counts and times the requests for buckets and files.
        inspection: Answers the routes behind the console.
        machine: Adds the answers of the machine's other processes, if it has any.
    """

    def __init__(
        self,
        backend: AdminBackend,
        names: Iterable[str],
        wall_us: Callable[[], int],
        entrance: Entrance,
        meter: Meter | None = None,
        inspection: Inspection | None = None,
        machine: Machine | None = None,
    ) -> None:
        super().__init__(wall_us)
        self._entrance = entrance
        self._meter = meter or Meter(int)
        self._inspection = inspection
        self._machine = machine
        self._gate = Gate(names)
        self.backend = backend
        self.endpoints = Endpoints(backend)
        self.restores = 0

    def answer(self, request: Request, respond: Respond) -> None:
        """Authenticate, authorise and answer one request."""
        refusal = self._gate.refusal_of_host(request.headers)
        entrance = self._entrance
        if request.path in HEALTH and (refusal or not entrance.has_shown_anything(request)):
            if refusal or entrance.is_closed:
                respond = partial(self._tell_health, respond)
            self.endpoints.answer(request, self._for_machine(ANYONE, request, respond))
        elif refusal and entrance.checks_signature_of(request):
            entrance.identify(request, partial(self._admit, request, respond))
        elif refusal:
            respond(failure(InvalidRequest(refusal), 421))
        elif request.path in (ANNOUNCE, SCRAPE):  # BitTorrent clients cannot log in.
            self.endpoints.answer(request, respond)
        elif request.method in ("GET", "HEAD") and request.path.startswith(_STATIC):
            from anel.doors.http.console.pages import static_file  # Only for browsers.

            # These hold no data, and the login page needs some of them.
            respond(static_file(request.path.removeprefix(_STATIC)))
        elif request.method == "POST" and request.path == LOGIN:
            entrance.log_in(request, respond)
        elif request.method == "POST" and request.path == LOGOUT:
            entrance.log_out(request, respond)
        else:
            entrance.identify(request, partial(self._admit, request, respond))

    def _admit(self, request: Request, respond: Respond, who: Principal | LoginFailed) -> None:
        if isinstance(who, LoginFailed):
            respond(self._entrance.refuse(request, who))
            return
        request = request._replace(principal=who)
        # An operator who withdraws their own login must still learn which nodes were not reached.
        if request.path != "/roles":
            request.on_login(who)
        respond = self._for_machine(who, request, respond)
        if who.stale_reason and is_for_data(request.path):
            respond(failure(NotReady(who.stale_reason)))
        elif request.path in ROUTES and self._inspection is not None:
            under(who.context, self._inspection.answer, who, request, respond)
        elif (
            request.path == "/metrics"
            and request.method == "GET"
            and self._inspection
            and self.backend.is_ready
        ):
            self._inspection.answer_metrics(who, self.endpoints.metrics, respond)
        elif (table := table_of(request.path)) is not None:
            under(who.context, self._measure, who, table, request, respond)
        else:
            self._serve(who, request, respond)

    def _for_machine(self, who: Principal, request: Request, respond: Respond) -> Respond:
        return respond if self._machine is None else self._machine.widen(who, request, respond)

    def answer_sibling(self, question: bytes, done: Callable[[bytes], None]) -> None:
        """Answer a request that process 0 of this machine has forwarded."""
        assert self._machine is not None
        self._machine.answer(self._admit, question, done)

    def _measure(self, who: Principal, table: str, request: Request, respond: Respond) -> None:
        measured = self._meter.begin(request.client)
        measured.describe(request.method, unquote(request.path), who, [table])
        # An upload goes at the client's pace, so its duration says nothing about the node.
        measured.is_waiting = request.incoming is not None

        def on_response(response: Response) -> None:
            is_error = response.status >= 400 and response.status != 404
            measured.end(f"{response.status} {REASONS[response.status]}" if is_error else "")
            respond(response)

        measured.run(self._serve, who, request, on_response)

    def _serve(self, who: Principal, request: Request, respond: Respond) -> None:
        refusal = refusal_of(who, request)
        if refusal is not None:
            respond(failure(refusal, 403))
        elif request.path == "/" and self._entrance.pass_of(request):  # It offers a logout.
            self.endpoints.answer(request._replace(user=who.name), respond)
        else:
            self.endpoints.answer(request, respond)

    def _tell_health(self, respond: Respond, response: Response) -> None:
        """Hide the reason for a failed health check from a client that has not logged in."""
        if response.status != 200:
            response = failure(NotReady("the node is not ready"), response.status)
        respond(response)

    def refusal(self, status: int, reason: str) -> Response:
        """Return the error response to send before closing a connection."""
        return failure(RemoteProtocolError(reason), status)

    def begin_body(self, path: str) -> int:
        """Admit a request body, and return its size limit in bytes.

        A restore has a larger limit, so it takes one of a few slots, or is refused with 429.
        """
        if path == _RESTORE:
            if self.restores >= HTTP_RESTORES_MAX:
                raise HttpRefusal(429, f"at most {HTTP_RESTORES_MAX} restores can run at once")
            self.restores += 1
            return HTTP_RESTORE_BYTES_MAX
        if path == "/data":
            return _ACTION_BYTES_MAX
        return BUCKET_VALUE_BYTES_MAX if path.startswith(buckets.ROOT) else HTTP_BODY_BYTES_MAX

    def end_body(self, path: str) -> None:
        """Release a restore's slot."""
        if path == _RESTORE:
            self.restores -= 1

    def streams(self, method: str, path: str, headers: Mapping[str, str]) -> bool:
        """Return whether a request is handled while its body arrives, as file uploads are."""
        return method == "PUT" and (path == OBJECT or path.startswith(files.ROOT))
