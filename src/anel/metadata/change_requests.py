"""Collects requests to change the ring, and proposes them to the ring's log.

A request asks for a node to join, leave, replace a dead node or be removed, or for a keyspace to
get a new replication. Requests are batched briefly, so that five nodes started together join in
one change. The log entry is a new ring view that contains the pending change, which
`anel.metadata.ring_changes` then drives to completion.

A request that arrives during a change is added to it, so a node that dies while others join can
be replaced at once. Rows that have already moved do not move again. The exception is a change
that restores a dead node's replicas: joins and leaves wait, because they would delay it.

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
ASKERS_MAX = 8  # Callbacks kept for one request, since a joining node retries until admitted.

Outcomes: TypeAlias = dict[str, RequestRefused | NotReady | None]
Done: TypeAlias = Callable[[RequestRefused | RequestFailed | None], None]
"""Receives None once the change is in the log, or an error. The rows move afterwards."""
Placements: TypeAlias = Callable[[], Iterator[tuple[Keyspace, int, bool]]]
"""Yields each keyspace with its current replication, the number of times its name was dropped,
and whether its replication factor grows with the ring.
"""


@dataclass(slots=True)
class Draft:
    """The target ring as the requests of one batch are applied to it, with their descriptions."""

    members: Members
    placed: tuple[Placed, ...]
    what: list[str]


@dataclass(slots=True)
class _Request:
    apply: Callable[[Draft], None]
    waiting: list[Done]  # The callbacks of the request and of its repetitions.

    def done(self, outcome: RequestRefused | RequestFailed | None) -> None:
        for done in self.waiting:
            done(outcome)


class RingChangeRequests:
    """The ring changes that were requested through this node and are not yet in the log."""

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
        """Add a node to the ring, or let it replace a dead node."""
        name = short(newcomer.node)
        what = f"node {name} joins"

        def apply(draft: Draft) -> None:
            if any((m.node, m.address) == newcomer[:2] for m in draft.members):
                return  # A retry after a lost reply.
            # An invalid request raises here, before the draft is changed.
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
        """Decommission a live node. It hands over its data and then leaves the ring by itself."""

        def apply(draft: Draft) -> None:
            if not find(draft.members, node).tokens:
                return  # It is already leaving.
            self._let_copies_be_made()
            draft.members = left(draft.members, node)
            draft.what.append(f"node {short(NodeId(node))} leaves")

        self._enqueue(f"leave {node.hex()}", apply, done)

    def remove(self, node: bytes, done: Done) -> None:
        """Remove a dead node permanently. Its data is copied from the remaining replicas."""

        def apply(draft: Draft) -> None:
            is_there = any(member.node == node for member in draft.members)
            if not is_there and self._ring.view.member(NodeId(node)) is not None:
                return  # It is already being removed.
            if self._membership.is_alive(find(draft.members, node).node):
                raise InvalidRequest(
                    f"node {short(NodeId(node))} is alive, and only dead nodes can be "
                    "removed: let it leave instead (anel leave), or stop it first"
                )
            draft.members = removed(draft.members, node)
            draft.what.append(f"node {short(NodeId(node))} is removed")

        self._enqueue(f"remove {node.hex()}", apply, done)

    def _let_copies_be_made(self) -> None:
        """Raise `NotReady` while the change in progress removes or replaces a dead member."""
        view = self._ring.view
        if view.change is None:
            return
        staying = [member.node for member in view.change.members]
        if any(member.node not in staying for member in view.members):
            raise NotReady(f"a dead node's rows are copied first ({view.change.what})")

    def place(self, name: str, replication: Replication, done: Done) -> None:
        """Change a keyspace's replication, and move its data accordingly."""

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
        """Attach the callbacks of an earlier request to the later one of the same name."""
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
        """Propose all collected requests as one log entry."""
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
                    outcomes[name] = None  # The request is already satisfied.
        if not draft.what:
            return None
        what = draft.what
        lost: tuple[NodeId, ...] = ()
        if view.change is not None:
            what, lost = [*view.change.what.split("; "), *what], view.change.lost
        placed = grown(draft.placed, places_of(draft.members))
        return Change("; ".join(dict.fromkeys(what)), in_order(draft.members), placed, lost)

    def _where_now(self, member: Member) -> Member:
        """Return a member with its current address, since another node may have its old one."""
        endpoint = self._membership.endpoint(member.node)
        if endpoint is None or endpoint.address == member.address:
            return member
        return msgspec.structs.replace(member, address=endpoint.address)

    def _placed_now(self, placed_so_far: Iterable[Placed]) -> tuple[Placed, ...]:
        """List the keyspaces whose replication the ring view records: altered or growing ones."""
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
        """Handle RING_JOIN, a new node's request to be admitted."""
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
            answer(None)  # A retry: it was admitted, but the reply was lost.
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
