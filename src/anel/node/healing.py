"""Copies a dead node's rows to the others, and gives the node its share back when it returns.

::

    in  --dead for `heal_after_s`-->  out  --up for a while-->  in
                                       `--`anel remove`, or dead for `forget_after_s`--> gone

Each step is an ordinary ring change. A node that is out is a member without tokens, so truncations
and the purge of plain tables wait for it, and it hands over what it alone has
(`anel.repair.unowned_rows`).

Every node counts the seconds by itself, and any node may propose the change. The count, by which
passing goes too, restarts during an outage, so a node that was cut off blames nobody.
No change starts that could do harm (`anel.node.validator`), and none goes on that does
(`anel.node.healing_watch`).

When a change ends, the view raises the incarnation of each node that is out. Otherwise a node that
returns after its fellow members have gone out too would hold a group that claims ranges and can
never learn better. A returning node does not wait for the end of its handover, since its return may
be what lets another dead node go out.

Source: CORRECTNESS 32; docs/design/health.md#healing.
"""

import logging
from collections.abc import Sequence
from struct import Struct
from typing import NamedTuple, Protocol

from anel.data.log_entry import EntryKind
from anel.data.schema.schema_state import Stamp
from anel.env import NodeId, short
from anel.errors import NotReady, RequestFailed, RequestRefused
from anel.limits import HEAL_AFTER_S, NS_PER_S
from anel.metadata.change_requests import Done
from anel.metadata.log import RingLog
from anel.node.validator import Plan, ValidatedNode, is_suspended, validate_plan
from anel.ring.obstacle import Obstacle
from anel.ring.ring_view import encode
from anel.ring.safety_checks import outage
from anel.storage.store import Store

TURN_S = 2  # Each live member waits so much longer than the one before it, so that few compete.
VALIDATE_AGAIN_NS = 10_000_000_000  # A validation costs milliseconds, and disks fill slowly.
PROBATION_SHARE = 10  # A returned node waits for this fraction of `heal_after_s`,
PROBATION_GROWTH = 4  # and so many times longer after each recent return,
RETURNS_MAX = 5  # up to 17 hours by default.
RECENT = 288  # A return is recent for so many times `heal_after_s`: two days by default.
PAUSE_S = 5  # After a longer pause, a node takes this long to learn who has returned meanwhile.

_META = b"healing-returns"  # On disk: never change.
_RETURNS = Struct(">BQ")  # How often this node has returned lately, and the last wall second.

_log = logging.getLogger("anel.ring")


class Host(ValidatedNode, Protocol):
    """The parts of a node that healing needs (`anel.node.parts`)."""

    store: Store
    log: RingLog


def turn_s(node: Host) -> int:
    """Return how much longer than the first live member a node waits before it proposes."""
    return TURN_S * sum(peer < node.settings.node for peer in node.membership.live_peers())


class Outlook(NamedTuple):
    """What healing will do about the dead members that have tokens.

    Attributes:
        in_s: The seconds until they go out; 0 if that is overdue.
        obstacle: Why they will not, if so.
    """

    nodes: Sequence[NodeId]
    in_s: int
    obstacle: Obstacle | None


class Healing:
    """Proposes the ring changes that take dead nodes out, and that bring this node back in.

    Attributes:
        obstacle: Why healing or this node's return does not start although it is due, or "".
    """

    def __init__(self, node: Host) -> None:
        self._node = node
        self._dead_since_ns: dict[NodeId, int] = {}
        self._beat_ns = self._informed_ns = node.env.now_ns()
        self._up_s = 0  # For how long this node has been out, and in touch with its ring.
        self._is_proposing = False
        self._basis: object = None
        self._obstacles: dict[Plan, Obstacle | None] = {}
        self.obstacle = ""

    # ------------------------------------------------------------------ for operators

    def suspend(self, until_ms: int, done: Done) -> None:
        """Take no node out and forget none until a wall time; 0 resumes."""
        node = self._node

        def make(_: Stamp) -> tuple[str, bytes] | None:
            view = node.ring.view
            if view.heals_from_ms == until_ms:
                return None
            what = "healing is suspended" if until_ms else "healing is resumed"
            return what, encode(view.healing_from(until_ms))

        node.log.propose(EntryKind.RING, make, done)

    def outlook(self) -> Outlook:
        """Say what will happen to the members that are dead now, if they stay so."""
        nodes = self._dead_holders()
        if not nodes:
            return Outlook((), 0, None)
        waited_s = min(map(self.dead_s, nodes))
        in_s = max(0, self._node.settings.heal_after_s - waited_s)
        return Outlook(nodes, in_s, self._validate(Plan(nodes)))

    def forecast(self, lost: NodeId) -> Obstacle | None:
        """Return why the ring would not heal if a member died now, or None if it would."""
        member = self._node.ring.view.member(lost)
        is_staying = any(m.node == lost and m.tokens for m in self._node.ring.view.next_members)
        if member is None or not member.tokens or not is_staying:
            return None  # Healing has nothing to do for it.
        return self._validate(Plan(tuple(dict.fromkeys([*self._dead_holders(), lost]))))

    def will_take_out(self, node: NodeId) -> bool:
        """Return whether a dead node will go out, so that a ring change may wait for that."""
        outlook = self.outlook()
        return node in outlook.nodes and not outlook.obstacle

    @property
    def returns_in_s(self) -> int | None:
        """The seconds until this node asks for its share again; None unless it is out."""
        node = self._node
        if not node.ring.is_formed or node.settings.node not in node.ring.token_map.out:
            return None
        probation_s = self._period_s * PROBATION_GROWTH ** self._returns() // PROBATION_SHARE
        return max(0, int(probation_s) - self._up_s)

    # ------------------------------------------------------------------ once a second

    def dead_s(self, node: NodeId) -> int:
        """Return for how long a member has been dead, at most since the last outage."""
        return (self._beat_ns - self._dead_since_ns.get(node, self._beat_ns)) // NS_PER_S

    def overdue(self, nodes: Sequence[NodeId], after_s: int) -> tuple[NodeId, ...]:
        """List the nodes that have been dead for `after_s`, and until this node's turn."""
        if not after_s or self._beat_ns < self._informed_ns:
            return ()
        due_s = after_s + turn_s(self._node)
        return tuple(node for node in nodes if self.dead_s(node) >= due_s)

    def beat(self) -> None:
        """Count a second, and propose the change that is due, if any."""
        node = self._node
        dead, is_out = node.membership.dead, self.returns_in_s is not None
        self._up_s = self._up_s + 1 if is_out else 0
        now_ns = node.env.now_ns()
        if now_ns - self._beat_ns > PAUSE_S * NS_PER_S:
            self._informed_ns = now_ns + PAUSE_S * NS_PER_S
        self._beat_ns = now_ns
        self._dead_since_ns = {
            it: self._dead_since_ns.get(it, now_ns - NS_PER_S) for it in dead
        }
        if not dead and not is_out:
            self.obstacle = ""
        elif reason := outage(node.ring.view, dead):
            self._dead_since_ns, self._up_s = {}, 0
            self._note(str(reason) if self._is_any_long_dead() else "")
        elif not self._is_proposing and not node.ring.has_left:
            self._heal()
            self._forget()

    def _heal(self) -> None:
        going = self.overdue(self._dead_holders(), self._node.settings.heal_after_s)
        plans = [Plan(going)] if going else []
        if self._may_return():
            # The return of this node may be what makes room for the dead ones to go.
            plans = [Plan(going, is_returning=True), *plans, Plan((), is_returning=True)]
        plan = next((each for each in plans if not self._validate(each)), None)
        self._note(str(self._validate(plans[0])) if plans and plan is None else "")
        if plan is not None:
            self._propose(plan)

    def _forget(self) -> None:
        node, view = self._node, self._node.ring.view
        if view.change is not None or self._is_proposing or self.is_suspended():
            return
        if node.group_watch.is_any_stuck():
            return  # After a rollback, a node without tokens may hold the last copy of serial rows.
        idle = [member.node for member in view.members if not member.tokens]
        for dead in self.overdue(idle, node.settings.forget_after_s)[:1]:
            _log.warning("node %s is removed, with any writes that only it had", short(dead))
            self._is_proposing = True
            node.change_requests.remove(dead, self._proposed)

    def _note(self, obstacle: str) -> None:
        if obstacle and obstacle != self.obstacle:
            _log.warning("the ring does not heal: %s", obstacle)
        self.obstacle = obstacle

    def _is_any_long_dead(self) -> bool:
        membership, after_s = self._node.membership, self._node.settings.heal_after_s
        return 0 < 1000 * after_s <= max(map(membership.down_ms, membership.endpoints()))

    def _dead_holders(self) -> tuple[NodeId, ...]:
        """List the dead members that have tokens, and keep them in any change in progress."""
        view, dead = self._node.ring.view, self._node.membership.dead
        holders = [member.node for member in view.members if member.tokens]
        staying = (member.node for member in view.next_members if member.tokens)
        return tuple(node for node in staying if node in dead and node in holders)

    def is_suspended(self) -> bool:
        """Return whether an operator has suspended healing."""
        return is_suspended(self._node)

    # ------------------------------------------------------------------ this node's return

    def _may_return(self) -> bool:
        """Return whether the probation is over, and Raft groups can have this node again."""
        node, view = self._node, self._node.ring.view
        recorded = dict(view.incarnations or ()).get(node.settings.node)
        return (
            self.returns_in_s == 0
            and view.change is None
            and recorded == node.groups.incarnation
            and not node.store.recovering
            and node.settings.node not in node.ring.token_map.passed
        )

    @property
    def _period_s(self) -> int:
        return self._node.settings.heal_after_s or HEAL_AFTER_S

    def _returns(self) -> int:
        """Return how often this node has come back in lately."""
        stored = self._node.store.get_meta(_META)
        count, at_s = (0, 0) if stored is None else _RETURNS.unpack(stored)
        is_recent = self._node.env.wall_us() // 1_000_000 - at_s < RECENT * self._period_s
        return count if is_recent else 0

    def _count_return(self) -> None:
        count, now_s = min(self._returns() + 1, RETURNS_MAX), self._node.env.wall_us() // 10**6
        self._node.store.put_meta(_META, _RETURNS.pack(count, now_s))

    # ------------------------------------------------------------------ judging and proposing

    def _validate(self, plan: Plan) -> Obstacle | None:
        """Return why a plan must not start, if so; the answer is kept while little changes."""
        node = self._node
        period = node.env.now_ns() // VALIDATE_AGAIN_NS
        is_stuck = node.group_watch.is_any_stuck()
        basis = node.ring.epoch, node.membership.dead, node.schema.digest, is_stuck, period
        if basis != self._basis:
            self._basis, self._obstacles = basis, {}
        if plan not in self._obstacles:
            verdict = validate_plan(node, plan)
            self._obstacles[plan] = verdict if isinstance(verdict, Obstacle) else None
        return self._obstacles[plan]

    def _propose(self, plan: Plan) -> None:
        node, epoch = self._node, self._node.ring.epoch

        def make(_: Stamp) -> tuple[str, bytes] | None:
            if node.ring.epoch != epoch:
                return None  # The next beat plans for the new view.
            for alive in filter(node.membership.is_alive, plan.going):
                raise NotReady(f"node {short(alive)} is alive again")
            view = validate_plan(node, plan)
            if isinstance(view, Obstacle):
                raise NotReady(str(view))
            assert view.change is not None
            return view.change.what, encode(view)

        def done(outcome: RequestRefused | RequestFailed | None) -> None:
            if plan.is_returning and self.returns_in_s is None:
                self._count_return()
            self._proposed(outcome)

        self._is_proposing = True
        node.log.propose(EntryKind.RING, make, done)

    def _proposed(self, outcome: RequestRefused | RequestFailed | None) -> None:
        self._is_proposing = False
        if outcome is not None:
            self._note(outcome.text)
