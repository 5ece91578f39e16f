"""The life of a queue's messages, within one program.

This module runs at the leader.

::

    DELAYED <-> WAITING <-> IN_FLIGHT        any of them -> removed
                        <-> MOVING

A receive pops the ready list, and the sweeper pushes messages back when their time has come, so
nothing ever scans. A standard queue lists every waiting message. A FIFO queue lists only the first
message of each group that is not blocked. A message that is removed while it is listed leaves a
gap, which is skipped once.

A message that seems expired by a clock in doubt only leaves the list, and the sweeper removes it or
lists it again when the doubt has ended. It keeps its place in its FIFO group, which goes on behind
it for as long as it seems expired.

A FIFO queue's new delay applies to all messages that were never received. A receive checks it for
each message, and `retime` goes through them once, to correct the counts and the due times.
"""

from collections.abc import Iterator

from anel.doors.aws.sqs.commands import Message, Oldest, Settings, is_fifo
from anel.doors.aws.sqs.rows import (
    Group,
    Head,
    Phase,
    QueueRows,
    State,
    body_row,
    group_row,
    number_of,
    ready_row,
    state_row,
)
from anel.limits import MIB, SQS_SKIPPED_ROWS_MAX, SQS_SLICE_MESSAGES
from anel.programs.rows import ManyDeletedError

_TAKEN = (Phase.IN_FLIGHT, Phase.MOVING)
_LARGE_CHARS = 1_024
# A slice of purged or expired messages ends at this size: each replica reads the bodies that it
# deletes, which takes it 3 ms for a MiB.
_DISCARDED_BYTES_MAX = 2 * MIB


class Queue:
    """Adds, delivers and removes the messages of one existing queue, within a program."""

    def __init__(
        self, name: str, rows: QueueRows, head: Head, settings: Settings, now_ms: int
    ) -> None:
        self.name = name
        self.rows = rows
        self.head = head
        self.settings = settings
        self.now_ms = now_ms

    @property
    def has_ready(self) -> bool:
        return self.head.first < self.head.end

    def setting(self, attribute: str) -> int:
        return int(self.settings.attributes[attribute])

    def state(self, number: int) -> State | None:
        state = self.rows.get(state_row(number), State) if number else None
        return state if state and state.generation == self.head.generation else None

    def message(self, state: State) -> Message:
        message = self.rows.get(body_row(state.number), Message)
        assert message is not None
        return message

    def group(self, state: State) -> Group | None:
        return self.rows.get(self._group_row(state), Group) if state.group else None

    def has_expired(self, state: State) -> bool:
        return self.expiry_ms(state) <= self.now_ms

    def oldest(self, start: int) -> Oldest:
        """Search one slice of the rows from number `start` on for the message that came first."""
        end, count = self.head.next_number, sum(self.head.counts)
        if not count:
            return Oldest(end, 0)
        states = self.rows.scan(
            state_row(start), state_row(end), State, deleted_max=SQS_SKIPPED_ROWS_MAX
        )
        try:
            for passed, (_, state) in enumerate(states):
                if state.generation == self.head.generation:
                    return Oldest(state.number, max(0, self.now_ms - state.sent_ms))
                if passed == SQS_SLICE_MESSAGES:  # These were purged, and await their removal.
                    return Oldest(state.number, None)
        except ManyDeletedError as stop:
            return Oldest(number_of(stop.suffix), None)
        return Oldest(end, 0)

    def add(self, message: Message, delay_ms: int) -> int:
        """Append a message, and return its number."""
        number = self.head.next_number
        self.head.next_number += 1
        self.head.counts[Phase.WAITING] += 1
        self.rows.put(body_row(number), message)
        state = State(number, self.head.generation, message.sent_ms)
        state.is_large = len(message.body) >= _LARGE_CHARS
        if is_fifo(self.name):
            state.group = message.group
            self._link(state)
        self.enter(state, Phase.DELAYED if delay_ms else Phase.WAITING, self.now_ms + delay_ms)
        return number

    def enter(self, state: State, phase: Phase, until_ms: int = 0) -> None:
        """Move a message into a phase, or change when its present phase ends."""
        self._uncount(state)
        self.head.counts[phase] += 1
        state.phase, state.until_ms = phase, until_ms
        self.save(state)
        if group := self.group(state):
            others = [number for number in group.taken if number != state.number]
            group.taken = sorted([*others, state.number]) if phase in _TAKEN else others
            self._save_group(state, group)
        else:
            self._offer(state)

    def remove(self, state: State) -> None:
        self._uncount(state)
        _erase(self.rows, state)
        if state.position == self.head.first:
            self.head.first += 1
        if group := self.group(state):
            self._unlink(state, group)

    def save(self, state: State) -> None:
        due_ms = self.expiry_ms(state)
        if due_ms <= self.now_ms and self.rows.host.is_too_early_to_delete(due_ms):
            due_ms = state.sent_ms  # So it is due by a corrected clock too.
        if state.phase is not Phase.WAITING:
            due_ms = min(due_ms, state.until_ms)
        self.rows.put(state_row(state.number), state, due_ms=due_ms)

    def pop(self) -> Iterator[State]:
        """Take messages off the ready list; the caller must move each into another phase."""
        for _ in range(SQS_SLICE_MESSAGES):
            if not self.has_ready:
                return
            position = self.head.first
            self.head.first += 1
            state = self.state(self.rows.get(ready_row(position), int) or 0)
            self.rows.delete(ready_row(position))
            if state is None or state.position != position:
                continue
            state.position = 0
            group = self.group(state) if state.previous else None
            if group and self._front(group) is not state:  # The clock was corrected.
                self.enter(state, Phase.WAITING)
            elif self.has_expired(state):
                self._discard(state)
                if self.rows.discarded_bytes >= _DISCARDED_BYTES_MAX:
                    return
            elif until_ms := self._delayed_until_ms(state):
                self.enter(state, Phase.DELAYED, until_ms)
            else:
                yield state

    def _discard(self, state: State) -> None:
        """Remove a popped message that has expired, or leave it to the sweeper."""
        if not self.rows.host.is_too_early_to_delete(self.expiry_ms(state)):
            self.rows.count_discarded(state.number)
            self.remove(state)
            return
        self.save(state)
        if group := self.group(state):
            group.skipped = state.number
            self._save_group(state, group)

    def run_from(self, first: State) -> Iterator[State]:
        """Yield a popped message, and those that wait right behind it in its FIFO group."""
        state: State | None = first
        while state and state.phase is Phase.WAITING and not self.has_expired(state):
            if self._delayed_until_ms(state):
                return
            yield state
            state = self.state(state.next)

    def retime(self) -> None:
        """Apply a FIFO queue's new delay to the next slice of its messages."""
        if self.rows.is_changed:  # A scan would miss what this program has sent.
            return
        start, end = state_row(self.head.retimed_from), state_row(self.head.next_number)
        states = self.rows.scan(start, end, State, deleted_max=SQS_SKIPPED_ROWS_MAX)
        numbers: list[int] = []
        self.head.retimed_from = 0
        try:
            for _, stored in states:
                if len(numbers) == SQS_SLICE_MESSAGES:
                    self.head.retimed_from = stored.number
                    break
                numbers.append(stored.number)
        except ManyDeletedError as stop:
            self.head.retimed_from = number_of(stop.suffix)
        for state in filter(None, map(self.state, numbers)):
            self._retime(state)

    def _retime(self, state: State) -> None:
        if until_ms := self._delayed_until_ms(state):
            if state.position:
                self.rows.delete(ready_row(state.position))
                self.head.first += state.position == self.head.first
                state.position = 0
            self.enter(state, Phase.DELAYED, until_ms)
        elif state.phase is Phase.DELAYED:
            self.enter(state, Phase.WAITING)

    def _delayed_until_ms(self, state: State) -> int:
        """Return when the queue's present delay ends for a FIFO message; 0 if it is not held."""
        if not state.group or state.receives or state.phase in _TAKEN:
            return 0
        delay_ms = 1000 * self.setting("DelaySeconds")
        until_ms = state.sent_ms + delay_ms
        return until_ms if delay_ms and until_ms > self.now_ms else 0

    def expiry_ms(self, state: State) -> int:
        return state.sent_ms + 1000 * self.setting("MessageRetentionPeriod")

    def _uncount(self, state: State) -> None:
        # A queue into which a backup was merged may have a message that its head does not count.
        self.head.counts[state.phase] = max(0, self.head.counts[state.phase] - 1)

    def _offer(self, state: State) -> None:
        if state.phase is Phase.WAITING and state.position < self.head.first:
            state.position = self.head.end
            self.head.end += 1
            self.rows.put(ready_row(state.position), state.number)
            self.save(state)

    def _group_row(self, state: State) -> bytes:
        return group_row(state.generation, state.group)

    def _save_group(self, member: State, group: Group) -> None:
        front = self._front(group)
        self.rows.put(self._group_row(member), group if front or group.skipped else None)
        if front and not group.taken:
            self._offer(front)

    def _front(self, group: Group) -> State | None:
        """Return a group's next message, and end its skipping if the clock was corrected."""
        if group.skipped:
            skipped = self.state(group.skipped)
            if skipped and self.has_expired(skipped):
                return self.state(skipped.next)
            group.skipped = 0
        return self.state(group.first)

    def _link(self, state: State) -> None:
        group = self.group(state)
        if group and (last := self.state(group.last)):
            state.previous = last.number
            last.next = group.last = state.number
            self.save(last)
        else:
            self.rows.put(self._group_row(state), Group(state.number, state.number))

    def _unlink(self, state: State, group: Group) -> None:
        before, after = self.state(state.previous), self.state(state.next)
        if before and before.next == state.number:
            before.next = state.next
            self.save(before)
        if after and after.previous == state.number:
            after.previous = state.previous
            self.save(after)
        if group.first == state.number:
            group.first = state.next
        if group.last == state.number:
            group.last = state.previous
        if group.skipped == state.number:
            group.skipped = state.previous
        group.taken = [number for number in group.taken if number != state.number]
        self._save_group(state, group)


def purge(head: Head) -> None:
    """Invalidate all messages at once; their rows are removed later, a slice at a time."""
    if head.purged_first == head.purged_end:
        head.purged_first = head.first
    head.purged_end = head.first = head.end
    head.generation += 1
    head.retimed_from = 0
    head.counts = [0] * len(Phase)


def remove_purged(rows: QueueRows, head: Head, now_ms: int) -> None:
    """Remove a slice of the purged ready list. Other messages go when they become due."""
    end = min(head.purged_first + SQS_SLICE_MESSAGES, head.purged_end)
    for position in range(head.purged_first, end):
        head.purged_first = position + 1
        if number := rows.get(ready_row(position), int):
            rows.delete(ready_row(position))
            state = rows.get(state_row(number), State)
            if state and state.generation != head.generation:
                remove_chain(rows, state, 1, now_ms)
        if rows.discarded_bytes >= _DISCARDED_BYTES_MAX:
            return


def remove_chain(rows: QueueRows, first: State, count: int, now_ms: int) -> None:
    """Remove up to `count` purged messages of a group from `first` on; make the next due."""
    if first.group:
        rows.delete(group_row(first.generation, first.group))
    state = first
    for _ in range(count):
        rows.count_discarded(state.number)
        _erase(rows, state)
        following = rows.get(state_row(state.next), State) if state.next else None
        if following is None:
            return
        state = following
        if rows.discarded_bytes >= _DISCARDED_BYTES_MAX:
            break
    rows.put(state_row(state.number), state, due_ms=now_ms)


def _erase(rows: QueueRows, state: State) -> None:
    rows.delete(state_row(state.number))
    rows.delete(body_row(state.number), is_large=state.is_large)
    if state.position:
        rows.delete(ready_row(state.position))
