"""Paxos on the coordinator's test cluster, with a toy language in place of the log's programs.

A partition's acceptors are the first three replicas of its key. They vote on partitions of tables
too, so that a test can make the states that a store without Raft groups holds.
"""

from collections.abc import Mapping

from anel.data import row
from anel.data.log_entry import LOG_TABLE_ID
from anel.data.mutation import ROW, prefix_of, token_of_key
from anel.data.schema.schema import Schema
from anel.errors import AnelError
from anel.internode.messages import MessageType, Status
from anel.paxos.acceptor import Acceptor
from anel.paxos.acceptor_move import AcceptorMove
from anel.paxos.acceptor_refill import AcceptorRefill
from anel.paxos.proposers import Proposers
from anel.paxos.round import Scope
from anel.programs.program import Evaluator, Language, Moment, Outcome, Program
from anel.repair.services import RepairServices, RepairTable, Tables
from anel.storage.memory import MemoryStore
from tests.unit.coordinator.cluster import Cluster, FakeSchema, Node, value_of

SUFFIX = ROW + b"n"


def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Run `get`, `set X`, `incr`, or `cas OLD NEW`; the answer is the new value or `no`."""
    word, *rest = payload.split()
    before = value_of(rows.get(SUFFIX, b"")) or b"0"
    if word == b"get" or (word == b"cas" and rest[0] != before):
        return Outcome(before if word == b"get" else b"no")
    after = rest[-1] if rest else b"%d" % (int(before) + 1)
    record = row.encode([row.cell(b"value", after, moment.timestamp)])
    return Outcome(after, ((SUFFIX, record),))


class FakeTables(Tables):
    """What repair sees of the cluster's tables."""

    __slots__ = ("_known",)

    def __init__(self, schema: FakeSchema) -> None:
        self._known = schema

    def all(self) -> list[RepairTable]:
        return [table for key in self._known.tables if (table := self.get(key)) is not None]

    def get(self, table: bytes) -> RepairTable | None:
        found = self._known.tables.get(table)
        if found is None:
            return None
        replication = self._known.keyspaces[found.keyspace].replication
        return RepairTable(
            found.id, found.keyspace, replication, found.truncated_at, found.is_serial
        )


def cluster(nodes: int = 3, evaluator: Evaluator = evaluate) -> Cluster:
    """Make nodes with Paxos. Set a node's `refusal` to keep it from voting."""
    made = Cluster(nodes)
    for node in made.nodes:
        _add_paxos(node, evaluator)
    return made


def restart(node: Node, store: MemoryStore) -> None:
    """Start a node again on a store."""
    node.use(store)
    _add_paxos(node, node.proposers.context.evaluator)


def _add_paxos(node: Node, evaluator: Evaluator) -> None:
    def scope_of(partition: bytes) -> Scope:
        return Scope(tuple(node.cluster.token_map.replicas(token_of_key(partition), 3)), 2)

    node.refusal = Status.OK
    node.acceptor = acceptor = Acceptor(
        node.env, node.store, node.schema, replica=node.replica, refusal=lambda _: node.refusal
    )
    acceptor.pending.load()
    node.proposers = Proposers(node.coordinator.services, acceptor, evaluator, scope_of)
    repair = RepairServices(
        node.env, node.id, node.requests, node.store, node.ring, Schema, node
    )
    repair.tables = FakeTables(node.schema)
    node.acceptor_refill = AcceptorRefill(repair, acceptor, node.clock)
    node.acceptor_move = AcceptorMove(repair, acceptor, node.clock)
    node._handlers |= {
        MessageType.PAXOS_PREPARE: acceptor.on_prepare,
        MessageType.PAXOS_ACCEPT: acceptor.on_accept,
        MessageType.PAXOS_COMMIT: acceptor.on_commit,
        MessageType.PAXOS_READ: acceptor.on_read,
        MessageType.PAXOS_RUN: node.proposers.on_run,
        MessageType.PAXOS_GUARD: node.acceptor_refill.on_guard,
        MessageType.PAXOS_STATES: node.acceptor_refill.on_states,
    }


def prefix(made: Cluster, key: bytes = b"cart", *, table: bytes = LOG_TABLE_ID) -> bytes:
    return prefix_of(table, made.token(key), key)


def run(
    made: Cluster,
    number: int,
    payload: bytes,
    *,
    key: bytes = b"cart",
    table: bytes = LOG_TABLE_ID,
    suffixes: tuple[bytes, ...] = (SUFFIX,),
) -> list[bytes | AnelError]:
    """Ask a node to run a program; the list gets the answer."""
    partition = prefix(made, key, table=table)
    program = Program(Language.LOG, partition, suffixes, payload, payload != b"get")
    answers: list[bytes | AnelError] = []
    made.nodes[number].proposers.run_log_program(program, answers.append)
    return answers
