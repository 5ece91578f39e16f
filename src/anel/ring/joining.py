"""How a node enters a ring: it founds one, starts in a predefined one, or joins through seeds.

    found    a first node without seeds: a ring of one, epoch 1
    adopt    a ring whose members were all known before their first start (`Ring.adopt`)
    join     dial the seeds, send RING_PULL, then RING_JOIN to a member, which proposes it to
             the ring's log (`anel.metadata.ring_changes`); the node serves while rows arrive

If the ring is busy or silent, the node retries after a random pause. A refusal ends the join
with a ConfigurationError that says what to do.
"""

import logging
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import Any

import msgspec

from anel import manual
from anel.env import Address, Env, NodeId
from anel.errors import ConfigurationError, CorruptData, UnknownFormat
from anel.flow import Flow, Signal, pause
from anel.internode.messages import MessageType
from anel.internode.poll import Poll, Reader, Replies, body
from anel.internode.requests import Requests
from anel.ring.allocation import check_tokens, tokens_for_joiner
from anel.ring.chain import chained
from anel.ring.change_messages import Join, Joined, Verdict
from anel.ring.next_members import Newcomer
from anel.ring.ring import Pull, Pulled, Ring
from anel.ring.ring_view import RING_ID_SIZE, Member, RingView, decode, ring_view
from anel.storage.integrity.notes import Cause, DamageNote
from anel.storage.store import Store, synced

_log = logging.getLogger("anel.ring")


ASK_TIMEOUT_MS = 3_000
DECIDE_TIMEOUT_MS = 12_000  # Longer than a member lets a proposal to the ring's log take.
LINK_WAIT_MS = 200
RETRY_MS = 500
SAY_EVERY_NS = 10_000_000_000
FORGOTTEN = (
    "the damaged store held the ring's view, and no member has connected yet; they will when "
    "they are up. If this node ran alone, keep its folder, stop it and run `anel salvage`; see "
    f"{manual.DAMAGE}"
)

type Outcome = ConfigurationError | str | None
"""The outcome of one attempt: a final refusal, a reason to retry, or None once joined."""


class Joining:
    """Founds or joins a ring on behalf of this node.

    Args:
        ring: The node's ring, which has been loaded.
        newcomer: This node.
        learn_schema: Pulls a member's schema, and reports whether the member replied.
        learn_fence: Adopts a member's purge bounds; returns False if it provides none.
        room_bytes: Returns how much this node's disk can hold, or -1.

    Attributes:
        waiting_for: Why the join has not succeeded yet, for the log and `anel status`.
    """

    def __init__(
        self,
        env: Env,
        store: Store,
        requests: Requests,
        ring: Ring,
        *,
        newcomer: Newcomer,
        learn_schema: Callable[[NodeId, Callable[[bool], None]], None],
        learn_fence: Callable[[NodeId], Coroutine[Signal[Any], None, bool]],
        room_bytes: Callable[[], int],
    ) -> None:
        self._env = env
        self._store = store
        self._requests = requests
        self._ring = ring
        self._newcomer = newcomer
        self._room_bytes = room_bytes
        self._met: dict[NodeId, Address] = {}
        self._flow: Flow | None = None
        self._said_at = -SAY_EVERY_NS
        self._may_have_asked = True
        self.waiting_for = ""
        self._learn_schema = learn_schema
        self._learn_fence = learn_fence

    def first_view(self, *, is_chain: bool = False) -> RingView:
        """Return the view of a new ring whose only member is this node.

        Raises:
            ConfigurationError: The configured tokens are invalid.
        """
        own = self._newcomer
        check_tokens(own.tokens)
        tokens = own.tokens or tokens_for_joiner([], own.vnodes, own.capacity)
        members: tuple[Member, ...] = (own.member(tokens, is_chain=is_chain),)
        ring_id = self._env.random.randbytes(RING_ID_SIZE)
        view = ring_view(ring_id, 1, chained(members) if is_chain else members)
        return msgspec.structs.replace(view, is_chain=is_chain)

    def join(
        self,
        seeds: Sequence[Address],
        done: Callable[[ConfigurationError | None], None],
        *,
        is_first_start: bool = False,
    ) -> None:
        """Join the seeds' ring; `done` receives None once the membership is durable here.

        It keeps trying while seeds or members are silent or busy. A seed that is this node
        itself is skipped.

        Args:
            is_first_start: No earlier process can have asked to join with this store.
        """
        self._may_have_asked = not is_first_start
        others = [seed for seed in seeds if seed != self._newcomer.address]
        self._flow = Flow(self._env, partial(self._attempts, others, done))

    def stop(self) -> None:
        """Abandon the join."""
        if self._flow is not None:
            self._flow.close()

    def link_up(self, peer: NodeId, address: Address) -> None:
        self._met[peer] = address

    def link_down(self, peer: NodeId) -> None:
        self._met.pop(peer, None)

    async def _attempts(
        self,
        seeds: Sequence[Address],
        done: Callable[[ConfigurationError | None], None],
    ) -> None:
        while True:
            try:
                outcome = await self._attempt(seeds)
            except ConfigurationError as refusal:
                outcome = refusal
            except (CorruptData, UnknownFormat, msgspec.DecodeError) as error:
                outcome = f"a member's response cannot be read: {error}"
            if not isinstance(outcome, str):
                self.waiting_for = ""
                done(outcome)
                return
            self._say(outcome)
            await pause(self._env, RETRY_MS + self._env.random.randrange(RETRY_MS))

    def _say(self, reason: str) -> None:
        now = self._env.now_ns()
        if reason != self.waiting_for or now - self._said_at >= SAY_EVERY_NS:
            self._said_at = now
            _log.warning("not in the ring yet: %s", reason)
        self.waiting_for = reason

    async def _attempt(self, seeds: Sequence[Address]) -> Outcome:
        view = await self._find(seeds)
        if isinstance(view, str):
            return view
        own = self._newcomer
        known = next((each for each in view.everyone if each.node == own.node), None)
        is_here = known is not None and known.address == own.address
        if is_here and not (self._may_have_asked or self._store.recovering):
            # It must not vote as the member that it was. The node restarts, and is refilled.
            self._store.distrust(
                DamageNote(Cause.LOST, "the ring has a member with this node's id")
            )
            return "its store has to be set aside first"
        # It was decided before a crash or a lost reply. Or the store was damaged, and the view
        # with it: a member is one wherever it listens by now.
        if is_here or (known is not None and self._store.recovering):
            return await self._enter(view)
        for member in view.members:
            self._env.learn(member.node, member.address)
        await pause(self._env, LINK_WAIT_MS)
        return await self._ask_members(view)

    async def _find(self, seeds: Sequence[Address]) -> RingView | str:
        for seed in seeds:
            if seed not in self._met.values():
                self._env.dial(seed)
        await pause(self._env, LINK_WAIT_MS)
        question = (MessageType.RING_PULL, Pull(0))
        replies = await self._ask(list(self._met), question, body(Pulled), ASK_TIMEOUT_MS)
        views = [decode(pulled.view) for pulled in replies.values() if pulled.view]
        if not views:
            if not seeds:
                return FORGOTTEN
            names = ", ".join(f"{host}:{port}" for host, port in seeds)
            return (
                f"no seed answers with a ring yet ({names}); if this lasts, check that a seed "
                "runs and can be reached. A node that is started without seeds founds a new ring"
            )
        if any(view.ring_id != views[0].ring_id for view in views):
            raise ConfigurationError(
                "seeds: they belong to different rings; list those of one ring"
            )
        return max(views, key=lambda view: view.epoch)

    async def _ask_members(self, view: RingView) -> Outcome:
        """Ask one member after another to admit this node.

        All newcomers ask the same member first, so that it can batch their joins.
        """
        own = self._newcomer
        check_tokens(own.tokens)
        wish = Join(
            view.ring_id,
            own.node,
            own.address,
            *own.location,
            tuple(own.tokens),
            own.vnodes,
            own.replaces,
            own.capacity,
            own.machine,
            own.replaces_machine,
            room_bytes=self._room_bytes(),
            place=own.place,
        )
        self._may_have_asked = True
        reason = "no member of the ring answers"
        for member in view.members:
            await self._pull_schema(member.node)  # A replica refuses rows of unknown tables.
            question = (MessageType.RING_JOIN, wish)
            replies = await self._ask([member.node], question, body(Joined), DECIDE_TIMEOUT_MS)
            if member.node not in replies:
                continue
            answer = replies[member.node]
            if answer.verdict is Verdict.DECIDED:
                return await self._enter(decode(answer.view))
            if answer.verdict is Verdict.REFUSED:
                raise ConfigurationError(
                    f"the ring refuses to let this node in: {answer.reason}"
                )
            reason = answer.reason
        return reason

    async def _enter(self, view: RingView) -> Outcome:
        others = [each.node for each in view.members if each.node != self._newcomer.node]
        if others and not await self._learn_from_one(others):
            return "no member has sent its schema and its purge state"
        if not self._ring.adopt(view):
            raise ConfigurationError("this node refused the ring's view: see its log")
        await synced(self._store)
        return None

    async def _learn_from_one(self, members: Sequence[NodeId]) -> bool:
        """Fetch the purge bounds and the schema from one member; return whether that succeeded.

        The bounds must be known before the first row arrives, and the schema before the first
        client. Tables that were created before this node became a member were not pushed to it.
        """
        for member in members:
            if await self._learn_fence(member) and await self._pull_schema(member):
                return True
        return False

    def _pull_schema(self, member: NodeId) -> Signal[bool]:
        answered: Signal[bool] = Signal()
        self._learn_schema(member, answered.fire)
        return answered

    def _ask[T](
        self,
        peers: list[NodeId],
        question: tuple[MessageType, object],
        read: Reader[T],
        timeout_ms: int,
    ) -> Signal[Replies[T]]:
        answered: Signal[Replies[T]] = Signal()
        Poll(
            self._env,
            self._requests,
            peers,
            question,
            read=read,
            timeout_ms=timeout_ms,
            done=answered.fire,
        )
        return answered
