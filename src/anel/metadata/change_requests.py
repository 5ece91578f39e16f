"""What this node was asked to change of the ring, until the ring's log has taken it.

::

    wish      a node joins, leaves, takes a dead one's place, is removed; a keyspace's copies go
              elsewhere. Wishes gather for a moment, so that five newcomers are one change
    begin     the log takes the next view, which has the change in it (`anel.metadata.ring_changes`
              drives it to its end)

What comes while the ring is changing is added to the change: a node that dies while others join
is replaced at once. Rows that have moved by then need not move again. Only while a dead node's
copies are made anew does nobody else join or leave: that would put off when they count.

Source: CORRECTNESS 20; decision 0019.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import TypeAlias

import msgspec

from anel.data.log_entry import EntryKind
from anel.data.replication import Replication, target_of
from anel.data.schema.schema import Keyspace
from anel.data.schema.schema_state import Stamp
from anel.env import Env, NodeId, short
from anel.errors import InvalidRequest, NotReady, Overloaded, RequestFailed, RequestRefused
from anel.internode.messages import REPLY, MessageType, body_of, pack_control, request_of
from anel.limits import NODES_MAX
from anel.membership.membership import Membership
from anel.metadata.log import RingLog
from anel.ring.change_messages import Join, Joined, Verdict
from anel.ring.next_members import Members, Newcomer, find, joined, left, removed
from anel.ring.placement import grown
from anel.ring.ring import Ring
from anel.ring.ring_view import (
    Change,
    Location,
    Member,
    Placed,
    RingView,
    encode,
    in_order,
    places_of,
)

GATHER_MS = 100  # Nodes started together join together.
ASKERS_MAX = 8  # Of one wish: a newcomer asks again and again while the ring is changing.

Outcomes: TypeAlias = dict[str, RequestRefused | NotReady | None]
Done: TypeAlias = Callable[[RequestRefused | RequestFailed | None], None]
"""Gets None once the change is decided; the rows move after it."""
Placements: TypeAlias = Callable[[], Iterator[tuple[Keyspace, int, bool]]]
"""Gives the keyspaces as they are placed now, with how often each name was dropped, and whether
the ring chose its copies."""


@dataclass(slots=True)
class Draft:
    """What the ring would become, wish after wish."""

    members: Members
    placed: tuple[Placed, ...]
    what: list[str]


@dataclass(slots=True)
class _Request:
    apply: Callable[[Draft], None]
    waiting: list[Done]  # Whoever asks again waits beside those who asked before.

    def done(self, outcome: RequestRefused | RequestFailed | None) -> None:
        for done in self.waiting:
            done(outcome)


class RingChangeRequests:
    """The wishes of one node.

    Args:
        env: The node's world.
        ring: The node's ring.
        membership: Tells who lives.
        log: Decides.
        keyspaces: Where keyspaces are.
    """

    def __init__(
        self,
        env: Env,
        ring: Ring,
        membership: Membership,
        log: RingLog,
        *,
        keyspaces: Placements,
    ) -> None:
        self._env = env
        self._ring = ring
        self._membership = membership
        self._log = log
        self._keyspaces = keyspaces
        self._requests: dict[str, _Request] = {}
        self._is_gathering = False

    def join(self, newcomer: Newcomer, done: Done) -> None:
        """Let a node in, or give it the place of a dead one."""
        name = short(newcomer.node)
        what = f"node {name} joins"

        def apply(draft: Draft) -> None:
            if any((m.node, m.address) == newcomer[:2] for m in draft.members):
                return  # Asked again, for the answer was lost.
            # What is refused begins no change.
            members = joined(tuple(map(self._where_now, draft.members)), newcomer)
            if newcomer.replaces:
                dead = find(draft.members, newcomer.replaces)
                if self._membership.is_alive(dead.node):
                    raise NotReady(f"node {short(dead.node)}, which it replaces, is alive")
                draft.what.append(f"node {name} takes the place of node {short(dead.node)}")
            else:
                self._let_copies_be_made()
                draft.what.append(what)
            present = {member.node: member for member in draft.members}
            draft.members = tuple(present.get(member.node, member) for member in members)

        self._enqueue(f"join {newcomer.node.hex()}", apply, done)

    def leave(self, node: bytes, done: Done) -> None:
        """Have a living node hand over all it holds; it leaves by itself then."""

        def apply(draft: Draft) -> None:
            if not find(draft.members, node).tokens:
                return  # It is about to.
            self._let_copies_be_made()
            draft.members = left(draft.members, node)
            draft.what.append(f"node {short(NodeId(node))} leaves")

        self._enqueue(f"leave {node.hex()}", apply, done)

    def remove(self, node: bytes, done: Done) -> None:
        """Take a dead node out for good; what it held is copied from the others."""

        def apply(draft: Draft) -> None:
            is_there = any(member.node == node for member in draft.members)
            if not is_there and self._ring.view.member(NodeId(node)) is not None:
                return  # It is about to be out.
            if self._membership.is_alive(find(draft.members, node).node):
                raise InvalidRequest(
                    f"node {short(NodeId(node))} is alive, and only dead nodes can be "
                    "removed: let it leave instead (anel leave), or stop it first"
                )
            draft.members = removed(draft.members, node)
            draft.what.append(f"node {short(NodeId(node))} is removed")

        self._enqueue(f"remove {node.hex()}", apply, done)

    def _let_copies_be_made(self) -> None:
        """Refuse for now while the ring is changing because of a dead member."""
        view = self._ring.view
        if view.change is None:
            return
        staying = [member.node for member in view.change.members]
        if any(member.node not in staying for member in view.members):
            raise NotReady(f"a dead node's rows are copied first ({view.change.what})")

    def place(self, name: str, replication: Replication, done: Done) -> None:
        """Move a keyspace's copies to where another replication wants them."""

        def apply(draft: Draft) -> None:
            drops = next(
                (drops for each, drops, _ in self._keyspaces() if each.name == name), -1
            )
            if drops < 0:
                raise InvalidRequest(f"there is no keyspace {name}")
            placed = Placed(name, drops, replication)
            if placed in draft.placed:
                return
            others = [each for each in draft.placed if each.keyspace != name]
            draft.placed = tuple(sorted([*others, placed], key=lambda each: each.keyspace))
            draft.what.append(f"keyspace {name} is placed anew")

        self._enqueue(f"place {name}", apply, done)

    def _enqueue(self, name: str, apply: Callable[[Draft], None], done: Done) -> None:
        if not self._ring.is_formed:
            done(NotReady("this node has no ring yet"))
        elif len(self._requests) >= NODES_MAX:
            done(Overloaded(f"{NODES_MAX} changes of the ring wait on this node already"))
        else:
            former = self._requests.get(name)
            self._requests[name] = _Request(apply, [done])
            if former is not None:
                self._ask_again(name, former)
            self._gather()

    def _ask_again(self, name: str, former: _Request) -> None:
        """Keep a wish for the next change; one of its name that came later speaks for both."""
        request = self._requests.setdefault(name, former)
        if request is not former:
            waiting = former.waiting + request.waiting
            request.waiting = waiting[-ASKERS_MAX:]
            for done in waiting[:-ASKERS_MAX]:
                done(Overloaded("too many identical requests: check `anel status`"))

    def _gather(self) -> None:
        if self._requests and not self._is_gathering:
            self._is_gathering = True
            self._env.set_timer(GATHER_MS, self._propose)

    def _propose(self) -> None:
        """Have the log decide all that is wished for by now."""
        taken, self._requests = self._requests, {}
        outcomes: Outcomes = {}
        made: Change | None = None

        def make(_: Stamp) -> tuple[str, bytes] | None:
            nonlocal made
            outcomes.clear()
            if self._ring.has_left:
                raise InvalidRequest("this node has left the ring: use another one")
            view = self._ring.view
            made = self._change(view, taken, outcomes)
            return None if made is None else (made.what, encode(view.begun(made)))

        def done(outcome: RequestRefused | RequestFailed | None) -> None:
            self._is_gathering = False
            for name, request in taken.items():
                request.done(outcomes.get(name, outcome))
            self._gather()

        self._log.propose(EntryKind.RING, make, done)

    def _change(
        self, view: RingView, requests: dict[str, _Request], outcomes: Outcomes
    ) -> Change | None:
        if view.is_switching:
            busy = NotReady("the ring is switching to Raft groups")
            outcomes.update(dict.fromkeys(requests, busy))
            return None
        present = view if view.change is None else view.change
        draft = Draft(present.members, self._placed_now(present.placed), [])
        for name, request in requests.items():
            before = len(draft.what)
            try:
                request.apply(draft)
            except (RequestRefused, NotReady) as refusal:
                outcomes[name] = refusal
            else:
                if len(draft.what) == before:
                    outcomes[name] = None  # It has come true already.
        if not draft.what:
            return None
        what = draft.what
        lost: tuple[NodeId, ...] = ()
        if view.change is not None:
            what, lost = [*view.change.what.split("; "), *what], view.change.lost
        placed = grown(draft.placed, places_of(draft.members))
        return Change("; ".join(dict.fromkeys(what)), in_order(draft.members), placed, lost)

    def _where_now(self, member: Member) -> Member:
        """Return where a member listens by now: its former address may be another's."""
        endpoint = self._membership.endpoint(member.node)
        if endpoint is None or endpoint.address == member.address:
            return member
        return msgspec.structs.replace(member, address=endpoint.address)

    def _placed_now(self, placed_so_far: Iterable[Placed]) -> tuple[Placed, ...]:
        """List the keyspaces that the ring places: those it has moved, and those that grow."""
        known = {placed.keyspace: placed for placed in placed_so_far}
        found = []
        for keyspace, drops, grows in self._keyspaces():
            placed = known.get(keyspace.name)
            if placed is not None and placed.drops == drops:
                found.append(placed)
            elif grows:
                present = target_of(keyspace.replication)
                found.append(Placed(keyspace.name, drops, present, grows=True))
        return tuple(found)

    def on_ring_join(self, peer: NodeId, message: bytes) -> None:
        """Serve RING_JOIN."""
        asked = body_of(message, Join)
        request = request_of(message)

        def answer(outcome: RequestRefused | RequestFailed | None) -> None:
            if outcome is None:
                body = Joined(Verdict.DECIDED, "", encode(self._ring.view))
            elif isinstance(outcome, RequestRefused):
                body = Joined(Verdict.REFUSED, str(outcome))
            else:
                body = Joined(Verdict.BUSY, str(outcome))
            self._env.send(peer, pack_control(MessageType.RING_JOIN | REPLY, request, body))

        if not self._ring.is_formed:
            answer(NotReady("it has no ring yet"))
        elif asked.ring_id != self._ring.view.ring_id:
            answer(InvalidRequest("it is in another ring; check `seeds` and `cluster_name`"))
        elif any(
            (each.node, each.address) == (asked.node, asked.address)
            for each in self._ring.view.everyone
        ):
            answer(None)  # Its first request was decided, and the answer lost.
        else:
            newcomer = Newcomer(
                NodeId(asked.node),
                asked.address,
                Location(asked.datacenter, asked.rack),
                asked.tokens,
                asked.vnodes,
                asked.replaces,
                asked.capacity,
            )
            self.join(newcomer, answer)
