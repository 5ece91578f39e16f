"""A logged batch is applied wholly or not at all, and a refused one not at all."""

from itertools import count

from anel.coordinator.batches.batch import LoggedBatch, UnloggedBatch
from anel.errors import Overloaded, Unavailable
from anel.internode.messages import REPLY, MessageType
from anel.repair.batch_log import BatchLog
from anel.runtime.host.cql_backend import CqlNode
from anel.simulation.script import draw_script
from anel.simulation.scripted import scripted
from anel.simulation.storms.cql_storm import play_cql
from tests.kit.links import Links, nothing, of_kind
from tests.kit.shop import Shop
from tests.simulation.scenarios.bugs.bug import Bug

WAIT_MS = 10_000  # A batch is replayed after two write timeouts, about 5 s.


class Batch(Shop, Links):
    """Three nodes, and a batch of two rows that node 0 coordinates.

    Args:
        on: The first replica of each row.
    """

    def __init__(self, *, copies, on=(1, 2)):
        Shop.__init__(self)
        Links.__init__(self, self.world)
        self.ids = [machine.settings.node for machine in self.ring.machines]
        self.ask(
            "CREATE KEYSPACE k WITH replication = "
            f"{{'class': 'SimpleStrategy', 'replication_factor': {copies}}}"
        )
        self.ask("CREATE TABLE k.t (p text PRIMARY KEY, v int)")
        self.keys = self._key_on(on[0], "first"), self._key_on(on[1], "second")
        self.answers = []

    def _key_on(self, index, stem):
        keys = (f"{stem}{number}" for number in count())
        return next(
            key for key in keys if self.ring.replicas(key.encode(), "k")[0].index == index
        )

    def send(self):
        inserts = (f"INSERT INTO k.t (p, v) VALUES ('{key}', 1);" for key in self.keys)
        self.answers = self.begin(f"BEGIN BATCH {' '.join(inserts)} APPLY BATCH")

    def send_half(self):
        """Send the batch, and hold the second row back for good; wait for that, or an answer."""
        self.delays = lambda source, _, message: (
            source == 0 and message[0] == MessageType.MUTATE and b"second" in message
        )
        self.send()
        assert self.world.run(WAIT_MS, lambda: bool(self.delayed or self.answers))

    def has_row(self, key, through):
        return bool(self.numbers_in(f"SELECT v FROM k.t WHERE p = '{key}'", through))

    def rows(self, through):
        """Read which of the two rows are there."""
        return [key for key in self.keys if self.has_row(key, through)]

    def await_first_row(self):
        """Wait until the first row's first replica has it, and shows it to a client."""
        replica = self.ring.replicas(self.keys[0].encode(), "k")[0]
        table = replica.node.schema.table("k", "t")
        assert self.world.run(WAIT_MS, lambda: replica.store.summary(table.id).rows > 0)
        assert self.has_row(self.keys[0], replica.index)

    def complaints(self, through):
        """Wait for the replay of the batch logs, then check what a client reads."""
        logs = [machine.node.batches for machine in self.ring.machines if machine.node]
        self.world.run(WAIT_MS, lambda: not any(log.batches() for log in logs))
        rows = self.rows(through)
        if rows and any(isinstance(each, Unavailable | Overloaded) for each in self.answers):
            return [f"a refused batch was applied: {rows}"]
        return [f"half of a batch was applied: {rows}"] if len(rows) == 1 else []


def the_coordinator_dies_between_the_rows_of_a_batch(_):
    batch = Batch(copies=3)
    batch.send_half()
    batch.await_first_row()
    batch.ring.crash(0)
    return batch.complaints(through=1)


def the_replica_of_a_batch_restarts_while_the_batch_is_logged(_):
    """No row can be sent, but the batch log will apply both."""
    batch = Batch(copies=1, on=(2, 2))
    batch.delays = of_kind(MessageType.BATCH_STORE | REPLY)
    batch.send()
    assert batch.world.run(WAIT_MS, lambda: len(batch.delayed) == 2)
    batch.ring.crash(2)
    batch.deliver()
    assert batch.world.run(WAIT_MS, lambda: bool(batch.answers))
    batch.ring.start(2)
    complaints = batch.complaints(through=1)
    assert len(batch.rows(through=1)) == 2
    return complaints


def no_other_node_logs_a_batch_and_its_coordinator_is_lost(_):
    batch = Batch(copies=3)
    for machine in batch.ring.machines[1:]:
        machine.node.batches.bytes_max = 0
    batch.send_half()
    assert all(machine.node.batches.refused for machine in batch.ring.machines[1:])
    if batch.delayed:
        batch.await_first_row()
    batch.ring.dismiss(0)
    return batch.complaints(through=1)


def the_only_other_node_that_logs_a_batch_is_lost(_):
    """The coordinator restarts between the rows, so only a batch log has the second one."""
    batch = Batch(copies=1, on=(0, 2))
    batch.loses = of_kind(MessageType.BATCH_STORE, to=2)
    batch.send_half()
    batch.await_first_row()
    batch.ring.dismiss(1)
    batch.ring.crash(0)
    batch.delays = nothing
    batch.ring.start(0)
    node, peer = batch.ring.machines[0].node, batch.ring.machines[2].env
    assert batch.world.run(WAIT_MS, lambda: node.is_ready and batch.ids[0] in peer.links)
    return batch.complaints(through=2)


# ---------------------------------------------------------------------- planted bugs


def logged_batches_without_a_log(patch):
    real = CqlNode.batch

    def unlogged(self, *args, **names):
        real(self, *args, **{**names, "logged": False})

    patch.setattr(CqlNode, "batch", unlogged)


def a_batch_log_never_read_again(patch):
    patch.setattr(BatchLog, "due", lambda _self, _age_ms: None)
    patch.setattr(BatchLog, "__len__", lambda _self: 0)


def a_logged_batch_is_answered_unavailable(patch):
    patch.setattr(UnloggedBatch, "_refusal", lambda self: next(iter(self._refused), None))


def a_batch_is_logged_at_its_coordinator_alone(patch):
    patch.setattr(LoggedBatch, "_may_keep_alone", lambda _: True)


def a_batch_is_logged_at_one_other_node_alone(patch):
    take_own = LoggedBatch._take_own

    def without_own_copy(self, status):
        if self._kept:
            self._here.remove(self._batch)
        take_own(self, status)

    patch.setattr(LoggedBatch, "_take_own", without_own_copy)


def short_storm(seed):
    return play_cql(seed).complaints


def long_storm(seed):
    return scripted(draw_script(seed, cql=True)).run().complaints


HALF = "half of a batch"
BUGS = (
    Bug(
        logged_batches_without_a_log,
        the_coordinator_dies_between_the_rows_of_a_batch,
        HALF,
        long_storm,
    ),
    Bug(
        a_batch_log_never_read_again,
        the_coordinator_dies_between_the_rows_of_a_batch,
        HALF,
        long_storm,
    ),
    Bug(
        a_logged_batch_is_answered_unavailable,
        the_replica_of_a_batch_restarts_while_the_batch_is_logged,
        "a refused batch",
        short_storm,
    ),
    Bug(
        a_batch_is_logged_at_its_coordinator_alone,
        no_other_node_logs_a_batch_and_its_coordinator_is_lost,
        HALF,
        long_storm,
    ),
    Bug(
        a_batch_is_logged_at_one_other_node_alone,
        the_only_other_node_that_logs_a_batch_is_lost,
        HALF,
        long_storm,
    ),
)
