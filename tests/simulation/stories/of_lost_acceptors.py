"""A Paxos acceptor that has lost its disk votes only when it has its state back."""

import pytest

from anel.coordinator.replica import Replica
from anel.internode.messages import MessageType, Status
from anel.paxos.acceptor import Acceptor
from anel.simulation.checkers.sequential import Add
from anel.simulation.workloads.conditional_clients import (
    ConditionalClients,
    Result,
    Workload,
    partition_of,
)
from tests.kit.links import of_kind
from tests.kit.ring import WAIT_MS, WholeRing
from tests.simulation.acceptor_storm import AcceptorStorm, prune_soon
from tests.simulation.stories.bug import Bug

REPEATED = "two increments were answered with 1"


class Counter(WholeRing):
    """Three nodes that agree by Paxos rounds, and one key that is counted up."""

    def __init__(self):
        super().__init__(rows=0, agreement="rounds")
        self._clients = ConditionalClients(self.ring)

    def add(self, *, through):
        """Return the new count, or UNKNOWN if the increment fails."""
        machine = self.ring.machines[through]
        request = self._clients.ask(machine, partition_of(0, Workload.COUNT), Add(1))
        assert self.world.run(WAIT_MS, lambda: request.result is not Result.NOTHING)
        return request.answer


def the_node_that_two_quorums_share_loses_its_disk_between_them(_):
    town = Counter()
    town.cut_off(2)
    assert town.add(through=0) == 1
    town.ring.crash(0)
    town.ring.lose_disk(1)
    town.heal()
    machine = town.ring.machines[1]
    assert town.world.run(
        WAIT_MS, lambda: machine.serves and town.node(1).membership.is_alive(town.ids[2])
    )
    count = town.add(through=1)
    assert machine.store.recovering
    return [REPEATED] if count == 1 else []


def an_empty_disk_votes_at_once(patch):
    real = Acceptor.obstacle

    def obstacle(*arguments):
        status = real(*arguments)
        return Status.OK if status is Status.RECOVERING else status

    patch.setattr(Acceptor, "obstacle", obstacle)
    patch.setattr(Replica, "is_recovering", False)
    a_refill_leaves_out_the_acceptors_state(patch)


def a_disk_is_refilled_while_a_chosen_value_is_in_no_other_nodes_rows(_):
    """The first node has accepted the value, and the third has not heard of it."""
    town = Counter()
    commits = of_kind(MessageType.PAXOS_COMMIT)
    accepts = of_kind(MessageType.PAXOS_ACCEPT, to=2)
    town.loses = lambda *message: commits(*message) or accepts(*message)
    assert town.add(through=1) == 1
    town.ring.lose_disk(1)
    town.loses = of_kind(
        MessageType.PAXOS_PREPARE, MessageType.PAXOS_COMMIT
    )  # Nobody finishes it.
    machine = town.ring.machines[1]
    assert town.world.run(WAIT_MS, lambda: machine.serves and not machine.store.recovering)
    assert town.world.run(WAIT_MS, lambda: not town.node(1).acceptor.has_lost)
    town.ring.crash(0)
    town.heal()
    count = town.add(through=1)
    assert count in (1, 2)
    return [REPEATED] if count == 1 else []


def a_refill_leaves_out_the_acceptors_state(patch):
    never = property(lambda _: False, lambda *_: None)
    patch.setattr(Acceptor, "has_lost", never, raising=False)


def storm(seed):
    with pytest.MonkeyPatch.context() as patch:
        prune_soon(patch)
        return AcceptorStorm(seed).play()


BUGS = (
    Bug(
        an_empty_disk_votes_at_once,
        the_node_that_two_quorums_share_loses_its_disk_between_them,
        REPEATED,
        storm,
    ),
    Bug(
        a_refill_leaves_out_the_acceptors_state,
        a_disk_is_refilled_while_a_chosen_value_is_in_no_other_nodes_rows,
        REPEATED,
        storm,
    ),
)
