"""Under load, statements wait for their turn, and are refused before drivers give up."""

from anel.doors.cql.call import VOID
from anel.doors.cql.protocol import wire
from anel.limits import (
    ADMISSION_OVERDUE_MS,
    ADMISSION_TIMEOUT_MS,
    ADMISSION_WINDOW_MIN,
    CQL_REQUESTS_PER_SLICE,
)
from tests.unit.doors.cql.fake_node import FakePlan

SENT = 3 * ADMISSION_WINDOW_MIN


def flood(planned, client):
    """Send statements that take long, and a heartbeat behind them."""
    plan = planned(FakePlan(is_slow=True))
    client.node.clock_ns = 1
    client.start(4)
    statement = client.envelope(wire.QUERY, client.query("SELECT a FROM t"))
    client.send(statement * SENT, client.envelope(wire.OPTIONS, b""))
    while client.node.posted:
        client.node.run_posted()
    return plan


def test_statements_beyond_the_window_wait_unread_and_then_run(planned, client):
    plan = flood(planned, client)
    assert len(plan.calls) <= ADMISSION_WINDOW_MIN + CQL_REQUESTS_PER_SLICE
    assert client.session.paused
    assert not client.session.is_idle
    for call in plan.calls:  # The list grows meanwhile.
        call.done(VOID)
        client.node.run_posted()
    assert (len(plan.calls), len(client.answers())) == (SENT, SENT + 1)
    assert client.session.door.admission.load == 0


def test_statements_whose_client_has_left_meanwhile_are_dropped(planned, client):
    plan = flood(planned, client)
    started = list(plan.calls)
    client.has_left = True
    client.node.clock_ns += ADMISSION_OVERDUE_MS * 1_000_000
    for call in started:
        call.done(VOID)
        client.node.run_posted()
    assert (plan.calls, client.is_closed) == (started, True)
    assert client.answers()[-1].error[0] == 0x1001
    assert client.session.door.admission.dropped == 1


def test_late_statements_are_refused_undone_and_the_heartbeat_is_answered(planned, client):
    plan = flood(planned, client)
    started = len(plan.calls)
    client.node.clock_ns += ADMISSION_TIMEOUT_MS * 1_000_000
    client.node.timers.pop()()
    while client.node.posted:
        client.node.run_posted()
    *answers, heartbeat = client.answers()
    assert heartbeat.opcode == wire.SUPPORTED
    assert {answer.error[0] for answer in answers} == {0x1001}
    assert len(plan.calls) + len(answers) == SENT
    assert len(plan.calls) - started <= ADMISSION_WINDOW_MIN + CQL_REQUESTS_PER_SLICE
