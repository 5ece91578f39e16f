"""The parts that a node adds when its ring decides tables by Paxos rounds.

`anel.node` imports this module, and with it the package, only on demand: when the ring has not
finished its switch to Raft, when acceptor states of tables are left in the store, or when a peer
sends one of the messages below.

::

    PAXOS_PENDING              engine.on_pending
    PAXOS_TOPS, PAXOS_PRUNE    pruning.on_tops, pruning.on_prune
    GROUP_ROUNDS               migration.on_ask
"""

from anel.metadata.log import RingLog
from anel.metadata.log_gossip import LogGossip
from anel.metadata.schema import SchemaBook
from anel.paxos.lagging import Lagging
from anel.paxos.proposers import Proposers
from anel.programs.runner import ProgramRunner
from anel.raft.groups import Groups
from anel.raft.ranges.keyspaces import Keyspaces
from anel.repair.services import RepairServices
from anel.ring.ring import Ring
from anel.rounds.engine import RoundsEngine
from anel.rounds.migration import RoundsMigration
from anel.rounds.pruning import Pruning
from anel.rounds.switch import AgreementSwitch


class RoundsParts:
    """Builds and connects the parts of `anel.rounds` for one node.

    Attributes:
        engine: Runs programs by Paxos.
        pruning: Shrinks the acceptor states of idle partitions.
        switch: Starts and ends the ring's switch to Raft.
        migration: Moves each range from Paxos to its Raft group during the switch.
    """

    def __init__(
        self,
        *,
        repair: RepairServices,
        ring: Ring,
        schema: SchemaBook,
        log: RingLog,
        log_gossip: LogGossip,
        runner: ProgramRunner,
        proposers: Proposers,
        lagging: Lagging,
        groups: Groups,
        group_keyspaces: Keyspaces,
    ) -> None:
        self.engine = RoundsEngine(proposers, runner)
        self.pruning = Pruning(
            repair,
            proposers.acceptor,
            lagging,
            finish_pending=self.engine.finish_in_background,
            forget=proposers.forget,
        )
        schema.listeners.append(self.pruning.walk.schema_changed)
        self.switch = AgreementSwitch(
            ring,
            repair.membership,
            log,
            groups,
            group_keyspaces,
            tell_all=log_gossip.tell_all,
            keyspaces=schema.keyspaces,
        )
        self.migration = RoundsMigration(repair, proposers.acceptor, groups)

    def stop(self) -> None:
        self.migration.stop()
        self.pruning.stop()
