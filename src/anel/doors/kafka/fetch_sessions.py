"""Fetch sessions (KIP-227): a fetch does work only for the partitions that have changed.

Requests and responses name only those, and only those are read: a partition whose consumer is
at its end is left alone until there is news of its log.

A connection has at most one session, which ends with it, so nothing is evicted and no client
can reach another's. A client that is refused a session, or has lost it, names all its
partitions again.

Some clients, such as librdkafka, never ask for a session. Their connection keeps an implicit one,
without an id: every message names all partitions, but an idle partition's answer is only repeated.
"""

from collections.abc import Callable
from dataclasses import dataclass

from anel.doors.kafka.codec import Message, Repeated
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.topics.topic import NAME_CHARS_MAX, NameOrId, Topic
from anel.limits import KAFKA_SESSION_PARTITIONS_MAX

_OPENING, _SESSIONLESS = 0, -1  # The epochs of requests that name all partitions.
_INT_MAX = (1 << 31) - 1
_BOUNDS = ("high_watermark", "last_stable_offset", "log_start_offset")
# News can be lost, so a consumer also reads about 200 quiet partitions a second, and each at least
# as often as `Watches` notices such a loss.
_QUIET_NS_EACH = 5_000_000
_QUIET_NS_MAX = 5_000_000_000


@dataclass(slots=True, eq=False)
class Subscription:
    """The state of one partition in a fetch session.

    Attributes:
        wanted: The partition's entry in the latest request that named it.
        key: The key of the partition's log, once it has been looked up.
        read_ns: When the last read began; None forces a read even without a notification.
        told: The high watermark, last stable offset and start offset last sent to the client.
        idle_answer: In an implicit session, the last answer if it was for the end of the log.
    """

    topic: NameOrId
    wanted: Message
    key: bytes = b""
    read_ns: int | None = None
    told: tuple[int | None, ...] | None = None
    idle_answer: Message | None = None


class FetchSession:
    """One consumer's fetch session: the partitions that it is reading.

    Attributes:
        id: The session's id, or 0 if the client does not know of the session.
        epoch: The session epoch that the next request must carry.
        subscriptions: The state of each (topic, partition), in the order in which they are
            served.
        topics: The topics for which the present request may be answered.
        is_kept: Whether the session outlives that request.
    """

    def __init__(self, *, uses_topic_ids: bool) -> None:
        self.id = 0
        self.epoch = _OPENING
        self.uses_topic_ids = uses_topic_ids
        self.subscriptions: dict[tuple[NameOrId, int], Subscription] = {}
        self.topics: dict[NameOrId, Topic] = {}
        self.is_kept = False
        self._isolation_level: int | None = None

    def __len__(self) -> int:
        return len(self.subscriptions)

    @property
    def quiet_ns(self) -> int:
        """How long a log may go unread while no change to it is announced."""
        return min(_QUIET_NS_EACH * len(self), _QUIET_NS_MAX)

    def update(self, request: Message) -> None:
        """Add, change and remove the partitions that a request names."""
        self.topics = {}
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

    def repeat(self, request: Message) -> None:
        """Replace an implicit session's partitions; keep the idle ones that are asked for again."""
        is_alike = request["isolation_level"] == self._isolation_level
        self._isolation_level = request["isolation_level"]
        before, self.subscriptions = self.subscriptions if is_alike else {}, {}
        names = (topic["name"] for topic in request["topics"])
        self.topics = {name: self.topics[name] for name in names if name in self.topics}
        for topic in request["topics"]:
            name = topic["name"]
            for wanted in topic["partitions"]:
                known = before.get(place := (name, wanted["index"]))
                if known is None or known.idle_answer is None or known.wanted != wanted:
                    known = Subscription(name, wanted)
                self.subscriptions[place] = known

    def respond(self, answers: dict[Subscription, Message]) -> list[tuple[NameOrId, Message]]:
        """Record the answers of the partitions that were read; return those of the response."""
        if self.id:
            return [(each.topic, new) for each, new in answers.items() if self._note(each, new)]
        for each, answer in answers.items():
            each.idle_answer = None if each.read_ns is None else Repeated(answer)
        return [
            (each.topic, each.idle_answer or answers[each])
            for each in self.subscriptions.values()
        ]

    def _note(self, subscription: Subscription, answer: Message) -> bool:
        """Record a partition's result; return whether it must be included in the response."""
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
            or (each.key in news_ns and each.read_ns <= news_ns[each.key])
        ]

    def advance(
        self, client: object, request: Message, *, uses_topic_ids: bool
    ) -> FetchSession:
        """Apply a request to its session or to a new one, and return that session.

        Raises:
            KafkaError: The request continues no session of this connection.
        """
        if request["session_epoch"] == _SESSIONLESS:
            return self._advance_implicit(client, request, uses_topic_ids=uses_topic_ids)
        is_full_fetch = request["session_epoch"] == _OPENING
        session = self._sessions.get(client)
        if is_full_fetch:
            session = FetchSession(uses_topic_ids=uses_topic_ids)
        elif session is None or not session.id or session.id != request["session_id"]:
            raise KafkaError(Code.FETCH_SESSION_ID_NOT_FOUND)
        elif session.epoch != request["session_epoch"]:
            raise KafkaError(Code.INVALID_FETCH_SESSION_EPOCH)
        elif session.uses_topic_ids != uses_topic_ids:
            raise KafkaError(Code.FETCH_SESSION_TOPIC_ID_ERROR)
        self.close(client)
        session.update(request)
        if self._keep(client, session, request, KAFKA_SESSION_PARTITIONS_MAX):
            session.id = session.id or int.from_bytes(self._draw(4), "big") % _INT_MAX + 1
        elif not is_full_fetch and len(session):
            raise KafkaError(Code.FETCH_SESSION_ID_NOT_FOUND)
        else:
            session.id = 0
        return session

    def _advance_implicit(
        self, client: object, request: Message, *, uses_topic_ids: bool
    ) -> FetchSession:
        session = self._sessions.get(client)
        if session is None or session.id:
            session = FetchSession(uses_topic_ids=uses_topic_ids)
        self.close(client)
        session.repeat(request)
        # Clients that ask for a session gain more from one, so half of the room is theirs.
        self._keep(client, session, request, KAFKA_SESSION_PARTITIONS_MAX // 2)
        return session

    def close(self, client: object) -> None:
        self.partitions -= len(self._sessions.pop(client, ()))

    def _keep(
        self, client: object, session: FetchSession, request: Message, partitions_max: int
    ) -> bool:
        """Keep a session for the next request if there is room; return whether there is."""
        room = partitions_max - self.partitions
        names = (topic["name"] for topic in request["topics"])
        session.is_kept = 0 < len(session) <= room and all(
            len(name) <= NAME_CHARS_MAX for name in names
        )
        if session.is_kept:
            self._sessions[client] = session
            self.partitions += len(session)
        return session.is_kept
