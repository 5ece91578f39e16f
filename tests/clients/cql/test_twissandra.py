"""Twissandra on a ring of three processes, one of which is killed while people write."""

import signal
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from cassandra import ConsistencyLevel
from cassandra.cluster import EXEC_PROFILE_DEFAULT, ExecutionProfile

from examples.twissandra.site import Site, create_schema
from examples.twissandra.tweets import EVERYBODY, Page, Tweets
from tests.clients.kit import cql_survival
from tests.clients.kit.cql_target import SECONDS_MAX
from tests.process.kit.cql_client import long_timeout_cluster
from tests.process.kit.up_process import UpProcess

type Line = Callable[[str, str | None, int], Page]
PEOPLE = ("ana", "bia", "caio")
TWEETS = 25  # Of each, before the kill and after it.


class Nodes:
    """No node fails by the page here."""

    def states(self) -> list[bool]:
        return [True]

    def toggle(self, node: int) -> None:
        raise AssertionError(node)


@pytest.fixture
def town(tmp_path: Path) -> Iterator[tuple[UpProcess, Tweets]]:
    """Start the ring, and connect Twissandra to it."""
    with cql_survival.ring(tmp_path) as started:
        profile = ExecutionProfile(
            consistency_level=ConsistencyLevel.QUORUM, request_timeout=SECONDS_MAX
        )
        points = [("127.0.0.1", started.port(node, "cql")) for node in range(3)]
        with long_timeout_cluster(
            points, execution_profiles={EXEC_PROFILE_DEFAULT: profile}
        ) as cluster:
            session = cluster.connect(wait_for_all_pools=True)
            create_schema(session)
            yield started, Tweets(session)


def test_nobody_misses_a_tweet_while_a_node_is_killed(town: tuple[UpProcess, Tweets]) -> None:
    up, tweets = town
    site = Site(tweets, Nodes())
    for name in PEOPLE:
        site.do({"do": "register", "username": name, "password": "x"})
    for name in PEOPLE[1:]:
        site.do({"do": "follow", "username": name, "password": "x", "about": "ana"})
    wrote_some, killed = threading.Barrier(len(PEOPLE) + 1), threading.Event()
    said: dict[str, list[str]] = {name: [] for name in PEOPLE}

    def write(name: str) -> None:
        for number in range(2 * TWEETS):
            if number == TWEETS:
                wrote_some.wait()
            text = f"{name} {number} {'after' if killed.is_set() else 'before'}"
            tweets.say(name, text)
            said[name].append(text)

    with ThreadPoolExecutor(len(PEOPLE)) as pool:
        writing = [pool.submit(write, name) for name in PEOPLE]
        wrote_some.wait()
        up.signal(2, signal.SIGKILL)
        killed.set()
        for each in writing:
            each.result()

    for name in PEOPLE:
        wanted = sorted(said[name] + (said["ana"] if name != "ana" else []))
        assert sorted(everything(tweets.seen_by, name)) == wanted
        assert everything(tweets.said_by, name) == said[name][::-1]
    public = everything(tweets.said_by, EVERYBODY)
    assert sorted(public) == sorted(text for texts in said.values() for text in texts)
    shown = site.do({"do": "look", "username": "bia", "password": "x"})
    assert shown["friends"] == ["ana"]
    assert "error" in site.do({"do": "look", "username": "bia", "password": "y"})


def everything(line: Line, name: str) -> list[str]:
    """Read a line page by page, as people do who press Older."""
    texts: list[str] = []
    start = None
    while True:
        tweets, start = line(name, start, 7)
        texts += [tweet.body for tweet in tweets]
        if start is None:
            return texts
