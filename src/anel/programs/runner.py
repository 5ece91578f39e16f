"""Conditional requests on one node: where each is evaluated, and what comes of it.

::

    one copy          at the node that has it, without rounds (`SingleCopy`)
    changes nothing   here, on rows that a quorum holds (`SerialRead`)
    else              at the partition's proposer: the first replica of the preference list that
                      this node holds alive; forwarded there, unless it is this node

A proposer that is silent for PAXOS_SILENT_MS is passed over by later programs for a while: the
next replica takes over at once, whatever membership believes. One that answers other programs
meanwhile is busy, not silent, and has SILENCES_MAX times as long. A program that was sent there
and not answered may have happened: its outcome is unknown. Any node may propose: that few do
saves rounds, and is needed for nothing else.

Source: CORRECTNESS 16 and 18.
"""

from collections import OrderedDict
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from anel.coordinator.admission import Admission, Place
from anel.coordinator.request_counts import Kind
from anel.coordinator.services import Services
from anel.data.consistency import ConsistencyLevel, Joint
from anel.data.log_entry import LOG_TABLE_ID
from anel.data.mutation import token_of_key
from anel.data.schema.keyspace import Table
from anel.env import NodeId
from anel.errors import (
    AnelError,
    InvalidRequest,
    NotSupported,
    Overloaded,
    ReadTimeout,
    RequestFailed,
    RequestRefused,
    Unavailable,
    UnknownTable,
)
from anel.internode.messages import (
    REPLY,
    MessageType,
    Status,
    body_of,
    pack_control,
    request_of,
)
from anel.limits import (
    PAXOS_PENDING_AT_ONCE,
    PAXOS_PROPOSERS_MAX,
    PROGRAM_CHANGE_BYTES_MAX,
    PROGRAM_ROWS_MAX,
    PROGRAM_RUNNING_MAX,
)
from anel.paxos.acceptor import Acceptor
from anel.paxos.context import GroupsPort, PaxosContext
from anel.paxos.duplicates import Repeats
from anel.paxos.forward import Forward
from anel.paxos.messages import pack_ran, unpack_run
from anel.paxos.proposer import Proposer
from anel.paxos.round import Scope
from anel.paxos.serial_read import SerialRead
from anel.programs.errors import pack_failure
from anel.programs.port import ProgramRequest, Ran
from anel.programs.program import Evaluator, Language, Program, nothing
from anel.rounds.partition_finish import PartitionFinish
from anel.rounds.plain_proposer import PlainProposer
from anel.rounds.range_finish import RangeFinish, RangeFinished, answer_of
from anel.rounds.range_messages import AskPending, PendingAnswer
from anel.rounds.single_copy import SingleCopy

MOVING_MS = 50  # Before it is asked again whether a partition has come to its replicas.
PASSED_OVER_MS = 1_000  # How long a silent proposer gets no further programs.
_NS = 1_000_000
_LOCAL = ConsistencyLevel.LOCAL_SERIAL
_ROUNDS = {  # Of reads that see what was answered before them.
    ConsistencyLevel.QUORUM: ConsistencyLevel.SERIAL,
    ConsistencyLevel.EACH_QUORUM: ConsistencyLevel.SERIAL,
    ConsistencyLevel.ALL: ConsistencyLevel.SERIAL,
}


class ProgramRunner:
    """The port `anel.programs.port.ProgramRunnerPort` on one node.

    Attributes:
        acceptor: This node as an acceptor.
        proposer: Makes the proposer of a serial table's partition; a planted bug replaces it.
        plain_proposer: Likewise of a plain table's.
        read: Likewise of serial reads.
        counters: How often each thing happened.
        admission: How many programs asked of this node are under way.
        turns: How many batches are in rounds.
        single_copy: What needs no rounds.
        groups: What decides in place of rounds, where a ring agrees by groups.
    """

    proposer: Callable[[PaxosContext, bytes], Proposer] = Proposer
    plain_proposer: Callable[[PaxosContext, bytes], Proposer] = PlainProposer
    read: Callable[..., SerialRead] = SerialRead

    def __init__(self, services: Services, acceptor: Acceptor) -> None:
        self._services = services
        self._evaluators: dict[Language, Evaluator] = {Language.NOTHING: nothing}
        self.acceptor = acceptor
        self.groups: GroupsPort | None = None
        self._context = PaxosContext(
            services, acceptor, self._evaluators, self.scope, self._run_by_groups
        )
        self.counters = self._context.counters
        self.turns = self._context.turns
        self._proposers: OrderedDict[bytes, Proposer] = OrderedDict()
        self._silent_until_ns: dict[NodeId, int] = {}
        self.admission = Admission(services.env, PROGRAM_RUNNING_MAX)
        self._is_leaving = False
        self._heard_ns: dict[NodeId, int] = {}
        self._repeats = Repeats(services.env)
        self.single_copy = SingleCopy(self._context, self._proposers)
        acceptor.is_single_copy = self.single_copy.is_only_here

    def hand_over(self, groups: GroupsPort) -> None:
        """Route programs to the Raft groups from now on."""
        self.groups = self.single_copy.groups = groups

    def register_evaluator(self, language: Language, evaluator: Evaluator) -> None:
        """Register the evaluator of a language."""
        self._evaluators[language] = evaluator

    @property
    def has_local_serial(self) -> bool:
        """Whether LOCAL_SERIAL asks one datacenter alone: a group has replicas of all."""
        return self.groups is None

    @property
    def languages(self) -> frozenset[Language]:
        """The languages that this node knows."""
        return frozenset(self._evaluators)

    @property
    def evaluators(self) -> Mapping[Language, Evaluator]:
        """They, by language."""
        return self._evaluators

    def run(
        self,
        table: Table,
        program: Program,
        level: ConsistencyLevel,
        commit_level: ConsistencyLevel,
        done: Ran,
    ) -> None:
        """Run a program."""
        if table.id != LOG_TABLE_ID:
            kind: Kind = "writes" if program.writes else "reads"
            done = self._services.request_counts.count(kind, done)
        refusal = self._refusal(table, program, level)
        if refusal is not None:
            done(refusal)
            return
        asked = ProgramRequest(program, level, commit_level, done, self._deadline_ns(program))
        if table.is_serial and self.groups is not None and self.groups.run(table, asked):
            return
        self._context.when_located(program.prefix, partial(self._run, table, asked))

    def _run(self, table: Table, asked: ProgramRequest) -> None:
        program, level, commit_level, done, _ = asked
        if program.writes and self._context.is_plain(table.id):
            refusal = self._unavailable(table, program.prefix, commit_level)
            if refusal is not None:
                done(refusal)
                return
        if not table.is_serial and self.groups is not None and self.groups.run(table, asked):
            return
        self.counters.programs += 1
        if self.single_copy.run(asked, self.propose):
            return
        self._services.in_flight += 1
        self.admission.enter(partial(self._begin, program, (level, commit_level), done))

    def _run_by_groups(self, asked: ProgramRequest) -> bool:
        """Run a program by its group, where the ring agrees by groups by now."""
        table = self._services.schema.table_by_id(asked.program.prefix[:16])
        return self.groups is not None and table is not None and self.groups.run(table, asked)

    def _begin(
        self,
        program: Program,
        levels: tuple[ConsistencyLevel, ConsistencyLevel],
        done: Ran,
        place: Place | None,
    ) -> None:
        services = self._services
        level, commit_level = levels
        if place is None:
            services.in_flight -= 1
            services.counters.overloaded += 1
            done(Overloaded("too many conditional requests are queued on this node"))
            return

        def ended(answer: bytes | AnelError) -> None:
            services.in_flight -= 1
            place.leave()
            done(answer)

        if not self._context.is_plain(program.prefix[:16]):
            commit_level = ConsistencyLevel.QUORUM  # One for all, so that they go together.
        asked = ProgramRequest(program, level, commit_level, ended, self._deadline_ns(program))
        if program.writes:
            self.pass_on(asked)
        else:
            self.counters.serial_reads += 1
            self.read(self._context, asked, self.pass_on).start()

    def _deadline_ns(self, program: Program) -> int:
        services = self._services
        timeout_ms = services.write_timeout_ms if program.writes else services.read_timeout_ms
        return services.env.now_ns() + timeout_ms * _NS

    def finish_pending(
        self,
        table: Table,
        prefix: bytes,
        level: ConsistencyLevel,
        done: Callable[[AnelError | None], None],
        *,
        whole: bool = False,
        for_client: bool = True,
    ) -> None:
        """Finish what was begun in a partition.

        Args:
            table: As for `ProgramRunnerPort.finish_pending`, like the other arguments.
            prefix: Likewise.
            level: Likewise.
            done: Likewise.
            whole: Finish also what one acceptor has accepted alone, if all answer.
            for_client: Count it as a request; False if it is upkeep, or part of another request.
        """
        services = self._services
        if for_client:
            done = services.request_counts.count("reads", done)
        refusal = self._refusal(
            table, Program(Language.NOTHING, prefix, (), b"", writes=False), level
        )
        if refusal is not None:
            done(refusal)
            return
        services.in_flight += 1
        self.counters.finished += 1

        def ended(failure: AnelError | None) -> None:
            services.in_flight -= 1
            done(failure)

        deadline_ns = services.env.now_ns() + services.read_timeout_ms * _NS
        if self._finished_by_groups(table, prefix, level, ended):
            return
        finish = PartitionFinish(
            self._context, prefix, level, deadline_ns, propose=self.pass_on, done=ended
        )
        self._context.when_located(prefix, partial(finish.start, whole=whole))

    def _finished_by_groups(
        self,
        table: Table,
        prefix: bytes,
        level: ConsistencyLevel,
        done: Callable[[AnelError | None], None],
    ) -> bool:
        """Wait until a quorum has all that a partition's group has chosen in its rows."""
        if self.groups is None:
            return False
        groups, env = self.groups, self._services.env
        program = Program(Language.NOTHING, prefix, (), b"", writes=False)
        deadline_ns = self._deadline_ns(program)

        def ended(answer: bytes | AnelError) -> None:
            if isinstance(answer, AnelError):
                done(answer)
            elif groups.are_replicas(prefix, answer):
                done(None)
            elif env.now_ns() < deadline_ns:  # The partition is on its way to them.
                env.set_timer(MOVING_MS, again)
            else:
                done(ReadTimeout(level, 1, 0))

        def again() -> None:
            if not groups.run(table, ProgramRequest(program, level, level, ended, deadline_ns)):
                done(UnknownTable("the table is gone"))

        return groups.run(table, ProgramRequest(program, level, level, ended, deadline_ns))

    def _finish_places(
        self,
        table: Table,
        places: Sequence[bytes],
        level: ConsistencyLevel,
        done: Callable[[AnelError | None], None],
    ) -> None:
        """Finish what the groups of some places began; `done` is called once, with the first failure."""
        left = len(places)

        def ended(failure: AnelError | None) -> None:
            nonlocal left
            left = 0 if failure is not None and left > 0 else left - 1
            if left == 0:
                done(failure)

        for place in places:
            self._finished_by_groups(table, place, level, ended)

    def before_page(
        self,
        table: Table,
        extent: tuple[bytes, bytes],
        level: ConsistencyLevel,
        done: RangeFinished,
    ) -> bool:
        """Finish pending proposals in a range of one set of replicas, before a page is read.

        Returns:
            False, and `done` is not called: the table's rows, or reads at the level, are
            promised nothing that would need it.
        """
        rounds = _ROUNDS.get(level)
        keyspace = self._context.keyspace_of(table.id)
        if not table.is_serial or rounds is None or keyspace is None or keyspace.first_copy:
            return False
        place = extent[0][:24].ljust(24, b"\0")
        scope = self.scope(place, rounds)
        if scope is None:
            return False
        replicas = scope.acceptors

        def ended(failure: AnelError | None) -> None:
            if failure is None or isinstance(failure, RequestFailed | RequestRefused):
                done(replicas if failure is None else failure)

        if self.groups is not None and (places := self.groups.places_in(table, extent)):
            self._finish_places(table, places, rounds, ended)
            return True

        def finish_pending(prefix: bytes, finished: Callable[[AnelError | None], None]) -> None:
            self.finish_pending(table, prefix, rounds, finished, for_client=False)

        RangeFinish(
            self._services,
            scope,
            rounds,
            extent=extent,
            here=self._pending,
            finish_pending=finish_pending,
            done=done,
        ).start()
        return True

    def on_pending(self, peer: NodeId, message: bytes) -> None:
        """Serve PAXOS_PENDING."""
        answer = self._pending(body_of(message, AskPending))
        kind = MessageType.PAXOS_PENDING | REPLY
        self._services.env.send(peer, pack_control(kind, request_of(message), answer))

    def _pending(self, asked: AskPending) -> PendingAnswer:
        acceptor = self.acceptor
        status = acceptor.refusal(asked.epoch, asked.start)
        if status is not Status.OK:
            return PendingAnswer(status, [], more=False)
        if not acceptor.pending.is_whole:
            return PendingAnswer(Status.OVERLOADED, [], more=False)
        found = []
        for prefix in acceptor.pending.within(asked.start, asked.end):
            state = acceptor.state(prefix)  # A truncation may have made it void.
            if state.accepted > state.committed:
                found.append(prefix)
            else:
                acceptor.pending.note(prefix, is_finished=True)
        return answer_of(found, PAXOS_PENDING_AT_ONCE)

    def forget(self, prefix: bytes) -> None:
        """Forget what the proposer of a partition knows, if it is idle."""
        proposer = self._proposers.get(prefix)
        if proposer is not None and proposer.is_idle:
            del self._proposers[prefix]

    def scope(self, prefix: bytes, level: ConsistencyLevel) -> Scope | None:
        """Return who takes part in a partition's rounds; None when its table is gone.

        Of a serial table all replicas: datacenters that decide alone would count alone.
        """
        system = self.acceptor.systems.get(prefix[:16])
        if system is not None:
            return system.scope(prefix)
        services = self._services
        table = services.schema.table_by_id(prefix[:16])
        keyspace = None if table is None else services.schema.keyspace(table.keyspace)
        if table is None or keyspace is None:
            return None
        if table.is_serial:
            level = ConsistencyLevel.SERIAL
        ring = services.ring
        token = token_of_key(prefix)
        acceptors = ring.replicas(token, keyspace.replication)
        if not acceptors:  # The ring changed in the middle: the next try finds them.
            ring.locate(token, keyspace.replication, lambda: None)
        quorum = services.quorums.at(token, keyspace.replication, level)
        others: tuple[NodeId, ...] = ()
        if level is _LOCAL:
            datacenter_of = ring.token_map.datacenter_of
            local = datacenter_of[services.self_id]
            others = tuple(node for node in acceptors if datacenter_of[node] != local)
            acceptors = tuple(node for node in acceptors if datacenter_of[node] == local)
        sides: tuple[tuple[tuple[NodeId, ...], int], ...] = ()
        if isinstance(quorum, Joint):
            sides = tuple(
                (tuple(node for node in acceptors if node in side.nodes), side.quorum.required)
                for side in quorum.sides
            )
        return Scope(ring.epoch, acceptors, quorum.required, table.truncated_at, others, sides)

    # ------------------------------------------------------------------ to the proposer

    def pass_on(self, asked: ProgramRequest) -> None:
        """Give a program to the proposer of its partition, wherever it is."""
        self._context.when_located(asked.program.prefix, partial(self._pass_on, asked))

    def _pass_on(self, asked: ProgramRequest) -> None:
        if self._run_by_groups(asked):
            return
        services = self._services
        self_id = services.self_id
        scope = self.scope(asked.program.prefix, asked.level)
        if scope is None:
            asked.done(UnknownTable("the table is gone"))
            return
        able = services.able(scope.acceptors, while_refilled=scope.while_refilled)
        if not scope.is_met_by(able):
            services.counters.unavailable += 1
            recovering = services.recovering_of(scope.acceptors)
            asked.done(
                Unavailable(asked.level, scope.required, len(able), recovering=recovering)
            )
            return
        is_single_copy = len(scope.acceptors) == 1  # Who has the only copy is asked, or nobody.
        for node in able:
            if node == self_id:
                self.propose(asked)
                return
            if (is_single_copy or not self.passes_over(node)) and Forward(
                self, services, asked
            ).sent_to(node, scope.epoch):
                self.counters.forwarded += 1
                return
        if is_single_copy or services.replica.is_recovering:
            asked.done(Unavailable(asked.level, scope.required, 0))
        else:
            self.propose(asked)

    def propose(self, asked: ProgramRequest) -> None:
        """Give a program to this node's own proposer of its partition, if it needs one."""
        if self.single_copy.run(asked, self.propose) or self._run_by_groups(asked):
            return
        prefix = asked.program.prefix
        proposers = self._proposers
        proposer = proposers.get(prefix)
        if proposer is None:
            if len(proposers) >= PAXOS_PROPOSERS_MAX and not self._forget_idle():
                asked.done(Overloaded("too many partitions are being written to"))
                return
            is_plain = self._context.is_plain(prefix[:16])
            make = self.plain_proposer if is_plain else self.proposer
            proposer = proposers[prefix] = make(self._context, prefix)
        proposers.move_to_end(prefix)
        proposer.add(asked)

    def _forget_idle(self) -> bool:
        """Forget the proposer that was idle longest; False when all are at work."""
        idle = next((key for key, each in self._proposers.items() if each.is_idle), None)
        if idle is not None:
            del self._proposers[idle]
        return idle is not None

    def passes_over(self, node: NodeId) -> bool:
        """Return whether a proposer gets no programs for now."""
        return self._silent_until_ns.get(node, 0) > self._services.env.now_ns()

    def note_silent(self, node: NodeId) -> None:
        """Pass a proposer over for a while."""
        self._silent_until_ns[node] = self._services.env.now_ns() + PASSED_OVER_MS * _NS

    def note_heard(self, node: NodeId) -> None:
        """A proposer answered: it gets programs again."""
        self._silent_until_ns.pop(node, None)
        self._heard_ns[node] = self._services.env.now_ns()

    def was_heard(self, node: NodeId, within_ms: int) -> bool:
        """Return whether a proposer answered anything of late."""
        heard_ns = self._heard_ns.get(node)
        now_ns = self._services.env.now_ns()
        return heard_ns is not None and now_ns - heard_ns < within_ms * _NS

    def leave(self) -> None:
        """Take no more programs of other nodes, which find another proposer: this one ends."""
        self._is_leaving = True

    @property
    def is_idle(self) -> bool:
        """No program is under way here, whoever asked."""
        return all(each.is_idle for each in self._proposers.values())

    def on_run(self, peer: NodeId, message: bytes) -> None:
        """Serve PAXOS_RUN: propose what another node was asked."""
        run = unpack_run(message)
        services = self._services
        send = services.env.send
        if not self._repeats.is_first(peer, run.request):
            return  # The other copy of the message is answered.
        is_system = run.table in self.acceptor.systems
        if run.epoch != services.ring.epoch and not is_system:
            services.ring.pull(peer)
            send(peer, pack_ran(run.request, Status.WRONG_EPOCH, b""))
            return
        if self._is_leaving or (services.replica.is_recovering and not is_system):
            send(peer, pack_ran(run.request, Status.RECOVERING, b""))
            return
        if services.schema.table_by_id(run.table) is None and not is_system:
            send(peer, pack_ran(run.request, Status.UNKNOWN_TABLE, b""))  # Not known here yet.
            return

        def done(answer: bytes | AnelError) -> None:
            if isinstance(answer, bytes):
                send(peer, pack_ran(run.request, Status.OK, answer))
            else:
                send(peer, pack_ran(run.request, Status.FAILED, pack_failure(answer)))

        language = next((each for each in self._evaluators if each == run.language), None)
        if language is None:
            done(NotSupported(f"this node does not know the language {_named(run.language)}"))
            return
        program = Program(language, run.prefix, tuple(run.suffixes), run.payload, run.writes)
        # Earlier than where it was asked: "nothing was done" must arrive there in time.
        deadline_ns = services.env.now_ns() + services.write_timeout_ms * 3 // 4 * _NS
        level, commit_level = ConsistencyLevel(run.level), ConsistencyLevel(run.commit_level)
        self.propose(ProgramRequest(program, level, commit_level, done, deadline_ns))

    # ------------------------------------------------------------------ how

    def _refusal(
        self, table: Table, program: Program, level: ConsistencyLevel
    ) -> AnelError | None:
        services = self._services
        language, _, suffixes, payload, _, _ = program
        if services.in_flight >= services.in_flight_max:
            services.counters.overloaded += 1
            return Overloaded(f"{services.in_flight_max} requests are in flight on this node")
        if (
            services.schema.table_by_id(table.id) is None
            and table.id not in self.acceptor.systems
        ):
            return UnknownTable(f"table {table.keyspace}.{table.name} is gone")
        if language not in self._evaluators:
            return NotSupported(f"this node does not know the language {_named(language)}")
        if level is not ConsistencyLevel.SERIAL and level is not _LOCAL:
            return InvalidRequest("conditional requests are at SERIAL or LOCAL_SERIAL")
        if len(suffixes) > PROGRAM_ROWS_MAX:
            return InvalidRequest(
                f"a conditional request reads {PROGRAM_ROWS_MAX} rows at most"
            )
        if len(payload) > PROGRAM_CHANGE_BYTES_MAX:
            return InvalidRequest(
                f"a conditional request has {PROGRAM_CHANGE_BYTES_MAX} bytes at most"
            )
        return None

    def _unavailable(
        self, table: Table, prefix: bytes, level: ConsistencyLevel
    ) -> Unavailable | None:
        """Refuse what could be chosen and not be brought to its commit level."""
        services = self._services
        keyspace = services.schema.keyspace(table.keyspace)
        if keyspace is None or level is ConsistencyLevel.ANY:
            return None
        token = token_of_key(prefix)
        replicas = services.ring.replicas(token, keyspace.replication)
        able = [node for node in replicas if services.counts(node)]
        quorum = services.quorums.at(token, keyspace.replication, level)
        datacenter_of = services.ring.token_map.datacenter_of.get
        if quorum.tally(able, datacenter_of) >= quorum.required:
            return None
        services.counters.unavailable += 1
        return services.unavailable(quorum, level, replicas, able)


def _named(language: int) -> str:
    return next((each.name for each in Language if each == language), str(language))
