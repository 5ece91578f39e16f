"""A request whose keys hold too much is refused whole, before its values are loaded or sent."""

import pytest

from anel.doors.resp.execution import running
from anel.programs import rows
from anel.programs.transactions import bundles, coordinator, shares
from anel.raft.evaluation import AppliedRows
from tests.kit.redis_doors import Doors, SpreadDoors

VALUE = "v" * 1_000
FITTING = 4
KEYS = [f"key{number}" for number in range(4 * FITTING)]
TAGGED = [f"{{tag}}{key}" for key in KEYS]


@pytest.fixture(autouse=True)
def small_bound(monkeypatch):
    for module in (rows, shares):
        monkeypatch.setattr(module, "RESP_NAMED_BYTES_MAX", FITTING * len(VALUE) + 900)
    for module in (rows, bundles):
        monkeypatch.setattr(module, "GROUP_READ_BYTES_MAX", 3 * len(VALUE))


def filled(ring, keys, database=0):
    client = ring.connect(1, database)
    for key in keys:
        assert ring.ask(client, f"SET {key} {VALUE}") == "OK"
    return client


def is_refused(reply):
    return "ERR Q14: " in str(reply) and "nothing was done: name fewer keys" in str(reply)


@pytest.mark.parametrize(
    ("kind", "copies", "database", "keys"),
    [
        (Doors, 3, 0, KEYS),
        (Doors, 3, 1, KEYS),
        (Doors, 1, 1, KEYS),
        (SpreadDoors, 3, 0, KEYS),
        (SpreadDoors, 3, 0, ["other", *TAGGED]),
    ],
)
def test_too_many_strings_are_refused_whole_and_fewer_are_served(kind, copies, database, keys):
    ring = kind(copies=copies)
    client, names = filled(ring, keys, database), " ".join(keys)
    for verb in ("DEL", "EXISTS", "BITOP OR result"):
        assert is_refused(ring.ask(client, f"{verb} {names}")), verb
    assert is_refused(ring.ask(client, "MULTI", *(f"DEL {key}" for key in keys), "EXEC"))
    assert ring.begin(client, *(f"STRLEN {key}" for key in keys)).replies() == ["1000"] * len(
        keys
    )
    # Among these small keys, each large one needs more than its even share.
    few = " ".join([*keys[:FITTING], *(f"absent{number}" for number in range(20))])
    assert ring.ask(client, f"EXISTS {few}") == str(FITTING)
    assert ring.ask(client, f"DEL {few}") == str(FITTING)
    assert ring.ask(client, "FLUSHDB") == "OK"


def test_a_leader_stops_loading_at_the_bound(monkeypatch):
    ring, read, loaded = Doors(), AppliedRows._read, set()
    client = filled(ring, KEYS, 1)

    def note(self, suffix):
        loaded.add(suffix)
        return read(self, suffix)

    monkeypatch.setattr(AppliedRows, "_read", note)
    assert is_refused(ring.ask(client, ["DEL", *KEYS]))
    assert len(loaded) == FITTING + 1


def test_no_value_is_sent_to_a_coordinator_that_would_refuse_their_sum(monkeypatch):
    ring, decode, answers = SpreadDoors(), coordinator.decode_result, []
    client = filled(ring, KEYS)

    def note(answer):
        answers.append(answer)
        return decode(answer)

    monkeypatch.setattr(coordinator, "decode_result", note)
    monkeypatch.setattr(running, "_OWN_KEYS_MAX", 0)
    assert is_refused(ring.ask(client, ["MGET", *KEYS]))
    assert max(map(len, answers)) < len(VALUE)


def test_the_pieces_of_named_strings_count(monkeypatch):
    monkeypatch.setattr(rows, "RESP_NAMED_BYTES_MAX", 500_000)
    monkeypatch.setattr(rows, "GROUP_READ_BYTES_MAX", 500_000)
    ring = Doors()
    client = ring.connect(1, 1)
    for key in "abc":
        assert ring.ask(client, f"SETRANGE {key} 199999 x") == "200000"
    assert is_refused(ring.ask(client, "BITOP OR result a b c"))
    assert ring.ask(client, "BITOP OR result a b") == "200000"


def test_a_split_command_of_which_one_part_is_refused_does_not_say_that_nothing_was_done(
    monkeypatch,
):
    monkeypatch.setattr(running, "TRANSACTION_PARTITIONS_MAX", 1)
    ring = SpreadDoors()
    client = filled(ring, ["other", *TAGGED])
    assert "UNKNOWN X12" in str(ring.ask(client, ["DEL", "other", *TAGGED]))
