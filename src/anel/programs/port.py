"""What doors ask of conditional writes (`anel.programs.runner` does it)."""

from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol, TypeAlias

from anel.coordinator.services import Failure
from anel.data.consistency import ConsistencyLevel
from anel.data.schema.keyspace import Keyspace, Table
from anel.env import NodeId
from anel.errors import AnelError
from anel.programs.program import Evaluator, Language, Program

Ran: TypeAlias = Callable[[bytes | AnelError], None]
"""Takes a program's answer, or why there is none: `OutcomeUnknown` when it may still happen."""

RangeFinished: TypeAlias = Callable[[tuple[NodeId, ...] | Failure], None]
"""Receives the replicas that a scan may now read (at least a quorum), or a failure.

An empty tuple means "retry shortly": the ring is changing, a replica has just started, or a
truncation is in progress.
"""


class ProgramRequest(NamedTuple):
    """A program, its consistency levels (see `ProgramPort.run`) and its callback."""

    program: Program
    level: ConsistencyLevel
    commit_level: ConsistencyLevel
    done: Ran
    deadline_ns: int


class SingleCopyPort(Protocol):
    """Reads and writes single rows of partitions that need no rounds: one copy, and here."""

    def serves(self, table: Table) -> bool:
        """Return whether any partition of a table may have its only copy here."""

    def read(self, table: Table, prefix: bytes, suffix: bytes) -> bytes | None:
        """Read one raw row, b"" where there is none; None: ask by a program."""

    def overwrite(
        self,
        table: Table,
        prefix: bytes,
        suffix: bytes,
        row_at: Callable[[int], bytes],
        done: Callable[[bool], None],
    ) -> bool:
        """Write one row, whatever is there, and wait for its ack.

        Args:
            table: Whose.
            prefix: The partition's store prefix.
            suffix: The row's.
            row_at: Gives the row as of a timestamp.
            done: Called once where this returns True: whether it is written. If not, something
                later lies in the way: ask by a program.

        Returns:
            False: nothing was done; ask by a program.
        """


class ProgramPort(Protocol):
    """Runs programs."""

    @property
    def single_copy(self) -> SingleCopyPort:
        """What needs no program."""

    def register_evaluator(self, language: Language, evaluator: Evaluator) -> None:
        """Register the evaluator of a language; every node needs all before it serves."""

    def run(
        self,
        table: Table,
        program: Program,
        level: ConsistencyLevel,
        commit_level: ConsistencyLevel,
        done: Ran,
    ) -> None:
        """Run a program, linearizable with all others of its partition.

        Args:
            table: Serial: everything in it is written by programs, and the rounds themselves
                hold the data. Plain: other writes go on beside; they are last-write-wins.
            program: What to do.
            level: SERIAL or LOCAL_SERIAL: who takes part in the rounds.
            commit_level: Of a plain table: at how many replicas the change must be before the
                answer. Of a serial table it is not asked: the rounds' quorum holds it.
            done: Called once.
        """


class ProgramRunnerPort(ProgramPort, Protocol):
    """Runs programs, and prepares reads of ranges."""

    @property
    def has_local_serial(self) -> bool:
        """Whether LOCAL_SERIAL asks one datacenter alone; else it is SERIAL."""

    def finish_pending(
        self,
        table: Table,
        prefix: bytes,
        level: ConsistencyLevel,
        done: Callable[[AnelError | None], None],
    ) -> None:
        """Finish what was begun in a partition, so that reads of ranges of its rows see it.

        Whatever was chosen before this call is in the stores of a quorum when it answers: a
        QUORUM read that begins then sees at least that. For reads at SERIAL of rows that are
        not known beforehand; those that are go by `run`.

        Args:
            table: As for `run`.
            prefix: The partition's store prefix.
            level: SERIAL or LOCAL_SERIAL: whose quorum.
            done: Called once: None, or why it is not known.
        """


class Engine(Protocol):
    """A consensus protocol that orders the programs of each partition. Requests are valid."""

    @property
    def has_local_serial(self) -> bool:
        """Whether LOCAL_SERIAL needs only the local datacenter; otherwise it equals SERIAL."""

    def submit(self, table: Table, request: ProgramRequest) -> None:
        """Run a program, and call `request.done` once with its result."""

    def finish_pending(
        self,
        table: Table,
        prefix: bytes,
        level: ConsistencyLevel,
        done: Callable[[AnelError | None], None],
    ) -> None:
        """Call `done` once a quorum has applied all that was committed in a partition."""

    def finish_range(
        self, table: Table, keyspace: Keyspace, extent: tuple[bytes, bytes], done: RangeFinished
    ) -> bool:
        """Do `finish_pending` for a range of store keys that has one set of replicas.

        Returns:
            False, without calling `done`, if there is nothing to wait for.
        """


class Leadership(Protocol):
    """What this node leads, with every committed entry in its store."""

    def leader_of(self, prefix: bytes) -> object | None:
        """Return an object that stands for this node's term as a partition's leader, or None."""

    def led_leaves(self, table: bytes) -> Sequence[tuple[int, int]]:
        """List the runs of a table's leaves that this node leads, first to last."""
