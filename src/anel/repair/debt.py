"""How much this node knows not to be everywhere yet, and how long that will take to mend.

::

    hints            mutations kept for replicas that were away
    batches          logged batches that their coordinators have not taken back
    groups           committed writes of Raft groups that a member lacks
    leaves           found to differ in the last comparisons: one write each, at the least
    partitions       with conditional writes that a replica lacks: one write each, likewise

Leaves and partitions are two views of the same rows: the greater number counts.
The time follows from what was mended of late, a write at a time; before anything was, from the
bound on what repair may send. It holds from when the absent are back.
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple, Protocol

from anel.env import Env, NodeId
from anel.errors import CorruptData, DiskFailed
from anel.limits import KIB
from anel.membership.membership import Membership
from anel.repair.anti_entropy import ROUND_MS, AntiEntropy
from anel.repair.batch_log import BatchLog
from anel.repair.hint_replay import HintReplay
from anel.repair.hint_store import HintStore
from anel.storage.store import Store
from anel.storage.summary import after

_NS = 1_000_000_000
_WEIGHT = 0.2  # Of the last second in the rate: it follows a change within some seconds.
_SAMPLED_ROWS = 32
_SAMPLED_BYTES = 64 * KIB


class Debt(NamedTuple):
    """What is not yet everywhere, as one node knows it.

    Attributes:
        writes: How many writes.
        size_bytes: Their size, estimated for those in leaves and partitions.
        heal_s: In how many seconds it will be, once the absent are back; 0: there is none.
        waits_for: Who is away, of those it is owed to.
    """

    writes: int
    size_bytes: int
    heal_s: float
    waits_for: tuple[NodeId, ...]


class Lack(NamedTuple):
    """What one node lacks of the writes of Raft groups (`anel.raft.backlog`).

    Attributes:
        writes, size_bytes: The part that this node counts; other nodes count the rest.
        is_certain: False if the node has only not been seen since a restart, and may lack nothing.
    """

    node: NodeId
    writes: int
    size_bytes: int
    is_certain: bool


class LaggingPartitions(Protocol):
    """Those with conditional writes that a replica lacks (`anel.paxos.lagging`).

    Attributes:
        healed: How many were counted once and are not any more.
        wait_ms: So long it may take until one is found to be healed.
    """

    healed: int
    wait_ms: int

    def __len__(self) -> int:
        """Count them."""

    def targets(self) -> Mapping[NodeId, int]:
        """Count those that each node lacks something of."""


class DebtGauge:
    """Reckons one node's debt. Call `beat` about each second.

    Args:
        env: The node's world.
        store: Its store.
        membership: Who is there.
        hints: Its hints.
        replay: What hands them over.
        batches: Its batch log.
        repair: Its anti-entropy.
        partitions: What it knows of conditional writes that others lack.
        group_lacks: Lists what other members of its Raft groups lack.
        bytes_per_s: Bound on what repair sends.
    """

    def __init__(
        self,
        env: Env,
        store: Store,
        membership: Membership,
        *,
        hints: HintStore,
        replay: HintReplay,
        batches: BatchLog,
        repair: AntiEntropy,
        partitions: LaggingPartitions,
        group_lacks: Callable[[], list[Lack]],
        bytes_per_s: int,
    ) -> None:
        self._env = env
        self._store = store
        self._membership = membership
        self._hints = hints
        self._replay = replay
        self._batches = batches
        self._repair = repair
        self._partitions = partitions
        self._group_lacks = group_lacks
        self._bytes_per_s = bytes_per_s
        self._mended = 0
        self._looked_ns = env.now_ns()
        self._writes_per_s = 0.0

    def beat(self) -> None:
        """Look at what was mended since the last call; a time without any says nothing."""
        now_ns = self._env.now_ns()
        totals = self._repair.totals
        mended = self._replay.replayed + totals.pulled + totals.pushed + self._partitions.healed
        if mended > self._mended and now_ns > self._looked_ns:
            rate = (mended - self._mended) * _NS / (now_ns - self._looked_ns)
            self._writes_per_s += (_WEIGHT if self._writes_per_s else 1) * (
                rate - self._writes_per_s
            )
        self._mended = mended
        self._looked_ns = now_ns

    def now(self) -> Debt:
        """Reckon the debt."""
        kept = {node: each for node, each in self._hints.targets().items() if each.count}
        partitions = len(self._partitions)
        rows = max(sum(self._repair.differing.values()), partitions)
        writes = sum(each.count for each in kept.values()) + len(self._batches) + rows
        lacks = [lack for lack in self._group_lacks() if lack.writes]
        writes += sum(lack.writes for lack in lacks)
        if not writes:
            return Debt(0, 0, 0.0, ())
        size = self._hints.size_bytes + self._batches.size_bytes + rows * self._row_bytes()
        size += sum(lack.size_bytes for lack in lacks)
        owed = dict.fromkeys(
            [*kept, *self._partitions.targets(), *(lack.node for lack in lacks)]
        )
        away = tuple(node for node in owed if not self._membership.is_alive(node))
        wait_ms = max(ROUND_MS, self._partitions.wait_ms if partitions else 0)
        by_rate = (
            writes / self._writes_per_s if self._writes_per_s else size / self._bytes_per_s
        )
        return Debt(writes, size, wait_ms / 1000 + by_rate, away)

    def _row_bytes(self) -> int:
        """Estimate a row's size by the first ones, in order of tokens, of the largest table."""
        store = self._store
        table = max(store.tables(), key=lambda each: store.summary(each).rows, default=None)
        if table is None:
            return 0
        try:
            records = store.page(table, after(table), _SAMPLED_ROWS, _SAMPLED_BYTES).records
        except (CorruptData, DiskFailed):  # Noted by the store.
            return 0
        return sum(len(key) + len(row) for key, row in records) // max(1, len(records))
