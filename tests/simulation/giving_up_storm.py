"""The storm of deadlines with Redis clients that give up, reconnect, and write their key again.

A client that gives up early closes its connection, and returns to the same node. One that gives up
after ten seconds goes to any node, and its close is mostly lost, so that its node goes on waiting.
Some writes share their batch with a patient client, whose counter shows how often its request has run.

Source: CORRECTNESS 18; docs/design/raft.md#deadlines.
"""

from dataclasses import replace
from functools import partial
from io import BytesIO
from random import Random

from anel.doors.resp.protocol.reply import bulks
from anel.flow import Signal
from anel.internode.lanes import BULK_BYTES
from anel.limits import ADMISSION_OVERDUE_MS
from anel.simulation.script import Fault, Kind, Step
from anel.simulation.workloads.conditional_collections import DoorCalls
from anel.simulation.workloads.redis_logs import parse
from anel.simulation.world import MS
from tests.simulation.deadline_storm import (
    CLIENTS,
    DeadlineStorm,
    Outcome,
    RedisKeys,
    Write,
    outcome_of,
)

DURATION_MS = 16_000
PROMISED_MS = 10_000
PATIENT_MS = 16_000
TIMEOUTS_MS = (700, 2_300, 5_000, PROMISED_MS, PROMISED_MS, PROMISED_MS)
# A request that has lain unread for longer gets its usual timeout all the same, so the promise ends.
UNREAD_MS_MAX = 6_500
FAULTS = (Kind.STALL, Kind.CLOG, Kind.CUT_ONE_WAY, Kind.CUT, Kind.CRASH, Kind.CLOCK_JUMP)


def commands_for(random, key, value):
    """Draw a way to set a key. All keys have its hash tag, since locks have no such promise."""
    plain, beside = ("SET", key, value), ("SET", f"{{{key}}}beside", value)
    return random.choice(
        (
            [plain],
            [("GETSET", key, value)],  # It runs in a batch.
            [beside, plain],
            [beside, ("MULTI",), ("SET", key, value.rstrip()), ("EXEC",)],
        )
    )


class Visit:
    """One connection, on which a client sends one pipeline.

    Attributes:
        ended: Fires with the last reply, or with None after the client's timeout.
        read_ns: When the node has read the pipeline, which a stall delays.
    """

    def __init__(self, world, machine, commands, timeout_ms):
        self._world, self._env = world, machine.env
        self._session = DoorCalls().connect(machine, self._receive)
        self._left = len(commands)
        self.ended = Signal()
        self.sent_ns, self.read_ns = world.now_ns, None
        data = b"".join(bulks([word.encode() for word in each]) for each in commands)
        self._env.post(partial(self._send, data))
        world.schedule(timeout_ms * MS, partial(self.ended.fire, None))

    def _send(self, data):
        self.read_ns = self._world.now_ns
        self._session.receive(data)

    def _receive(self, data):
        source = BytesIO(data)
        while source.tell() < len(data):
            reply = parse(source)
            self._left -= 1
            if not self._left:
                self.ended.fire(reply or "OK")

    def close(self, random):
        self._env.post(random.choice((self._session.input_ended, self._session.closed)))

    def give_up(self, random):
        """Leave without a reply, and return what is promised of the write."""
        now_ns = self._world.now_ns
        if self.read_ns is None or not self._env.is_alive:
            return Outcome.UNANSWERED
        if now_ns - self.sent_ns < PROMISED_MS * MS:
            self.close(random)
            has_waited = now_ns - self.read_ns >= ADMISSION_OVERDUE_MS * MS
            return Outcome.CLOSED if has_waited else Outcome.UNANSWERED
        if random.random() < 0.2:
            self.close(random)
        is_promised = self.read_ns - self.sent_ns <= UNREAD_MS_MAX * MS
        return Outcome.GIVEN_UP if is_promised else Outcome.UNANSWERED


class GivingUpStorm(DeadlineStorm):
    """A run whose clogs outlast the timeouts of its clients."""

    clog_ms = (3_000, 13_000)

    def __init__(self, script):
        super().__init__(script)
        self._door = RedisKeys(self.ring)
        self._counters = {}  # The values that each may have.
        self._outlasting = (
            0  # The increments that were answered after their neighbour had left.
        )

    async def _write_new_key(self, random, machine):
        key, has_failed = f"key{len(self._writes)}", False
        writes = self._writes[key] = []
        # A write is known to be over for other nodes only ten seconds after it was sent.
        may_move_ns = 0
        while machine.serves and (self._is_storm or has_failed):
            value = str(len(writes))
            is_large = not has_failed and random.random() < 0.5
            commands = commands_for(random, key, value + " " * BULK_BYTES * is_large)
            timeout_ms = random.choice(TIMEOUTS_MS)
            for _ in range(
                random.choice((0, 2))
            ):  # The first makes the others wait for a batch.
                self._increment(machine, key, timeout_ms)
            visit = Visit(self.world, machine, commands, timeout_ms)
            reply = await visit.ended
            outcome = visit.give_up(random) if reply is None else outcome_of(reply)
            writes.append(Write(value, outcome))
            if outcome is Outcome.UNANSWERED or (
                has_failed and outcome is Outcome.ACKNOWLEDGED
            ):
                return
            has_failed = outcome is not Outcome.ACKNOWLEDGED
            if has_failed:
                may_move_ns = visit.sent_ns + PROMISED_MS * MS
            if self.world.now_ns >= may_move_ns:
                machine = random.choice(self.ring.machines)
            is_in_doubt = has_failed and outcome is not Outcome.REFUSED
            await self._door.sleep(1 if is_in_doubt else random.random() * 2_000)

    def _increment(self, machine, tag, neighbour_ms):
        counter = f"{{{tag}}}counter{len(self._counters)}"
        self._counters[counter] = None, "1"
        visit = Visit(self.world, machine, [("INCR", counter)], PATIENT_MS)

        async def wait():
            outcome = outcome_of(await visit.ended)
            if outcome is Outcome.ACKNOWLEDGED:
                self._counters[counter] = ("1",)
                self._outlasting += self.world.now_ns - visit.sent_ns > neighbour_ms * MS
            elif outcome is Outcome.REFUSED:
                self._counters[counter] = (None,)

        self._door.start(wait)

    def judge_history(self, checker):
        complaints = super().judge_history(checker)
        for counter, allowed in self._counters.items():
            if (value := self._door.wait(partial(self._door.read, counter))) not in allowed:
                complaints.append(
                    f"{counter} has counted to {value}, and not to one of {allowed}"
                )
        return complaints

    def counts(self):
        outcomes = [each.outcome for some in self._writes.values() for each in some]
        return super().counts() | {
            "closed": outcomes.count(Outcome.CLOSED),
            "given up": outcomes.count(Outcome.GIVEN_UP),
            "outlasting": self._outlasting,
        }


def giving_up_storm(seed):
    """Set up a seed's storm, some of whose faults outlast the clients' ten seconds."""
    random = Random(seed ^ 0x9A71E)
    script = GivingUpStorm.draw_script(
        seed, nodes=random.choice((3, 3, 3, 5)), faults=(Fault.CLOCKS, Fault.NETWORK)
    )
    nodes = range(script.options.nodes)
    steps = [Step(0, Kind.CLIENT, number) for number in range(CLIENTS)]
    for at_ms in sorted(random.sample(range(DURATION_MS - PROMISED_MS), 3)):
        kind, victim = random.choice(FAULTS), random.choice(nodes)
        others = tuple(node for node in nodes if node != victim)
        amounts_ms = (-2_000, -400, 400) if kind is Kind.CLOCK_JUMP else (2_200, 6_000, 11_000)
        steps.append(Step(at_ms, kind, len(steps), victim, others, random.choice(amounts_ms)))
    options = replace(script.options, skew_ms=random.choice((0, 450, 450)))
    return GivingUpStorm(
        replace(script, options=options, steps=tuple(steps), duration_ms=DURATION_MS)
    )
