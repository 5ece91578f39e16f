"""The parts that a node loads until its ring has switched, and its tables' Paxos states are gone."""

from anel.metadata.log import RingLog
from anel.metadata.log_gossip import LogGossip
from anel.metadata.schema import SchemaBook
from anel.paxos.acceptor import Acceptor
from anel.raft.groups import Groups
from anel.raft.ranges.keyspaces import Keyspaces
from anel.repair.services import RepairServices
from anel.ring.ring import Ring
from anel.rounds_migration.switch import AgreementSwitch
from anel.rounds_migration.takeover import Takeover


class MigrationParts:
    """Builds and connects the parts of `anel.rounds_migration` for one node.

    Attributes:
        switch: Starts and ends the ring's switch to Raft.
        takeover: Moves each range from Paxos to its Raft group during the switch.
    """

    def __init__(
        self,
        *,
        repair: RepairServices,
        ring: Ring,
        schema: SchemaBook,
        log: RingLog,
        log_gossip: LogGossip,
        acceptor: Acceptor,
        groups: Groups,
        group_keyspaces: Keyspaces,
        has_group_per_set: bool,
    ) -> None:
        self.switch = AgreementSwitch(
            ring,
            repair.membership,
            log,
            groups,
            group_keyspaces,
            tell_all=log_gossip.tell_all,
            keyspaces=schema.keyspaces,
            has_group_per_set=has_group_per_set,
        )
        self.takeover = Takeover(repair, acceptor, groups)

    def stop(self) -> None:
        self.takeover.stop()
