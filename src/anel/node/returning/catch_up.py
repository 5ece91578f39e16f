"""Makes a node that was away read the ring's log before it serves again.

The others acknowledge changes of the schema and the roles without a node that they take for dead.
So a node holds back its clients' input, their waiting requests, their writes, its replies to roles,
the messages for its subscribers and its due rows after each sign of such an absence:

    it has not run for a second            it was suspended; the first input after that notices it
    it has refuted a rumour of its death   it cannot tell whether a suspicion ended in a verdict
    it reaches a majority of voters again  it had lost them, or has just started

Each sign begins a read of the log, and the node is in one of three states:

    PRESENT       a sign                                        -> CATCHING_UP
    CATCHING_UP   the read of the latest sign ends              -> PRESENT
                  CATCH_UP_HOLD_MS_MAX passes                    -> GIVEN_UP
    GIVEN_UP      _RESPITE_MS passes                            -> PRESENT
    any           the node has paused                           -> CATCHING_UP, with a new deadline
                  it takes a majority of the voters for dead    -> PRESENT

Source: CORRECTNESS 13; docs/design/late-requests.md#the-gate.
"""

import logging
from collections import deque
from collections.abc import Callable
from enum import Enum, auto
from functools import partial

from anel.env import Callback, NodeId, Timer
from anel.errors import AnelError
from anel.limits import CATCH_UP_HOLD_MS_MAX, HARMLESS_PAUSE_MS, NS_PER_MS
from anel.node.node import Node
from anel.pauses import Pause

_log = logging.getLogger("anel.node")
_LOOK_MS = (
    HARMLESS_PAUSE_MS // 4
)  # So a node that is late by less than 750 ms counts as present.
# After a wait in vain, flapping links cause no other for this long, so that weak levels go on.
_RESPITE_MS = 10_000
# If the log cannot be read, a pause ends the waits that have outlasted this many further pauses.
_LATER_PAUSES_MAX = 4


class _State(Enum):
    PRESENT = auto()  # The node serves.
    CATCHING_UP = auto()  # Work waits for a read of the log.
    GIVEN_UP = auto()  # The node serves by what it has, and a sign makes nothing wait.


class LogCatchUp:
    """Closes a node's gate when it may have missed changes, and opens it once it has caught up.

    Whoever passes the clients' input to a node builds it, before that node starts.

    Args:
        on_pause: Called when the node notices that it has paused, before any input goes on.
    """

    def __init__(self, node: Node, on_pause: Callback = lambda: None) -> None:
        self._node, self._env, self._gate = node, node.env, node.gate
        self._report_pause = on_pause
        self._state = _State.PRESENT
        self._state_timer: Timer | None = None  # Ends any other state.
        self._signs_before_pauses = deque([0], maxlen=_LATER_PAUSES_MAX)
        self._reaches_voters = False
        self.postpones = node.gate.postpones
        node.when_ready(self._watch)

    def may_cancel(self) -> bool:
        """Implement `anel.raft.client.WriteGuard`."""
        gate = self._gate
        return gate.uptime_ns() > gate.open_until_ns or self._node.roles.has_cancelled

    # ------------------------------------------------------------------ signs of an absence

    def _watch(self) -> None:
        node, membership = self._node, self._node.membership
        node.pauses.check()  # The start is no pause.
        node.pauses.listeners.append(self._on_pause)
        self._gate.is_watched = True
        for listeners in (membership.when_up, membership.when_down, node.when_link_changed):
            listeners.append(self._follow_voters)
        node.log.listeners.append(self._follow_voters)
        node.roles.listeners += (self._follow_lease, self._follow_roles)
        if not node.roles.is_empty:
            node.groups.guard_writes(self)
        membership.when_refuted.append(self._on_sign)
        self._reaches_voters = self._has_majority(self._is_reachable)
        self._on_timer()
        if node.settings.generation > 1:
            self._on_sign()

    def _on_timer(self) -> None:
        self._env.set_timer(_LOOK_MS, self._on_timer)
        self._gate.look()

    def _follow_voters(self, _: NodeId | None = None) -> None:
        had_reached, self._reaches_voters = (
            self._reaches_voters,
            self._has_majority(self._is_reachable),
        )
        if self._reaches_voters and not had_reached:
            self._on_sign()
        elif not self._has_majority(self._node.membership.is_alive):
            # Broken links alone end no wait, since a node that resumes often has to dial again.
            self._enter(_State.PRESENT)
            self._gate.open()

    def _follow_lease(self) -> None:
        roles = self._node.roles
        if roles.is_provisionally_stale:
            self._gate.hold(roles)
        else:
            self._gate.release(roles)

    def _follow_roles(self) -> None:
        groups = self._node.groups
        groups.guard_writes(self)
        groups.roles_changed_at = self._node.clock.now()

    def _is_reachable(self, peer: NodeId) -> bool:
        return self._env.is_linked(peer) and self._node.membership.is_alive(peer)

    def _has_majority(self, counts: Callable[[NodeId], bool]) -> bool:
        """Return whether this node and the peers that count are a majority of the log's voters."""
        position, own = self._node.log.position, self._node.settings.node
        if position is None:
            return False
        voters = position.configuration
        return sum(each == own or counts(each) for each in voters.nodes) >= voters.required

    # ------------------------------------------------------------------ the states

    def _on_sign(self) -> None:
        node = self._node
        self._gate.latest_sign += 1
        if not (node.door_calls.count_peers() and self._has_majority(node.membership.is_alive)):
            self._stop_waiting()
            return
        if self._state is _State.PRESENT:
            self._enter(_State.CATCHING_UP)
        if self._reaches_voters:  # Otherwise their return is the next sign.
            node.schema.catch_up(partial(self._on_read, self._gate.latest_sign))

    def _on_pause(self, pause: Pause) -> None:
        if pause.length_ns <= HARMLESS_PAUSE_MS * NS_PER_MS:
            return
        gate = self._gate
        gate.close()
        self._enter(_State.PRESENT)  # The node has had no use of the state's time.
        self._signs_before_pauses.append(gate.latest_sign)
        self._report_pause()
        if pause.is_long and self._node.door_calls.count_peers():
            for callback in gate.when_paused:
                callback(pause)
        self._on_sign()
        gate.resume(self._signs_before_pauses[0])

    def _on_read(self, sign: int, error: AnelError | None) -> None:
        """End the wait, also after a failure: the log has already retried what may pass."""
        self._gate.look()
        if sign == self._gate.latest_sign:
            self._forget_news()
            self._stop_waiting()
        elif error is None:  # The read may have begun before the latest absence.
            self._forget_news()
            self._gate.resume(sign)

    def _on_deadline(self) -> None:
        timer = self._state_timer
        self._gate.look()
        if self._state_timer is timer:  # Otherwise the node has paused until this moment.
            _log.info("the ring's log was not read in time; serving by the schema known here")
            self._forget_news()
            self._enter(_State.GIVEN_UP)
            self._gate.open()

    def _enter(self, state: _State) -> None:
        env = self._env
        if self._state_timer is not None:
            self._state_timer.cancel()
        self._state, self._state_timer = state, None
        if state is _State.CATCHING_UP:
            self._state_timer = env.set_timer(CATCH_UP_HOLD_MS_MAX, self._on_deadline)
            self._gate.close()
            now_ns = env.now_ns()
            self._node.pauses.note_unread(now_ns, now_ns + CATCH_UP_HOLD_MS_MAX * NS_PER_MS)
        elif state is _State.GIVEN_UP:
            self._state_timer = env.set_timer(_RESPITE_MS, partial(self._enter, _State.PRESENT))

    def _stop_waiting(self) -> None:
        if self._state is _State.CATCHING_UP:
            self._enter(_State.PRESENT)
        self._gate.open()

    def _forget_news(self) -> None:
        for callback in self._node.door_calls.when_news_was_missed:
            callback()
