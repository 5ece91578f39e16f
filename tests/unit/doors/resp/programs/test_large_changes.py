"""What a group's leader lets one program read and write, and how early it refuses more."""

import pytest

from anel.doors.resp.programs import key_view
from anel.doors.resp.programs.types import lists
from anel.programs import rows
from anel.raft import evaluation, log
from tests.kit.redis_doors import Doors

NUMBERS = " ".join(map(str, range(100)))
SCORED = " ".join(f"{number} {number}" for number in range(100))
REFUSAL = "a command or transaction may change at most 4000 bytes"


def count_reads(monkeypatch):
    counted, count = [], rows.Rows._count
    monkeypatch.setattr(rows.Rows, "_count", lambda *given: counted.append(count(*given)))
    return counted


def one_group():
    return Doors(ring={"group_layout": "per-set", "bundles": True})


@pytest.mark.parametrize("database", [0, 1])
def test_a_copy_that_is_too_long_is_refused_before_it_is_read(database, monkeypatch):
    ring = one_group()
    client = ring.connect(0, database)
    ring.ask(client, f"SADD s {NUMBERS}", f"ZADD z {SCORED}", f"RPUSH l {NUMBERS} {NUMBERS}")
    monkeypatch.setattr(key_view, "GROUP_CHANGE_BYTES_MAX", 4_000)
    counted = count_reads(monkeypatch)
    for command in ("RENAME s to", "COPY l to", "SUNIONSTORE to s", "ZUNIONSTORE to 2 z s"):
        counted.clear()
        assert REFUSAL in str(ring.ask(client, command))
        assert len(counted) < 5
    assert ring.ask(client, "EXISTS s z l to") == "3"


def test_a_copy_of_long_elements_is_refused_once_it_has_read_too_much(monkeypatch):
    ring = one_group()
    ring.ask(0, "RPUSH l" + f" {'x' * 1_000}" * 50)
    monkeypatch.setattr(key_view, "GROUP_CHANGE_BYTES_MAX", 4_000)
    counted = count_reads(monkeypatch)
    assert REFUSAL in str(ring.ask(0, "RENAME l to"))
    assert len(counted) < 10


def test_a_transaction_may_store_more_than_it_may_write_if_it_deletes_it(monkeypatch):
    ring = one_group()
    client = ring.connect(0, 1)
    ring.ask(client, f"SADD s {NUMBERS}")
    monkeypatch.setattr(key_view, "GROUP_CHANGE_BYTES_MAX", 4_000)
    assert ring.ask(client, "MULTI", "SUNIONSTORE to s", "DEL to", "EXEC") == ["100", "1"]
    assert REFUSAL in str(ring.ask(client, "MULTI", "SUNIONSTORE to s", "DEL s", "EXEC"))


def test_a_search_passes_more_than_a_program_may_read(monkeypatch):
    ring = one_group()
    ring.ask(0, f"RPUSH l {NUMBERS} {NUMBERS} last")
    monkeypatch.setattr(rows, "GROUP_READ_BYTES_MAX", 1_000)
    assert ring.ask(0, "LPOS l last") == "200"
    assert ring.ask(0, "LINSERT l BEFORE last new") == "202"
    assert ring.ask(0, "LREM l 0 new") == "1"
    assert "may read at most 1000 bytes" in str(ring.ask(0, "LREM l 0 50"))
    monkeypatch.setattr(lists, "_MATCHES_MAX", 1)
    assert "may match at most 1 " in str(ring.ask(0, "LPOS l 7 COUNT 0"))


@pytest.mark.parametrize("database", [0, 1])
def test_a_copy_needs_room_for_its_rows_but_a_trim_does_not(database, monkeypatch):
    ring = one_group()
    client = ring.connect(0, database)
    ring.ask(client, f"RPUSH l {NUMBERS}")
    monkeypatch.setattr(evaluation, "GROUP_ENTRY_BYTES_MAX", 500)
    store = type(ring.node(0).store)
    monkeypatch.setattr(store, "has_room", lambda _, size_bytes: size_bytes < 1_000)
    assert "OOM" in str(ring.ask(client, "COPY l to"))
    assert ring.ask(client, "LTRIM l 0 69") == "OK"


def test_the_last_large_entry_stays_in_the_log_for_retries(monkeypatch):
    monkeypatch.setattr(log, "GROUP_LOG_BYTES_MAX", 2_000)
    monkeypatch.setattr(log, "_LARGE_BYTES", 1_000)
    ring, logs, track = one_group(), {}, log.GroupLog._track

    def note(of, index, entry):  # It sees the entries that go through the journal too.
        track(of, index, entry)
        if len(entry) > 1_000:
            logs.setdefault(of, []).append(index)

    monkeypatch.setattr(log.GroupLog, "_track", note)
    for command in (
        f"RPUSH l {NUMBERS}",
        "COPY l to",
        "SET to 1",
    ):  # A pipeline shares entries.
        ring.ask(0, command)
    assert ring.world.run(1_000, lambda: all(of.applied > max(at) for of, at in logs.items()))
    assert len(logs) == 3
    assert all(first <= of.compacted < second for of, (first, second) in logs.items())
