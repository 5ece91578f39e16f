"""Which partitions have something accepted that was not seen chosen."""

from anel.internode.messages import MessageType
from anel.paxos.pending import PendingPartitions
from anel.paxos.state_store import STATE
from tests.unit.paxos.toy import cluster, prefix, run


def test_they_are_found_again_after_a_restart() -> None:
    made = cluster()
    first, second, _ = made.replicas(b"cart", 3)
    run(made, first, b"incr", key=b"other")
    made.run()
    made.nodes[second].mute(MessageType.PAXOS_COMMIT)
    run(made, first, b"incr")
    made.run()
    node = made.nodes[second]
    again = PendingPartitions(node.env, node.store, STATE)
    before = again.is_whole
    again.load()
    made.run()
    assert (before, again.is_whole) == (False, True)
    everything = (prefix(made)[:16], b"\xff" * 17)
    assert again.within(*everything) == [prefix(made)]
    assert node.acceptor.pending.within(*everything) == [prefix(made)]


def test_a_range_that_begins_or_ends_inside_a_partition_touches_it() -> None:
    made = cluster()
    pending = PendingPartitions(made.nodes[0].env, made.nodes[0].store, STATE)
    pending.note(prefix(made), is_finished=False)
    inside = prefix(made) + b"\x04k"
    assert pending.within(inside, inside + b"\xff") == [prefix(made)]
    assert pending.within(prefix(made)[:16], inside) == [prefix(made)]
    behind = prefix(made)[:-1] + b"u"
    assert pending.within(behind, b"\xff" * 17) == []
    assert pending.within(prefix(made)[:16], prefix(made)) == []
    pending.note(prefix(made), is_finished=True)
    assert len(pending) == 0
