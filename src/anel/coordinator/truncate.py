"""Coordinates a TRUNCATE: fence the table on all nodes, pick a time, and delete all before it.

::

    any node is down             Unavailable: nothing was sent
    FENCE to all                 once all ack, pick `at` above all their clocks
      a refusal or broken link   RELEASE to all; Unavailable or NotReady: nothing was done
      a spared partition is used RELEASE to all; NotReady: nothing was done
    commit in the ring's log     from here on, every node truncates before it serves the table
      refused                    RELEASE to all; Unavailable or NotReady: nothing was done
      no answer                  WriteTimeout: the fenced nodes learn the outcome from the log
    TRUNCATE(at) to all          once all ack, done
      a failure or timeout       WriteTimeout: a node's clock may not have passed `at` yet

A ring of one node needs no log.

The replica's side is `anel.coordinator.fence`.

Source: CORRECTNESS 12; docs/design/redis.md#truncation.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple, Protocol

from anel.coordinator.fence import (
    FENCE_MS,
    MemberState,
    MemberStates,
    Stage,
    TruncateReply,
    TruncateStep,
)
from anel.coordinator.services import Failure, Services
from anel.coordinator.write import Written
from anel.data.consistency import ConsistencyLevel
from anel.data.schema.schema import Table
from anel.env import Env, NodeId
from anel.errors import (
    AnelError,
    NotReady,
    Overloaded,
    RequestFailed,
    Unavailable,
    WriteTimeout,
)
from anel.internode.messages import MessageType, Status, body_of, pack_control, request_of
from anel.limits import ADMISSION_OVERDUE_MS, WRITE_TIMEOUT_MS

_RUNNING_MAX = 2  # One raises its fences while the log decides the other.
_WAIT_MS_MAX = 5_000  # With FENCE_MS, less than the ten seconds after which drivers give up.


class TruncationLog(Protocol):
    """Decides truncations (`anel.metadata.truncations`)."""

    def commit(
        self,
        table: Table,
        at: int,
        deadline: int,
        epoch: int,
        done: Callable[[AnelError | None], None],
    ) -> None:
        """Commit a truncation for which all nodes of `epoch` have stored a fence with `deadline`.

        After `NotReady`, `Overloaded` or `Unavailable` it is certain never to be committed.
        """


class Target(NamedTuple):
    """What a truncation deletes: a table by its id, unless one of the `spared` partitions is used."""

    table: bytes
    spared: tuple[bytes, ...]


class _Queued(NamedTuple):
    since_ns: int
    start: Callable[[Written], None]
    done: Written
    is_abandoned: Callable[[], bool]


class TruncateQueue:
    """Starts a node's truncations a few at a time, in order. The node's permits bound its length.

    The ring's log decides them one after another. If they all raised their fences first, their
    tables would pause for the whole queue, and the later ones would miss their deadlines.
    Unlike in `Slots`, a slow request keeps its place, since further ones would only slow it more.

    The waiting truncations of one target share a run. None joins a run that has begun, since that
    may have picked its time before a write which the later truncation must delete.

    A truncation is refused if its client may have given up, or it could delete that client's
    later writes.
    """

    def __init__(self, env: Env) -> None:
        self._env = env
        self._running = 0
        self._waiting: dict[Target, list[_Queued]] = {}  # In the order of their first requests.

    def enter(
        self,
        target: Target,
        start: Callable[[Written], None],
        done: Written,
        is_abandoned: Callable[[], bool],
    ) -> None:
        """Pass the outcome of the next run for `target` to `done`; `start` can begin that run."""
        queued = _Queued(self._env.now_ns(), start, done, is_abandoned)
        self._waiting.setdefault(target, []).append(queued)
        self._start_next()

    def _start_next(self) -> None:
        while self._waiting and self._running < _RUNNING_MAX:
            wanted: list[_Queued] = []
            refused: list[_Queued] = []
            for each in self._waiting.pop(next(iter(self._waiting))):
                (refused if self._may_have_given_up(each) else wanted).append(each)
            if wanted:
                self._running += 1
                wanted[0].start(partial(self._end, wanted))
            for each in refused:
                each.done(
                    Overloaded("too many truncations are queued; nothing was done, try again")
                )

    def _may_have_given_up(self, queued: _Queued) -> bool:
        waited_ms = (self._env.now_ns() - queued.since_ns) // 1_000_000
        is_overdue = waited_ms >= ADMISSION_OVERDUE_MS
        return waited_ms > _WAIT_MS_MAX or (is_overdue and queued.is_abandoned())

    def _end(self, sharing: list[_Queued], outcome: Failure | None) -> None:
        self._running -= 1
        if self._waiting:
            # Posted, or a queue of truncations that all fail at once would overflow the stack.
            self._env.post(self._start_next)
        for each in sharing:
            each.done(outcome)


class TruncateOperation:
    """One truncation of a table on all nodes of the ring.

    Args:
        spared: The prefixes of partitions that must lose nothing. Unless all of them are certainly
            empty, nothing is done.
    """

    __slots__ = (
        "_at",
        "_clock",
        "_deadline",
        "_done",
        "_ended",
        "_epoch",
        "_fence",
        "_log",
        "_nodes",
        "_replies",
        "_round",
        "_services",
        "_spared",
        "_stage",
        "_table",
        "_waiting",
    )

    def __init__(
        self,
        services: Services,
        table: Table,
        done: Written,
        spared: Sequence[bytes],
        log: TruncationLog | None,
    ) -> None:
        self._services = services
        self._spared = tuple(spared)
        self._replies: list[MemberStates | None] = []  # Of each node that has answered.
        self._table = table
        self._done = done
        self._nodes = services.ring.token_map.nodes
        self._epoch = services.ring.epoch
        self._log = log if len(self._nodes) > 1 else None
        self._waiting: list[NodeId] = []
        self._stage = Stage.FENCE
        self._clock = 0
        self._at = 0
        self._fence = b""
        self._deadline = 0
        self._round = 0
        self._ended = False

    def start(self) -> None:
        """Send FENCE to all nodes, or fail with `Unavailable` if any is down."""
        services = self._services
        is_alive = services.liveness.is_alive
        alive = sum(node == services.self_id or is_alive(node) for node in self._nodes)
        if alive < len(self._nodes):
            self._end(self._unavailable(alive))
            return
        now = services.clock.now()
        self._fence = services.self_id + now.to_bytes(8, "big")
        if self._log is not None:
            self._deadline = now + FENCE_MS * services.stretch * 1000
        self._send_all()

    def _send_all(self) -> None:
        services = self._services
        self._round = services.requests.start(self, WRITE_TIMEOUT_MS * services.stretch)
        step = self._step()
        message = pack_control(MessageType.TRUNCATE, self._round, step)
        self._waiting = list(self._nodes)
        reached = sum(
            node == services.self_id or services.env.send(node, message) for node in self._nodes
        )
        if services.self_id in self._waiting:
            this_round = self._round

            def on_stepped(reply: TruncateReply) -> None:
                if this_round == self._round:
                    self._take(services.self_id, reply)

            services.replica.fences.take(step, on_stepped)
        if reached < len(self._nodes):
            self._fail(reached)

    def _step(self) -> TruncateStep:
        spared = self._spared if self._stage is Stage.FENCE else ()
        return TruncateStep(
            self._epoch,
            self._table.id,
            self._fence,
            self._stage,
            self._at,
            spared,
            self._deadline,
        )

    def on_reply(self, peer: NodeId, message: bytes) -> None:
        """Handle a node's reply to the current stage."""
        if request_of(message) == self._round:
            self._take(peer, body_of(message, TruncateReply))

    def _take(self, peer: NodeId, reply: TruncateReply) -> None:
        if peer not in self._waiting or self._ended:
            return
        if reply.status != Status.OK:
            self._take_refusal(peer, reply)
            return
        self._waiting.remove(peer)
        self._clock = max(self._clock, reply.clock)
        self._replies.append(reply.members)
        if self._waiting:
            return
        if self._stage is not Stage.FENCE:
            self._end(None)
        elif not self._spared or proves_empty(self._replies):
            self._choose()
        else:
            self._release()
            self._end(NotReady("a partition that must be spared is in use; nothing was done"))

    def _take_refusal(self, peer: NodeId, reply: TruncateReply) -> None:
        if reply.status == Status.WRONG_EPOCH and peer != self._services.self_id:
            self._services.ring.pull(peer)
        if self._stage is not Stage.FENCE:
            self._fail(0)
            return
        self._release()
        what = "ring" if reply.status == Status.WRONG_EPOCH else "schema"
        self._end(NotReady(f"the {what} has not reached every node yet; try again soon"))

    def _choose(self) -> None:
        """Pick a time above the clocks of all fenced nodes, and commit the truncation."""
        services = self._services
        services.clock.advance_to(self._clock)
        self._at = max(services.clock.now(), self._clock + 1)
        self._stage = Stage.TRUNCATE
        services.requests.finish(self._round)
        if self._log is None:
            self._send_all()
        else:
            self._log.commit(
                self._table, self._at, self._deadline, self._epoch, self._on_decided
            )

    def _on_decided(self, outcome: AnelError | None) -> None:
        if outcome is None:
            self._send_all()
        elif isinstance(outcome, NotReady | Overloaded | Unavailable):
            self._release()
            self._end(outcome)
        else:
            self._end(WriteTimeout(ConsistencyLevel.ALL, len(self._nodes), 0))

    def on_link_down(self, peer: NodeId) -> None:
        # A node that has acknowledged its fence may come back without its disk, and get old rows
        # from one that is not fenced yet.
        if peer in (self._nodes if self._stage is Stage.FENCE else self._waiting):
            self._fail(len(self._nodes) - 1)

    def on_deadline(self) -> None:
        self._fail(len(self._nodes) - len(self._waiting))

    def _fail(self, reached: int) -> None:
        if self._ended:
            return
        if self._stage is Stage.FENCE:
            self._release()
            self._end(self._unavailable(reached))
        else:
            acks = len(self._nodes) - len(self._waiting)
            self._end(WriteTimeout(ConsistencyLevel.ALL, len(self._nodes), acks))

    def _release(self) -> None:
        """Send RELEASE to all nodes. A node that misses it stays fenced for FENCE_MS."""
        services = self._services
        self._stage = Stage.RELEASE
        step = self._step()
        message = pack_control(MessageType.TRUNCATE, 0, step)
        for node in self._nodes:
            if node == services.self_id:
                services.replica.fences.take(step, lambda _: None)
            else:
                services.env.send(node, message)

    def _unavailable(self, alive: int) -> RequestFailed:
        return Unavailable(ConsistencyLevel.ALL, len(self._nodes), alive)

    def _end(self, outcome: RequestFailed | None) -> None:
        self._ended = True
        self._services.requests.finish(self._round)
        self._done(outcome)


def proves_empty(replies: Sequence[MemberStates | None]) -> bool:
    """Return whether the replies of all fenced nodes rule out any write to the spared partitions.

    That no node has one is not enough. A deposed leader may have dropped an entry that is still on
    its way to a follower, which could then be elected and commit it. No such entry can be committed
    if the latest term has a leader who has committed an entry of its own.
    """
    known = [states for states in replies if states is not None]
    return len(known) == len(replies) and all(map(_has_leader, zip(*known, strict=True)))


def _has_leader(states: Sequence[MemberState | None]) -> bool:
    members = [state for state in states if state is not None]
    return any(
        state.leads
        and all(each.group == state.group and each.term <= state.term for each in members)
        for state in members
    )
