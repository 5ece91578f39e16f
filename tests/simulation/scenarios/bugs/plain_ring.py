"""Three replicas of plain rows, and clients that remember what they were told."""

from anel.data.consistency import ConsistencyLevel
from anel.simulation.checkers.history import HistoryChecker, Write
from anel.simulation.ring import Parts
from tests.kit.ring import QUORUM, WAIT_MS, WholeRing

KEY = b"key"


def without_anti_entropy(node):
    node.anti_entropy.start = lambda: None


class PlainRing(WholeRing):
    """A ring in which every replica of `KEY` holds v1. Later writes write v2, v3 and so on.

    It runs no anti-entropy, which could mend what a bug has broken before a client looks.
    """

    def __init__(self, replication=3):
        parts = Parts(prepare=without_anti_entropy)
        super().__init__(rows=0, replication=replication, parts=parts)
        self.write(KEY, ConsistencyLevel.ALL)

    def begin_write(self, key=KEY, level=QUORUM, *, through=0) -> Write:
        """Send a write, and wait for nothing."""
        self.world.run(1)  # So that it begins after the last answer.
        self.clients.write(self.ring.machines[through], key, level)
        return self.clients.history.writes[-1]

    def write(self, key=KEY, level=QUORUM, *, through=0):
        """Write, and see it acknowledged."""
        self.ring.create_plain_table()
        write = self.begin_write(key, level, through=through)
        assert self.world.run(WAIT_MS, lambda: write.acknowledged)

    def await_copies(self, write, *indexes):
        """Wait until these nodes have applied a write, synced or not."""
        machines = [self.ring.machines[index] for index in indexes]
        assert self.world.run(
            WAIT_MS, lambda: all(self.ring.held(m, write.key) == write.value for m in machines)
        )

    def await_outcome(self, *writes):
        """Wait until each write is acknowledged or has timed out."""
        history = self.clients.history
        before = history.timeouts

        def count():
            return sum(write.acknowledged for write in writes) + history.timeouts - before

        assert self.world.run(WAIT_MS, lambda: count() == len(writes))

    def try_get(self, key=KEY, level=QUORUM, *, through):
        """Read; return whether a value came rather than a timeout."""
        history = self.clients.history
        reads, timeouts = len(history.reads), history.timeouts
        self.world.run(1)
        self.clients.read(self.ring.machines[through], key, level)
        assert self.world.run(
            WAIT_MS, lambda: len(history.reads) > reads or history.timeouts > timeouts
        )
        return len(history.reads) > reads

    def get(self, key=KEY, level=QUORUM, *, through):
        """Read, and return the value."""
        assert self.try_get(key, level, through=through)
        return self.clients.history.reads[-1].value

    def deliver_twice(self):
        """Deliver what was held back, and then a duplicate of each message."""
        self.delayed *= 2
        self.deliver()

    def complaints(self):
        """List the reads that missed an acknowledged write, or what an earlier read saw."""
        return HistoryChecker(self.clients.history).reads()
