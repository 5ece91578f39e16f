"""Under test: anel.ring.placement: the ring's own keyspace has three copies once it can."""

from anel.data.replication import simple
from anel.ring.placement import grown
from anel.ring.ring_view import Location, Placed


def test_copies_follow_the_ring_up_to_three() -> None:
    placed = Placed("redis", 0, simple(1), grows=True)
    copies = [
        grown([placed], [Location()] * nodes)[0].replication.total for nodes in range(1, 6)
    ]
    assert copies == [1, 2, 3, 3, 3]


def test_what_somebody_chose_stays() -> None:
    placed = Placed("shop", 0, simple(2))
    assert grown([placed], [Location()] * 5) == (placed,)
