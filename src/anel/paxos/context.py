"""What all proposers and serial reads of one node share, and how often each thing happened."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from anel.coordinator.services import Failure, Services
from anel.coordinator.write import WriteOperation
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import table_of, token_of_key
from anel.data.schema.keyspace import Table
from anel.data.schema.schema import Keyspace
from anel.env import Callback
from anel.errors import UnknownTable
from anel.limits import PAXOS_TURNS_MAX
from anel.paxos.acceptor import Acceptor
from anel.paxos.round import Scope
from anel.paxos.round_limiter import Turns
from anel.programs.port import ProgramRequest
from anel.programs.program import Evaluator, Language


@dataclass(slots=True)
class PaxosCounters:
    """How often each thing happened since start."""

    programs: int = 0
    forwarded: int = 0
    serial_reads: int = 0
    finished: int = 0
    reads_through_proposer: int = 0
    prepares: int = 0
    accepts: int = 0
    fast_accepts: int = 0
    retries: int = 0
    late: int = 0
    finished_others: int = 0
    found_again: int = 0
    applied: int = 0
    not_applied: int = 0
    unknown: int = 0
    commits: int = 0


class GroupsPort(Protocol):
    """Runs programs of the tables that groups of replicas agree on (`anel.raft.groups`)."""

    @property
    def is_held_up(self) -> bool:
        """Whether the store lacks rows that were agreed on."""

    def run(self, table: Table, asked: ProgramRequest) -> bool:
        """Run a program; False: it is not theirs, and nothing was done."""

    def places_in(self, table: Table, extent: tuple[bytes, bytes]) -> list[bytes]:
        """Return a place in each group's part of the rows between two keys; none: not theirs."""

    def are_replicas(self, prefix: bytes, members: bytes) -> bool:
        """Return whether those who decide in a group, in order, are a partition's replicas now."""


@dataclass(slots=True)
class PaxosContext:
    """What all proposers of a node share.

    Attributes:
        scope_of: Who takes part in a partition's rounds; None: the table is gone.
        run_by_groups: Gives a program to the Raft groups; False: they do not decide its partition.
    """

    services: Services
    acceptor: Acceptor
    evaluators: Mapping[Language, Evaluator]
    scope_of: Callable[[bytes, ConsistencyLevel], Scope | None]
    run_by_groups: Callable[[ProgramRequest], bool]
    counters: PaxosCounters = field(default_factory=PaxosCounters)
    turns: Turns = field(default_factory=lambda: Turns(PAXOS_TURNS_MAX))

    def is_plain(self, table: bytes) -> bool:
        """Return whether ordinary writes change a table as well."""
        found = self.services.schema.table_by_id(table)
        return found is not None and not found.is_serial

    def keyspace_of(self, table: bytes) -> Keyspace | None:
        """Look up a table's keyspace by the table's id; None: the table is gone."""
        schema = self.services.schema
        found = schema.table_by_id(table)
        return None if found is None else schema.keyspace(found.keyspace)

    def when_located(self, prefix: bytes, then: Callback) -> None:
        """Call back once it is known who takes part in a partition's rounds."""
        keyspace = self.keyspace_of(prefix[:16])
        if keyspace is None:  # The table is gone, or is the log's.
            then()
        else:
            token = token_of_key(prefix)
            self.services.ring.locate(token, keyspace.replication, then)

    def write(
        self, mutation: bytes, level: ConsistencyLevel, done: Callable[[Failure | None], None]
    ) -> None:
        """Bring a mutation to all replicas as an ordinary write, as it is stamped."""
        keyspace = self.keyspace_of(table_of(mutation))
        if keyspace is None:
            done(UnknownTable("the table is gone"))
            return
        services = self.services
        services.in_flight += 1
        WriteOperation(
            services, keyspace, mutation, level, done=done, server_stamped=False
        ).start()
