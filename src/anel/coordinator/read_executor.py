"""Gather R answers of one kind from replicas, replacing those that fail or are late.

::

    start          enough alive: ask R of them, this node first; else Unavailable
    an answer      the R-th: `_resolve`
    a failure      (link down, recovering, damaged, overloaded) ask the next candidate;
                   none left: Unavailable or ReadFailed at once
    late           (SPECULATE_MS) ask one more, once
    wrong epoch    start again under the new ring view, counting no earlier answer
    TRUNCATE       perhaps between answers that differ: start again likewise
    the deadline   ReadTimeout

Of a range on the move all replicas are asked, and R of the old ones and R of the new ones must
answer (CORRECTNESS 21).

Under a local level only replicas of this node's datacenter are asked; under EACH_QUORUM a
quorum of each datacenter's, and one that fails is replaced by another of its datacenter.

`ReadOperation` gathers one row, `PageOperation` a page of them; both then may have to bring R
replicas to hold what they merged (`ReadRepair`). In first-copy mode R is one and the order is
the ring's. Source: Dynamo, section 4.5; Cassandra's speculative retry; CORRECTNESS 10.
"""

from abc import ABC, abstractmethod
from collections.abc import Sequence

from anel.coordinator.read_repair import ReadRepair
from anel.coordinator.services import Services, refusal_text
from anel.data.consistency import ConsistencyLevel, Joint, Quorum
from anel.data.schema.schema import Keyspace, Table
from anel.env import NodeId
from anel.errors import ReadFailed, ReadTimeout, RequestFailed, Unavailable
from anel.internode.messages import REPLY, MessageType, Status, request_of

_MUTATE_REPLY = MessageType.MUTATE | REPLY


class ReadExecutor(ABC):
    """One read that gathers answers from R replicas."""

    __slots__ = (
        "_among",
        "_candidates",
        "_deadline",
        "_each",
        "_ended",
        "_epoch",
        "_issued",
        "_joint",
        "_keyspace",
        "_level",
        "_refusals",
        "_repair",
        "_required",
        "_round",
        "_services",
        "_spares",
        "_table",
        "_truncated_at",
        "_waiting",
    )

    def __init__(
        self, services: Services, keyspace: Keyspace, table: Table, level: ConsistencyLevel
    ) -> None:
        self._services = services
        self._keyspace = keyspace
        self._table = table
        self._level = ConsistencyLevel.ONE if keyspace.first_copy else level
        self._required = 0
        self._each: dict[str, int] | None = None
        self._joint: Joint | None = None
        self._epoch = 0
        self._issued = 0
        self._among: tuple[NodeId, ...] | None = None  # Whom alone to ask.
        self._candidates: list[NodeId] = []
        self._spares: list[NodeId] = []  # Of EACH_QUORUM: for one of the same datacenter.
        self._waiting: list[NodeId] = []
        self._refusals: list[tuple[NodeId, Status]] = []
        self._repair: ReadRepair | None = None
        self._truncated_at = 0
        self._deadline = 0
        self._round = 0
        self._ended = False

    def start(self) -> None:
        """Ask R replicas of the present ring, or answer Unavailable."""
        self._services.when_located(self._keyspace, self._token(), self._located)

    def _located(self, keyspace: Keyspace) -> None:
        if not self._ended:  # Its time may have run out.
            self._keyspace = keyspace
            self._epoch = self._services.ring.epoch
            self._begin()

    def _begin(self) -> None:
        services = self._services
        # A repair is issued when its round began: a truncation in between drops it (rule 12),
        # one before it does not.
        self._issued = services.clock.last_us + 1
        table = services.schema.table_by_id(self._table.id)
        self._truncated_at = 0 if table is None else table.truncated_at
        token = self._token()
        self._set_quorum(token)
        replicas = services.ring.replicas(token, self._keyspace.replication)
        able = [node for node in replicas if services.counts(node)]
        if self._among is not None:
            able = [node for node in able if node in self._among]
        self_id = services.self_id
        if not self._keyspace.first_copy and self_id in able and able[0] != self_id:
            able.remove(self_id)
            able.insert(0, self_id)
        chosen = able if self._each is None else self._chosen(able, self._each)
        if len(chosen) < self._required or (self._joint and not self._satisfies(able)):
            quorum = self._joint or Quorum(self._required, self._each)
            self._end(services.unavailable(quorum, self._level, replicas, able))
            return
        self._candidates = chosen
        if not self._round:
            self._round = self._deadline = services.requests.start(
                self, services.read_timeout_ms
            )
        self._ask_first()

    def _set_quorum(self, token: int) -> None:
        """Take up what the level asks for in the present ring."""
        services = self._services
        replication = self._keyspace.replication
        quorum: Quorum | Joint
        if services.ring.token_map.is_moving and not self._keyspace.first_copy:
            quorum = services.quorums.at(token, replication, self._level)
        else:
            quorum = services.quorums.of(replication, self._level)
        self._required = quorum.required
        self._each = quorum.each
        self._joint = quorum if isinstance(quorum, Joint) else None

    def _satisfies(self, nodes: Sequence[NodeId]) -> bool:
        """Return whether answers of these replicas are enough of a range on the move."""
        assert self._joint is not None
        datacenter_of = self._services.ring.token_map.datacenter_of.get
        return self._joint.tally(nodes, datacenter_of) >= self._required

    def _is_enough(self) -> bool:
        """Return whether an answer taken just now was the last one needed."""
        if self._joint is None:
            return self._answers() == self._required
        return self._satisfies(self._answered())

    def _has_hope(self) -> bool:
        """Return whether those asked can still be enough."""
        if self._joint is None:
            return self._answers() + len(self._waiting) >= self._required
        return self._satisfies([*self._answered(), *self._waiting])

    def _chosen(self, able: list[NodeId], each: dict[str, int]) -> list[NodeId]:
        """Choose whom to ask where answers count by datacenter; others of it may stand in."""
        datacenter_of = self._services.ring.token_map.datacenter_of
        if len(each) == 1:
            return [node for node in able if datacenter_of[node] in each]
        owed = dict(each)
        chosen = []
        self._spares = []
        for node in able:
            datacenter = datacenter_of[node]
            if owed.get(datacenter):
                owed[datacenter] -= 1
                chosen.append(node)
            elif datacenter in owed:
                self._spares.append(node)
        return chosen

    # ------------------------------------------------------------------ what a subclass adds

    @abstractmethod
    def _token(self) -> int:
        """Return the token whose replicas to ask."""

    @abstractmethod
    def _message(self, request: int) -> bytes:
        """Build the message that asks a replica."""

    @abstractmethod
    def _ask_here(self, this_round: int) -> None:
        """Ask this node's own replica."""

    @abstractmethod
    def _take_reply(self, peer: NodeId, message: bytes) -> None:
        """Take a replica's answer to `_message`, of the present round."""

    @abstractmethod
    def _answers(self) -> int:
        """Count the answers taken in this round."""

    @abstractmethod
    def _answered(self) -> list[NodeId]:
        """List who gave them."""

    @abstractmethod
    def _forget_answers(self) -> None:
        """Drop the answers taken: a new round begins."""

    @abstractmethod
    def _end_with(self, failure: RequestFailed) -> None:
        """Tell the client that the read failed."""

    # ------------------------------------------------------------------ asking

    def _ask_first(self) -> None:
        for _ in range(len(self._candidates) if self._joint else self._required):
            if not self._ask_next():
                self._check_hope()
                return
        if self._candidates and not self._ended and not self._keyspace.first_copy:
            self._services.late.add(self._speculate)

    def _ask_next(self) -> bool:
        """Ask the next candidate that can be reached; tell whether there was one."""
        services = self._services
        while self._candidates and not self._ended:
            node = self._candidates.pop(0)
            if node == services.self_id:
                self._waiting.append(node)
                self._ask_here(self._round)
                return True
            if services.env.send(node, self._message(self._round)):
                self._waiting.append(node)
                return True
            if self._spares:
                self._stand_in_for(node)
        return self._ended

    def _stand_in_for(self, lost: NodeId) -> None:
        """Make another replica of a lost one's datacenter the next candidate."""
        datacenter_of = self._services.ring.token_map.datacenter_of
        for node in self._spares:
            if datacenter_of[node] == datacenter_of[lost]:
                self._spares.remove(node)
                self._candidates.insert(0, node)
                return

    def _speculate(self) -> None:
        if self._ended:
            return
        if self._repair is not None:
            self._repair.widen()
        elif self._candidates and self._answers() < self._required:
            self._services.counters.speculations += 1
            self._ask_next()

    def _is_torn(self) -> bool:
        """Begin anew if the table was emptied since the read began; tell whether so.

        Answers that differ are then of before and after: merged they would be a state that
        never was. While a fence stands here other nodes may have emptied it already; before
        it stands, none has.
        """
        services = self._services
        table = services.schema.table_by_id(self._table.id)
        if table is None or (
            table.truncated_at == self._truncated_at
            and not services.replica.fences.is_fenced(table.id)
        ):
            return False
        self._restart(services.self_id)
        return True

    def _restart(self, peer: NodeId) -> None:
        services = self._services
        if peer != services.self_id:
            services.ring.pull(peer)
        if self._round != self._deadline:
            services.requests.finish(self._round)
        self._round = services.requests.again(self)
        self._candidates = []
        self._spares = []  # One that is asked again would count twice.
        self._waiting = []
        self._refusals = []
        self._forget_answers()
        this_round = self._round

        def ask_again() -> None:
            if this_round == self._round and not self._ended:
                self._keyspace = services.present(self._keyspace)
                self.start()

        services.retry.add(ask_again)

    # ------------------------------------------------------------------ answers

    def on_reply(self, peer: NodeId, message: bytes) -> None:
        """Take a reply: an answer of this round, or an ack of the repair."""
        if message[0] == _MUTATE_REPLY:
            if self._repair is not None:
                self._repair.on_reply(message)
        elif self._repair is None and request_of(message) == self._round:
            self._take_reply(peer, message)

    def _refused(self, peer: NodeId, status: Status) -> None:
        """Take an answer that is no answer: another replica must take its place."""
        if status is Status.WRONG_EPOCH:
            self._restart(peer)
            return
        self._refusals.append((peer, status))
        self._replace(peer)

    def on_link_down(self, peer: NodeId) -> None:
        """Replace a replica whose answer will not come."""
        if self._repair is not None:
            self._repair.on_link_down(peer)
        elif peer in self._waiting:
            self._waiting.remove(peer)
            self._replace(peer)

    def _replace(self, lost: NodeId) -> None:
        if self._spares:
            self._stand_in_for(lost)
        if not self._has_hope() and not self._ask_next():
            self._check_hope()

    def _check_hope(self) -> None:
        if self._ended or self._has_hope():
            return
        refusals = [each for each in self._refusals if each[1] is not Status.RECOVERING]
        if refusals:
            failure = ReadFailed(
                refusal_text([status for _, status in refusals]),
                self._level,
                self._required,
                self._answers(),
                failures=self._services.failures_of(refusals),
                data_present=self._answers() > 0,
            )
            self._end(failure)
        else:
            recovering = len(self._refusals)
            able = self._answers() + len(self._waiting)
            self._end(Unavailable(self._level, self._required, able, recovering=recovering))

    def on_deadline(self) -> None:
        """Answer ReadTimeout."""
        if not self._ended:
            repair = self._repair
            received = self._answers() if repair is None else self._required - repair.missing
            failure = ReadTimeout(
                self._level, self._required, received, data_present=self._answers() > 0
            )
            self._end(failure)

    # ------------------------------------------------------------------ the end

    def _start_repair(
        self, holders: int, lacking: Sequence[tuple[NodeId, list[bytes]]], whole: list[bytes]
    ) -> None:
        """Bring R replicas to hold what was merged, then answer (rule 10)."""
        self._services.counters.differing_reads += 1
        missing, spares = self._required - holders, self._candidates
        if self._joint is not None:
            # All that answered hold it then: R of either side are among them.
            missing, spares = len(lacking), []
        self._repair = ReadRepair(self._services, self, self._epoch, missing, spares, whole)
        self._repair.start(lacking)

    @abstractmethod
    def _end_repaired(self) -> None:
        """Answer what was merged: R replicas hold it now."""

    def on_repaired(self) -> None:
        """R replicas hold what was merged."""
        self._close()
        self._end_repaired()

    def on_repair_failed(self, refusals: list[tuple[NodeId, Status]]) -> None:
        """Too few replicas are left to hold what was merged."""
        if self._joint is not None or (self._spares and not refusals):
            assert self._repair is not None
            self._repair.close()
            self._repair = None
            self._restart(self._services.self_id)  # Others may be enough.
            return
        self._refusals = refusals
        self._waiting = []
        self._forget_answers()
        self._check_hope()

    def on_repair_at_wrong_epoch(self, peer: NodeId) -> None:
        """Start again under the ring view to come: the answers gathered count no more."""
        assert self._repair is not None
        self._repair.close()
        self._repair = None
        self._restart(peer)

    def _end(self, failure: RequestFailed) -> None:
        self._close()
        self._end_with(failure)

    def _close(self) -> None:
        """Forget every id; the client's answer follows."""
        self._ended = True
        services = self._services
        services.in_flight -= 1
        requests = services.requests
        if self._round:
            requests.finish(self._deadline)
            if self._round != self._deadline:
                requests.finish(self._round)
        if self._repair is not None:
            self._repair.close()
