"""Whichever rows are lost or older, a salvage leaves no field permanent and no group broken."""

from itertools import combinations
from types import SimpleNamespace

import pytest

from anel.data.mutation import TABLE_SIZE, TIMER_END
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.kit.backups.mending import Doubts, Mender
from anel.doors.resp.salvaged import KEYS
from anel.storage.summary import after
from tests.formats.test_expiring_hash import answer_on
from tests.kit.redis_doors import Doors
from tests.kit.slicing import split_strings

WHOLE = REDIS_TABLE_ID, after(REDIS_TABLE_ID)
LATER_MS = 4_000_000_000_000
READS = "hpexpiretime h FIELDS 3 a b c", "hlen h", "hgetall h"


def mended(node, records):
    def between(_, start=b"", end=b""):
        own = ((key[TABLE_SIZE:], raw) for key, raw in records)
        return (each for each in own if start < each[0] and (not end or each[0] < end))

    tables = [node.schema.table_by_id(REDIS_TABLE_ID)]
    backup = SimpleNamespace(tables=lambda: tables, records=between, schema=node.schema.schema)
    (doubts := Doubts()).in_doubt.add(*WHOLE)
    KEYS.mend(mender := Mender(backup, node.env.wall_ms(), doubts))
    return dict(mender.patch.over(records, *WHOLE)), [loss.what for loss in mender.losses]


@pytest.mark.parametrize("first_value", ["packed", "x" * 1_000], ids=["packed", "rows"])
def test_a_hash_keeps_all_its_deadlines_or_is_reported(first_value):
    ring, versions = Doors(), []
    for command in (f"HSET h a {first_value} b 2 c 3", f"HPEXPIREAT h {LATER_MS} FIELDS 2 a b"):
        ring.ask(0, command)
        ring.world.run(200)
        versions.append(dict(ring.node(0).store.page(*WHOLE, 99, 1 << 20).records))
    older, newer = versions
    kept = 0
    for hit in (each for count in range(4) for each in combinations(newer, count)):
        for below in ({}, older):
            left = {key: below.get(key) if key in hit else raw for key, raw in newer.items()}
            rows, losses = mended(ring.node(0), [each for each in left.items() if each[1]])
            if losses:
                assert (rows, losses) == ({}, ["Redis key 'h' of database 0"])
                continue
            kept += 1
            assert any(key.endswith(TIMER_END) for key in rows)
            for now_ms in (LATER_MS - 1, LATER_MS):
                for read in READS:
                    assert answer_on(rows, read, now_ms) == answer_on(newer, read, now_ms)
    assert kept >= 8  # The index and the timer can be made anew.


def test_a_string_keeps_the_pieces_of_one_version_or_is_reported(monkeypatch):
    split_strings(monkeypatch)
    ring, versions = Doors(), []
    for command in ("APPEND s aaaaaaaaaaaa", "SETRANGE s 3 bbbb"):
        ring.ask(0, command)
        ring.world.run(200)
        versions.append(dict(ring.node(0).store.page(*WHOLE, 99, 1 << 20).records))
    older, newer = versions
    outcomes = set()
    for hit in (each for count in range(5) for each in combinations(newer, count)):
        for below in ({}, older):
            left = {key: below.get(key) if key in hit else raw for key, raw in newer.items()}
            if any(left.values()):
                rows, losses = mended(ring.node(0), [each for each in left.items() if each[1]])
                outcomes.add((answer_on(rows, "get s", LATER_MS), *losses))
    assert outcomes == {
        (b"$12\r\naaaaaaaaaaaa\r\n",),
        (b"$12\r\naaabbbbaaaaa\r\n",),
        (b"$-1\r\n", "Redis key 's' of database 0"),
    }


def test_a_consumer_group_that_lacks_a_pending_entry_is_removed_and_reported():
    ring = Doors()
    ring.ask(0, "XADD s 1 f v", "XADD s 2 f v", "XGROUP CREATE s g 0", "XGROUP CREATE s idle 0")
    ring.ask(0, "XREADGROUP GROUP g c STREAMS s >")
    ring.world.run(200)
    records = ring.node(0).store.page(*WHOLE, 99, 1 << 20).records
    assert mended(ring.node(0), records) == (dict(records), [])
    counts = set()
    for lost in records:
        rows, losses = mended(ring.node(0), [each for each in records if each != lost])
        if losses == ["possibly consumer groups of Redis key 's' of database 0"]:
            counts.add(answer_on(rows, "xinfo groups s", LATER_MS)[:2])
    assert counts == {b"*1"}
