"""The effects of a write: keyspace events, cache invalidations and waking blocked clients."""

from collections.abc import Callable, Iterable, Sequence
from functools import partial

from anel.coordinator.fanout import Done
from anel.coordinator.fault import fault
from anel.doors.resp.client import Client, Receivers
from anel.doors.resp.programs.changes import MESSAGES, RECEIVERS, SENT, Change
from anel.doors.resp.programs.payload import untold
from anel.doors.resp.pubsub.news import Item, News
from anel.env import Callback
from anel.errors import AnelError, WriteTimeout
from anel.limits import PROGRAM_SLICE_STEPS
from anel.programs.slices import Slices

_SLICED_BYTES = 1 << 18  # A result of this size may have 10,000 events, which take 50 ms.
_PUBLISHERS = {kind: name for name, kind in MESSAGES.items()}

NOTHING = (b"*-1\r\n", b"$-1\r\n", b"_\r\n")
"""The replies of a command that found none of its keys."""


class WriteEffects:
    """Handles the result of a program that writes.

    Attributes:
        reports_changes: Whether the result lists the keys that changed. That costs time, so it is
            requested only while there are listeners, and for scripts, which may write keys that
            they do not name.
        receivers: If it is set, it gets the counts for the program's messages.
    """

    __slots__ = (
        "_client",
        "_did_nothing",
        "_done",
        "_has_script",
        "_is_shared",
        "_keys",
        "_result",
        "_unconfirmed",
        "receivers",
        "reports_changes",
    )

    def __init__(
        self,
        client: Client,
        keys: Sequence[bytes],
        has_script: bool,
        is_shared: bool,
        did_nothing: Callable[[bytes | AnelError], bool],
        done: Done,
    ) -> None:
        self._client = client
        self._keys = keys
        self._has_script = has_script
        self._is_shared = is_shared
        self._did_nothing = did_nothing
        self._done = done
        self._unconfirmed = 0  # The messages from `_send` that other nodes have yet to confirm.
        self._result: bytes | AnelError | None = None  # Once it waits only for those.
        self.receivers: Receivers | None = None
        self.reports_changes = has_script or client.door.events.are_wanted

    def on_result(self, result: bytes | AnelError) -> None:
        """Notify caches, subscribers and blocked clients, and then reply."""
        client = self._client
        door = client.door
        if self.reports_changes and isinstance(result, bytes):
            if door.events.backlog is not None:  # The events of a key must keep their order.
                door.events.backlog.append(partial(self.on_result, result))
                return
            if len(result) > _SLICED_BYTES:
                self._start_slices(result)
                return
            result, changes = untold(result)
            self._publish(changes, self._take_marks(changes))
        elif door.events.are_wanted and isinstance(result, (bytes, WriteTimeout)):
            # The write has or may have happened, but no list of changes came with it.
            self._invalidate_caches()
        if door.watches.subscribers and not self._did_nothing(result):
            door.watches.notify(client.names_of(self._keys))
        if self._unconfirmed:
            self._result = result
        else:
            self._done(result)

    def _start_slices(self, result: bytes) -> None:
        events = self._client.door.events
        later: list[Callable[[], None]] = []

        def finish(answer: bytes | Exception) -> None:
            if events.backlog is later:
                events.backlog = None
            for go_on in later:
                go_on()
            self._finish(answer)

        if events.are_wanted:
            events.backlog = later
        Slices(self._client.backend, partial(self._publish_in_slices, result), finish)

    def _publish_in_slices(self, result: bytes, pause: Callback) -> bytes:
        answer, changes = untold(result, pause)
        is_sent = self._take_marks(changes)
        for first in range(0, len(changes), PROGRAM_SLICE_STEPS):
            self._publish(changes[first : first + PROGRAM_SLICE_STEPS], is_sent)
            pause()
        return answer

    def _finish(self, answer: bytes | Exception) -> None:
        result = answer if isinstance(answer, bytes) else fault(answer)
        if not self._did_nothing(result):
            self._client.door.watches.notify(self._client.names_of(self._keys))
        if self._unconfirmed:
            self._result = result
        else:
            self._done(result)

    def _publish(self, changes: Sequence[Change], is_sent: bool) -> None:
        """Publish a write's keyspace events, and any messages that its leader has left in them.

        Also wake the clients blocked on the changed keys, which a script need not have named.
        """
        client = self._client
        door, database = client.door, client.database.number
        if door.watches.subscribers:
            door.watches.notify(client.names_of([key for _, key, _ in changes]))
        events = []
        for change in changes:
            if change.event[:1] in _PUBLISHERS:
                self._send(change.event, change.key)
            else:
                events.append(change)
        if door.events.are_wanted:
            door.events.publish(database, events, None if self._is_shared else client, is_sent)

    def _send(self, message: bytes, channel: bytes) -> None:
        """Publish a message that no leader has sent, as where a node writes its only copy."""

        def confirmed(counts: Iterable[int]) -> None:
            self._note_receivers(message[:1], channel, sum(counts))
            self._unconfirmed -= 1
            if not self._unconfirmed and self._result is not None:
                self._done(self._result)

        door = self._client.door
        self._unconfirmed += 1
        if (relay := door.events.relay) is not None:
            relay.send(News(relay.new_id(), [Item(message, channel)]), confirmed)
        else:
            arguments = message[0], channel, message[1:]
            door.calls.ask(lambda counts: confirmed(counts.values()), "publish", *arguments)

    def _note_receivers(self, kind: bytes, channel: bytes, count: int) -> None:
        if self.receivers is not None:
            self.receivers.setdefault((_PUBLISHERS[kind], channel), b":%d\r\n" % count)

    def _invalidate_caches(self) -> None:
        events = self._client.door.events
        if self._has_script:
            events.any_may_have_changed()
        events.may_have_changed(self._client.database.number, self._keys)

    def _take_marks(self, changes: list[Change]) -> bool:
        """Remove what the leader has added to a result's events; return whether it has sent them."""
        while changes and changes[-1].event.startswith(RECEIVERS):
            mark, channel, count = changes.pop()
            self._note_receivers(mark.removeprefix(RECEIVERS), channel, count)
        return bool(changes) and changes[-1].event == SENT and bool(changes.pop())
