"""Clients that wait for a key to hold something: BLPOP and its kin.

::

    something there        answer: no timer was set, and no other node has heard of it
    nothing there          ask all nodes to tell when the key is written; then look again
    key written anywhere   the node where that was asked tells those that asked
    told                   the client that has waited longest here tries once more

Nodes forget after a while, or may not have heard; so who waits asks and looks again now and
then. No client is promised its turn before one that waits at another node.

Source: redis-server 7.0.15's answers.
"""

import math
from functools import partial

from anel.doors.resp.client import Client, Operation
from anel.doors.resp.commands.command import Run
from anel.doors.resp.layout import check_written
from anel.doors.resp.leases import Leases
from anel.doors.resp.lines import start_in_line
from anel.doors.resp.plan import MakePlan, Part, Plan
from anel.doors.resp.protocol.failure import failure
from anel.doors.resp.protocol.numbers import double_of
from anel.doors.resp.protocol.reply import NULL_ARRAYS, error
from anel.doors.resp.waiting_room import NOTHING, ONLY_QUEUE
from anel.env import Timer
from anel.errors import AnelError

_NOT_A_FLOAT = error("ERR timeout is not a float or out of range")
_NEGATIVE = error("ERR timeout is negative")
_LEASED = (b"blpop", b"brpop")
_MOVES = (b"blmove", b"brpoplpush")
_SECONDS_MAX = (1 << 63) / 1000  # Beyond it Redis's milliseconds are negative.


class Blocked(Operation):
    """A command that waits until one of its keys has something for it.

    Args:
        client: Who waits.
        words: The command, to check it again when the user's rights change.
        plan: Its programs, tried in order.
        timeout_ms: For how long; 0: for ever.
        group: The consumer group for which it waits, if any.

    Attributes:
        queue: See `waiting_room.Waiter`.
    """

    def __init__(
        self,
        client: Client,
        words: list[bytes],
        plan: Plan,
        timeout_ms: int,
        group: bytes | None = None,
    ) -> None:
        super().__init__(client)
        client.blocked = self
        self._command = words
        self._is_released = False
        self._empty_reply = NULL_ARRAYS[
            client.protocol
        ]  # Of a wait that ends without an element.
        self._tries_once = client.has_ended or client.is_closing
        self.queue = None
        if plan.writes:
            self.queue = ONLY_QUEUE if group is None else b"group " + group
        self._plan = plan
        # In the queue of its destination a move would keep the news from those behind it.
        is_move = plan.parts[0].words[0] in _MOVES
        self._names = client.names_of(plan.keys[:1] if is_move else plan.keys)
        self._timeout_ms = timeout_ms
        self._timer: Timer | None = None
        self._news: dict[bytes, None] = {}  # Keys that were written, and not found empty since.
        self._is_trying = self._is_told = self._is_waiting = False

    @property
    def is_abandoned(self) -> bool:
        """Its client is gone, or waits no more."""
        return self.client.is_gone or self._is_released

    def begin(self) -> None:
        """Take a place in the queue and try at once; wait only if there is nothing."""
        self.client.door.waiting.enter(self, self._names)
        self._is_told = True
        self._go_on()

    def again(self, key: bytes) -> None:
        """Try once more: a key was written."""
        self._news[key] = None
        self._is_told = True
        if not self._is_trying:
            self._go_on()

    def _go_on(self) -> None:
        self._is_trying = self._is_told and self.reply is None
        if self._is_trying and self.is_abandoned:
            self._end(self._empty_reply)
        elif self._is_trying:
            self._is_told = False
            self._try(0)

    def _try(self, at: int) -> None:
        is_over = self._is_waiting and self.is_abandoned  # It would take an element with it.
        if at < len(self._plan.parts) and not is_over:
            take = partial(self._take, at)
            start_in_line(self.client, self._plan, self._plan.parts[at], take)
            return
        if not (self._is_told or self.is_abandoned):
            self._news.clear()
        if self._tries_once:
            self._end(self._empty_reply)
            return
        if not self._is_waiting:
            self._is_waiting = True
            if self._timeout_ms:
                self._timer = self.client.backend.set_timer(self._timeout_ms, self._give_up)
            self.client.door.waiting.listen(self._names)
        self._go_on()

    def _take(self, at: int, answer: bytes | AnelError) -> None:
        if isinstance(answer, AnelError):
            self._end(failure(answer))
        elif answer not in NOTHING:
            self._end(answer)
        else:
            self._try(at + 1)

    def _give_up(self) -> None:
        if self._is_trying:  # What it takes now must not be lost.
            self._timer = self.client.backend.set_timer(1, self._give_up)
        else:
            self._end(self._empty_reply)

    def release(self, reply: bytes | None = None) -> None:
        """Stop waiting, by default as after a timeout; a try that is under way counts."""
        self._is_released = True
        self._empty_reply = reply or self._empty_reply
        if self.reply is None and self._is_trying:
            self.client.backend.set_timer(1, self.release)
        elif self.reply is None:
            self._end(self._empty_reply)

    def check_rights(self) -> None:
        """Fail with NOPERM if the client's user may not run the command any more."""
        guard = self.client.guard
        if guard is not None and not self.is_abandoned:
            refusal = guard.refusal(self.client, self._command)
            if refusal is not None:
                self.release(refusal)

    def _end(self, reply: bytes) -> None:
        self.client.blocked = None
        if self.client.has_ended and reply in NOTHING:
            self.client.end()  # As in Redis, what it sent behind this command is dropped.
        if self._timer is not None:
            self._timer.cancel()
        self.client.door.waiting.leave(self, self._names)
        if self.queue is not None:  # News that it has not used is for the next in the queue.
            self.client.door.waiting.tell(self._news)
        self.finish(reply)


class LeasedPop(Blocked):
    """BLPOP or BRPOP in a database of one partition, which leaves a lease; see `leases`."""

    def __init__(
        self, client: Client, words: list[bytes], plan: Plan, timeout_ms: int, leases: Leases
    ) -> None:
        self._leases = leases
        self._lease = leases.new()
        (part,) = plan.parts
        previous = leases.held(client.database, client.id)
        self._words = [b"anel." + part.words[0], self._lease, previous, *part.keys]
        parts = (Part(part.tag, part.keys, self._words),)
        super().__init__(
            client, words, Plan(parts, plan.writes, plan.spread, plan.keys), timeout_ms
        )

    def _take(self, at: int, answer: bytes | AnelError) -> None:
        client = self.client
        if isinstance(answer, bytes) and not answer.startswith(b"-"):
            self._leases.ended(client.database, client.id)
            self._words[2] = b""  # Further tries have no previous lease to end.
            if answer not in NOTHING and not client.has_ended:
                self._leases.hold(client.database, client.id, self._lease)
        super()._take(at, answer)


def blocking(at: int, make_plan: MakePlan) -> Run:
    """Return what runs a command that waits; the word at an index says how long at most."""

    def run(client: Client, words: list[bytes]) -> bytes | Operation:
        timeout_ms = timeout_of(words[at])
        if isinstance(timeout_ms, bytes):
            return timeout_ms
        plan = make_plan(words, client.database)
        if isinstance(plan, bytes):
            return plan
        check_written(plan.keys, client.backend)
        leases = client.door.leases
        operation: Blocked
        if leases and client.database.tag and plan.parts[0].words[0] in _LEASED:
            operation = LeasedPop(client, words, plan, timeout_ms, leases)
        else:
            operation = Blocked(client, words, plan, timeout_ms)
        operation.begin()
        return operation.reply or operation

    return run


def timeout_of(word: bytes) -> int | bytes:
    """Read a time in seconds as milliseconds, or give the error to answer."""
    seconds = double_of(word, clips=True)
    if seconds is None:
        return _NOT_A_FLOAT
    if seconds < 0 or seconds > _SECONDS_MAX:
        return _NEGATIVE
    return math.ceil(seconds * 1000)
