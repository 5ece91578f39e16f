"""Restarts the ring's log at an operator's request, after most of its voters are lost for good.

::

    ask      every member promises not to vote for a while, and reports its last index; the
             operator must have named every dead member, which replaces the quorum
    learn    pull entries until no member is ahead of this node
    judge    if the current voters still have a quorum, do nothing
    begin    choose new voters among those that replied, and jump to an index, a configuration
             number and a ring epoch that the old log cannot have reached; the other nodes then
             follow through ordinary gossip (`anel.metadata.log_gossip`)

**Only one recovery succeeds.** A node gives its promise to the latest requester, and a requester
proceeds only with all promises, including its own. Of two concurrent requesters, the second
either takes the first one's own promise away, or sees in its reply that it has already begun.
Nothing is written before the new log, so a crash leaves either the old log or the whole new one.

**Old voters** that return find members at a higher index, install their snapshot, and stop voting
in the old configuration. Schema changes that only they knew are merged in. Ring changes that only
they knew are lost.

Old voters that return together keep deciding entries of the old log until they reach another node.
There are enough epochs for some two thousand restarts.

Source: docs/design/schema.md#the-rings-log.
"""

import logging
from collections.abc import Callable, Collection, Mapping
from functools import partial

import msgspec

from anel.data.log_entry import EntryKind, Snapshot, begun_anew
from anel.env import Env, NodeId, short
from anel.errors import InvalidRequest, NotReady, RequestFailed, RequestRefused
from anel.flow import Flow, Signal, pause
from anel.internode.messages import REPLY, MessageType, body_of, pack_control, request_of
from anel.internode.poll import Poll, Replies, body
from anel.internode.requests import Requests
from anel.membership.membership import Membership
from anel.metadata.log import RingLog
from anel.metadata.log_gossip import NOWHERE, LogGossip
from anel.metadata.log_voters import anew_voters
from anel.ring.ring import Ring
from anel.ring.ring_view import encode
from anel.storage.store import Store, synced

ASK_TIMEOUT_MS = 2_000
LEARN_MS = 200  # The time for pulling missing entries before all are asked again.
ROUNDS_MAX = 20
KNOWN_NS = 3_000_000_000  # The longest wait for the others to learn of the new log.
SILENCE_NS = 10_000_000_000  # How long a promise lasts. Then the old log resumes, if it can.
LEAP = 1 << 20  # More entries, configurations or epochs than any node can have missed.

_log = logging.getLogger("anel.log")

type Outcome = RequestRefused | RequestFailed | None
type Ballot = tuple[int, bytes]
NOBODY: Ballot = (0, b"")  # A ballot that only queries the position and takes no promise.


class AskAnew(msgspec.Struct, frozen=True, array_like=True):
    """LOG_ANEW: asks a node to suspend voting and report its position.

    The two fields form the requester's ballot. A node gives its promise to the highest ballot.
    """

    at: int
    node: bytes


class AnewReply(msgspec.Struct, frozen=True, array_like=True):
    """The reply to LOG_ANEW.

    Attributes:
        is_silent: Whether the requester has the node's promise not to vote.
        index: The node's last log index, or NOWHERE if it has no log.
        epoch: The epoch of its ring view.
        store: The incarnation of its store.
    """

    is_silent: bool
    index: int
    epoch: int
    store: bytes


class Silence:
    """This node's temporary promise not to vote on the old log during a recovery."""

    def __init__(self, env: Env) -> None:
        self._env = env
        self._promised = NOBODY
        self._until_ns = 0
        self._below = 0

    def promise(self, ballot: Ballot, number: int) -> bool:
        """Promise not to vote if `ballot` is the highest yet; return whether it holds the promise.

        Args:
            number: The number of the current configuration.
        """
        if ballot > self._promised:
            self._promised = ballot
            self._until_ns = self._env.now_ns() + SILENCE_NS
            self._below = number + LEAP
        return self.is_held_by(ballot)

    def is_held_by(self, ballot: Ballot) -> bool:
        """Return whether this ballot holds the promise, and the promise has not expired."""
        return ballot == self._promised and self._env.now_ns() < self._until_ns

    def covers(self, number: int) -> bool:
        """Return whether the promise now bars voting in the configuration with this number."""
        return number < self._below and self._env.now_ns() < self._until_ns


class LogRecovery:
    """Runs a recovery of the log from this node, and replies to the recoveries of others.

    Args:
        gossip: Pulls the entries that this node lacks.
        now: The node's hybrid logical clock.
    """

    def __init__(
        self,
        *,
        env: Env,
        store: Store,
        requests: Requests,
        ring: Ring,
        membership: Membership,
        log: RingLog,
        gossip: LogGossip,
        silence: Silence,
        now: Callable[[], int],
    ) -> None:
        self._env = env
        self._store = store
        self._requests = requests
        self._ring = ring
        self._membership = membership
        self._log = log
        self._gossip = gossip
        self._now = now
        self._flow: Flow | None = None
        self._silence = silence

    def stop(self) -> None:
        """Abort a recovery in progress. It has either taken effect completely or not at all."""
        if self._flow is not None:
            self._flow.close()

    # ------------------------------------------------------------------ every member's part

    def on_log_anew(self, peer: NodeId, message: bytes) -> None:
        """Handle LOG_ANEW: promise not to vote, and report this node's position."""
        asked = body_of(message, AskAnew)
        body = self._answer((asked.at, asked.node))
        kind = MessageType.LOG_ANEW | REPLY
        self._env.send(peer, pack_control(kind, request_of(message), body))

    def _answer(self, ballot: Ballot) -> AnewReply:
        position = self._log.position
        number = 0 if position is None else position.configuration.number
        is_silent = self._silence.promise(ballot, number)
        index = NOWHERE if position is None else position.index
        store = self._log.store.incarnation
        return AnewReply(is_silent, index, self._ring.epoch, store)

    # ------------------------------------------------------------------ beginning

    def begin(self, without: Collection[NodeId], done: Callable[[Outcome], None]) -> None:
        """Restart the log with new voters.

        Args:
            without: The dead members that the operator has declared lost.
            done: Receives None once the new log is durable on this node. `NotReady` means that
                a retry may succeed, and `InvalidRequest` that the operator must act first.
        """
        if self._log.position is None or self._log.halted:
            done(NotReady(self._log.halted or "this node does not know the ring's log yet"))
        elif self._flow is not None and not self._flow.done:
            done(NotReady("this node is already starting a new ring log"))
        else:
            self._flow = Flow(self._env, partial(self._steps, without, done))

    async def _steps(
        self, without: Collection[NodeId], done: Callable[[Outcome], None]
    ) -> None:
        done(await self._outcome(without))

    async def _outcome(self, without: Collection[NodeId]) -> Outcome:
        self_id = self._ring.self_id
        ballot = NOBODY  # Promises stop the log, so the first pass only checks the conditions.
        for _ in range(ROUNDS_MAX):
            own = self._answer(ballot)
            others = [node for node in self._ring.members if node not in {self_id, *without}]
            replies = {self_id: own, **await self._ask(ballot, others)}
            ahead = [
                node
                for node, each in replies.items()
                if each.index > own.index or each.epoch > own.epoch
            ]
            if ahead:
                for node in ahead:
                    self._gossip.heard(node, replies[node].index)
                    self._ring.heard(node, replies[node].epoch)
                await pause(self._env, LEARN_MS)
                continue
            refusal = self._refusal(replies, without)
            if refusal is not None:
                return refusal
            if ballot != NOBODY:
                return await self._begin(ballot, replies)
            ballot = (self._now(), self_id)
        return NotReady(
            "the nodes do not agree on the state of the ring's log: check `anel status`, then retry"
        )

    async def _ask(self, ballot: Ballot, nodes: Collection[NodeId]) -> dict[NodeId, AnewReply]:
        answered: Signal[Replies[AnewReply]] = Signal()
        question = (MessageType.LOG_ANEW, AskAnew(*ballot))
        Poll(
            self._env,
            self._requests,
            nodes,
            question,
            read=body(AnewReply),
            timeout_ms=ASK_TIMEOUT_MS,
            done=answered.fire,
        )
        return await answered

    def _refusal(
        self, replies: Mapping[NodeId, AnewReply], without: Collection[NodeId]
    ) -> Outcome:
        """Return the reason why the log must not be restarted now, or None if it may be."""
        position = self._log.position
        assert position is not None
        made = position.configuration
        able = sum(
            voter.node in replies and replies[voter.node].store == voter.store
            for voter in made.voters
        )
        if able >= made.required:
            return InvalidRequest(
                f"the ring's log works: {able} of its {len(made.voters)} voters are up with "
                f"their disks, and it needs {made.required}; nothing was done"
            )
        wrong = [node for node in without if self._membership.is_alive(node)]
        if wrong:
            return InvalidRequest(
                f"these nodes are alive: {_names(wrong)}; remove them from --without; "
                "nothing was done"
            )
        silent = [node for node in self._ring.members if node not in {*replies, *without}]
        dead = [node for node in silent if not self._membership.is_alive(node)]
        if dead:
            return InvalidRequest(
                f"these nodes are dead, and may know later changes: {_names(dead)}; nothing "
                "was done. Start them, and the log may recover by itself. If they are lost "
                "for good, add "
                f"--without {' --without '.join(map(short, dead))}"
            )
        if silent:
            return NotReady(
                f"these nodes do not answer: {_names(silent)}; nothing was done, retry soon"
            )
        return None

    async def _begin(self, ballot: Ballot, replies: Mapping[NodeId, AnewReply]) -> Outcome:
        self_id, position = self._ring.self_id, self._log.position
        assert position is not None
        if not self._may_begin(ballot, replies):
            return NotReady(
                "another node is already starting a new ring log: check `anel status`, "
                "and retry if it says that the schema cannot change"
            )
        # A random leap keeps the logs distinct if two halves of a ring both recover.
        leap = LEAP + self._env.random.randrange(LEAP)
        stores = {node: each.store for node, each in replies.items()}
        after = begun_anew(position, anew_voters(self._ring.view, stores), leap)
        view = msgspec.structs.replace(self._ring.view, epoch=self._ring.epoch + leap)
        states = self._log.snapshot(without=EntryKind.SCHEMA).states
        if not self._log.install(Snapshot(after, states | {EntryKind.RING: encode(view)})):
            return NotReady(self._log.halted)
        names = _names(after.configuration.nodes)
        _log.warning("a new ring log starts at entry %d; voters: %s", after.index, names)
        await synced(self._store)
        self._gossip.tell_all()
        await self._until_known(after.index, [node for node in replies if node != self_id])
        return None

    async def _until_known(self, index: int, nodes: Collection[NodeId]) -> None:
        """Wait briefly until the others have the new log, so that the next change succeeds."""
        until_ns = self._env.now_ns() + KNOWN_NS
        while self._env.now_ns() < until_ns:
            replies = await self._ask(NOBODY, nodes)
            if all(each.index >= index for each in replies.values()):
                return
            await pause(self._env, LEARN_MS)

    def _may_begin(self, ballot: Ballot, replies: Mapping[NodeId, AnewReply]) -> bool:
        return self._silence.is_held_by(ballot) and all(
            each.is_silent for each in replies.values()
        )


def _names(nodes: Collection[NodeId]) -> str:
    return ", ".join(short(node) for node in nodes)
