"""Gives messages and keyspace events one order: the leader of Redis's only group sends them all.

::

    a leader sends news       it numbers it, and every link keeps the order; nothing is logged
    the other nodes confirm   the leader delivers it to its own clients, and answers the sender
    a new leader takes over   1. the others refuse earlier leaders, and return the news that it lacks
                              2. it sends each node the news that this one lacks
                              3. it sends its own, which has waited meanwhile

So what one node has heard from a leader, all others hear before the first news of the next. A retry
has the id of its original, and is only counted. A leader that has been deposed unawares is refused,
and delivers nothing to its own clients.

If the last leader hangs, the takeover waits half a second for it, and so do writes with events.

Source: Birman and Joseph (1987), virtual synchrony; CORRECTNESS 19;
docs/design/redis-scripts.md#one-order-for-messages-and-events.
"""

from collections import OrderedDict, deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Protocol

import msgspec

from anel.doors.kit.peer_calls import DoorCalls
from anel.doors.resp.pubsub.news import Audience, Counts, Item, News, NewsId
from anel.env import Env, NodeId
from anel.limits import MIB

type Sent = Callable[[Counts | None], None]
"""Gets None if this node does not lead. The news may have been heard, and should be sent again."""

type _Held = deque[tuple[News, Sent, bool]]

_CALLS = "messages"
_IDS_REMEMBERED = (
    32_768  # Ten seconds of a saturated ring's programs, longer than most retries.
)
_HISTORY_NS = 10_000_000_000  # Longer than an election.
_HISTORY_BYTES_MAX = 4 * MIB  # What Linux lets one connection have in flight.
_QUESTIONS_MAX = 6  # Their timeouts outlast the leadership of a quiet group without a majority.
# A later leader has a greater term, unless a majority was lost for good. Then the fence must expire.
_FENCE_NS = 30_000_000_000
_START_MARGIN_US = 1_000_000  # A node's first stamp may be half of it ahead of the leader's.


class Leader(Protocol):
    """Finds the leader of Redis's only group; `anel.raft.leading.sole_leader` implements it."""

    def own_term(self) -> int:
        """Return a number that rises with each leader, or 0 unless this node leads all keys."""

    def has_one_group(self) -> bool:
        """Return whether one group probably holds all keys."""

    def has_majority(self) -> bool:
        """Return whether enough members are alive to elect a leader."""

    def guess(self, failures: int) -> NodeId | None:
        """Return the probable leader after so many wrong guesses; None during an election."""


class _Count(msgspec.Struct, array_like=True, tag=2):
    """Asks for the subscribers of news that has been sent before."""

    items: list[Item]
    term: int


class _TakeOver(msgspec.Struct, array_like=True, tag=3):
    last: int
    term: int


class _Missed(msgspec.Struct, array_like=True, tag=4):
    news: list[News]
    term: int


_encode = msgspec.msgpack.Encoder().encode
_read_call = msgspec.msgpack.Decoder(News | _Count | _TakeOver | _Missed).decode
_read_counts = msgspec.msgpack.Decoder(Counts).decode
_read_history = msgspec.msgpack.Decoder(tuple[int, list[News], list[NewsId]]).decode
_REFUSED = _encode(None)


@dataclass(slots=True)
class _Outgoing:
    """News that its leader has yet to deliver to its own clients.

    Attributes:
        answers: The other nodes' counts; None while they are awaited.
    """

    news: News
    done: Sent
    answers: list[Counts] | None


class Sequencer:
    """One node's part in the order of news, whether or not its Redis door is open.

    Args:
        stamp: Returns a hybrid timestamp, greater than all earlier ones of this node.

    Attributes:
        audience: The door's clients, once it is open.
    """

    def __init__(
        self, env: Env, calls: DoorCalls, leader: Leader, stamp: Callable[[], int]
    ) -> None:
        self._env = env
        self._calls = calls
        self._leader = leader
        self._stamp = stamp
        self.audience: Audience | None = None
        # As a receiver.
        self._news_ids = OrderedDict[NewsId, None]()
        # Each with its arrival and its size.
        self._recent_news: deque[tuple[News, int, int]] = deque()
        self._history_bytes = 0
        self._last = stamp()  # Earlier news is older than all subscriptions here.
        self._stale_before = self._last - _START_MARGIN_US
        self._fence = self._fenced_until_ns = 0
        # As the leader.
        self._term = self._number = 0
        self._held: _Held | None = None  # While it takes over.
        self._outbox: deque[_Outgoing] = deque()
        self._unconfirmed: set[NewsId] = set()
        calls.answerers[_CALLS] = self._on_call

    def send(self, news: News, done: Sent, *, is_confirmed: bool = True) -> None:
        """Send news to all nodes as their leader.

        Args:
            is_confirmed: Wait for their answers. The events of a committed write need none, since
                the next leader finds them in the log.
        """
        term = self._leader.own_term()
        if term and term != self._term:
            self._take_over(term)
        if not term or term != self._term:
            done(None)
        elif self._held is not None:
            self._held.append((news, done, is_confirmed))
        else:
            self._send(news, done, is_confirmed)

    def spread(self, news: News, done: Callable[[Counts], None]) -> None:
        """Send news to all nodes from this one, in no order with that of others."""
        news = News(news.id, news.items, news.keys, dated=news.dated)
        own = self._receive(news)

        def on_replies(replies: dict[NodeId, bytes]) -> None:
            done(_total([own, *(_read_counts(each) for each in replies.values() if each)]))

        self._calls.ask(_CALLS, _encode(news), on_replies)

    @property
    def last_number(self) -> int:
        """The number of the latest news that this node has heard; it is a hybrid timestamp."""
        return self._last

    def on_elected(self) -> None:
        """Take over at once if other nodes may lack news of the last leader."""
        if self._news_after(0) and (term := self._leader.own_term()) not in (0, self._term):
            self._take_over(term)

    # ------------------------------------------------------------------ as the leader

    def _send(self, news: News, done: Sent, is_confirmed: bool) -> None:
        outgoing = _Outgoing(news, done, None) if is_confirmed else _Outgoing(news, _ignore, [])
        self._outbox.append(outgoing)
        if news.id in self._news_ids or news.id in self._unconfirmed:
            call = self._count_call(news)
        else:
            self._unconfirmed.add(news.id)
            self._number = max(self._stamp(), self._number + 1, self._last + 1)
            news.term, news.number = self._term, self._number
            call = _encode(news)
        if is_confirmed:
            self._calls.ask(_CALLS, call, partial(self._on_replies, self._outbox, outgoing, 1))
        else:
            self._calls.tell(_CALLS, call, self._calls.live_peers())
            self._deliver_confirmed()
            done([])  # A write does not wait for the confirmation of earlier messages.

    def _count_call(self, news: News) -> bytes:
        channels = [Item(each.event[:1], each.key) for each in news.items if each.is_message]
        return _encode(_Count(channels, self._term))

    def _on_replies(
        self,
        outbox: deque[_Outgoing],
        outgoing: _Outgoing,
        questions: int,
        replies: dict[NodeId, bytes],
    ) -> None:
        if outbox is not self._outbox:  # It has been given up.
            return
        if _REFUSED in replies.values() or not (replies or self._leader.own_term()):
            self._give_up()
        elif not replies and questions < _QUESTIONS_MAX and self._calls.live_peers():
            # The links may be slow, or the others may be electing a leader.
            take = partial(self._on_replies, outbox, outgoing, questions + 1)
            self._calls.ask(_CALLS, self._count_call(outgoing.news), take)
        else:
            outgoing.answers = [_read_counts(each) for each in replies.values() if each]
            self._deliver_confirmed()

    def _deliver_confirmed(self) -> None:
        outbox = self._outbox
        while outbox and (answers := outbox[0].answers) is not None:
            outgoing = outbox.popleft()
            self._unconfirmed.discard(outgoing.news.id)
            outgoing.done(_total([self._receive(outgoing.news), *answers]))

    def _give_up(self) -> None:
        """Stop sending. This node hears from the next leader whatever another one has heard."""
        waiting = [each.done for each in self._outbox]
        waiting += [done for _, done, _ in self._held or ()]
        self._outbox.clear()
        self._term, self._held, self._outbox = 0, None, deque()
        self._unconfirmed.clear()
        for done in waiting:
            done(None)

    def _take_over(self, term: int) -> None:
        self._give_up()
        if self._admits(term):
            held: _Held = deque()
            self._term, self._held = term, held
            take = partial(self._on_histories, held)
            self._calls.ask(_CALLS, _encode(_TakeOver(self._last, term)), take)

    def _on_histories(self, held: _Held, replies: dict[NodeId, bytes]) -> None:
        if held is not self._held:
            return
        if _REFUSED in replies.values() or self._leader.own_term() != self._term:
            self._give_up()
            return
        histories = {peer: _read_history(each) for peer, each in replies.items() if each}
        lacking = (news for _, history, _ in histories.values() for news in history)
        self._receive_missed(sorted(lacking, key=lambda news: news.number))
        # This node may have started after the originals that others have heard.
        for _, _, ids in histories.values():
            self._news_ids.update(dict.fromkeys(ids))
        for peer in self._calls.live_peers():
            # One that is silent may only be stalled, and picks out what it lacks.
            if missed := self._news_after(histories[peer][0] if peer in histories else 0):
                self._calls.tell(_CALLS, _encode(_Missed(missed, self._term)), [peer])
        # An answer may cause further news, which must queue behind what is held.
        while held and held is self._held:
            self._send(*held.popleft())
        if held is self._held:
            self._held = None

    # ------------------------------------------------------------------ as a receiver

    def _on_call(self, peer: NodeId, message: bytes) -> bytes:
        call = _read_call(message)
        if call.term and not self._admits(call.term):
            return _REFUSED
        if isinstance(call, News):
            return _encode(self._receive(call))
        if isinstance(call, _Count):
            return _encode(self._count(call.items))
        if isinstance(call, _TakeOver):
            ids = [news.id for news in self._news_after(0)]
            return _encode((self._last, self._news_after(call.last), ids))
        self._receive_missed(call.news)
        return b""

    def _admits(self, term: int) -> bool:
        """Return whether a leader is the latest known one, and if so refuse its predecessors."""
        now_ns = self._env.now_ns()
        if term < self._fence and now_ns < self._fenced_until_ns:
            return False
        self._fence, self._fenced_until_ns = term, now_ns + _FENCE_NS
        if self._term and self._term != term:
            self._give_up()
        return True

    def _receive_missed(self, missed: Iterable[News]) -> None:
        for news in missed:
            if news.number > self._last:
                self._receive(news)

    def _receive(self, news: News) -> Counts:
        """Deliver news unless it is a repetition or stale, and return its counts."""
        if news.id in self._news_ids:
            return self._count(news.items)
        self._news_ids[news.id] = None
        while len(self._news_ids) > _IDS_REMEMBERED:
            (stamp, _), _ = self._news_ids.popitem(last=False)
            self._stale_before = max(self._stale_before, stamp + 1)
        if news.number:
            self._keep(news)
        # Its id may have been forgotten, also by a restart: a retry can come after a long stall,
        # and a log's last entry is inherited however old it is.
        if self.audience is None or 0 < news.dated < self._stale_before:
            return self._count(news.items)
        return self.audience.deliver(news)

    def _count(self, items: list[Item]) -> Counts:
        if self.audience is None:
            return [0 for each in items if each.is_message]
        return self.audience.count(items)

    def _keep(self, news: News) -> None:
        size_bytes = sum([each.size_bytes for each in news.items], sum(map(len, news.keys)))
        self._last = max(self._last, news.number)
        self._recent_news.append((news, self._env.now_ns(), size_bytes))
        self._history_bytes += size_bytes
        while self._history_bytes > _HISTORY_BYTES_MAX:
            self._history_bytes -= self._recent_news.popleft()[2]

    def _news_after(self, number: int) -> list[News]:
        since_ns = self._env.now_ns() - _HISTORY_NS
        return [
            news
            for news, at_ns, _ in self._recent_news
            if news.number > number and at_ns > since_ns
        ]


def _ignore(counts: Counts | None) -> None:
    pass


def _total(counts: list[Counts]) -> Counts:
    # A script that runs again under its id may publish another number of messages.
    return list(map(sum, zip(*counts, strict=False)))
