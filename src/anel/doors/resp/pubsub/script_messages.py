"""Delivers the messages that scripts publish, in the order in which the scripts committed.

::

    a script's entry commits    its leader sends the messages to every node; links keep their order
    all nodes have them         it answers the client's node, with a result that lacks the messages
    that node retries           the leader, or its successor, sends them again under the same id

A node delivers the messages of each id once. A script that takes locks has no single leader, so its
coordinator sends the messages after the decision and before it releases the locks.

Source: decision 0103.
"""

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

_IDS_REMEMBERED = 32_768  # Ten seconds of a saturated ring's programs, longer than any retry.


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


def take_messages(result: bytes) -> tuple[bytes, Announcement | None]:
    """Split a program's result from the messages in it, if it has any."""
    answer, changes = untold(result)
    kinds = MESSAGES.values()
    messages = [(event[0], key, event[1:]) for event, key, _ in changes if event[:1] in kinds]
    if not messages:
        return result, None
    events = [each for each in changes if each.event[:1] not in kinds]
    keys = list(dict.fromkeys(each.key for each in events))
    return told(answer, events), Announcement(messages, keys)


class MessageSender:
    """Implements `anel.programs.program.Announcer`, even on a node whose Redis door is off."""

    head = TOLD

    def __init__(self, calls: DoorCalls) -> None:
        self._calls = calls

    def announce(
        self, id_: Sequence[int], result: bytes, respond: Callable[[bytes], None]
    ) -> None:
        rest, announcement = take_messages(result)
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
