"""One row in a ring that changes, for scenarios about which replicas must have it."""

from anel.data.token import murmur3_token
from anel.internode.messages import MessageType
from anel.repair.anti_entropy import AntiEntropy
from anel.simulation.ring import PLAIN, view_of
from anel.simulation.world import World
from tests.kit.links import of_kind
from tests.kit.ring import QUORUM, WAIT_MS, WholeRing

KEY = b"row"
CHANGE_MS = 5_000  # Several times what a change of so small a ring takes.
GONE = "an acknowledged write is gone"
NEVER_MADE = "an acknowledged change of the ring is never made"


class MovingRow(WholeRing):
    """A ring of one token for each node, without the anti-entropy that would hide a fault.

    Args:
        placement: The replication of the row's keyspace, if not a plain factor.

    Attributes:
        order: All nodes, clockwise from the row: its replicas come first.
    """

    def __init__(self, patch, nodes, *, replication=3, locations=(), placement=None, rows=0):
        patch.setattr(AntiEntropy, "start", lambda _: None)
        view = view_of(World(0), nodes, 1, locations=locations)
        super().__init__(view=view, replication=replication, rows=rows)
        with patch.context() as creation:
            if placement is not None:
                creation.setattr("anel.simulation.ring.simple", lambda _: placement)
            self.ring.create_plain_table()
        clockwise = self.node(0).ring.replicas(murmur3_token(KEY), nodes)
        self.order = [self.ids.index(node) for node in clockwise]

    def replicas(self):
        """List the row's replicas."""
        return [machine.index for machine in self.ring.replicas(KEY, PLAIN)]

    def write_to(self, through, *others, level=QUORUM):
        """Write the row through a node whose mutations, hints included, reach only `others`."""
        self.loses = lambda source, peer, message: (
            message[0] == MessageType.MUTATE and source == through and peer not in others
        )
        self.clients.write(self.ring.machines[through], KEY, level)
        self.await_write()

    def await_write(self):
        """Wait until every write is answered."""
        history = self.clients.history

        def answers():
            return history.acknowledged() + history.timeouts + history.unavailable

        assert self.world.run(WAIT_MS, lambda: answers() == len(history.writes))

    def place(self, replication, *, keyspace=PLAIN, through=0):
        """Ask for a keyspace's new replication; return None, or the error."""
        requests = self.node(through).change_requests
        return self.outcome(lambda done: requests.place(keyspace, replication, done))

    def complaints_unless_placed(self, replication):
        """Wait until the ring is stable, and the row's keyspace has this replication."""

        def is_placed():
            return bool(self.members()) and self.replication(0, PLAIN) == replication

        return [] if self.world.run(CHANGE_MS, is_placed) else [NEVER_MADE]

    def move_to(self, replication):
        """Change the replication of the row's keyspace, and wait until that is done."""
        assert self.place(replication) is None
        assert self.complaints_unless_placed(replication) == []

    def read_from(self, through, *others, level=QUORUM):
        """Read the row through a node that hears only `others`; complain if it lacks a write."""
        loses, is_read = self.loses, of_kind(MessageType.READ_ROW)
        self.loses = lambda source, peer, message: (
            peer not in others
            if is_read(source, peer, message)
            else loses(source, peer, message)
        )
        history = self.clients.history
        before = len(history.reads)
        self.clients.read(self.ring.machines[through], KEY, level)
        assert self.world.run(WAIT_MS, lambda: len(history.reads) > before)
        self.loses = loses
        write, found = history.writes[-1], history.reads[-1].value
        if write.acknowledged and found != write.value:
            return [f"{GONE}: read {found}, not {write.value}"]
        return []
