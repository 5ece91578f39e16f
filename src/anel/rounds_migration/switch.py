"""Switches a ring from Paxos rounds to Raft groups, permanently.

::

    begin    once every member is up, the ring's log decides a view that uses Raft
    open     each group takes over its ranges (`anel.rounds_migration.takeover`); a node gossips when
             all of its groups have done so
    end      the first live member proposes the next view, after which the ring may change again

No node serves clients before the switch is decided. The ring cannot change during the switch, and a
disk that is refilled during it does not count. So members are replaced and refilled first.

Source: CORRECTNESS 16; docs/design/ring-changes.md#the-switch-to-raft-groups.
"""

from collections.abc import Callable

from msgspec.structs import replace

from anel.data.log_entry import EntryKind
from anel.data.schema.keyspace import Keyspace
from anel.data.schema.schema_state import Stamp
from anel.env import Callback, NodeId
from anel.errors import RequestFailed, RequestRefused
from anel.membership.membership import Membership
from anel.metadata.log import Make, RingLog
from anel.raft.groups import Groups
from anel.raft.ranges.keyspaces import Keyspaces
from anel.ring.ring import Ring
from anel.ring.ring_view import encode


class AgreementSwitch:
    """Begins the ring's switch to Raft, reports this node's progress, and ends the switch.

    Args:
        numbers: The keyspaces that have Raft groups.
        tell_all: Announces a new entry of the ring's log to the other nodes.
        keyspaces: Lists the schema's keyspaces.
        has_group_per_set: The layout of the groups, if this node's proposal is the one decided.
    """

    def __init__(
        self,
        ring: Ring,
        membership: Membership,
        log: RingLog,
        groups: Groups,
        numbers: Keyspaces,
        *,
        tell_all: Callback,
        keyspaces: Callable[[], list[Keyspace]],
        has_group_per_set: bool,
    ) -> None:
        self._ring = ring
        self._membership = membership
        self._log = log
        self._groups = groups
        self._numbers = numbers
        self._keyspaces = keyspaces
        self._tell_all = tell_all
        self._has_group_per_set = has_group_per_set
        self._is_proposing = False

    def beat(self) -> None:
        """Begin the switch once it is safe, report this node's progress, and end the switch."""
        view = self._ring.view
        if not view.uses_raft:
            if self._may_begin():
                self._propose(self._first_entry)
        elif view.is_switching:
            # A node with a new disk (a later incarnation) is not a member of these groups.
            if not self._groups.incarnation and not self._groups.pending_from_rounds():
                self._membership.update(by_groups=self.stage)
            living = (node for node in self._ring.members if self._membership.is_alive(node))
            is_first = next(living, None) == self._ring.self_id
            if (
                is_first
                and not self._is_proposing
                and not self._begin_others()
                and self.is_complete()
            ):
                self._propose(self._last_entry)

    def absent_members(self) -> list[NodeId]:
        """List the members that are dead, or have not gossiped since their start."""
        endpoints = {node: self._membership.endpoint(node) for node in self._ring.members}
        return [
            node
            for node, each in endpoints.items()
            if each is None or not each.is_alive or "recovering" not in each.states
        ]

    def refilling_members(self) -> list[NodeId]:
        endpoints = self._membership.endpoints()
        return [it.node for it in endpoints if it.is_alive and it.states.get("recovering")]

    def has_one_schema(self) -> bool:
        """Return whether all nodes gossip the same schema. No group takes over an unknown table."""
        endpoints = self._membership.endpoints()
        return len({each.states.get("schema") for each in endpoints if each.is_alive}) == 1

    def _may_begin(self) -> bool:
        view = self._ring.view
        is_due = not view.uses_raft and view.change is None and not self._ring.has_left
        is_whole = not self.absent_members() and not self.refilling_members()
        return is_due and is_whole and self.has_one_schema()

    def _first_entry(self, _: Stamp) -> tuple[str, bytes] | None:
        if not self._may_begin():
            return None
        view = replace(self._ring.view.by_groups(), has_group_per_set=self._has_group_per_set)
        return "replicas agree by Raft groups", encode(view)

    def _last_entry(self, _: Stamp) -> tuple[str, bytes] | None:
        view = self._ring.view
        if not view.is_switching or self._ungrouped() or not self.is_complete():
            return None
        return "Raft groups have all ranges", encode(view.switched())

    def _propose(self, make: Make) -> None:
        def decided(failure: RequestRefused | RequestFailed | None) -> None:
            self._is_proposing = False  # After a failure, the next beat tries again.
            if failure is None:
                self._tell_all()

        if not self._is_proposing:
            self._is_proposing = True
            self._log.propose(EntryKind.RING, make, decided)

    @property
    def stage(self) -> str:
        """The value that a node gossips once its groups have taken over their ranges.

        It identifies those ranges by the ring's epoch and the highest keyspace number.
        """
        return f"{self._ring.epoch} {self._numbers.names()[-1][0]}"

    def _ungrouped(self) -> list[Keyspace]:
        return [
            each for each in self._keyspaces() if self._numbers.number_of(each.name) is None
        ]

    def _begin_others(self) -> bool:
        """Create groups for the keyspaces that have none; return whether there were any."""
        waiting = self._ungrouped()
        for keyspace in waiting:
            self._numbers.begin(keyspace, lambda _: None)
        return bool(waiting)

    def is_complete(self) -> bool:
        """Return whether some member of each group has gossiped that it has its ranges.

        A group whose majority lost their disks never will. Once an operator has accepted that
        loss, its ranges are restarted after the switch (`anel.raft.ranges.lost_ranges`).
        """
        gone = dict(self._ring.view.accepted_losses)
        told = {}
        for node in self._ring.members:
            endpoint = self._membership.endpoint(node)
            told[node] = endpoint is not None and endpoint.states.get("by_groups") == self.stage
        return all(
            any(told[node] for node in group.members)
            or sum(node not in gone for node in group.members) < group.majority
            for group, _ in self._groups.after_rounds()
        )
