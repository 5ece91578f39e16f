"""Sends the messages and keyspace events in programs' results, in the order of their commits.

::

    an entry commits          its leader sends the news of each result to every node
    all nodes have messages   it answers the client's node, and puts their receivers in place of the messages
    that node retries         the leader, or its successor, sends the news again under the same id

A transaction that takes locks has no leader, so its coordinator sends the news after the decision
and before it releases the locks. Where Redis has several groups, only messages are sent here, and
events are left to the client's node.

Source: docs/design/redis-scripts.md#messages-of-scripts-and-transactions and
docs/design/redis-scripts.md#one-order-for-messages-and-events.
"""

import re
from collections.abc import Callable, Sequence

from anel.data.mutation import PREFIX_HEAD_SIZE
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.resp.databases import database_of
from anel.doors.resp.programs.changes import MESSAGES, RECEIVERS, SENT, Change
from anel.doors.resp.programs.payload import TOLD, told, untold, with_changes
from anel.doors.resp.pubsub.news import Audience, Counts, Item, News, NewsId
from anel.doors.resp.pubsub.relay import Relay
from anel.env import Callback
from anel.programs.rows import no_pause
from anel.programs.slices import paced

_UNSENT_US_MAX = 3_000_000  # A leader's taking over, and the election of the next one.
# An entry is stamped before its commit, so news with a higher number can precede its own. Entries
# that were sent are known by their ids, of which nodes remember several seconds.
_COMMIT_US_MAX = 1_000_000
_KINDS = tuple(MESSAGES.values())
# How a message begins in a result: three words, the first of which has the mark of its kind.
# Keys and values can match too, so a match is only a reason to decode the result.
_MESSAGE = re.compile(rb"\0\0\0\x03[\0-\x03].{3}[%b]" % b"".join(_KINDS), re.DOTALL)


class ResultSender:
    """Implements `anel.programs.program.Announcer`, even on a node whose Redis door is off.

    Args:
        keep_alive: Sends heartbeats while a long result is decoded. That must happen in one go,
            since news keeps the order of its commits.
    """

    head = TOLD
    table = REDIS_TABLE_ID

    def __init__(self, relay: Relay, keep_alive: Callback) -> None:
        self._relay = relay
        self._sequencer = relay.sequencer
        self._keep_alive = keep_alive

    def announce(
        self,
        id_: NewsId,
        prefix: bytes,
        result: bytes,
        respond: Callable[[bytes | None], None],
        dated: int = 0,
    ) -> None:
        audience = self._sequencer.audience
        has_events = _has_subscribers(audience) and self._relay.is_leader
        if not (has_events or _MESSAGE.search(result)):  # Decoding takes 5 µs an event.
            respond(result)
            return
        database = database_of(prefix[PREFIX_HEAD_SIZE:]).number
        wants = _wanted_by(audience) if has_events else None
        rest, news = _split(id_, database, result, wants, self._keep_alive)
        news.dated = dated

        def on_sent(counts: Counts | None) -> None:
            respond(None if counts is None else with_changes(rest, _receivers(news, counts)))

        if not news.items:
            respond(rest)
        elif has_events or self._relay.is_leader:
            has_messages = any(each.is_message for each in news.items)
            self._sequencer.send(news, on_sent, is_confirmed=has_messages)
        else:
            self._sequencer.spread(news, on_sent)

    def unannounced_since(self, now: int) -> int:
        """A leader that is deposed while it takes over has sent nothing of what it committed."""
        audience = self._sequencer.audience
        subscribed_since = 0 if audience is None else audience.subscribed_since or now
        sent_until = self._sequencer.last_number - _COMMIT_US_MAX
        return max(subscribed_since, sent_until, now - _UNSENT_US_MAX)

    def on_elected(self, inherited: Sequence[tuple[NewsId, bytes, bytes, int]]) -> None:
        if self._relay.is_leader:
            self._sequencer.on_elected()
            for id_, prefix, result, logged in inherited:
                self.announce(id_, prefix, result, lambda _: None, logged)


def announcement_of(
    relay: Relay, database: int, result: bytes
) -> tuple[bytes, Callable[[Callback], None] | None]:
    """Split the result of a transaction with locks into its rest and its `Decision.announce`."""
    audience, is_ordered = relay.sequencer.audience, relay.is_needed
    wants = _wanted_by(audience) if is_ordered and _has_subscribers(audience) else None
    if wants is None and _MESSAGE.search(result) is None:
        return result, None
    rest, news = _split(relay.new_id(), database, result, wants, no_pause)
    send = relay.send if is_ordered else relay.sequencer.spread
    return rest, (lambda done: send(news, lambda _: done())) if news.items else None


def _receivers(news: News, counts: Counts) -> list[Change]:
    """Return the events that tell a client's node how many subscribers each channel has had."""
    channels = [(each.event[:1], each.key) for each in news.items if each.is_message]
    by_channel = dict(zip(channels, counts, strict=False))
    return [Change(RECEIVERS + kind, name, count) for (kind, name), count in by_channel.items()]


def _has_subscribers(audience: Audience | None) -> bool:
    """A node without the door cannot know, so it sends all events."""
    return audience is None or audience.subscribed_since > 0


def _wanted_by(audience: Audience | None) -> Callable[[bytes], bool]:
    return bool if audience is None else audience.wants


def _split(
    id_: NewsId,
    database: int,
    result: bytes,
    wants: Callable[[bytes], bool] | None,
    pause: Callback,
) -> tuple[bytes, News]:
    """Return what the client's node needs of a result, and the news in it.

    Args:
        wants: Selects the events to send. Without it, they are left to the client's node.
    """
    answer, changes = untold(result, pause)
    news, events = News(id_, []), []
    for change in paced(changes, pause):
        is_message = change.event.startswith(_KINDS)
        if is_message or (wants is not None and wants(change.event)):
            news.items.append(Item(change.event, change.key, database, change.expired_ms))
        if not is_message:
            events.append(change)
    if len(events) < len(changes):
        news.keys = list(dict.fromkeys(each.key for each in events))
        result = told(answer, paced(events, pause))
    if events and wants is not None:
        result = with_changes(result, [Change(SENT, b"")])
    return result, news
