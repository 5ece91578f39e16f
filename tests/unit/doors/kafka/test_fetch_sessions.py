"""Under test: which partitions of a fetch session are due, and what is remembered for that."""

from anel.doors.kafka.fetch_sessions import FetchSession, FetchSessions, Subscription

HOUR_NS = 3_600 * 10**9


def test_old_news_is_forgotten_and_recent_news_is_not() -> None:
    now_ns = 0
    sessions = FetchSessions(bytes, lambda: now_ns)
    sessions.on_news(b"a group that is gone")
    now_ns += HOUR_NS
    session = FetchSession(uses_topic_ids=False)
    for key in (b"busy", b"quiet"):
        session.subscriptions[key.decode(), 0] = Subscription(key.decode(), {}, key, now_ns)
    sessions.on_news(b"busy")
    assert [each.key for each in sessions.due(session)] == [b"busy"]
    assert list(sessions._news_ns) == [b"busy"]
