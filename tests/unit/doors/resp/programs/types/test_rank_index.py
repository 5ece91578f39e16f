"""The index of ranks answers as a sorted list does, from few rows, whoever else writes the set."""

import random

import pytest

from anel.doors.resp.programs.collection import Collection
from anel.doors.resp.programs.types import rank_index, sorted_set
from anel.doors.resp.programs.types.sorted_set import SortedSet
from anel.doors.resp.protocol.reply import bulks
from tests.unit.doors.resp.fake_node import FakeConnection

Scores = dict[bytes, int]


@pytest.fixture
def tiny(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make trees of several levels from some dozen members."""
    monkeypatch.setattr(rank_index, "BUCKET", 2)
    monkeypatch.setattr(rank_index, "_CHILDREN_MAX", 3)
    monkeypatch.setattr(rank_index, "_SPLITS_MIN", 2)
    monkeypatch.setattr(sorted_set, "BUCKET", 2)
    monkeypatch.setattr(sorted_set, "_INDEXED_FROM", 8)


def in_order(scores: Scores) -> list[bytes]:
    return sorted(scores, key=lambda member: (scores[member], member))


def change(scores: Scores, chance: random.Random, score_max: int) -> list[bytes]:
    """Change the model, and return the commands that do the same."""
    members, kind = in_order(scores), chance.random()
    if kind < 0.55 or not members:
        count = chance.choice((1, 1, 5, 30))
        added = {
            b"m%d" % chance.randrange(200): chance.randint(0, score_max) for _ in range(count)
        }
        scores |= added
        return [
            b"ZADD z" + b"".join(b" %d %b" % (score, name) for name, score in added.items())
        ]
    if kind < 0.6:
        return [b"RENAME z {z}other", b"RENAME {z}other z"]
    if kind < 0.7:
        del scores[gone := chance.choice(members)]
        return [b"ZREM z " + gone]
    if kind < 0.8:
        for member in members[:7]:
            del scores[member]
        return [b"ZPOPMIN z 7"]
    first, last = sorted(chance.choices(range(len(members) + 1), k=2))
    for member in members[first : last + 1]:
        del scores[member]
    return [b"ZREMRANGEBYRANK z %d %d" % (first, last)]


def check(
    client: FakeConnection, scores: Scores, chance: random.Random, score_max: int
) -> None:
    members = in_order(scores)
    if not members:
        return
    at, offset = chance.randrange(len(members)), chance.randrange(12)
    low, high = chance.randint(-1, score_max), chance.randint(0, score_max + 1)
    within = [member for member in members if low < scores[member] <= high]
    expected = {
        b"ZRANK z " + members[at]: b":%d\r\n" % at,
        b"ZREVRANK z " + members[at]: b":%d\r\n" % (len(members) - 1 - at),
        b"ZRANGE z %d %d" % (at, at + 4): bulks(members[at : at + 5]),
        b"ZREVRANGE z %d %d" % (at, at + 4): bulks(members[::-1][at : at + 5]),
        b"ZCOUNT z (%d %d" % (low, high): b":%d\r\n" % len(within),
        b"ZRANGEBYSCORE z (%d %d LIMIT %d 9" % (low, high, offset): bulks(within[offset:][:9]),
        b"ZREVRANGEBYSCORE z %d (%d LIMIT %d -1" % (high, low, offset): bulks(
            within[::-1][offset:]
        ),
    }
    if not score_max:
        expected[b"ZLEXCOUNT z - (" + members[at]] = b":%d\r\n" % at
        expected[b"ZRANGEBYLEX z (%b + LIMIT 3 4" % members[at]] = bulks(members[at + 4 :][:4])
    assert {command: client.send(command) for command in expected} == expected


def play(seed: int, old_share: float) -> None:
    chance, client, scores = random.Random(seed), FakeConnection(), {}
    score_max = (0, 20, 1_000)[seed % 3]
    for _ in range(120):
        commands = [
            each
            for _ in range(chance.choice((1, 1, 3)))
            for each in change(scores, chance, score_max)
        ]
        with pytest.MonkeyPatch.context() as patch:
            if chance.random() < old_share:  # Store the set without updating its index.
                patch.setattr(SortedSet, "save", Collection.save)
                patch.setattr(SortedSet, "reindex", lambda _: None)
                patch.setattr(rank_index.RankIndex, "find", lambda *_: None)
            if chance.random() < 0.5:
                commands = [b"MULTI", *commands, b"EXEC"]
            assert b"-ERR" not in client.send(*commands)
        check(client, scores, chance, score_max)


@pytest.mark.usefixtures("tiny")
@pytest.mark.parametrize("old_share", [0, 0.1])
@pytest.mark.parametrize("seed", range(3))
def test_ranks_are_those_of_a_sorted_list(seed: int, old_share: float) -> None:
    play(seed, old_share)


@pytest.mark.usefixtures("tiny")
def test_an_index_that_is_trusted_after_an_old_nodes_write_is_caught(monkeypatch) -> None:
    monkeypatch.setattr(rank_index.Elements, "is_written_at", lambda *_: True)
    with pytest.raises(AssertionError):
        play(1, 0.1)


@pytest.mark.parametrize("key", [b"z", b"{z}renamed", b"{z}stored"])
def test_a_rank_reads_few_rows(client: FakeConnection, key: bytes) -> None:
    for first in range(0, 5_000, 1_000):
        client.send(
            b"ZADD z" + b"".join(b" %d m%d" % (n, n) for n in range(first, first + 1_000))
        )
    client.send(
        {b"{z}renamed": b"RENAME z %b", b"{z}stored": b"ZUNIONSTORE %b 1 z"}.get(
            key, b"TYPE %b"
        )
        % key
    )
    programs = client.node.programs
    for command in (
        b"ZRANK %b m2500",
        b"ZREVRANK %b m0",
        b"ZCOUNT %b 99 2500",
        b"ZRANGE %b 2500 2509",
    ):
        programs.rows_scanned = 0
        assert client.send(command % key)[:1] in b":*"
        assert programs.rows_scanned + len(programs.rows_read) < 3 * rank_index.BUCKET
