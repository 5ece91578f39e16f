"""Leaderboards, counts and feeds: what the server has gathered is what the clients sent."""

from collections import Counter
from random import Random

import walrus

from tests.clients.recipes.crowd import CLIENTS

EACH = 6
PLAYERS = [b"ana", b"bo", b"cy", b"di"]


def _games(client):
    chance = Random(client.number)
    return [(chance.choice(PLAYERS), chance.randrange(1_000)) for _ in range(EACH)]


def leaderboard(crowd):
    def play(client):
        for player, points in _games(client):
            client.zincrby(board, points, player)
            yield player, points

    board, totals = crowd.key("board"), Counter()
    for player, points in crowd.gather(play):
        totals[player] += points
    assert crowd.last.zrange(board, 0, -1, desc=True, withscores=True) == totals.most_common()


def high_scores(crowd):
    """A player's record never falls, and includes each game from the moment it was reported."""

    def play(client):
        records = Counter()
        for player, points in _games(client)[:3]:
            client.zadd(board, {player: points}, gt=True)
            record = client.zscore(board, player)
            assert record >= max(points, records[player])
            records[player] = record

    board = crowd.key("board")
    crowd.each(play)


def unique_visitors(crowd):
    """A day's visitors are counted in a bitmap and in a HyperLogLog, and merged for the week."""

    def visit(client):
        day = client.number % len(days)
        for visitor in Random(client.number).sample(range(60), EACH):
            client.pipeline().setbit(days[day], visitor, 1).pfadd(logs[day], visitor).execute()
            yield visitor

    days, logs = ([crowd.key(f"{kind}:{day}") for day in range(3)] for kind in ("bits", "log"))
    visitors = set(crowd.gather(visit))
    crowd.first.bitop("OR", crowd.key("week"), *days)
    assert crowd.last.bitcount(crowd.key("week")) == len(visitors)
    crowd.first.pfadd(crowd.key("all"), *visitors)
    assert crowd.last.pfcount(*logs) == crowd.last.pfcount(crowd.key("all"))


def bloom_filter(crowd):
    """Whatever one client has added, every other finds."""

    def seen_by(client):
        return walrus.Database.from_url(client.url).bloom_filter(crowd.key("seen"))

    crowd.each(lambda client: seen_by(client).add(f"page {client.number}"))
    found = crowd.each(
        lambda client: f"page {(client.number + 1) % CLIENTS}" in seen_by(client)
    )
    assert found == [True] * CLIENTS
    assert "another page" not in seen_by(crowd.last)


def capped_feed(crowd):
    """A feed keeps the newest ten posts, and nobody ever sees more."""

    def post(client):
        for number in range(EACH):
            text = f"{client.number} {number}"
            client.pipeline().lpush(feed, text).ltrim(feed, 0, 9).lpush(archive, text).execute()
            yield client.llen(feed)

    feed, archive = crowd.key("feed"), crowd.key("archive")
    assert max(crowd.gather(post)) == 10
    assert crowd.last.llen(archive) == CLIENTS * EACH
    assert crowd.last.lrange(feed, 0, -1) == crowd.last.lrange(archive, 0, 9)
