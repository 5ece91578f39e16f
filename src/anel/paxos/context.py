"""What all proposers and serial reads of one node share, and how often each thing happened."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from anel.coordinator.services import Failure, Services
from anel.coordinator.write import WriteOperation
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import table_of
from anel.errors import UnknownTable
from anel.limits import PAXOS_TURNS_MAX
from anel.paxos.acceptor import Acceptor
from anel.paxos.round import Scope
from anel.paxos.round_limiter import RoundLimiter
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
    limiter: RoundLimiter = field(default_factory=lambda: RoundLimiter(PAXOS_TURNS_MAX))

    def is_plain(self, table: bytes) -> bool:
        """Return whether ordinary writes change a table as well."""
        found = self.services.schema.table_by_id(table)
        return found is not None and not found.is_serial

    def write(
        self, mutation: bytes, level: ConsistencyLevel, done: Callable[[Failure | None], None]
    ) -> None:
        """Bring a mutation to all replicas as an ordinary write, as it is stamped."""
        keyspace = self.services.keyspace_of(table_of(mutation))
        if keyspace is None:
            done(UnknownTable("the table is gone"))
            return
        services = self.services
        services.in_flight += 1
        WriteOperation(
            services, keyspace, mutation, level, done=done, server_stamped=False
        ).start()
