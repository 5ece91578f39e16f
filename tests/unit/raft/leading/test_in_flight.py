"""Several entries in flight where the majority is far, none of which depends on another."""

from statistics import median

import pytest

from anel.internode.messages import MessageType
from anel.raft.leading.in_flight import InFlight
from anel.raft.messages import APPEND, items_in
from anel.simulation.world import Weather
from tests.kit.far_groups import FarRing

OK = b"+OK\r\n"


def entries_sent(town):
    """Collect what each new entry for the first follower changes, with the unapplied ones before it."""
    seen = []

    def watch(source, peer, message):
        if (source, peer, message[0]) == (0, 1, MessageType.GROUP_APPEND):
            log = town.member(0).log
            unapplied = range(log.applied + 1, log.last + 1)
            if message[APPEND.size :]:
                seen.append([{item[2] for item in items_in(log.entry(i))} for i in unapplied])
        return False

    town.loses = watch
    return seen


def test_writers_of_different_keys_wait_little_more_than_one_round_trip():
    town = FarRing(150)
    calls = town.writers(0, 64, 3_000)
    assert {each.reply for each in calls} == {OK}
    assert median(each.took_ms for each in calls) < 1.15 * 150


def test_on_a_fast_network_one_entry_is_in_flight():
    town = FarRing()
    seen = entries_sent(town)
    town.writers(0, 64, 200)
    assert max(map(len, seen)) == 1


def increments(town):
    """Count five keys up from all nodes; return the replies by key."""
    calls = {key: [] for key in (b"a", b"b", b"c", b"d", b"e")}
    for _ in range(100):
        key = town.world.random.choice(list(calls))
        calls[key].append(town.call(town.world.random.randrange(3), b"incr", key))
        town.world.run(25)
    return [sorted(int(reply[1:]) for reply in town.finish(*each)) for each in calls.values()]


def test_no_entry_in_flight_changes_a_partition_of_an_earlier_one():
    town = FarRing(150)
    seen = entries_sent(town)
    assert all(counts == list(range(1, len(counts) + 1)) for counts in increments(town))
    assert max(map(len, seen)) > 2
    assert all(sum(map(len, entries)) == len(set().union(*entries)) for entries in seen)


def test_a_program_that_does_not_wait_for_its_partition_is_caught(monkeypatch):
    monkeypatch.setattr(InFlight, "holders", lambda _: {})
    assert any(len(set(counts)) < len(counts) for counts in increments(FarRing(150)))


@pytest.mark.parametrize("words", [(b"setnx", b"a", b"2"), (b"incr", b"a")])
def test_no_answer_or_error_shows_an_entry_that_is_lost(words):
    town = FarRing(150)
    town.writers(0, 1, 500)
    town.cut_off(0)
    town.call(0, b"set", b"a", b"lost")
    town.world.run(30)
    town.call(0, b"set", b"b", b"lost")
    town.world.run(30)
    assert town.member(0).log.last == town.member(0).log.applied + 2
    later = town.call(0, *words)
    assert town.world.run(5_000, lambda: town.leaders() in ([1], [2]))
    assert later.reply is None or not isinstance(later.reply, bytes)


def test_a_retry_waits_for_its_first_attempt():
    town = FarRing(150)
    town.writers(0, 1, 500)
    lead, submit = town.member(0).lead, town.member(0).lead.submit

    def twice(peer, request):
        submit(peer, request)
        town.world.schedule(40_000_000, lambda: submit(peer, request._replace(is_retry=True)))

    lead.submit = twice
    assert town.finish(town.call(0, b"incr", b"n")) == [b":1\r\n"]
    town.world.run(1_000)
    assert town.finish(town.call(0, b"get", b"n")) == [b"$1\r\n1\r\n"]


def test_a_thousand_distant_clients_of_a_follower_are_no_load():
    town = FarRing(300)
    town.world.weather = Weather(delay_ms_min=1, delay_ms_max=1)  # In order, as over TCP.
    town.writers(1, 1, 1_000)
    calls = [town.call(1, b"set", b"k%d" % number, b"v") for number in range(1_000)]
    assert set(town.finish(*calls)) == {OK}
    assert max(each.took_ms for each in calls) < 2.25 * 300
    assert town.groups(0).counters.repeated == 0
