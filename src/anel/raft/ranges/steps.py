"""The steps that keyspaces need from groups: opening new ranges, and forgetting dropped ones."""

from collections.abc import Callable, Mapping

from anel.limits import LEAVES
from anel.raft.member import Member
from anel.raft.ranges.keyspaces import Keyspaces
from anel.raft.ranges.ownership import Forget, Group, Open, RangeStep, by_keyspace
from anel.raft.ranges.placement import assignments_of, spans_by_group, within


class KeyspaceSteps:
    """Finds the next such step for each group of one node.

    Attributes:
        next: The step that a group's leader should propose, by group id.
    """

    def __init__(self, keyspaces: Keyspaces) -> None:
        self._keyspaces = keyspaces
        # The steps that open initial ranges, by (keyspace number, epoch) and then by group id.
        self._initial_openings: dict[tuple[int, int], dict[int, Open]] = {}
        self.next: dict[int, RangeStep] = {}

    def find_openings(self, join: Callable[[Group], Member | None]) -> None:
        """Join the groups that must open the initial ranges of new keyspaces."""
        known, self._initial_openings = self._initial_openings, {}
        for number, epoch, replication, view, spans in self._keyspaces.initial_ranges():
            if epoch == 1 and view.is_switching:
                continue  # These ranges are taken over from rounds; see `Groups.after_rounds`.
            openings = known.get((number, epoch))
            if openings is None:
                assignments = within(spans, assignments_of(number, view, replication))
                openings = {
                    group.id: Open(number, epoch, own)
                    for group, own in spans_by_group(assignments)
                    if join(group) is not None
                }
            self._initial_openings[number, epoch] = openings

    def update(self, members: Mapping[int, Member]) -> None:
        """Recompute `next` for every group."""
        steps: dict[int, RangeStep] = {}
        for id_, member in members.items():
            ownership = member.log.ownership
            own = [(first, last) for first, last, _ in ownership.owned]
            gone = [
                (number * LEAVES + first, number * LEAVES + last)
                for number, (first, last) in by_keyspace(own)
                if self._keyspaces.is_gone(number)
            ]
            initial_ranges = self.to_open(member)
            if initial_ranges:
                steps[id_] = initial_ranges[0]
            elif gone:
                steps[id_] = Forget(tuple(gone))
        self.next = steps

    def to_open(self, member: Member) -> list[Open]:
        """List the openings of initial ranges that a group has not applied yet."""
        if member.log.needs_snapshot:  # It has forgotten which those are.
            return []
        last_opened, id_ = member.log.ownership.last_opened, member.group.id
        return [
            openings[id_]
            for (number, epoch), openings in self._initial_openings.items()
            if last_opened.get(number, 0) < epoch
            and id_ in openings
            and not self._keyspaces.is_gone(number)
        ]
