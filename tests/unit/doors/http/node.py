"""A node that exists only as far as the HTTP door can see."""

from collections.abc import Callable, Iterator, Sequence
from random import Random
from types import SimpleNamespace
from typing import Any

from anel.doors.http.backend import (
    Answer,
    FaultOrder,
    FaultReport,
    Found,
    KeyspaceReport,
    LookupReport,
    NodeReport,
    PlanReport,
    RangeReport,
    RingQuestion,
    RingReport,
    RingWish,
    RouteReport,
    StatusReport,
    VisitReport,
)
from anel.doors.http.buckets.buckets import Buckets
from anel.doors.http.door import StatusDoor
from anel.doors.http.entrance import Entrance
from anel.doors.http.files.store import FileStore
from anel.doors.kit.backups.restore_orders import Begun, Outcome, Put, RestorePort, TableFacts
from anel.doors.kit.http_session import HttpSession
from anel.errors import InvalidRequest, NotReady, UnknownTable
from anel.security.audit import Actor
from anel.security.logins import Logins
from anel.security.passes import Passes
from tests.kit.logins import logins

LEVELS = {"ANY": 1.0, "ONE": 1.0, "TWO": 1.0, "THREE": 0.0, "QUORUM": 0.5, "ALL": 0.0}


class FakeRestoring:
    """`RestorePort` that keeps what it is given."""

    def __init__(self) -> None:
        self.put_records: list[tuple[bytes, bytes]] = []

    async def carry_out(self, order, by) -> Begun | Outcome:
        if isinstance(order, Put):
            self.put_records += order.records
            return Outcome(len(order.records), 0, 0)
        if not order.may_hold:
            raise InvalidRequest("table shop.orders holds rows")
        return Begun("cc" * 16, {"shop.orders": TableFacts(order.schema.hex(), is_serial=True)})


class FakeFaults:
    """`FaultPort` that keeps its orders."""

    def __init__(self) -> None:
        self.orders: list[FaultOrder] = []

    def report(self) -> list[FaultReport]:
        return [FaultReport(0, "serving", 0, is_cut=False)]

    def inject(self, order: FaultOrder, done: Answer) -> None:
        self.orders.append(order)
        done(None)


class FakeNode:
    """`AdminBackend` over values that a test sets."""

    def __init__(self) -> None:
        self.is_ready = self.takes_orders = True
        self.waits_for = self.detour = ""
        self.nodes = [
            NodeReport("aa" * 16, "127.0.0.1:7000", "up", is_self=True, share=0.5, rows=1234),
            NodeReport("bb" * 16, "127.0.0.1:7001", "dead", share=0.5, damage="<b>bits</b>"),
        ]
        self.changes: list[tuple[str, str, int | None, bool | None]] = []
        self.waiting: list[Answer] = []
        self.backups = None
        self.restoring: RestorePort = FakeRestoring()
        self.faults = FakeFaults()
        self.relay = self
        self.losses: list[str] = []
        no_node: Any = SimpleNamespace(node=b"")
        self.buckets = Buckets(no_node, bytes)  # `buckets/test_endpoint.py` has real ones.
        self.files = FileStore(no_node, bytes)

    def status(self, reader: str = "") -> StatusReport:
        return StatusReport(
            cluster_name="<ring>",
            ring_id="cc" * 16,
            epoch=3,
            node="aa" * 16,
            release="0.1.0",
            is_ready=self.is_ready,
            nodes=self.nodes,
            keyspaces=self.keyspaces(),
            behind=["5 mutations wait"],
            next_step="start it",
        )

    def ring_report(self) -> RingReport:
        ranges = [RangeReport("-5", "aa" * 16), RangeReport(str(2**62), "bb" * 16)]
        return RingReport("cc" * 16, 3, "Murmur3Partitioner", ranges)

    def lookup(self, table: str, texts: Sequence[str], database: int = 0) -> LookupReport:
        if table not in ("", "redis"):
            raise UnknownTable(f"there is no keyspace {table}; see all")
        return LookupReport(table, ", ".join(texts), "42", self.nodes[:1])

    def identifier(self, text: str, bits: int) -> LookupReport:
        return LookupReport("redis", text, str(bits), self.nodes[:1])

    def trace(
        self, report: LookupReport, bits: int, done: Found, start: int | None = None
    ) -> None:
        if bits == 7:
            raise InvalidRequest("two vnodes share an identifier")
        if report.key == "lost":
            done(NotReady("the route 1 ends there: it does not answer"))
            return
        visit = VisitReport("5", "aa" * 16, 0, 12)
        report.route = RouteReport(report.key, bits, [visit], visit)
        done(report)

    def keyspaces(self) -> list[KeyspaceReport]:
        return [KeyspaceReport("redis", 2, levels=LEVELS, tables=["data"])]

    def create_keyspace(
        self, name: str, replication: int, *, first_copy: bool, by: Actor, done: Answer
    ) -> None:
        self.changes.append(("create", name, replication, first_copy))
        self.waiting.append(done)

    def alter_keyspace(
        self, name: str, replication: int | None, *, first_copy: bool | None, done: Answer
    ) -> None:
        self.changes.append(("alter", name, replication, first_copy))
        self.waiting.append(done)

    def healing_warning(self, name: str, replication: int) -> str:
        return "it stops healing" if name == "lone" else ""

    def drop_keyspace(self, name: str, by: Actor, done: Answer) -> None:
        self.changes.append(("drop", name, None, None))
        self.waiting.append(done)

    def plan_ring(self, question: RingQuestion) -> PlanReport:
        return PlanReport(25.0, 1000, len(question.nodes))

    def change_ring(self, do: RingWish, node: str, done: Answer) -> None:
        self.changes.append((do, node, None, None))
        self.waiting.append(done)

    def suspend_healing(self, seconds: int, done: Callable[[str], None]) -> None:
        done(f"in {seconds} s")

    def begin_log_anew(self, without: Sequence[str], done: Answer) -> None:
        self.changes.append(("log", " ".join(without), None, None))
        self.waiting.append(done)

    def reclaim(self, done: Callable[[], None]) -> None:
        done()

    def statuses(self, done) -> None:
        done({"aa" * 16: self.status()})

    def ring_status(self, reader, done) -> None:
        done(self.status(reader))

    def order_roles(self, order, by, done) -> None:
        done(b'{"error": {"code": "Q3", "message": "no such order"}}')

    def accept_loss(self, node: str, done: Answer) -> None:
        if node != "aa" * 16:
            raise InvalidRequest("this is another node")
        self.losses.append(node)
        done(None)

    def measures(self) -> Iterator[tuple[str, str, float]]:
        yield "anel_ready", "", 1
        yield "anel_nodes", "alive", 2
        yield "anel_requests_total", "writes", 7


def lone_entrance(known: Logins) -> Entrance:
    """Return the entrance of a node without peers."""
    calls = SimpleNamespace(answerers={}, live_peers=list)
    return Entrance(
        SimpleNamespace(
            logins=known, node=bytes(16), ring_id=bytes(16), door_calls=calls, now_ns=int
        )
    )


class Browser:
    """Sends bytes to a session and takes what it answers."""

    def __init__(
        self,
        node: FakeNode | None = None,
        known: Logins | None = None,
        door: StatusDoor | None = None,
    ) -> None:
        self.node = node or FakeNode()
        self.logins = known or logins()
        self.now_ns = 0
        self.is_secure = False
        self.received = b""
        self.is_closed = False
        names = ["db1.example", "*.ring.example"]
        clock = lambda: 784_111_777_000_000  # noqa: E731
        self.logins.passes = Passes(self.logins.roles, lambda: self.now_ns, Random(1).randbytes)
        entrance = lone_entrance(self.logins)
        self.door = door or StatusDoor(self.node, names, clock, entrance)
        connection = SimpleNamespace(
            has_client_left=bool,
            client="127.0.0.1:1",
            write=self._take,
            flush=lambda: None,
            close=self._close,
            before_logout=lambda: None,
            is_secure=lambda: self.is_secure,
        )
        self.session = HttpSession(self.door, connection)

    def send(self, data: bytes) -> bytes:
        """Give the session bytes; return what it has answered since the last call."""
        self.session.receive(data)
        received, self.received = self.received, b""
        return received

    def ask(self, method: str, target: str, body: bytes = b"", **headers: str) -> bytes:
        """Send one request."""
        fields = {"Host": "localhost:8500", "Content-Type": "application/json", **headers}
        if body:
            fields["Content-Length"] = str(len(body))
        lines = [f"{method} {target} HTTP/1.1"]
        lines += [f"{name.replace('_', '-')}: {value}" for name, value in fields.items()]
        return self.send("\r\n".join(lines).encode() + b"\r\n\r\n" + body)

    def _take(self, data: bytes) -> None:
        self.received += data

    def _close(self) -> None:
        self.is_closed = True


def status_of(response: bytes) -> int:
    """Give a response's status."""
    return int(response.split(b" ", 2)[1])


def body_of(response: bytes) -> bytes:
    """Give a response's body."""
    return response.partition(b"\r\n\r\n")[2]
