"""Tell replicas what was chosen, once it is: nobody waits for it."""

from anel.data.consistency import ConsistencyLevel
from anel.errors import AnelError
from anel.paxos.context import PaxosContext
from anel.paxos.messages import Ask, pack_commit
from anel.paxos.proposal import Chosen
from anel.paxos.value import mutation_of


def tell(context: PaxosContext, prefix: bytes, chosen: Chosen) -> None:
    """Tell all acceptors what was chosen, and other replicas what it changes.

    An acceptor that is not reached hears of it with the next accept; anti-entropy brings its
    rows before that. Under LOCAL_SERIAL the replicas of other datacenters take no part: they
    get the rows by an ordinary write, with hints for those that are away.
    """
    scope = chosen.scope
    services = context.services
    for node in scope.acceptors:
        # It is on its way to all others, in front of this, though their answers are not here.
        value = chosen.packed if node in chosen.refused else None
        ask = Ask(scope.epoch, chosen.ballot, prefix, (), value)
        if node == services.self_id:
            context.acceptor.commit(ask, None)
        else:
            services.env.send(node, pack_commit(0, ask))
    if scope.others:
        mutation = mutation_of(prefix, chosen.value, scope.truncated_at)
        if mutation is not None:
            context.write(mutation, ConsistencyLevel.LOCAL_ONE, _ignored)


def _ignored(failure: AnelError | None) -> None:
    """Take the outcome of a write whose hints, or anti-entropy, make up for a failure."""
