"""What Raft must not conclude from an entry that only the journals have synced."""

from anel.internode.messages import MessageType
from anel.raft.election import ELECTION_TIMEOUT_MS_MAX
from anel.simulation.checkers.sequential import Add
from anel.simulation.world import Weather
from tests.kit.groups import WAIT_MS
from tests.kit.redis_doors import Doors
from tests.simulation.scenarios.bugs.of_journal import hang_database, with_open_journals


def test_a_clock_that_was_set_back_passes_an_entry_above_its_ceiling(monkeypatch):
    town = Doors()
    town.ask(0, "SET a 1")
    town.world.run(1_000)
    for index in range(3):
        hang_database(monkeypatch, town, index)
    town.world.run(1_500)
    assert town.begin(0, "SET k old", settle_ms=50).is_answered
    for index in range(3):
        town.stop(index, unsynced_stays=False)
        town.ring.skew(index, -60_000_000)
    town.ring.start_all()
    assert town.world.run(WAIT_MS, town.leaders)
    town.doors = [town._open(index) for index in range(3)]
    town.ask(0, "FLUSHALL")
    assert town.ask(0, "GET k") is None


def test_a_leader_that_hears_only_journals_steps_down():
    town = with_open_journals()
    # A follower that gets entries out of order rejects them, and then needs the leader's help.
    town.world.weather = Weather(delay_ms_min=0.5, delay_ms_max=0.5)
    town.loses = lambda _, peer, message: peer == 0 and not is_from_a_journal(message)
    for _ in range(2 * ELECTION_TIMEOUT_MS_MAX // 20):
        if 0 not in town.leaders():
            return
        town.ask(0, Add(1))
        town.world.run(20)
    raise AssertionError("it still leads")


def is_from_a_journal(message):
    return message[0] == MessageType.GROUP_APPEND_REPLY and message.endswith(bytes(8))
