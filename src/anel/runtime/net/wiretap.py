"""Records the messages between nodes that belong to traced requests (`coordinator.tracing`).

::

    to a replica        it is sent while the trace is current; its reply repeats the request id
    to a Raft leader    it has the program's id. The leader is asked to trace it too, and sends
                        its steps back a moment after its response
    AppendEntries       the entry contains the program's id; the reply covers the entry's index
    ReadIndex           the heartbeat is sent while the read waits for its confirmation

No message changes its format. While nothing is traced, `Wiretap` is detached from the transport
and costs nothing.
"""

import struct
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

import msgspec

from anel.coordinator.tracing import HERE, StepKind, Trace, TraceStep
from anel.doors.kit.peer_calls import PeerCalls
from anel.env import NodeId
from anel.internode.messages import MUTATE, REPLY, MessageType, Origin, Status, request_of
from anel.limits import NS_PER_MS
from anel.node.node import Node
from anel.raft import messages as raft
from anel.raft.leader import Leader
from anel.runtime.env import RuntimeEnv
from anel.runtime.net.transport import Transport

_FOLLOW_MS = 10_000  # How long to wait for replies: twice the default read timeout.
_LISTEN_MS = 30_000  # Counted from the last trace's start; a long poll takes up to 20 s.
_SWEEP_MS = 1_000
_LATE_ACKS_MS = 200  # A leader waits this long for the followers beyond its majority.
_UNANSWERED_MS = 3_000  # After this time a leader reports a program that it has not answered.
_PROGRAM_ID = struct.Struct(">QQ")  # As encoded in a log entry.
_STATUS_AT = 9

# The labels of a request and of its reply.
_EXCHANGES: dict[int, tuple[str, str]] = {
    MessageType.MUTATE: ("Write", "Ack"),
    MessageType.PROBE_WRITE: ("Probe", "Reply"),
    MessageType.PASS_WRITE: ("Pass the write on", "Result"),
    MessageType.READ_ROW: ("Read a row", "Row"),
    MessageType.READ_PAGE: ("Read a page", "Page"),
    MessageType.READ_INDEX: ("Read by an index", "Page"),
    MessageType.READ_SORTED: ("Read by a sorted index", "Page"),
    MessageType.READ_VIEW: ("Read a view", "Page"),
    MessageType.READ_NEAREST: ("Search a vector index", "Nearest rows"),
    MessageType.BATCH_STORE: ("Log the batch", "Ack"),
    MessageType.TRUNCATE: ("Truncate", "Reply"),
    MessageType.ROUTE_FIND: ("Chord lookup", "Reply"),
    MessageType.PAXOS_PREPARE: ("Paxos prepare", "Reply"),
    MessageType.PAXOS_ACCEPT: ("Paxos accept", "Reply"),
    MessageType.PAXOS_READ: ("Paxos read", "Reply"),
    MessageType.PAXOS_RUN: ("Forward to the proposer", "Result"),
}
_WITH_STATUS = (
    MessageType.MUTATE,
    MessageType.PROBE_WRITE,
    MessageType.READ_ROW,
    MessageType.READ_PAGE,
    MessageType.BATCH_STORE,
)
_RESPONSES = {
    raft.Reply.DONE: "Result",
    raft.Reply.LOGGED: "Result (committed)",
    raft.Reply.NOT_LEADER: "Not the leader",
    raft.Reply.UNKNOWN: "Outcome unknown",
    raft.Reply.TOO_OLD: "Too old",
    raft.Reply.FAILED: "Failed",
    raft.Reply.LATE: "Past its deadline",
}


class _Exchange(NamedTuple):
    """A traced request to replicas, whose replies will be added to its trace."""

    trace: Trace
    kind: StepKind
    reply_label: str
    until_ns: int


class _Ack(NamedTuple):
    """A follower's acknowledgement that a trace is waiting for.

    `number` is the log index of an entry, or the sequence number of a heartbeat.
    """

    trace: Trace
    number: int
    until_ns: int


@dataclass(slots=True)
class _Program:
    """A traced program, at its coordinator or at the leader to which it was forwarded.

    Attributes:
        forwards: At the coordinator, the trace steps of each forwarded request and its
            response, by leader and attempt number.
        responded_us: At the leader, when it sent the response.
    """

    trace: Trace
    id: raft.ProgramId
    prefix: bytes
    until_ns: int
    is_pending: bool = True
    is_logged: bool = False
    responded_us: int | None = None
    forwards: dict[tuple[NodeId, int], list[TraceStep]] = field(default_factory=dict)


class Wiretap:
    """Implements `anel.coordinator.tracing.Tap` for a node with real links."""

    def __init__(self, node: Node, env: RuntimeEnv, transport: Transport) -> None:
        self._node = node
        self._env = env
        self._transport = transport
        self._tracer = node.replica.tracer
        self._send = env.send
        self._listen_until_ns = 0
        self._exchanges: dict[int, _Exchange] = {}
        self._programs: dict[tuple[bytes, int], _Program] = {}  # By coordinator and stamp.
        self._announced: dict[NodeId, int] = {}  # The stamp of each peer's next traced program.
        self._acks: dict[tuple[int, NodeId, int], list[_Ack]] = {}  # By type, peer and group.
        self._calls = PeerCalls("wiretap", node.door_calls)
        self._calls.functions |= {"follow": self._on_follow, "steps": self._on_steps}

    def listen(self) -> None:
        if not self._listen_until_ns:
            self._send, self._env.send = self._env.send, self._on_send
            self._transport.intercept = self._on_receive
            self._node.groups.is_traced = True
            self._env.set_timer(_SWEEP_MS, self._sweep)
        self._listen_until_ns = self._env.now_ns() + _LISTEN_MS * NS_PER_MS

    def trace_of(self, request: int) -> Trace | None:
        exchange = self._exchanges.get(request)
        return None if exchange is None else exchange.trace

    def program_began(self, trace: Trace, id_: tuple[int, int], prefix: bytes) -> None:
        if not trace.omitted:
            self._programs[HERE, id_[0]] = _Program(trace, id_, prefix, self._until_ns())

    def program_ended(self, stamp: int) -> None:
        if self._programs and (program := self._programs.get((HERE, stamp))):
            program.is_pending = False

    def _until_ns(self) -> int:
        return self._env.now_ns() + _FOLLOW_MS * NS_PER_MS

    def _sweep(self) -> None:
        now_ns = self._env.now_ns()
        self._exchanges = {k: v for k, v in self._exchanges.items() if v.until_ns > now_ns}
        self._programs = {k: v for k, v in self._programs.items() if v.until_ns > now_ns}
        self._acks = {
            key: awaited
            for key, acks in self._acks.items()
            if (awaited := [ack for ack in acks if ack.until_ns > now_ns])
        }
        if now_ns < self._listen_until_ns:
            self._env.set_timer(_SWEEP_MS, self._sweep)
            return
        self._listen_until_ns = 0
        self._env.send = self._send
        self._transport.intercept = None
        self._node.groups.is_traced = False
        self._exchanges, self._programs, self._announced, self._acks = {}, {}, {}, {}

    # Outgoing messages.

    def _on_send(self, peer: NodeId, message: bytes) -> bool:
        kind = message[0]
        if kind == MessageType.GROUP_REQUEST:
            return self._forward(peer, message)
        if not self._send(peer, message):
            return False
        if kind in _EXCHANGES:
            self._sent_request(peer, message)
        elif not self._programs:
            pass
        elif kind == MessageType.GROUP_APPEND:
            self._sent_entry(peer, message)
        elif kind == MessageType.GROUP_HEARTBEAT:
            self._sent_heartbeat(peer, message)
        elif kind == MessageType.GROUP_RESPONSE:
            self._sent_response(peer, message)
        return True

    def _sent_request(self, peer: NodeId, message: bytes) -> None:
        request = request_of(message)
        trace = self.trace_of(request) or self._tracer.current
        if trace is None:
            return
        label, reply_label = _EXCHANGES[message[0]]
        kind: StepKind = "replica"
        if message[0] == MessageType.MUTATE and MUTATE.unpack_from(message)[3] == Origin.REPAIR:
            kind, label = "repair", "Read repair"
        if trace.add(TraceStep(HERE, peer, kind, label, self._env.wall_us(), None)):
            self._exchanges[request] = _Exchange(trace, kind, reply_label, self._until_ns())

    def _forward(self, peer: NodeId, message: bytes) -> bool:
        _, stamp, _, attempt, *_ = raft.REQUEST.unpack_from(message)
        program = self._programs.get((HERE, stamp))
        if program is None:
            return self._send(peer, message)
        self._calls.tell([peer], "follow", stamp)  # Links keep the order of messages.
        if not self._send(peer, message):
            return False
        step = TraceStep(HERE, peer, "raft", "Forward to the leader", self._env.wall_us(), None)
        if program.trace.add(step):
            program.forwards[peer, attempt] = [step]
        return True

    def _sent_entry(self, peer: NodeId, message: bytes) -> None:
        _, group, _, previous, _, _ = raft.APPEND.unpack_from(message)
        for program in self._programs.values():
            if not program.is_pending or _PROGRAM_ID.pack(*program.id) not in message:
                continue
            trace, index = program.trace, previous + 1
            if not program.is_logged and self._node.groups.members[group].log.last == index:
                program.is_logged = True
                label = f"Append entry {index} and fsync"
                step = TraceStep(HERE, HERE, "local", label, self._env.wall_us(), None)
                trace.add(step)
                self._node.groups.batch.when_synced(partial(self._end_step, step))
            label = f"AppendEntries (entry {index})"
            self._await_ack(trace, label, (MessageType.GROUP_APPEND_REPLY, peer, group), index)

    def _end_step(self, step: TraceStep) -> None:
        step.end_us = self._env.wall_us()

    def _sent_heartbeat(self, peer: NodeId, message: bytes) -> None:
        for program in self._programs.values():
            member = self._node.groups.owner_of(program.prefix) if program.is_pending else None
            if member is None or not isinstance(member.lead, Leader):
                continue
            if all(read.request.id != program.id for read in member.lead.reads.in_flight):
                continue
            parts = raft.HEARTBEAT_PART.iter_unpack(message[raft.HEARTBEAT.size :])
            for group, _, _, sequence in parts:
                if group == member.group.id:
                    key = (MessageType.GROUP_HEARTBEAT_REPLY, peer, group)
                    self._await_ack(program.trace, "Heartbeat (ReadIndex)", key, sequence)

    def _await_ack(
        self, trace: Trace, label: str, key: tuple[int, NodeId, int], number: int
    ) -> None:
        if trace.add(TraceStep(HERE, key[1], "raft", label, self._env.wall_us(), None)):
            self._acks.setdefault(key, []).append(_Ack(trace, number, self._until_ns()))

    def _sent_response(self, peer: NodeId, message: bytes) -> None:
        _, stamp, attempt, reply = raft.RESPONSE.unpack_from(message)
        program = self._programs.get((peer, stamp))
        if program is not None and program.is_pending and reply != raft.Reply.BUSY:
            program.is_pending = False
            program.responded_us = self._env.wall_us()
            self._tracer.end(program.trace)
            self._env.set_timer(_LATE_ACKS_MS, partial(self._report, peer, attempt, program))

    # Incoming messages.

    def _on_receive(self, peer: NodeId, message: bytes) -> None:
        try:
            trace = self._received(peer, message)
        except IndexError, ValueError, struct.error:
            trace = None  # The node counts and logs the malformed message.
        if trace is None:
            self._node.receive(peer, message)
        else:
            self._tracer.run(trace, self._node.receive, peer, message)

    def _received(self, peer: NodeId, message: bytes) -> Trace | None:
        """Record a message; return the trace that its handler continues, if there is one."""
        kind = message[0]
        if kind & REPLY:
            return self._received_reply(peer, message)
        if kind == MessageType.GROUP_REQUEST and self._announced:
            return self._received_program(peer, message)
        if kind == MessageType.GROUP_RESPONSE and self._programs:
            self._received_response(peer, message)
        elif kind == MessageType.GROUP_APPEND_REPLY and self._acks:
            _, group, _, index, status, _ = raft.APPEND_REPLY.unpack_from(message)
            if status == 1:
                self._acked((kind, peer, group), index, "Ack (on disk)")
        elif kind == MessageType.GROUP_HEARTBEAT_REPLY and self._acks:
            parts = raft.HEARTBEAT_REPLY_PART.iter_unpack(message[raft.HEARTBEAT.size :])
            for group, _, sequence, _, _ in parts:
                self._acked((kind, peer, group), sequence, "Ack")
        return None

    def _received_reply(self, peer: NodeId, message: bytes) -> Trace | None:
        exchange = self._exchanges.get(request_of(message))
        if exchange is None:
            return None
        label = exchange.reply_label
        if message[0] & ~REPLY in _WITH_STATUS:
            status = Status(message[_STATUS_AT])
            if status not in (Status.OK, Status.OK_LONG):
                label = status.name.replace("_", " ").capitalize()
        exchange.trace.add(
            TraceStep(peer, HERE, exchange.kind, label, None, self._env.wall_us())
        )
        # A Paxos proposer runs the requests of several clients in one round.
        return exchange.trace if message[0] & ~REPLY < MessageType.PAXOS_PREPARE else None

    def _received_program(self, peer: NodeId, message: bytes) -> Trace | None:
        if self._announced.pop(peer, None) != request_of(message):
            return None
        request = raft.unpack_request(message)
        trace = Trace(self._env.wall_us())
        program = _Program(trace, request.id, request.program.prefix, self._until_ns())
        self._programs[peer, request.id[0]] = program
        report = partial(self._report_if_pending, peer, request.attempt, program)
        self._env.set_timer(_UNANSWERED_MS, report)
        return trace

    def _received_response(self, peer: NodeId, message: bytes) -> None:
        _, stamp, attempt, reply = raft.RESPONSE.unpack_from(message)
        program = self._programs.get((HERE, stamp))
        # A leader may answer again once the program has ended, such as after its commit.
        if program is not None and program.is_pending and reply != raft.Reply.BUSY:
            label = _RESPONSES[raft.Reply(reply)]
            step = TraceStep(peer, HERE, "raft", label, None, self._env.wall_us())
            program.trace.add(step)
            program.forwards.get((peer, attempt), []).append(step)

    def _acked(self, key: tuple[int, NodeId, int], number: int, label: str) -> None:
        acks = self._acks.pop(key, [])
        for trace in dict.fromkeys(ack.trace for ack in acks if ack.number <= number):
            trace.add(TraceStep(key[1], HERE, "raft", label, None, self._env.wall_us()))
        if awaited := [ack for ack in acks if ack.number > number]:
            self._acks[key] = awaited

    # The leader's part of a forwarded program.

    def _on_follow(self, peer: NodeId, stamp: int) -> None:
        self.listen()
        self._announced[peer] = stamp

    def _report_if_pending(self, peer: NodeId, attempt: int, program: _Program) -> None:
        if program.is_pending:
            program.is_pending = False
            self._report(peer, attempt, program)

    def _report(self, peer: NodeId, attempt: int, program: _Program) -> None:
        trace, stamp = program.trace, program.id[0]
        times = trace.started_us, program.responded_us
        self._calls.tell([peer], "steps", stamp, attempt, *times, trace.steps)

    def _on_steps(
        self,
        peer: NodeId,
        stamp: int,
        attempt: int,
        received_us: int,
        responded_us: int | None,
        steps: list[Any],
    ) -> None:
        """Add the steps that a leader has reported to a trace, adjusted to this clock."""
        program = self._programs.get((HERE, stamp))
        forward = None if program is None else program.forwards.pop((peer, attempt), None)
        if program is None or forward is None:
            return
        request, *responses = forward
        assert request.start_us is not None
        answered_us = responses[0].end_us if responses else None
        offset_us = clock_offset_us(request.start_us, received_us, responded_us, answered_us)
        request.end_us = received_us + offset_us
        if responses and responded_us is not None:
            responses[0].start_us = responded_us + offset_us
        for step in msgspec.convert(steps, list[TraceStep]):
            step.source, step.target = step.source or peer, step.target or peer
            step.start_us = step.start_us and step.start_us + offset_us
            step.end_us = step.end_us and step.end_us + offset_us
            program.trace.add(step)


def clock_offset_us(
    sent_us: int, received_us: int, responded_us: int | None, answered_us: int | None
) -> int:
    """Return what to add to a peer's times so that no message arrives before it was sent.

    The offset is 0 if the two clocks already put the events in a possible order. Otherwise the
    request and the response are assumed to take equally long, as in NTP.
    """
    earliest = sent_us - received_us
    if responded_us is None or answered_us is None:
        return max(earliest, 0)
    latest = answered_us - responded_us
    return 0 if earliest <= 0 <= latest else (earliest + latest) // 2
