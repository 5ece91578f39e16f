"""The ring's log, begun anew at an operator's word, once most of its voters are gone for good.

::

    ask      all members: vote no more for a moment, and tell how far you know the log. Whoever
             is dead must have been named by the operator, in whose word a quorum is replaced
    learn    until nobody knows more than this node
    judge    the present voters can still decide: nothing is done
    begin    here, with voters among those that answered, at an index, a configuration's number
             and a ring epoch that the old log cannot have reached: later ones win everywhere,
             so that all others follow as they follow any log (`anel.metadata.log_gossip`)

**Only one begins.** A node promises its silence to the latest that asked; who begins holds its
own promise then, and has had everybody's. Of two that ask at once the second takes the first
one's promise, or finds in its answer that it has begun. Nothing is on disk before the new log:
a crash half-way leaves the old one, or the new one whole.

**Old voters** that come back meet members at a later index, take the state there, and vote no
more on what the new log does not know. What they alone knew of the schema merges into it; what
they alone knew of the ring is void.

Source: decision 0023.
"""

import logging
from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import TypeAlias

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
LEARN_MS = 200  # Given to what this node lacks, before all are asked again.
ROUNDS_MAX = 20
KNOWN_NS = 3_000_000_000  # By then the others have heard of the new log, or will later.
SILENCE_NS = 10_000_000_000  # Of who promised it. Then the old log, should it live, goes on.
LEAP = 1 << 20  # More entries, configurations or changes of the ring than anybody has missed.

_log = logging.getLogger("anel.log")

Outcome: TypeAlias = RequestRefused | RequestFailed | None
Ballot: TypeAlias = tuple[int, bytes]
NOBODY: Ballot = (0, b"")  # For whom nobody is silent: who asks so only wants to know.


class AskAnew(msgspec.Struct, frozen=True, array_like=True):
    """LOG_ANEW: be silent for me, and tell where you stand. Of two the later one counts."""

    at: int
    node: bytes


class AnewReply(msgspec.Struct, frozen=True, array_like=True):
    """The answer.

    Attributes:
        is_silent: The node votes no more for a moment; else a later one has asked.
        index: Its last entry; NOWHERE without a log.
        epoch: Of its ring view.
        store: The incarnation of its store.
    """

    is_silent: bool
    index: int
    epoch: int
    store: bytes


class Silence:
    """This node's promise not to vote on the log for a moment, so that it can begin anew."""

    def __init__(self, env: Env) -> None:
        self._env = env
        self._promised = NOBODY
        self._until_ns = 0
        self._below = 0

    def promise(self, ballot: Ballot, number: int) -> bool:
        """Promise it to who asks, if nobody later has; return whether they have the promise.

        Args:
            ballot: When and by whom it is asked.
            number: Of the configuration that votes now.
        """
        if ballot > self._promised:
            self._promised = ballot
            self._until_ns = self._env.now_ns() + SILENCE_NS
            self._below = number + LEAP
        return self.is_held_by(ballot)

    def is_held_by(self, ballot: Ballot) -> bool:
        """Return whether the promise was given to this one, and holds."""
        return ballot == self._promised and self._env.now_ns() < self._until_ns

    def covers(self, number: int) -> bool:
        """Return whether this node may not vote in a configuration now."""
        return number < self._below and self._env.now_ns() < self._until_ns


class LogRecovery:
    """One node's part in it.

    Args:
        env: The node's world.
        store: To know when the new log is on disk.
        requests: The node's requests under way.
        ring: The node's ring.
        membership: Tells who lives.
        log: What is begun anew.
        spread: Brings what this node lacks.
        silence: What this node has promised.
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
        """End; nothing has been done, or all of it."""
        if self._flow is not None:
            self._flow.close()

    # ------------------------------------------------------------------ every member's part

    def on_log_anew(self, peer: NodeId, message: bytes) -> None:
        """Serve LOG_ANEW."""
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
        """Begin the log anew.

        Args:
            without: Dead members that are lost for good, or cannot be waited for.
            done: Told once the new log is on this node's disk, or why there is none:
                InvalidRequest where the operator has to do something else, NotReady where it
                may be asked again.
        """
        if self._log.position is None or self._log.halted:
            done(NotReady(self._log.halted or "this node does not know the ring's log yet"))
        elif self._flow is not None and not self._flow.done:
            done(NotReady("this node is about to begin the ring's log anew already"))
        else:
            self._flow = Flow(self._env, partial(self._steps, without, done))

    async def _steps(
        self, without: Collection[NodeId], done: Callable[[Outcome], None]
    ) -> None:
        done(await self._outcome(without))

    async def _outcome(self, without: Collection[NodeId]) -> Outcome:
        self_id = self._ring.self_id
        ballot = NOBODY  # Silence has a price: it is not asked for before it makes sense.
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
        """Say why the log must not begin anew now; None when it may."""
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
                f"these nodes are alive, and go on: {_names(wrong)}; do not name them; nothing "
                "was done"
            )
        silent = [node for node in self._ring.members if node not in {*replies, *without}]
        dead = [node for node in silent if not self._membership.is_alive(node)]
        if dead:
            return InvalidRequest(
                f"these nodes are dead, and may know later changes: {_names(dead)}; nothing "
                "was done. Start them, and the log may go on by itself. Lost for good? Then "
                "say so: "
                f"--without {' --without '.join(map(short, dead))}"
            )
        if silent:
            return NotReady(
                f"these nodes do not answer, or are of an earlier release: {_names(silent)}; "
                "nothing was done, ask again soon"
            )
        return None

    async def _begin(self, ballot: Ballot, replies: Mapping[NodeId, AnewReply]) -> Outcome:
        self_id, position = self._ring.self_id, self._log.position
        assert position is not None
        if not self._may_begin(ballot, replies):
            return NotReady(
                "another node is about to begin the ring's log anew: look at `anel status`, "
                "and ask again if it says that the schema cannot change"
            )
        # Chance tells apart what two halves of a ring begin, each taking the other for dead.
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
        """Wait a moment for the others: whoever asks them for a change next should not fail."""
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
