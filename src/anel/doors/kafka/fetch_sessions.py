"""Fetch sessions (KIP-227): a fetch does work only for the partitions that have changed.

Requests and responses name only those, and only those are read: a partition whose consumer is
at its end is left alone until there is news of its log.

A connection has at most one session, which ends with it, so nothing is evicted and no client
can reach another's. A client that is refused a session, or has lost it, names all its
partitions again.
"""

from collections.abc import Callable
from dataclasses import dataclass

from anel.doors.kafka.codec import Message
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.topics.topic import NAME_CHARS_MAX, NameOrId
from anel.limits import KAFKA_SESSION_PARTITIONS_MAX

_OPENING, _SESSIONLESS = 0, -1  # The epochs of requests that name all partitions.
_INT_MAX = (1 << 31) - 1
_BOUNDS = ("high_watermark", "last_stable_offset", "log_start_offset")
# News can be lost, so a consumer also reads about 200 quiet partitions a second, and each at least
# as often as `Watches` notices such a loss.
_QUIET_NS_EACH, _QUIET_NS_MAX = 5_000_000, 5_000_000_000


@dataclass(slots=True, eq=False)
class Subscription:
    """The state of one partition in a fetch session.

    Attributes:
        wanted: The partition's entry in the latest request that named it.
        key: The key of the partition's log, once it has been looked up.
        read_ns: When the last read began; None forces a read even without a notification.
        told: The high watermark, last stable offset and start offset last sent to the client.
    """

    topic: NameOrId
    wanted: Message
    key: bytes = b""
    read_ns: int | None = None
    told: tuple[int | None, ...] | None = None


class FetchSession:
    """One consumer's fetch session: the partitions that it is reading.

    Attributes:
        id: The session's id, or 0 if the session serves only one request.
        epoch: The session epoch that the next request must carry.
        subscriptions: The state of each (topic, partition), in the order in which they are
            served.
    """

    def __init__(self, *, uses_topic_ids: bool) -> None:
        self.id = 0
        self.epoch = _OPENING
        self.uses_topic_ids = uses_topic_ids
        self.subscriptions: dict[tuple[NameOrId, int], Subscription] = {}

    def __len__(self) -> int:
        return len(self.subscriptions)

    @property
    def quiet_ns(self) -> int:
        """How long a log may go unread while no change to it is announced."""
        return min(_QUIET_NS_EACH * len(self), _QUIET_NS_MAX)

    def update(self, request: Message) -> None:
        """Add, change and remove the partitions that a request names."""
        for topic in request["topics"]:
            for wanted in topic["partitions"]:
                place = topic["name"], wanted["index"]
                if known := self.subscriptions.get(place):
                    known.wanted, known.read_ns = wanted, None
                else:
                    self.subscriptions[place] = Subscription(topic["name"], wanted)
        for topic in request["forgotten_topics"] if self.id else ():
            for index in topic["partitions"]:
                self.subscriptions.pop((topic["name"], index), None)
        self.epoch = self.epoch % _INT_MAX + 1

    def note_answer(self, subscription: Subscription, answer: Message) -> bool:
        """Record a partition's result; return whether it must be included in the response."""
        if not self.id:
            return True
        before, subscription.told = subscription.told, tuple(map(answer.get, _BOUNDS))
        if answer.get("records"):  # The others come first when a response has no room for all.
            place = subscription.topic, answer["index"]
            self.subscriptions[place] = self.subscriptions.pop(place)
            return True
        return "error_code" in answer or subscription.told != before


class FetchSessions:
    """The sessions of one node, by connection.

    Attributes:
        partitions: The total number of partitions in all sessions.
    """

    def __init__(self, draw: Callable[[int], bytes], now_ns: Callable[[], int]) -> None:
        self._draw = draw
        self._now_ns = now_ns
        self._sessions: dict[object, FetchSession] = {}
        self.partitions = 0
        self._news_ns: dict[bytes, int] = {}  # When each key last had news.
        self._pruned_ns = now_ns()

    def on_news(self, key: bytes) -> None:
        now_ns = self._now_ns()
        oldest_ns = now_ns - _QUIET_NS_MAX  # A partition that was read earlier is due anyway.
        if self._pruned_ns < oldest_ns:
            self._news_ns = {each: ns for each, ns in self._news_ns.items() if ns > oldest_ns}
            self._pruned_ns = now_ns
        self._news_ns[key] = now_ns

    def due(self, session: FetchSession) -> list[Subscription]:
        """Return the partitions of a session that may have changed since their last read."""
        oldest_ns = self._now_ns() - session.quiet_ns
        news_ns = self._news_ns
        return [
            each
            for each in session.subscriptions.values()
            if each.read_ns is None
            or each.read_ns <= oldest_ns
            or each.read_ns <= news_ns.get(each.key, oldest_ns)
        ]

    def advance(
        self, client: object, request: Message, *, uses_topic_ids: bool
    ) -> FetchSession:
        """Apply a request to its session or to a new one, and return that session.

        Raises:
            KafkaError: The request continues no session of this connection.
        """
        is_full_fetch = request["session_epoch"] in (_OPENING, _SESSIONLESS)
        session = self._sessions.get(client)
        if is_full_fetch:
            session = FetchSession(uses_topic_ids=uses_topic_ids)
        elif session is None or session.id != request["session_id"]:
            raise KafkaError(Code.FETCH_SESSION_ID_NOT_FOUND)
        elif session.epoch != request["session_epoch"]:
            raise KafkaError(Code.INVALID_FETCH_SESSION_EPOCH)
        elif session.uses_topic_ids != uses_topic_ids:
            raise KafkaError(Code.FETCH_SESSION_TOPIC_ID_ERROR)
        self.close(client)
        session.update(request)
        if request["session_epoch"] != _SESSIONLESS and self._has_room_for(session, request):
            session.id = session.id or int.from_bytes(self._draw(4), "big") % _INT_MAX + 1
            self._sessions[client] = session
            self.partitions += len(session)
        elif not is_full_fetch and len(session):
            raise KafkaError(Code.FETCH_SESSION_ID_NOT_FOUND)
        else:
            session.id = 0
        return session

    def close(self, client: object) -> None:
        self.partitions -= len(self._sessions.pop(client, ()))

    def _has_room_for(self, session: FetchSession, request: Message) -> bool:
        room = KAFKA_SESSION_PARTITIONS_MAX - self.partitions
        names = (topic["name"] for topic in request["topics"])
        return 0 < len(session) <= room and all(len(name) <= NAME_CHARS_MAX for name in names)
