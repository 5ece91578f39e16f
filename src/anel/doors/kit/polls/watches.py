"""Long polls: requests that wait until a key is written through any node.

::

    LongPoll finds something   it completes; no timer was set and no message was sent
    LongPoll finds nothing     its node subscribes to the key at all nodes, then it tries again
    a write completes          the door that ran it calls `Watches.notify`
    a notification arrives     the poll that has waited longest on that node tries again
    a poll starts meanwhile    it waits until the older ones have had their turn

A key is any name that the door chooses. A notification carries no data and may be spurious: it
only causes another attempt. Polls on different nodes race, unless the door has them take `turns`.

Notifications can be lost with a link or a node. So each node counts those it has sent to a
subscriber, and reports the count when the subscription is renewed every few seconds. If the count
shows a gap, or a node does not reply, all polls try again. A poll that would time out before then
makes one last attempt, if a peer was lost while it waited.

At a node that was away, a waiting poll neither tries nor ends until the node knows the present
roles and schema (CORRECTNESS 13). Its door then checks the client's rights again.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from itertools import takewhile
from typing import Any

from anel.coordinator.fault import fault
from anel.doors.kit.backend import Backend
from anel.doors.kit.peer_calls import SELF, PeerCalls, broadcast
from anel.doors.kit.polls.turns import NO_TICKET, STUCK_NS, Turns
from anel.env import Callback, NodeId, Timer
from anel.errors import AnelError
from anel.flow import Flow, Signal
from anel.request_context import inheriting

EXCLUSIVE = b""
"""The group of polls that remove what they find, so that nothing is left for any other poll."""

_LEASE_MS = 60_000  # A subscription ends this long after its last renewal.
_RENEWAL_MS = 5_000  # Also the longest delay that a lost notification can cause.
# A door opens for its first client, and other nodes subscribe to it only at their next renewal.
_UNSUBSCRIBED_NS = 2 * _RENEWAL_MS * 1_000_000


class LongPoll[T]:
    """Repeats an attempt whenever one of its keys is written, until it finds something.

    At most one attempt runs at a time. An attempt may consume what it finds, so a timeout or
    `cancel` waits for the running attempt and delivers its result.

    Args:
        attempt: Tries once, and passes None to its callback if there is nothing yet. Any other
            value, an error included, ends the poll.
        done: Called once: with that value, or with None after a timeout or `cancel`.
        timeout_ms: How long to wait after the first attempt. 0 makes only that attempt, and None
            waits for ever.
        group: Polls of one group compete for the same items, so a notification wakes only the
            oldest of them. None is for polls that only read: all of them are woken.

    Attributes:
        ticket: Its rank among the polls of all nodes, if it takes turns with them.
        is_cancelled: It has timed out or was cancelled, and starts no further attempt.
        written: The keys that it has not found empty since a write.
        is_waiting: Its first attempt has found nothing.
        followers: The new polls that wait for its next attempt, each with its remaining keys.
    """

    def __init__(
        self,
        watches: Watches,
        keys: Sequence[bytes],
        attempt: Callable[[Callable[[T | AnelError | None], None]], None],
        done: Callable[[T | AnelError | None], None],
        *,
        timeout_ms: int | None,
        group: bytes | None = EXCLUSIVE,
    ) -> None:
        self._watches = watches
        self._keys = keys
        self._attempt = attempt
        self._done = done
        self._timeout_ms = timeout_ms
        self.group = group
        self._turns = None if group is None else watches.turns
        self.ticket = NO_TICKET if self._turns is None else self._turns.draw_ticket()
        self.is_cancelled = self._is_put_off = self._is_postponed = False
        self._timer: Timer | None = None
        self.written: dict[bytes, None] = {}
        self._is_attempting = self._must_retry = self.is_waiting = self._is_done = False
        self.followers: list[tuple[LongPoll[Any], Sequence[bytes]]] = []
        self._answerable = 0  # So many of the followers came before its running attempt.
        self._attempted_ns = 0

    @property
    def is_stuck(self) -> bool:
        """Whether its attempt has run for so long that no other node should wait for it."""
        running_ns = self._watches.backend.now_ns() - self._attempted_ns
        return self._is_attempting and running_ns > STUCK_NS

    def start(self) -> None:
        """Join the queue of each key, and make the first attempt."""
        if not self._is_done:
            self._watches.add(self, self._keys)
            self.take_turn(self._keys)

    def take_turn(self, keys: Sequence[bytes]) -> None:
        """Make the first attempt, once no older poll has a claim to a write of these keys."""
        if self.is_cancelled:
            self._finish(None)
            return
        for at, key in enumerate(keys if self.group is not None else ()):
            if (older := self._watches.claimant_before(self, key)) is not None:
                self._is_attempting = True
                older.followers.append((self, keys[at:]))
                older.wake(key)
                return
        self._try()

    def _release_followers(self, count: int, *, is_key_empty: bool) -> None:
        for poll, keys in self.followers[:count]:
            self._watches.backend.post(
                partial(poll.take_turn, keys[1:] if is_key_empty else keys)
            )
        del self.followers[:count]

    def cancel(self) -> None:
        """Stop waiting; call it when the client has gone, or the poll would consume an item."""
        self.is_cancelled = True
        if not self._is_attempting:
            self._finish(None)

    def stop_waiting(self) -> None:
        """Cancel the poll, but let it make its first attempt, as if its timeout had been 0."""
        if self.is_waiting:
            self.cancel()
        else:
            self._timeout_ms = 0

    def _time_out(self, peers: Sequence[NodeId]) -> None:
        """End the wait, but look once more if an item may be there.

        That is so if its attempt waits for another poll's turn or for the node to catch up, and if
        one of `peers` has taken a notification with it.
        """
        if not (self._is_put_off or self._is_postponed or self._watches.has_lost_any(peers)):
            self.cancel()
            return
        self._timeout_ms = 0
        self.written.update(dict.fromkeys(self._keys))
        if not self._is_attempting:
            self._try()

    def wake(self, key: bytes) -> None:
        """Try again because a key was written: now, or after the running attempt."""
        self.written[key] = None
        if self._is_attempting:
            self._must_retry = True
        elif not self._is_done:
            self._try()

    def _is_anothers_turn(self) -> bool:
        if self._turns is None or self.group is None or self._timeout_ms == 0:
            return False
        return self._turns.put_off(self._keys, self.group, self.ticket, self._resume)

    def _resume(self) -> None:
        if self._is_put_off and not (self._is_done or self._is_postponed):
            self._try()

    def _tell_place(self, keys: Iterable[bytes], *, found_empty: bool) -> None:
        if self._turns is not None and self.group is not None:
            self._turns.tell(keys, self.group, found_empty=found_empty)

    def _postpones(self, resume: Callback) -> bool:
        return self.is_waiting and self._watches.backend.door_calls.postpones(resume)

    def _try(self) -> None:
        self._is_attempting = True
        self._is_postponed = self._postpones(self._try_in_turn)
        if not self._is_postponed:
            self._try_in_turn()

    def _try_in_turn(self) -> None:
        self._is_postponed = False
        if self.is_cancelled:
            self._finish(None)
            return
        self._is_put_off = self._is_anothers_turn()
        if self._is_put_off:
            self._is_attempting = False
            return
        self._is_attempting, self._must_retry = True, False
        self._answerable = len(self.followers)
        self._attempted_ns = self._watches.backend.now_ns()
        try:
            self._attempt(self._on_attempt)
        except Exception as error:
            if self._is_done:
                raise
            self._finish(fault(error))  # Or it would stay at the head of its queues for ever.

    def _on_attempt(self, result: T | AnelError | None) -> None:
        if result is not None or self.is_cancelled:
            self._finish(result)
            return
        self._release_followers(self._answerable, is_key_empty=True)
        if not self._must_retry:
            self._tell_place(self.written if self.is_waiting else self._keys, found_empty=True)
            self.written.clear()
        if self._timeout_ms == 0:
            self._finish(None)
            return
        if not self.is_waiting:
            self.is_waiting = True
            if self._timeout_ms is not None:
                time_out = partial(self._time_out, self._watches.live_peers())
                self._timer = self._watches.backend.set_timer(self._timeout_ms, time_out)
            self._watches.subscribe(self._keys)
        self._is_attempting = False
        self._retry_or_wait()

    def _retry_or_wait(self) -> None:
        if self.is_cancelled:  # Subscribing can complete other polls, and so run any door code.
            self._finish(None)
        elif self._must_retry:
            self._try()

    def _finish(self, result: T | AnelError | None) -> None:
        if self._is_done:
            return
        self._is_done = True
        self._attempt = lambda _: None  # It refers to this poll, and may hold a large response.
        if self._timer is not None:
            self._timer.cancel()
        self._watches.remove(self, self._keys)
        if self.is_waiting:
            self._tell_place(self._keys, found_empty=False)
        if self.group is not None:
            # Items may be left, and only this poll of its group was woken.
            self._watches.notify(self.written)
        self._release_followers(len(self.followers), is_key_empty=False)
        # The result may be later than a withdrawal, and further requests may be queued behind it.
        if not self._postpones(partial(self._done, result)):
            self._done(result)


class StandingWatch:
    """Keys that stay subscribed between one reader's polls, so that a poll does no work for each.

    Attributes:
        on_write: Called with each of the keys that may have been written, also between polls.
        poll: The reader's present poll, which any of the keys wakes.
    """

    def __init__(self, on_write: Callable[[bytes], None]) -> None:
        self.on_write = on_write
        self.poll: LongPoll[Any] | None = None


class Watches:
    """One door's long polls on this node, and the nodes that subscribe to its writes.

    A door creates one of these, awaits `wait_for` or starts a `LongPoll`, and calls `notify`
    after its writes. It registers the functions "await" and "written" with `calls`.

    Args:
        announcement: The name of an additional peer function that wakes the polls on a key. A
            door that opens on demand needs it for `announce`. Nodes on which the door is closed
            may call it with `broadcast`.
        takes_turns: Whether the polls of one group are served in order across nodes too.

    Attributes:
        listeners: Called with each key that may have been written, before its polls are woken.
        subscribers: For each key, when each node's subscription ends. While it is empty, a door
            can skip working out what to pass to `notify`.
    """

    def __init__(
        self,
        backend: Backend,
        calls: PeerCalls,
        announcement: str = "",
        *,
        takes_turns: bool = False,
    ) -> None:
        self.backend = backend
        self.turns: Turns | None = None
        if takes_turns:
            self.turns = Turns(backend, calls, self._earliest_ticket, self._other_subscribers)
        self.listeners: list[Callable[[bytes], None]] = []
        self._calls = calls
        self.live_peers = calls.live_peers
        calls.functions |= {"await": self._on_subscribe, "written": self._on_written}
        calls.renewals.append(self._renew_now)
        self._announcement = announcement
        if announcement:
            calls.functions[announcement] = lambda _, key: self.wake([key])
            self._opened_ns = backend.now_ns()
        # As a subscriber.
        self._polls: dict[bytes, dict[LongPoll[Any], None]] = {}  # Oldest first.
        self._standing: dict[bytes, dict[StandingWatch, None]] = {}
        self._subscribed_ms: dict[bytes, int] = {}
        self._renewed: dict[bytes, None] = {}  # The keys of the last renewal.
        # Each node's start time, and a count.
        self._received: dict[NodeId, tuple[int, int]] = {}
        self._timer: Timer | None = None
        # As a writer.
        self.subscribers: dict[bytes, dict[NodeId, int]] = {}
        self._started_ms = self._looked_ms = backend.now_ms()
        self._sent: dict[NodeId, int] = {}
        self._unsent: dict[bytes, None] = {}

    # Writing.

    def notify(self, keys: Iterable[bytes]) -> None:
        """Wake the polls on these keys on all nodes, with one message to each node per tick.

        Call it after every write that may have given a poll something to find, also if its
        outcome is unknown. Do not call it after an attempt that found nothing, or polls would
        wake each other for ever.
        """
        if not self.subscribers:
            return
        self._forget_expired()
        wanted = [key for key in keys if key in self.subscribers]
        if wanted and not self._unsent:
            self.backend.post(self._send)
        self._unsent.update(dict.fromkeys(wanted))
        if self.turns is not None:
            self.turns.begin(wanted)

    def announce(self, key: bytes) -> None:
        """Wake the polls on one key, on all nodes.

        Just after the door has opened, other nodes may not have subscribed yet, so the
        notification is broadcast to all of them.
        """
        if self.backend.now_ns() - self._opened_ns < _UNSUBSCRIBED_NS:
            broadcast(self._calls.door, self.backend.door_calls, self._announcement, key)
        else:
            self.notify([key])

    def _send(self) -> None:
        unsent, self._unsent = self._unsent, {}
        now_ms = self.backend.now_ms()
        by_peer: dict[NodeId, list[bytes]] = {}
        for key in unsent:
            for peer, until_ms in self.subscribers.get(key, {}).items():
                if until_ms > now_ms:
                    by_peer.setdefault(peer, []).append(key)
        for peer, keys in by_peer.items():
            if peer == SELF:
                self.wake(keys)
            else:
                self._sent[peer] = self._sent.get(peer, 0) + 1
                self._calls.tell([peer], "written", keys)

    def _on_subscribe(self, peer: NodeId, keys: list[bytes]) -> tuple[int, int]:
        """Grant or renew leases; return our start time and how often we have notified the peer."""
        self._forget_expired()
        until_ms = self.backend.now_ms() + _LEASE_MS
        for key in keys:
            self.subscribers.setdefault(key, {})[peer] = until_ms
            if self.turns is not None and peer != SELF:
                for poll in self._polls.get(key, ()):
                    if poll.group is not None:
                        self.turns.tell([key], poll.group)
        return self._started_ms, self._sent.get(peer, 0)

    def _forget_expired(self) -> None:
        """Drop the keys whose subscriptions have all ended; look at most once in each lease."""
        now_ms = self.backend.now_ms()
        if not 0 <= now_ms - self._looked_ms < _LEASE_MS:
            self._looked_ms = now_ms
            self.subscribers = {
                key: leases
                for key, leases in self.subscribers.items()
                if max(leases.values()) > now_ms
            }
            if self.turns is not None:
                self.turns.keep_only(self.subscribers)

    def _other_subscribers(self, key: bytes) -> list[NodeId]:
        now_ms, leases = self.backend.now_ms(), self.subscribers.get(key, {})
        return [peer for peer, until_ms in leases.items() if peer != SELF and until_ms > now_ms]

    # Waiting.

    async def wait_for[T](
        self,
        keys: Sequence[bytes] | StandingWatch,
        attempt: Callable[[], Awaitable[T]],
        timeout_ms: int,
        when_gone: Callable[[Callback], None],
        *,
        group: bytes | None = None,
    ) -> T | None:
        """Make an attempt now and after each write of a key, and return its first true result.

        Return None when the time is up or the client has gone, and raise what an attempt raises.
        `group` is as in `LongPoll`.
        """
        ended: Signal[T | Exception | None] = Signal()
        attempt = inheriting(attempt)

        async def run(done: Callable[[T | Exception | None], None]) -> None:
            outcome: T | Exception | None
            try:
                outcome = await attempt() or None
            except Exception as error:  # noqa: BLE001 - It is raised again below.
                outcome = error
            done(outcome)
            if outcome is None:
                when_gone(poll.cancel)

        def begin(done: Callable[[T | Exception | None], None]) -> None:
            Flow(self.backend, partial(run, done))

        watch, own_keys = (keys, ()) if isinstance(keys, StandingWatch) else (None, keys)
        poll = LongPoll[T | Exception](
            self, own_keys, begin, ended.fire, timeout_ms=timeout_ms, group=group
        )
        if watch is not None:
            watch.poll = poll
        poll.start()
        try:
            outcome = await ended
        finally:
            poll.cancel()  # In case the waiting flow is closed.
            if watch is not None:
                watch.poll = None
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    def add(self, poll: LongPoll[Any], keys: Sequence[bytes]) -> None:
        """Append a poll to the queue of each key."""
        for key in keys:
            self._polls.setdefault(key, {})[poll] = None
            if poll.ticket and key not in self._subscribed_ms and self._other_subscribers(key):
                # A node whose polls never have to wait must hear the others' places too.
                self.backend.post(partial(self.subscribe, [key]))

    def _earliest_ticket(self, key: bytes, group: bytes) -> int:
        for poll in self._polls.get(key, ()):
            if poll.group == group and poll.is_waiting:
                return NO_TICKET if poll.is_stuck else poll.ticket
        return NO_TICKET

    def claimant_before(self, new: LongPoll[Any], key: bytes) -> LongPoll[Any] | None:
        """Return an older poll that must try a key before a new one, because it was written.

        Each new poll gets another one if there is any, so a burst is still served in parallel.
        """
        claimant, is_written = None, key in self._unsent
        for poll in takewhile(lambda each: each is not new, self._polls[key]):
            if poll.group == new.group and not poll.is_cancelled:
                is_written = is_written or key in poll.written
                if not (is_written and poll.is_waiting):
                    break
                claimant = poll
                if not poll.followers:
                    break
        return claimant

    def remove(self, poll: LongPoll[Any], keys: Iterable[bytes]) -> None:
        """Take a poll out of the queue of each key."""
        _discard(self._polls, poll, keys)

    def watch(self, watch: StandingWatch, keys: Sequence[bytes]) -> None:
        """Add keys to a standing watch; their subscriptions are renewed until `unwatch`."""
        for key in keys:
            self._standing.setdefault(key, {})[watch] = None
        self.subscribe(keys)

    def unwatch(self, watch: StandingWatch, keys: Iterable[bytes]) -> None:
        _discard(self._standing, watch, keys)

    def has_lost_any(self, peers: Sequence[NodeId]) -> bool:
        """Return whether one of these peers is suspect, dead or gone."""
        live, is_up = self.live_peers(), self.backend.liveness()
        return any(peer not in live or not is_up.get(peer, True) for peer in peers)

    def _watched_keys(self) -> list[bytes]:
        return list(self._polls | self._standing)

    def subscribe(self, keys: Sequence[bytes]) -> None:
        """Subscribe to keys at all nodes, unless a recent subscription covers them."""
        if self._timer is None:
            self._timer = self.backend.set_timer(_RENEWAL_MS, self._renew)
        now_ms = self.backend.now_ms()
        new = [
            key for key in keys if self._subscribed_ms.get(key, 0) <= now_ms - _LEASE_MS // 2
        ]
        if new:
            self._subscribed_ms.update(dict.fromkeys(new, now_ms))
            self._calls.ask(partial(self._on_subscribed, new), "await", new)

    def _renew_now(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._renew()

    def _renew(self) -> None:
        """Subscribe again, since a node may have restarted or missed the first request."""
        self._timer = None
        self._subscribed_ms.clear()
        keys = self._watched_keys()
        new = [key for key in keys if key not in self._renewed]
        self._renewed = dict.fromkeys(keys)
        if keys:
            self._timer = self.backend.set_timer(_RENEWAL_MS, self._renew)
            self._subscribed_ms.update(dict.fromkeys(keys, self.backend.now_ms()))
            self._calls.ask(partial(self._on_renewed, new), "await", keys)

    def _on_renewed(self, new: list[bytes], counts: dict[NodeId, tuple[int, int]]) -> None:
        # A node that is cut off from this one may still write.
        is_anyone_silent = len(counts) <= self._calls.count_peers()
        self._on_subscribed(self._watched_keys() if is_anyone_silent else new, counts)

    def _on_subscribed(self, new: list[bytes], counts: dict[NodeId, tuple[int, int]]) -> None:
        """Retry the polls on new keys, which may have been written before all nodes knew.

        If a node has restarted, is gone, or has sent more than we received, retry all polls.
        """
        del counts[SELF]
        known, self._received = self._received, {}
        has_gap = not known.keys() <= counts.keys()
        for peer, (started_ms, sent) in counts.items():
            known_started_ms, received = known.get(peer, (0, 0))
            is_same_run = started_ms == known_started_ms
            has_gap |= not is_same_run or sent > received
            self._received[peer] = started_ms, max(sent, received) if is_same_run else sent
        self.wake(self._watched_keys() if has_gap else new)

    def _on_written(self, peer: NodeId, keys: list[bytes]) -> None:
        if peer in self._received:
            started_ms, received = self._received[peer]
            self._received[peer] = started_ms, received + 1
        if self.turns is not None:
            self.turns.begin(keys)
        self.wake(keys)

    def invalidate(self, key: bytes) -> None:
        """Report a write to this node's listeners and standing watches, but wake no poll."""
        for listener in self.listeners:
            listener(key)
        for watch in self._standing.get(key, ()):
            watch.on_write(key)

    def wake_all(self) -> None:
        """Wake this node's polls on all keys."""
        self.wake(self._watched_keys())

    def wake(self, keys: list[bytes]) -> None:
        """Wake this node's polls on these keys, oldest first.

        Every read-only poll is woken, but only one poll of each group. Waking stops after the
        first poll of the group `EXCLUSIVE`.
        """
        for key in keys:
            self.invalidate(key)
            readers = [each.poll for each in self._standing.get(key, ()) if each.poll]
            woken: set[bytes] = set()
            for poll in (*readers, *self._polls.get(key, ())):
                if not poll.is_cancelled and poll.group not in woken:
                    poll.wake(key)
                    if poll.group == EXCLUSIVE:
                        break
                    if poll.group is not None:
                        woken.add(poll.group)


def _discard[T](queues: dict[bytes, dict[T, None]], member: T, keys: Iterable[bytes]) -> None:
    for key in keys:
        queue = queues.get(key)
        if queue is not None:
            queue.pop(member, None)
            if not queue:
                del queues[key]
