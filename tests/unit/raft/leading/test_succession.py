"""Leaders sit where they serve best, and stay there."""

from tests.kit.far_groups import FarRing


def elections(town):
    return sum(town.groups(index).counters.elections for index in range(3))


def test_a_far_leader_hands_over_under_load_and_gets_the_lead_back_once_it_is_near():
    town = FarRing()
    town.place(150, 150, 2)
    before = elections(town)
    calls = town.writers(1, 4, 20_000)
    assert {each.reply for each in calls} == {b"+OK\r\n"}
    assert town.leaders() in ([1], [2])
    town.world.run(90_000)
    assert elections(town) == before + 1
    assert all(town.member(index).is_quiet for index in range(3))
    town.place(2, 2, 2)
    assert town.world.run(30_000, lambda: town.leaders() == [0])


def test_among_equally_distant_members_the_first_leads():
    town = FarRing(150)
    town.stop(0)
    assert town.world.run(5_000, lambda: bool(town.leaders()))
    town.start(0)
    assert town.world.run(30_000, lambda: town.leaders() == [0])
    before = elections(town)
    town.world.run(60_000)
    assert elections(town) == before


def test_a_leader_whose_packets_are_often_late_hands_over():
    town = FarRing()
    for _ in range(100):  # TCP resends a lost packet after 200 ms, and holds the later ones.
        for other in (1, 2):
            town.world.clog(town.ids[0], town.ids[other], town.world.now_ns + 180_000_000)
        town.writers(1, 1, 250)
    assert town.leaders() in ([1], [2])


def test_a_member_that_flaps_waits_ever_longer_for_the_lead():
    town = FarRing()
    before = elections(town)
    for _ in range(10):
        town.cut_off(0)
        town.writers(1, 1, 3_000)
        town.heal()
        town.writers(1, 1, 3_000)
    assert elections(town) - before <= 8
    assert town.world.run(120_000, lambda: town.leaders() == [0])


def test_the_preferred_datacenter_leads_whatever_the_distances():
    town = FarRing()
    town.place(2, 150, 150)
    for index in range(3):
        town.groups(index).is_in_leader_datacenter = lambda node: node == town.ids[2]
    assert town.world.run(10_000, lambda: town.leaders() == [2])
    before = elections(town)
    town.world.run(60_000)
    assert elections(town) == before
    town.stop(2)
    assert town.finish(town.call(0, b"set", b"k", b"v")) or town.leaders()
    assert town.world.run(10_000, lambda: town.leaders() == [0])


def test_reads_are_confirmed_by_the_nearest_majority():
    town = FarRing()
    town.place(150, 2, 150)
    town.writers(0, 1, 3_000)
    for _ in range(10):
        read = town.call(0, b"get", b"k0")
        town.finish(read)
        assert read.took_ms < 10
