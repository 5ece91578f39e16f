"""Idle groups go quiet, and wake when they are needed."""

from anel.internode.messages import MessageType
from anel.simulation.checkers.sequential import Add
from tests.kit.groups import GroupRing


def heartbeats_in(town, duration_ms):
    sent, loses = [], town.loses
    town.loses = lambda _, __, message: sent.append(message[0])
    town.world.run(duration_ms)
    town.loses = loses
    return sent.count(MessageType.GROUP_HEARTBEAT)


def quiet_town():
    town = GroupRing()
    town.add(0)
    town.world.run(4_000)
    assert all(town.groups(index).is_slow for index in range(3))
    return town


def elections(town):
    return sum(town.groups(index).counters.elections for index in range(3))


def test_an_idle_ring_sends_a_tenth_of_its_heartbeats_and_keeps_its_leaders():
    town = quiet_town()
    before = elections(town)
    assert heartbeats_in(town, 10_000) <= 3 * 2 * 20
    for index in (2, 1, 0):
        town.add(index)
        town.get(index)
        town.world.run(4_000)
    assert elections(town) == before


def test_a_request_finds_a_new_leader_soon_if_the_quiet_one_is_cut_off():
    town = quiet_town()
    town.cut_off(0)
    request = town.ask(1, Add(1))
    assert town.world.run(1_200, lambda: request.result.value == "answered")


def test_a_quiet_group_replaces_a_silent_leader_without_a_request():
    town = quiet_town()
    town.cut_off(0)
    assert town.world.run(4_000, lambda: town.leaders() in ([1], [2]))


def test_a_restarted_follower_deposes_no_quiet_leader():
    town = quiet_town()
    term = town.member(0).log.term
    town.stop(2)
    town.start(2)
    town.world.run(5_000)
    assert (town.leaders(), town.member(0).log.term) == ([0], term)


def test_followers_wait_longer_for_a_leader_that_has_announced_long_work():
    town = GroupRing()
    town.add(0)
    before = elections(town)
    town.groups(0).expect_long_work()
    town.world.run(10)
    town.cut_off(0)
    town.world.run(700)
    assert elections(town) == before
    assert town.world.run(1_000, lambda: town.leaders() in ([1], [2]))
