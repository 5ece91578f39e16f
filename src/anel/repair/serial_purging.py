"""Purges serial tables without the members that the ring has marked as passed.

It takes the same steps as the purge of all tables (`anel.repair.purging`), with its own instants,
fence and gossip. That purge waits meanwhile, since a dead node may have the only copy of a plain
row. A majority has every serial row, and a passed node drops its own before it counts again
(`anel.node.passed_node`).

New purges start only while a member is passed. One that is under way when the mark ends waits for
that member too.

Source: CORRECTNESS 33; docs/design/repair.md#purge.
"""

from collections.abc import Callable

from anel.env import NodeId
from anel.repair.anti_entropy import AntiEntropy
from anel.repair.leaves import LeavesAnswer
from anel.repair.purging import PurgeBarrierPort, PurgeProgress, Purging, States
from anel.repair.services import RepairServices, RepairTable

META = b"purge-serial"  # On disk: never change.


class SerialPurging(Purging):
    """The purge of serial tables. It sleeps until the ring has marked a node for the first time.

    Args:
        whole: The purge of all tables. The other arguments are like its own.
    """

    _name = "purge serial tables"
    _meta = META
    _state = "serial_purge"  # Between nodes: never change.

    def __init__(
        self,
        services: RepairServices,
        anti_entropy: AntiEntropy,
        clearance: PurgeBarrierPort,
        heard: States,
        *,
        whole: Purging,
        is_held: Callable[[], bool],
        wanted: Callable[[], int],
    ) -> None:
        super().__init__(
            services,
            anti_entropy,
            clearance,
            heard,
            # The others' progress counts only for the epoch whose marks say who the others are.
            is_held=lambda: is_held() or self.progress.epoch != services.ring.epoch,
            interval_s=whole.interval_s,
            wanted=wanted,
        )
        self._bounds = services.bounds.serial
        self._whole = whole
        self.settle_us = 0  # Marking a node changes the epoch, and disks may be full by then.
        whole.when_learnt.append(self._learn)

    def load(self) -> None:
        """Restore the bounds. A store that has lost them learns them with those of `whole`."""
        if self._services.store.get_meta(META) is not None:
            super().load()

    def start(self) -> None:
        """Start taking part, unless it does already or the ring has never marked a node."""
        if not self._has_started and self._services.ring.view.passed is not None:
            super().start()

    @property
    def is_new(self) -> bool:
        return self._whole.is_new or self._services.bounds.lacks_serial

    @property
    def has_caught_up(self) -> bool:
        """Whether this node has a record of every purge that went on while it was passed."""
        epoch = self._services.ring.epoch
        instants = [each.instant for each in self._told() if each.epoch == epoch]
        return bool(instants) and max(instants) <= self.progress.instant

    @property
    def may_lack_deletions(self) -> bool:
        """Whether the peers may have purged tombstones that this node never had."""
        return self.progress.may_have_missed(self._told())

    def is_followed_by(self, peer: NodeId) -> bool:
        """Return whether a peer has taken part in this purge since its own last mark ended."""
        progress = dict(self._members()).get(peer)
        returned_at = dict(self._services.ring.view.returned).get(peer, 0)
        return progress is not None and progress.epoch >= returned_at

    def rejoin(self) -> None:
        """Record the purge that began while this node was passed, and that has removed nothing."""
        instant = max((each.instant for each in self._told()), default=0)
        if instant > self.progress.instant:
            self._begin(instant)

    def _told(self) -> list[PurgeProgress]:
        """List the progress that the peers have gossiped, except for the passed ones."""
        own = self._services.node
        return [each for node, each in self._members() if each is not None and node != own]

    def _learn(self, answer: LeavesAnswer) -> None:
        if any(answer.serial_fence):
            self.adopt(*answer.serial_fence)

    def _takes_part(self) -> bool:
        # A store that is being refilled may have had its fence from a passed node, which knew of
        # no purge. It must then ask again, or no peer would compare rows with it.
        is_able = super()._takes_part() or self._is_old_copy()
        return is_able and not self._services.bounds.is_passed and not self._may_be_passed()

    def _may_be_passed(self) -> bool:
        """Return whether a peer purges under a view that this node has not yet heard of.

        Only that view tells a passed node from an old copy of a disk, which is set aside whole.
        A passed node must not record a later purge either, which would hide one that it missed.
        """
        return any(each.epoch > self._services.ring.epoch for each in self._told())

    def _covers(self, table: RepairTable) -> bool:
        return table.is_serial

    def _waits_for(self, node: NodeId) -> bool:
        return node not in self._services.ring.token_map.passed

    def _is_due(self, last_instant: int) -> bool:
        self.interval_s = self._whole.interval_s
        return bool(self._services.ring.token_map.passed) and super()._is_due(last_instant)
