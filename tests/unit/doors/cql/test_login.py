"""Under test: who has to log in says nothing else before, and then does what its role may."""

import pytest

from anel.data.schema.schema import Column, Stamp, TableDefinition
from anel.doors.cql.failure import (
    BAD_CREDENTIALS,
    INVALID,
    PROTOCOL_ERROR,
    UNAUTHORIZED,
    UNAVAILABLE,
)
from anel.doors.cql.prepared import without_password
from anel.doors.cql.protocol import wire
from anel.doors.cql.protocol.segment import SegmentDecoder
from anel.limits import CQL_STARTUP_BYTES_MAX, NS_PER_S
from anel.pauses import Pause
from anel.security.permissions import Permission
from anel.security.role import Role
from tests.kit.logins import logins, role
from tests.unit.doors.cql.fake_node import Answer, FakeConnection, FakeNode

ANA = role("ana", "secret").granted("data/shop/cart", Permission.SELECT)
ONE_COPY = "replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
VERSIONS = pytest.mark.parametrize("version", [3, 4, 5])


class Gate(FakeConnection):
    """A connection to a node where everyone has to log in."""

    def __init__(self, *roles: Role) -> None:
        node = FakeNode()
        node.logins = logins(*roles, passwords="required")
        super().__init__(node)
        schema = node.schema
        schema.create_keyspace("shop", 1, done=lambda _: None)
        for text in ("cart", "till"):
            self._make(text)

    def _make(self, table: str) -> None:
        columns = (Column("k", "int", "partition"), Column("v", "int"))
        definition = TableDefinition(columns)
        self.node.schema.change(
            f"create table shop.{table}",
            lambda schema, at: schema.create_table("shop", table, definition, at),
            lambda _: None,
        )

    def begin(self, version: int = 4) -> Answer:
        """STARTUP, which is answered by a question."""
        try:
            self.start(version)
        except AssertionError as error:
            answer: Answer = error.args[0]
            if version >= 5:
                self.segments = SegmentDecoder(compressed=False)
            return answer
        raise AssertionError("nobody asked for a password")

    def login(self, name: str, password: str) -> Answer:
        return self.ask(wire.AUTH_RESPONSE, token(f"\0{name}\0{password}"))

    def enter(self, name: str, password: str) -> None:
        self.begin()
        assert self.login(name, password).opcode == wire.AUTH_SUCCESS

    def run(self, text: str) -> tuple[int, str] | None:
        """Run a statement; give its error."""
        self.send(self.envelope(wire.QUERY, self.query(text)))
        while self.node.posted:
            self.node.run_posted()
        (answer,) = self.answers()
        return answer.error if answer.opcode == wire.ERROR else None


def token(text: str) -> bytes:
    raw = text.encode()
    return wire.I32.pack(len(raw)) + raw


@VERSIONS
def test_a_client_is_asked_for_its_password_and_enters_with_it(version: int) -> None:
    gate = Gate(ANA)
    asked = gate.begin(version)
    assert asked.opcode == wire.AUTHENTICATE
    assert b"org.apache.cassandra.auth.PasswordAuthenticator" in asked.body
    answer = gate.login("ana", "secret")
    assert (answer.opcode, answer.body) == (wire.AUTH_SUCCESS, b"\xff\xff\xff\xff")
    assert gate.session.principal.name == "ana"


@pytest.mark.parametrize(
    ("sent", "message"),
    [
        ("\0ana\0wrong", "Provided username ana and/or password are incorrect"),
        ("\0bob\0secret", "Provided username bob and/or password are incorrect"),
        ("\0clerk\0secret", "clerk is not permitted to log in"),
        ("\0\0secret", "Authentication ID must not be null"),
        ("\0ana", "Password must not be null"),
        ("", "Authentication ID must not be null"),
    ],
)
def test_who_is_refused_may_try_again(sent: str, message: str) -> None:
    clerk = role("clerk", "secret")
    gate = Gate(ANA, Role("clerk", passwords=clerk.passwords))
    gate.begin()
    refused = gate.ask(wire.AUTH_RESPONSE, token(sent))
    assert refused.error == (BAD_CREDENTIALS, message)
    assert gate.login("ana", "secret").opcode == wire.AUTH_SUCCESS


@pytest.mark.parametrize(
    "opcode",
    [wire.QUERY, wire.PREPARE, wire.EXECUTE, wire.BATCH, wire.REGISTER, wire.STARTUP],
)
def test_nothing_else_is_served_before(opcode: int) -> None:
    gate = Gate(ANA)
    gate.begin()
    body = gate.query("SELECT * FROM shop.cart") if opcode == wire.QUERY else b""
    code, message = gate.ask(opcode, body).error
    assert code == PROTOCOL_ERROR
    assert message == f"Unexpected message {wire.OPCODE_NAMES[opcode]}, expecting AUTH_RESPONSE"


def test_a_long_message_is_not_taken_before() -> None:
    gate = Gate(ANA)
    gate.begin()
    gate.send(gate.envelope(wire.AUTH_RESPONSE, bytes(CQL_STARTUP_BYTES_MAX + 1))[:99])
    (answer,) = gate.answers()
    assert "Request is too big" in answer.error[1]
    assert gate.is_closed


@pytest.mark.parametrize(
    ("text", "lacking"),
    [
        ("SELECT * FROM shop.till", "SELECT permission on <table shop.till>"),
        (
            "INSERT INTO shop.cart (k, v) VALUES (1, 1)",
            "MODIFY permission on <table shop.cart>",
        ),
        (
            "BEGIN BATCH DELETE FROM shop.cart WHERE k = 1 APPLY BATCH",
            "MODIFY permission on <table shop.cart>",
        ),
        ("TRUNCATE shop.cart", "MODIFY permission on <table shop.cart>"),
        ("DROP TABLE shop.cart", "DROP permission on <table shop.cart>"),
        ("ALTER TABLE shop.cart ADD w int", "ALTER permission on <table shop.cart>"),
        (
            "CREATE TABLE shop.x (k int PRIMARY KEY)",
            "CREATE permission on <all tables in shop>",
        ),
        ("CREATE TYPE shop.x (k int)", "CREATE permission on <all tables in shop>"),
        ("DROP KEYSPACE shop", "DROP permission on <keyspace shop>"),
        (
            "CREATE KEYSPACE x WITH replication = {'class': 'SimpleStrategy'}",
            "CREATE permission on <all keyspaces>",
        ),
        ("SELECT * FROM system_auth.roles", "SELECT permission on <table system_auth.roles>"),
    ],
)
def test_a_statement_needs_its_permission(text: str, lacking: str) -> None:
    gate = Gate(ANA)
    gate.enter("ana", "secret")
    wanted = f"User ana has no {lacking} or any of its parents"
    assert gate.run(text) == (UNAUTHORIZED, wanted)


def test_what_needs_a_login_alone() -> None:
    gate = Gate(ANA)
    gate.enter("ana", "secret")
    for text in (
        "SELECT key FROM system.local",
        "SELECT * FROM system_schema.tables",
        "USE shop",
    ):
        assert gate.run(text) is None
    gate.prepare("INSERT INTO shop.till (k, v) VALUES (1, 1)")


def test_a_prepared_statement_is_checked_each_time_it_runs() -> None:
    gate = Gate(ANA)
    gate.enter("ana", "secret")
    id_, _ = gate.prepare("TRUNCATE shop.cart")
    roles = gate.node.logins.roles
    assert gate.ask(wire.EXECUTE, gate.execute(id_)).error[0] == UNAUTHORIZED
    roles.take({"ana": ANA.granted("data/shop", Permission.MODIFY)})
    assert gate.ask(wire.EXECUTE, gate.execute(id_)).error[0] != UNAUTHORIZED
    roles.take({"ana": ANA})
    assert gate.ask(wire.EXECUTE, gate.execute(id_)).error[0] == UNAUTHORIZED


def test_a_session_tells_its_listener_who_has_logged_in() -> None:
    gate = Gate(ANA, role("bob", "x"))
    assert gate.session.is_unauthenticated
    gate.enter("ana", "secret")
    assert not gate.session.is_unauthenticated
    assert gate.session.logged_in_as.name == "ana"


def test_who_makes_a_table_owns_it_and_a_dropped_one_is_forgotten() -> None:
    gate = Gate(ANA.granted("data/shop", Permission.CREATE), role("bob", "x"))
    gate.enter("ana", "secret")
    roles = gate.node.logins.roles
    roles.take({"bob": role("bob", "x").granted("data/shop/x", Permission.SELECT)})
    assert gate.run("CREATE TABLE shop.x (k int PRIMARY KEY)") is None
    ana, bob = roles.get("ana"), roles.get("bob")
    assert ana is not None
    assert bob is not None
    assert Permission.DROP in ana.permissions["data/shop/x"]
    assert bob.permissions == {}  # They were for a former table of that name.
    assert gate.run("DROP TABLE shop.x") is None
    assert next(iter(roles)).permissions.keys() == {"data/shop", "data/shop/cart"}


@pytest.mark.parametrize(
    "late", ["CREATE TABLE shop.x (k int PRIMARY KEY)", "DROP TABLE shop.till"]
)
def test_a_late_request_leaves_the_grants_on_a_table_that_has_taken_its_name(late):
    name = "x" if "CREATE" in late else "till"
    ana = ANA.granted("data/shop", Permission.CREATE, Permission.DROP)
    bob = role("bob", "x").granted(f"data/shop/{name}", Permission.SELECT)
    gate = Gate(ana, bob)
    gate.enter("ana", "secret")
    book = gate.node.schema

    def create_through_another_node():
        schema = book.schema
        if schema.table("shop", name):
            schema = schema.drop_table("shop", name)
        definition = TableDefinition((Column("k", "int", "partition"),))
        book.schema = schema.create_table("shop", name, definition, Stamp(99, b"another"))

    book.listeners.append(create_through_another_node)
    assert gate.run(late) is None
    assert list(gate.node.logins.roles) == [ana, bob]


def test_where_nobody_has_to_log_in_roles_are_not_to_be_changed() -> None:
    connection = FakeConnection()
    connection.start()
    answer = connection.ask(wire.QUERY, connection.query("CREATE ROLE r WITH SUPERUSER = true"))
    assert answer.error == (
        UNAUTHORIZED,
        "You have to be logged in and not anonymous to perform this request",
    )


def test_only_superusers_have_to_do_with_superusers() -> None:
    everything = role("ana", "secret").granted("roles", *Permission)
    gate = Gate(everything, role("root", "x", is_superuser=True))
    gate.enter("ana", "secret")
    for text in (
        "CREATE ROLE r WITH SUPERUSER = true",
        "ALTER ROLE root WITH PASSWORD = 'mine'",
        "GRANT root TO ana",
        "DROP ROLE root",
    ):
        refused = gate.run(text)
        assert refused is not None
        assert refused[0] == UNAUTHORIZED, text
    assert gate.run("DROP ROLE ana") == (INVALID, "Cannot DROP primary role for current login")


def _pause(gate, *, ago_s=0):
    """Make the session's input wait through a pause of four seconds."""
    gate.node.door_calls.pauses.long_pauses.append(Pause(1, 4 * NS_PER_S, 4 * NS_PER_S))
    gate.node.clock_ns, gate.session.late_since_ns = (4 + ago_s) * NS_PER_S, 1


@pytest.mark.parametrize(("ago_s", "is_closed"), [(1, False), (6, True)])
def test_a_refusal_closes_a_connection_whose_late_input_does_not_end(ago_s, is_closed):
    gate = Gate(role("root", "x", is_superuser=True))
    gate.enter("root", "x")
    _pause(gate, ago_s=ago_s)
    gate.send(gate.envelope(wire.QUERY, gate.query("DROP TABLE shop.cart")))
    assert gate.answers()[0].error[0] == UNAVAILABLE
    gate.node.run_posted()
    assert gate.session.is_over == is_closed
    assert gate.node.schema.table("shop", "cart") is not None


def test_late_statements_list_roles_but_change_none() -> None:
    gate = Gate(role("root", "x", is_superuser=True), role("ana", "secret"))
    gate.enter("root", "x")
    _pause(gate)
    for text in ("GRANT root TO ana", "GRANT SELECT ON ALL KEYSPACES TO ana", "CREATE ROLE r"):
        code, message = gate.run(text)
        assert (code, "nothing was done" in message) == (UNAVAILABLE, True)
    assert gate.run("LIST ROLES") is None


@pytest.mark.parametrize("gap", ["  ", " /* x */ ", "/**/", " -- x\n", "//\n"])
def test_passwords_are_not_shown(gap: str) -> None:
    text = f"/* x */ CREATE{gap}ROLE r WITH LOGIN = true AND PASSWORD = 'secret' AND SUPERUSER = true"
    assert without_password(text).endswith("AND PASSWORD *******")
    assert without_password("SELECT password FROM user") == "SELECT password FROM user"


@pytest.mark.parametrize("keyspace", ["anel_aws", "anel_kafka", "anel_files", "anel_redis"])
def test_nobody_owns_or_fills_the_keyspace_of_another_port(keyspace: str) -> None:
    maker = role("ana", "secret").granted("data", Permission.CREATE)
    gate = Gate(maker)
    gate.enter("ana", "secret")
    assert gate.run(f"CREATE KEYSPACE {keyspace} WITH {ONE_COPY}") is None
    for text in ("TABLE {}.topics (a int PRIMARY KEY)", "TYPE {}.topics (a int)"):
        code, message = gate.run("CREATE " + text.format(keyspace))
        assert (code, f"{keyspace}.topics: the name is reserved" in message) == (INVALID, True)
    assert gate.run(f"CREATE KEYSPACE dynamodb WITH {ONE_COPY}") is None
    assert gate.node.logins.roles.get("ana") == maker


def test_a_role_reads_only_its_own_traces_unless_it_is_granted_more() -> None:
    gate = Gate(ANA, role("bia", "secret"))
    roles = gate.node.logins.roles
    gate.enter("ana", "secret")

    def seen(table: str) -> list[str]:
        body = gate.ask(wire.QUERY, gate.query(f"SELECT * FROM system_traces.{table}")).body
        return [name for name in ("ana", "bia") if f"of {name}".encode() in body]

    for name in ("ana", "bia"):
        parameters = {"query": f"of {name}"}
        gate.door.traces.begin("127.0.0.1", "QUERY", "x", parameters, name).event(f"of {name}")
    assert seen("sessions") == seen("events") == ["ana"]
    roles.take({"ana": ANA.granted("data", Permission.SELECT)})
    assert seen("sessions") == seen("events") == ["ana"]
    roles.take({"ana": ANA.granted("data/system_traces", Permission.SELECT)})
    assert seen("sessions") == seen("events") == ["ana", "bia"]
    roles.take({"bia": None})
    assert seen("sessions") == ["ana"]


def test_a_role_that_a_snapshot_recreates_reads_no_trace_of_its_predecessor() -> None:
    bia = role("bia", "secret")
    gate = Gate(ANA, bia)
    for name in ("ana", "bia"):
        gate.door.traces.begin("127.0.0.1", "QUERY", "x", {"query": f"of {name}"}, name)
    later = [role("ana", "another"), bia.granted("data", Permission.SELECT)]
    gate.node.logins.roles.replace_all(later)
    gate.enter("ana", "another")
    reply = gate.ask(wire.QUERY, gate.query("SELECT * FROM system_traces.sessions"))
    assert b"of ana" not in reply.body
    assert [trace.role for trace in gate.door.traces] == ["bia"]


def test_a_dropped_role_reads_no_trace_of_its_successor() -> None:
    gate = Gate(ANA)
    gate.enter("ana", "secret")
    gate.node.logins.roles.replace_all([role("ana", "another")])
    gate.door.traces.begin("127.0.0.1", "QUERY", "x", {"query": "of ana"}, "ana")
    reply = gate.ask(wire.QUERY, gate.query("SELECT * FROM system_traces.sessions"))
    assert b"of ana" not in reply.body


def test_a_traced_request_belongs_to_its_role() -> None:
    gate = Gate(ANA)
    gate.enter("ana", "secret")
    gate.send(gate.envelope(wire.QUERY, gate.query("USE shop"), flags=wire.TRACING))
    assert [trace.role for trace in gate.door.traces] == ["ana"]


@pytest.mark.parametrize("opcode", [wire.QUERY, wire.PREPARE])
@pytest.mark.parametrize(
    "text",
    [
        "ALTER ROLE ana WITH PASSWORD = 'hidden'",
        "ALTER ROLE ana WITH PASWORD='hidden'",
        "ALTER ROLE ana WITH PASWORD hidden",
        "ALTR ROLE ana WITH PASSWORD = 'hidden'",
        "ALTER USER ana $$hidden$$",
        "CREATE ROLE r WITH OPTIONS = {'secret': 'hidden'}",
    ],
)
def test_a_trace_keeps_no_password_however_it_is_mistyped(opcode: int, text: str) -> None:
    gate = Gate(ANA)
    gate.enter("ana", "secret")
    gate.send(gate.envelope(opcode, gate.query(text), flags=wire.TRACING))
    (trace,) = gate.door.traces
    assert trace.parameters["query"].startswith(text[:13])
    assert "hidden" not in repr(trace)


@pytest.mark.parametrize(
    "text", ["REVOKE SELECT ON ALL KEYSPACES FROM shop", "LIST ALL PERMISSIONS OF shop"]
)
def test_a_response_warns_of_redis_rules(text: str) -> None:
    gate = Gate(role("root", "x", is_superuser=True), role("shop", redis="~* +@all"))
    gate.enter("root", "x")
    assert "Redis rules" in repr(gate.ask(wire.QUERY, gate.query(text)))
