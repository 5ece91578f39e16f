"""Delivers the messages that scripts publish, in the order in which the scripts committed.

::

    a script's entry commits    its leader sends the messages to every node; links keep their order
    all nodes have them         it answers the client's node, with a result that lacks the messages
    that node retries           the leader, or its successor, sends them again under the same id

A node delivers the messages of each id once. A script that takes locks has no single leader, so its
coordinator sends the messages after the decision and before it releases the locks.

Source: decision 0103.
"""

import re
from collections import OrderedDict
from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from anel.doors.kit.peer_calls import DoorCalls, broadcast
from anel.doors.resp.programs.changes import MESSAGES
from anel.doors.resp.programs.payload import TOLD, told, untold
from anel.doors.resp.pubsub.subscriptions import Subscriptions
from anel.doors.resp.pubsub.tracking import Tracking
from anel.env import Callback, NodeId
from anel.programs.rows import no_pause
from anel.programs.slices import paced

_IDS_REMEMBERED = 32_768  # Ten seconds of a saturated ring's programs, longer than any retry.
# How a message begins in a result: three words, the first of which has the mark of its kind.
_MESSAGE = re.compile(rb"\0\0\0\x03.{4}[%b]" % b"".join(MESSAGES.values()), re.DOTALL)


class Announcement(NamedTuple):
    """What the scripts of one program have published. Sent between nodes.

    Attributes:
        messages: The kind, the channel and the text of each.
        keys: The keys that the program changed. Clients' caches drop them first, since a message
            often tells its subscribers to read a key again.
    """

    messages: list[tuple[int, bytes, bytes]]
    keys: list[bytes]

    def send(self, calls: DoorCalls, id_: Sequence[int], done: Callback) -> None:
        """Deliver it on all live nodes; `id_` may be empty if it is never sent again."""
        broadcast("resp", calls, "announce", id_, *self, done=lambda _: done())


def take_messages(
    result: bytes, pause: Callback = no_pause
) -> tuple[bytes, Announcement | None]:
    """Split a program's result from the messages in it, if it has any."""
    if _MESSAGE.search(result) is None:  # Most have none, and decoding takes 5 µs an event.
        return result, None
    answer, changes = untold(result, pause)
    kinds = MESSAGES.values()
    messages = [(event[0], key, event[1:]) for event, key, _ in changes if event[:1] in kinds]
    if not messages:
        return result, None
    events = [each for each in changes if each.event[:1] not in kinds]
    keys = list(dict.fromkeys(each.key for each in events))
    return told(answer, paced(events, pause)), Announcement(messages, keys)


class MessageSender:
    """Implements `anel.programs.program.Announcer`, even on a node whose Redis door is off.

    Args:
        keep_alive: Sends heartbeats while a long result is decoded. That must happen in one go,
            since messages keep the order of their commits.
    """

    head = TOLD

    def __init__(self, calls: DoorCalls, keep_alive: Callback) -> None:
        self._calls = calls
        self._keep_alive = keep_alive

    def announce(
        self, id_: Sequence[int], result: bytes, respond: Callable[[bytes], None]
    ) -> None:
        rest, announcement = take_messages(result, self._keep_alive)
        if announcement is not None:
            announcement.send(self._calls, id_, partial(respond, rest))
        else:
            respond(result)


class MessageReceiver:
    """Passes each announcement to this node's clients, once."""

    def __init__(self, subscriptions: Subscriptions, tracking: Tracking) -> None:
        self._subscriptions = subscriptions
        self._tracking = tracking
        self._delivered = OrderedDict[tuple[int, ...], None]()

    def on_announce(
        self,
        peer: NodeId,
        id_: Sequence[int],
        messages: list[tuple[int, bytes, bytes]],
        keys: list[bytes],
    ) -> None:
        if id_ and not self._is_new(tuple(id_)):
            return
        if len(self._tracking):
            for key in keys:
                self._tracking.changed(key)
        for message in messages:
            self._subscriptions.publish(peer, *message)

    def _is_new(self, id_: tuple[int, ...]) -> bool:
        if id_ in self._delivered:
            return False
        self._delivered[id_] = None
        if len(self._delivered) > _IDS_REMEMBERED:
            self._delivered.popitem(last=False)
        return True
