"""The handlers of the HTTP door's paths."""

from collections.abc import Callable, Generator, Iterable
from functools import partial
from typing import Annotated, Literal

import msgspec

from anel.coordinator.fault import fault
from anel.data.token import TOKEN_BITS
from anel.doors.http import functions
from anel.doors.http.backend import (
    AdminBackend,
    Answer,
    FaultOrder,
    LookupReport,
    RingQuestion,
    RingWish,
    StatusReport,
)
from anel.doors.http.backup import backup
from anel.doors.http.buckets import endpoint as buckets
from anel.doors.http.failure import answering, failure
from anel.doors.http.files import endpoint as files
from anel.doors.http.files.tracker import SCRAPE, SEEDS, Tracker, tracker_error
from anel.doors.http.hidden_names import visible_keyspaces, visible_status
from anel.doors.http.metrics import Sample, render
from anel.doors.http.restore import restore
from anel.doors.kit.http import JSON, Request, Respond, Response
from anel.doors.kit.origin import refusal_of_origin
from anel.errors import (
    AnelError,
    InvalidRequest,
    NotReady,
    RequestFailed,
    RequestRefused,
    error_of,
)
from anel.files.torrent import ANNOUNCE
from anel.flow import drained
from anel.limits import HEALING_SUSPENDED_S_MAX, NODES_MAX
from anel.security.audit import Actor, Origin

GETS = {
    "/": "the console",
    "/healthz": "200 if the node is ready for clients, else 503",
    "/livez": "200 while the process is alive",
    "/readyz": "200 once the node is ready, its peers see it and it has caught up",
    "/status": "the ring as this node sees it",
    "/statuses": "the status of every node that answers this one",
    "/ring/status": "those statuses joined into one, as `anel status` shows it",
    "/ring": "all vnodes in token order",
    "/lookup": "the replicas of a key",
    "/metrics": "Prometheus metrics",
    "/keyspaces": "all keyspaces",
    "/faults": "the faults of a ring of `anel up --faults`",
}
_STATUSES, _RING_STATUS = "/statuses", "/ring/status"
HEALTH = ("/healthz", "/livez", "/readyz")
POSTS = {
    "/keyspaces": "create, alter or drop a keyspace",
    "/ring": "start the leaving or removal of nodes, change a layout, or cancel a ring change",
    "/ring-plan": "tell how much a ring change would move",
    "/ring-log": "start a new ring log without the lost voters",
    "/healing": "suspend the copying of dead nodes' rows for some time, or resume it",
    "/backup": "take a checkpoint of all nodes, and read its files",
    "/restore": "restore rows from a backup",
    "/accept-loss": "accept the data loss of a damaged store",
    "/roles": "list or change roles, as `anel role` does",
    "/reclaim": "free the disk space of deleted data now",
    "/faults": "kill, pause, slow, cut or heal a node of `anel up --faults`",
}


class KeyspaceChange(msgspec.Struct, forbid_unknown_fields=True):
    """The body of POST /keyspaces."""

    do: Literal["create", "alter", "drop"]
    name: str
    replication: int | None = None
    first_copy: bool | None = None


class RingChange(msgspec.Struct, forbid_unknown_fields=True):
    """The body of POST /ring: what to do, and with which node or nodes."""

    do: RingWish
    node: str = ""
    nodes: Annotated[list[str], msgspec.Meta(max_length=NODES_MAX)] = []


class BeginLogAnew(msgspec.Struct, forbid_unknown_fields=True):
    """The body of POST /ring-log: the ids of dead nodes that are lost for good."""

    without: list[str]


class SuspendHealing(msgspec.Struct, forbid_unknown_fields=True):
    """The body of POST /healing: for how long the ring is not to heal; 0 ends a suspension."""

    suspend_seconds: Annotated[int, msgspec.Meta(ge=0, le=HEALING_SUSPENDED_S_MAX)]


class AcceptLoss(msgspec.Struct, forbid_unknown_fields=True):
    """The body of POST /accept-loss: the id of the node with the damaged store."""

    node: str


class Endpoints:
    """Routes authorised requests to their handlers on one node."""

    def __init__(self, backend: AdminBackend) -> None:
        self._backend = backend
        self._gets: dict[str, Callable[[Request], Response]] = {
            "/": self._page,
            "/healthz": self._healthz,
            "/livez": lambda _: _json({"live": True}),
            "/readyz": self._readyz,
            "/status": lambda request: _json(self._status(request)),
            "/ring": lambda _: _json(backend.ring_report()),
            "/lookup": self._lookup,
            "/metrics": lambda _: drained(self.metrics(())),
            "/keyspaces": lambda request: _json(
                visible_keyspaces(request.principal, backend.keyspaces())
            ),
            "/faults": lambda _: _json(backend.faults.report()),
        }
        self._posts: dict[str, Callable[[bytes, Respond], None]] = {
            "/ring": self._change_ring,
            "/ring-plan": self._plan_ring,
            "/ring-log": self._begin_log_anew,
            "/healing": self._suspend_healing,
            "/backup": partial(backup, backend.backups),
            "/accept-loss": self._accept_loss,
            "/reclaim": lambda _, respond: backend.reclaim(lambda: respond(_json({}))),
            "/faults": self._inject_fault,
        }
        # These may change roles, so the audit log needs the sender.
        self._audited_posts: dict[str, Callable[[bytes, Actor, Respond], None]] = {
            "/keyspaces": self._change,
            "/restore": partial(restore, backend.restoring),
            "/roles": self._order_roles,
        }
        tracker = Tracker(backend.files)
        self._data: dict[str, Callable[[Request, Respond], None]] = {
            buckets.ROOT: answering(buckets.BucketEndpoint(backend.buckets).answer),
            files.ROOT: answering(files.FileEndpoint(backend.files).answer),
            functions.LIST_PATH: self._functions,
            functions.ROOT: self._functions,
            ANNOUNCE: answering(tracker.announce, tracker_error),
            SCRAPE: answering(tracker.scrape, tracker_error),
            SEEDS: answering(tracker.register),
        }
        assert self._gets.keys() | {_STATUSES, _RING_STATUS} == GETS.keys()
        assert self._posts.keys() | self._audited_posts.keys() == POSTS.keys()

    def answer(self, request: Request, respond: Respond) -> None:
        """Answer an authorised request, at once or when the ring has carried it out."""
        root = request.path[: request.path.find("/", 1) + 1] or request.path
        data = self._data.get(root)
        if data is not None and self._backend.is_ready:
            data(request, respond)
        elif data is not None:
            respond(failure(NotReady("the node is starting or stopping; nothing was done")))
        elif request.method in ("GET", "HEAD") and request.path in GETS:
            try:
                if request.path == _STATUSES:
                    self._statuses(request, respond)
                    return
                if request.path == _RING_STATUS:
                    self._ring_status(request, respond)
                    return
                if request.path == "/lookup" and "trace" in request.query:
                    self._trace(request, respond)
                    return
                response = self._gets[request.path](request)
            except Exception as error:  # noqa: BLE001 - It fails this request, nothing else.
                response = failure(fault(error))
            respond(response)
        elif request.method == "POST" and request.path in POSTS:
            self._post(request, respond)
        elif request.path in GETS or request.path in POSTS:
            methods = {"GET, HEAD": GETS, "POST": POSTS}
            allowed = ", ".join(
                name for name, paths in methods.items() if request.path in paths
            )
            wrong = failure(
                InvalidRequest(
                    f"{request.method} is not allowed on {request.path}; use {allowed}"
                ),
                405,
            )
            respond(wrong._replace(headers=(("Allow", allowed),)))
        else:
            paths = ", ".join(GETS)
            respond(
                failure(
                    InvalidRequest(f"{request.path[:100]} not found; available: {paths}"), 404
                )
            )

    def _status(self, request: Request) -> StatusReport:
        who = request.principal
        return msgspec.convert(
            visible_status(who, self._backend.status(who.name)), StatusReport
        )

    def _statuses(self, request: Request, respond: Respond) -> None:
        def done(statuses: dict[str, object]) -> None:
            who = request.principal
            respond(_json({node: visible_status(who, each) for node, each in statuses.items()}))

        self._backend.relay.statuses(done)

    def _ring_status(self, request: Request, respond: Respond) -> None:
        def done(status: object) -> None:
            if isinstance(status, AnelError):
                respond(failure(status))
            else:
                respond(_json(visible_status(request.principal, status)))

        self._backend.relay.ring_status(request.principal.name, done)

    def _page(self, request: Request) -> Response:
        from anel.doors.http.console.pages import console_page  # Only for browsers.

        return console_page(self._status(request), request.user)

    def _functions(self, request: Request, respond: Respond) -> None:
        self._backend.functions.answer(request, respond)

    def _healthz(self, _: Request) -> Response:
        if self._backend.is_ready:
            return _json({"ready": True})
        return failure(NotReady("the node is starting or stopping; retry in a second"))

    def _readyz(self, request: Request) -> Response:
        reason = self._backend.waits_for
        if not reason and "quorum" in request.query and (detour := self._backend.detour):
            reason = f"{detour}; use another node"
        return failure(NotReady(reason)) if reason else _json({"ready": True})

    def _lookup(self, request: Request) -> Response:
        return _json(self._found(request))

    def _found(self, request: Request) -> LookupReport:
        identifiers, texts = request.query.get("identifier"), request.query.get("key")
        if identifiers is not None:
            return self._backend.identifier(identifiers[-1], _bits(request))
        if texts is None:
            raise InvalidRequest(
                "no key given: use /lookup?key=TEXT, or "
                "/lookup?table=KEYSPACE.TABLE&key=VALUE with a key= for each column of the "
                "partition key; &trace=1 adds the route there"
            )
        table = request.query.get("table", [""])[-1]
        return self._backend.lookup(table, texts, _database(request))

    def _trace(self, request: Request, respond: Respond) -> None:
        def found(report: LookupReport | RequestFailed) -> None:
            if isinstance(report, RequestFailed):
                respond(failure(report))
            elif (
                report.route and report.route.failure
            ):  # The error comes with the route so far.
                error = failure(NotReady(report.route.failure))
                body = msgspec.json.decode(error.body) | {"route": report.route}
                respond(error._replace(body=msgspec.json.encode(body)))
            else:
                respond(_json(report))

        self._backend.trace(self._found(request), _bits(request), found, _start(request))

    def metrics(self, of_ring: Iterable[Sample]) -> Generator[None, None, Response]:
        """Write the node's metrics, and any that it reports for the whole ring, in slices."""
        content_type, text = yield from render([*self._backend.measures(), *of_ring])
        return Response(text, content_type)

    def _post(self, request: Request, respond: Respond) -> None:
        refusal = refusal_of_origin(request.headers)
        if refusal:
            respond(failure(InvalidRequest(refusal), 403))
            return
        content_type = request.headers.get("content-type", "").partition(";")[0].strip().lower()
        if content_type != JSON:
            respond(failure(InvalidRequest(f"the body must be {JSON}; nothing was done"), 415))
            return
        if not self._takes(request.path):
            reason = "the node is starting or stopping; nothing was done, retry soon"
            respond(failure(NotReady(reason)))
            return
        try:
            if request.path in self._audited_posts:
                by = request.principal.actor(Origin("http", request.client))
                self._audited_posts[request.path](request.body, by, respond)
            else:
                self._posts[request.path](request.body, respond)
        except (msgspec.MsgspecError, UnicodeDecodeError) as error:
            respond(failure(InvalidRequest(f"invalid request body: {error}")))
        except Exception as error:  # noqa: BLE001 - As in `answer`.
            respond(failure(fault(error)))

    def _takes(self, path: str) -> bool:
        """Return whether the node has started far enough for a POST to this path."""
        if path == "/accept-loss":  # A damaged node may not get ready without it.
            return True
        return self._backend.is_ready if path == "/restore" else self._backend.takes_orders

    def _accept_loss(self, body: bytes, respond: Respond) -> None:
        node = msgspec.json.decode(body, type=AcceptLoss).node
        self._backend.relay.accept_loss(node, _answer_with(respond, {"node": node}))

    def _order_roles(self, body: bytes, by: Actor, respond: Respond) -> None:
        def done(answer: bytes) -> None:
            error = msgspec.json.decode(answer).get("error")
            respond(failure(error_of(**error)) if error else Response(answer))

        self._backend.order_roles(body, by, done)

    def _inject_fault(self, body: bytes, respond: Respond) -> None:
        order = msgspec.json.decode(body, type=FaultOrder)
        done = _answer_with(respond, {"node": order.node, "done": order.do})
        self._backend.faults.inject(order, done)

    def _begin_log_anew(self, body: bytes, respond: Respond) -> None:
        without = msgspec.json.decode(body, type=BeginLogAnew).without
        self._backend.begin_log_anew(without, _answer_with(respond, {"done": "begin"}))

    def _suspend_healing(self, body: bytes, respond: Respond) -> None:
        def done(end: str | RequestRefused | RequestFailed) -> None:
            respond(_json({"suspended_until": end}) if isinstance(end, str) else failure(end))

        order = msgspec.json.decode(body, type=SuspendHealing)
        self._backend.suspend_healing(order.suspend_seconds, done)

    def _change_ring(self, body: bytes, respond: Respond) -> None:
        change = msgspec.json.decode(body, type=RingChange)
        if not change.nodes:
            done = _answer_with(respond, {"node": change.node, "done": change.do})
            self._backend.change_ring(change.do, change.node, done)
            return
        if change.node or (change.do != "leave" and change.do != "remove"):
            raise InvalidRequest(
                "`nodes` goes with leave and remove only, and instead of `node`"
            )
        # Refuses all nodes or none.
        self._backend.plan_ring(RingQuestion(change.do, change.nodes))
        outcomes: list[RequestRefused | RequestFailed | None] = []

        def answer(outcome: RequestRefused | RequestFailed | None) -> None:
            outcomes.append(outcome)
            if len(outcomes) == len(change.nodes):
                error = next((each for each in outcomes if each is not None), None)
                done = {"nodes": change.nodes, "done": change.do}
                respond(_json(done) if error is None else failure(error))

        for node in change.nodes:
            self._backend.change_ring(change.do, node, answer)

    def _plan_ring(self, body: bytes, respond: Respond) -> None:
        respond(_json(self._backend.plan_ring(msgspec.json.decode(body, type=RingQuestion))))

    def _change(self, body: bytes, by: Actor, respond: Respond) -> None:
        change = msgspec.json.decode(body, type=KeyspaceChange)
        backend, name = self._backend, change.name
        answer: dict[str, str | int] = {"keyspace": name, "done": change.do}
        copies = 0 if change.do == "drop" else change.replication or 0
        if copies > 0 and (warning := backend.healing_warning(name, copies)):
            answer["warning"] = warning
        done = _answer_with(respond, answer)
        if change.do == "drop":
            backend.drop_keyspace(name, by, done)
        elif change.replication is not None and change.replication < 1:
            raise InvalidRequest(
                f"invalid replication {change.replication}: it must be 1 or more"
            )
        elif change.do == "alter":
            if change.replication is None and change.first_copy is None:
                raise InvalidRequest("nothing to change: set replication or first_copy")
            backend.alter_keyspace(
                name, change.replication, first_copy=change.first_copy, done=done
            )
        elif change.replication is None:
            raise InvalidRequest("a new keyspace needs replication, 1 or more")
        else:
            backend.create_keyspace(
                name, change.replication, first_copy=bool(change.first_copy), by=by, done=done
            )


def _answer_with(respond: Respond, done: dict[str, str | int]) -> Answer:
    def answer(error: RequestRefused | RequestFailed | None) -> None:
        respond(_json(done) if error is None else failure(error))

    return answer


def _bits(request: Request) -> int:
    text = request.query.get("bits", [str(TOKEN_BITS)])[-1]
    if not (text.isascii() and text.isdecimal() and 1 <= int(text[:4]) <= TOKEN_BITS):
        raise InvalidRequest(f"invalid bits {text[:40]!r}: use 1 to {TOKEN_BITS}")
    return int(text)


def _database(request: Request) -> int:
    text = request.query.get("database", ["0"])[-1]
    if not (text.isascii() and text.isdecimal() and len(text) <= 2):
        raise InvalidRequest(f"invalid database {text[:40]!r}: use a number, such as 0")
    return int(text)


def _start(request: Request) -> int | None:
    if "from" not in request.query:
        return None
    text = request.query["from"][-1]
    if not (text.isascii() and text.isdecimal() and len(text) <= 20):
        raise InvalidRequest(f"invalid from {text[:40]!r}: use the identifier of a vnode")
    return int(text)


def _json(body: object) -> Response:
    return Response(msgspec.json.encode(body))
