"""Under test: a door takes in what the ring finishes in time, and its connections take turns."""

from collections import Counter, deque

import pytest

from anel.doors.kit.admission import Admission, AdmissionDecision, Sender
from anel.limits import (
    ADMISSION_STUCK_MS,
    ADMISSION_TARGET_MS,
    ADMISSION_TIMEOUT_MS,
    ADMISSION_WINDOW_MIN,
)
from tests.kit.manual_clock import ManualClock

STEP_MS = 10


class Door:
    """A door whose ring answers the requests in order, at a given rate."""

    def __init__(self, *, refuses=False):
        self.clock = ManualClock()
        self.admission = Admission(self.clock, refuses=refuses)
        self.running = deque()
        self.answered = Counter()
        self.waits_ms = []
        self.refused = 0

    def send(self, sender, cost=1, *, repeats=False, sent_ms=None):
        """Offer a request as a session does; with `repeats`, another follows each answer."""
        admission = self.admission
        if sent_ms is None:
            sent_ms, sender.since_ns = self.clock.now_ms, 0

        def ask_again():
            self.send(sender, cost, repeats=repeats, sent_ms=sent_ms)

        verdict = (
            admission.ask(sender, cost, ask_again)
            if admission.is_tight
            else AdmissionDecision.START
        )
        if verdict is AdmissionDecision.START:
            permit = admission.enter(cost)
            self.running.append((sender, permit, repeats, sent_ms, self.clock.now_ms))
        self.refused += verdict is AdmissionDecision.REFUSE

    def flood(self, connections, cost=1, host="10.0.0.1"):
        for port in range(connections):
            self.send(Sender(f"{host}:{port}"), cost, repeats=True)

    def serve(self, per_second, duration_ms=5_000, latency_ms=0):
        work = 0
        for _ in range(duration_ms // STEP_MS):
            work += per_second * STEP_MS / 1_000
            while self.running and work >= self.running[0][1][1]:
                if self.clock.now_ms - self.running[0][4] < latency_ms:
                    break
                sender, permit, repeats, sent_ms, _ = self.running.popleft()
                work -= permit[1]
                self.admission.leave(permit, sender)
                self.answered[sender.client.partition(":")[0]] += permit[1]
                self.waits_ms.append(self.clock.now_ms - sent_ms)
                if repeats:
                    self.send(sender, permit[1], repeats=True)
            self.clock.advance(STEP_MS)


def test_the_window_follows_what_the_ring_answers_within_the_target():
    door = Door()
    door.flood(400, cost=16)
    for per_second in (4_000, 20_000, 8_000):
        door.serve(per_second)
        wanted = per_second * ADMISSION_TARGET_MS / 1_000
        assert door.admission.load == pytest.approx(wanted, rel=0.1)


@pytest.mark.parametrize("latency_ms", [50, 190, 250, 330])
def test_a_distant_ring_that_is_not_saturated_gets_all_that_its_clients_send(latency_ms):
    door = Door()
    door.flood(100, cost=16)
    door.serve(1_000_000, 10_000, latency_ms)
    door.answered.clear()
    door.serve(1_000_000, 10_000, latency_ms)
    assert door.answered.total() > 0.8 * 1_600 * 10_000 / latency_ms


@pytest.mark.parametrize("per_second", [300, 600, 5_000])
def test_a_ring_that_answers_in_whole_batches_is_not_given_ever_larger_ones(per_second):
    door, batches_ms = Door(), []
    door.flood(1_000, cost=8)
    for _ in range(60):
        batch = [door.running.popleft() for _ in range(len(door.running))]
        batches_ms.append(sum(each[1][1] for each in batch) * 1_000 // per_second)
        door.clock.advance(batches_ms[-1])
        for sender, permit, *_ in batch:
            door.admission.leave(permit, sender)
            door.send(sender, permit[1], repeats=True)
        door.clock.advance(STEP_MS)
    assert max(batches_ms[10:]) < 2 * ADMISSION_STUCK_MS


def test_a_door_below_saturation_asks_nobody_and_sets_no_timer():
    door = Door()
    door.flood(ADMISSION_WINDOW_MIN - 1)
    door.serve(1_000)
    assert not door.admission.is_tight
    assert not door.clock.timers


def test_a_door_relaxes_once_the_flood_has_drained():
    door = Door()
    for port in range(500):
        door.send(Sender(f"10.0.0.1:{port}"), 4)
    assert door.admission.waiting
    door.serve(2_000)
    assert (door.answered.total(), door.admission.load) == (2_000, 0)
    assert not door.admission.is_tight
    assert not door.clock.timers


def test_connections_get_equal_shares_however_large_their_requests():
    door = Door()
    door.flood(200, cost=8, host="small")
    door.flood(200, cost=32, host="large")
    door.serve(4_000, 20_000)
    assert door.answered["small"] / door.answered["large"] == pytest.approx(1, rel=0.25)


def test_a_quiet_client_starts_at_once_beside_a_flood():
    door, quiet = Door(), Sender("quiet:1")
    door.flood(1_000, cost=16)
    door.serve(2_000)
    for _ in range(10):
        door.send(quiet)
        door.serve(2_000, 2 * ADMISSION_TARGET_MS)
    assert door.answered["quiet"] == 10


def test_requests_that_wait_for_something_else_stop_counting():
    door = Door()
    door.flood(ADMISSION_WINDOW_MIN, cost=2)
    assert door.admission.waiting
    door.serve(0, 3 * ADMISSION_STUCK_MS)
    assert not door.admission.waiting


def test_a_door_that_refuses_does_so_only_after_its_timeout():
    door = Door(refuses=True)
    door.flood(1_000, cost=16)
    door.serve(1_000, ADMISSION_TIMEOUT_MS - 100)
    assert not door.refused
    door.serve(1_000, 300)
    assert door.refused > 500


def test_a_door_that_never_refuses_answers_most_in_time_and_everyone_at_last():
    door = Door()
    for second in range(20):  # Twice what the ring can do, from clients that come anew.
        for port in range(10):
            for each in range(25):
                door.send(Sender(f"10.0.0.1:{second}{port}{each}"), 16)
            door.serve(2_000, 100)
    in_time = [each < ADMISSION_TIMEOUT_MS + 1_000 for each in door.waits_ms[-1_000:]]
    assert sum(in_time) >= 750
    door.serve(2_000, 21_000)
    assert (len(door.waits_ms), door.refused) == (5_000, 0)


@pytest.mark.parametrize(("flooded_ms", "is_overdue"), [(500, False), (3_000, True)])
def test_even_a_short_wait_is_overdue_once_the_queue_stands(flooded_ms, is_overdue):
    door, newcomer = Door(), Sender("new:1")
    door.flood(100, cost=16)
    door.serve(4_000, flooded_ms)
    door.send(newcomer, 2)
    door.serve(4_000, 400)
    assert (door.answered["new"], newcomer.is_overdue) == (2, is_overdue)


def test_only_a_standing_queue_is_an_overload_and_it_names_who_sends_most():
    door = Door()
    door.flood(300, cost=16, host="10.0.0.1")
    door.flood(100, cost=16, host="10.0.0.2")
    door.serve(4_000, 1_000)
    assert door.admission.overload() is None
    door.serve(4_000, 9_000)
    overload = door.admission.overload()
    assert overload.connections == door.admission.waiting
    assert [host for host, _ in overload.clients] == ["10.0.0.1", "10.0.0.2"]
    assert overload.clients[0][1] == pytest.approx(75, abs=5)
