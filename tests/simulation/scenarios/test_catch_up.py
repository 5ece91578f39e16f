"""How long a node that was away holds back its clients' input (CORRECTNESS 13)."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.limits import CATCH_UP_HOLD_MS_MAX, HARMLESS_PAUSE_MS
from anel.simulation.world import uncollected
from tests.kit.streams.ring import StreamRing
from tests.kit.streams.statements import Statements
from tests.kit.streams.storm import create_table

AT_ONCE_MS = 20
TIMEOUT_MS = 30_000
PAUSE_MS = HARMLESS_PAUSE_MS + 1
WRITE = "INSERT INTO streams.kv (k, v) VALUES ('k', 'v')"


class Scene:
    """Three whole nodes, and a client of the first, whose reads of the log a test can hold up."""

    def __init__(self):
        self.ring = ring = StreamRing(0, 3)
        ring.start_all()
        create_table(ring)
        self.run, self.server = ring.loop.run, ring.servers[0]
        self._client = Statements(ring.network, "10.9.0.1", ring.address(0, "cql"))
        assert self.is_done_within(TIMEOUT_MS, self.write())

    def write(self):
        return self._client.ask(WRITE, ConsistencyLevel.ONE)

    def is_done_within(self, time_ms, answer):
        return self.run(time_ms, lambda: answer.is_done)

    def hold_up_reads(self):
        """Return the list that gets the callback of each read of the log, which then never ends."""
        reads = []
        self.server.node.schema.catch_up = reads.append
        return reads

    def pause(self, time_ms=PAUSE_MS):
        self.server.pause()
        self.run(time_ms)
        self.server.resume()

    def cut_off(self):
        own, *others = (machine.host for machine in self.ring.machines)
        for other in others:
            self.ring.network.cut(own, other)
            self.ring.network.cut(other, own)
        assert self.run(TIMEOUT_MS, lambda: len(self.server.node.membership.dead) == 2)


@pytest.fixture
def scene():
    with uncollected():
        scene = Scene()
        yield scene
        assert scene.ring.complaints() == []
        scene.ring.close()


def test_a_short_stall_holds_nothing_back(scene):
    reads = scene.hold_up_reads()
    scene.pause(HARMLESS_PAUSE_MS // 10)
    assert scene.is_done_within(AT_ONCE_MS, scene.write())
    assert reads == []


def test_input_waits_until_the_log_is_read(scene):
    reads = scene.hold_up_reads()
    scene.pause()
    answers = [scene.write()]
    assert not scene.is_done_within(CATCH_UP_HOLD_MS_MAX // 4, answers[0])
    answers.append(scene.write())
    reads[-1](None)
    assert all(scene.is_done_within(AT_ONCE_MS, answer) for answer in answers)


def test_a_node_that_cannot_read_the_log_serves_after_a_bounded_wait(scene):
    scene.hold_up_reads()
    scene.pause()
    assert scene.is_done_within(CATCH_UP_HOLD_MS_MAX + AT_ONCE_MS, scene.write())
    for refuted in scene.server.node.membership.when_refuted:
        refuted()  # A flapping link must not make it wait again and again.
    assert scene.is_done_within(AT_ONCE_MS, scene.write())


def test_neither_a_read_nor_a_deadline_from_before_a_second_pause_ends_the_wait(scene):
    reads = scene.hold_up_reads()
    scene.pause()
    scene.run(AT_ONCE_MS)
    early = reads[-1]
    scene.pause(CATCH_UP_HOLD_MS_MAX + 1)
    answer = scene.write()
    scene.run(AT_ONCE_MS)
    early(None)
    assert not scene.is_done_within(CATCH_UP_HOLD_MS_MAX // 4, answer)
    reads[-1](None)
    assert scene.is_done_within(AT_ONCE_MS, answer)


def test_input_does_not_wait_for_a_stall_that_came_after_it(scene):
    reads = scene.hold_up_reads()
    scene.pause()
    answer = scene.write()
    scene.run(AT_ONCE_MS)
    early = reads[-1]
    scene.pause()
    early(None)
    assert scene.is_done_within(AT_ONCE_MS, answer)


def test_a_node_that_stalls_again_and_again_serves_without_the_log(scene):
    scene.hold_up_reads()
    scene.pause()
    answer = scene.write()
    for _ in range(5):
        scene.run(CATCH_UP_HOLD_MS_MAX // 4)
        scene.pause()
    assert answer.is_done


def test_only_stalls_count_towards_the_four_that_end_a_wait(scene):
    scene.hold_up_reads()
    scene.pause()
    answer = scene.write()
    for _ in range(4):
        assert not scene.is_done_within(AT_ONCE_MS, answer)
        for refuted in scene.server.node.membership.when_refuted:
            refuted()
        scene.pause()
    assert scene.is_done_within(AT_ONCE_MS, answer)


def test_a_node_that_knows_that_it_lacks_a_majority_serves_weak_levels_at_once(scene):
    scene.cut_off()
    assert scene.is_done_within(AT_ONCE_MS, scene.write())
    scene.pause()
    assert scene.is_done_within(AT_ONCE_MS, scene.write())


def test_a_node_waits_when_it_reaches_a_majority_again(scene):
    scene.cut_off()
    reads = scene.hold_up_reads()
    scene.ring.network.heal()
    assert scene.run(TIMEOUT_MS, lambda: bool(reads))
    assert not scene.is_done_within(AT_ONCE_MS, scene.write())


def test_a_restarted_node_waits_for_the_log_before_it_has_links(scene):
    for index in range(3):
        scene.ring.kill(index)
    scene.run(AT_ONCE_MS)
    scene.ring.start(0)
    assert scene.run(TIMEOUT_MS, lambda: scene.server.is_serving)
    answer = scene.write()
    assert not scene.is_done_within(CATCH_UP_HOLD_MS_MAX // 4, answer)
    assert scene.is_done_within(CATCH_UP_HOLD_MS_MAX, answer)
