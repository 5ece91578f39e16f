"""Programs on their way to the leaders of their groups, from the node that a client asked.

::

    refused (no leader there)      another replica is asked, or who is said to lead; in the end
                                   any node, for ranges may be elsewhere while the ring changes
    not answered in time           the same id is sent again: it may have been run. From now on
                                   only a logged answer to a write is believed
    time is up                     unknown where it may have been run, else nothing was done

Source: Ongaro (2014), section 6.3; CORRECTNESS 18.
"""

from functools import partial

from anel.coordinator.admission import Admission, Place
from anel.coordinator.services import Services
from anel.data.mutation import TABLE_SIZE, token_of_key
from anel.data.schema.keyspace import Keyspace
from anel.env import Callback, NodeId
from anel.errors import AnelError, OutcomeUnknown, Overloaded, ReadTimeout, Unavailable
from anel.limits import GROUP_RUNNING_MAX
from anel.programs.errors import unpack_failure
from anel.programs.port import ProgramRequest as Question
from anel.raft.election import SILENT_MS
from anel.raft.member import GroupContext
from anel.raft.messages import ANSWER, Asked, ProgramId, Reply, pack_ask
from anel.raft.single_member import Alone
from anel.ring.ring import Ring

_NS = 1_000_000
_SILENCE_STEPS_MAX = 3  # Each further silence may last twice as long: leaders can be busy.


class _Ask:
    """One program on its way.

    Attributes:
        node: Who has it now; None while it waits here.
        attempt: How often it was sent.
        is_again: An earlier attempt may have been run.
        nodes: The replicas, in order, once they matter.
        majority: How many of them are one.
        is_astray: All replicas have refused.
        is_told: The last refusal named who leads.
        refused: Who has refused since somebody was last said to lead.
        silent: Who did not answer; others are preferred, though they may say that it leads,
        silent_until_ns: until then.
        silences: How often nobody answered.
    """

    node: NodeId | None = None
    attempt = 0
    is_again = False
    nodes: tuple[NodeId, ...] = ()
    majority = 0
    is_astray = False
    is_told = False
    refused: tuple[NodeId, ...] = ()
    silent: NodeId | None = None
    silent_until_ns = 0
    silences = 0

    def __init__(
        self, question: Question, id_: ProgramId, place: Place, deadline_ns: int
    ) -> None:
        self.question = question
        self.id = id_
        self.place = place
        self.sent_ns = 0
        self.deadline_ns = deadline_ns


class Asking:
    """The programs that clients asked of this node.

    Args:
        context: The groups'.
        services: The coordinator's.
        ring: The node's.

    Attributes:
        alone: Programs that need no log.
    """

    def __init__(self, context: GroupContext, services: Services, ring: Ring) -> None:
        self._context = context
        self._services = services
        self._ring = ring
        self._owner_of = context.owner_of
        self._life = 0  # Drawn with the first program.
        self._asks: dict[int, _Ask] = {}
        self._leaders: dict[tuple[NodeId, ...], NodeId] = {}  # By the replicas.
        self._admission = Admission(context.env, GROUP_RUNNING_MAX)
        self.alone = Alone(context, services, self._enter)

    def ring_changed(self) -> None:
        """Forget who led."""
        self._leaders.clear()

    def run(self, question: Question) -> None:
        """Have a program run by its group's leader."""
        self._context.counters.programs += 1
        if not self.alone.run(question):
            self._enter(question)

    def _enter(self, question: Question) -> None:
        self._life = self._life or self._context.env.random.getrandbits(64)
        self._services.in_flight += 1
        self._admission.enter(partial(self._begin, question))

    def _begin(self, question: Question, place: Place | None) -> None:
        services, context = self._services, self._context
        if place is None:
            services.in_flight -= 1
            services.counters.overloaded += 1
            question.done(Overloaded("too many conditional requests are queued on this node"))
            return
        stamp = context.clock.now()
        writes = question.program.writes
        timeout_ms = services.write_timeout_ms if writes else services.read_timeout_ms
        deadline_ns = place.since_ns + timeout_ms * _NS
        self._asks[stamp] = ask = _Ask(question, (stamp, self._life), place, deadline_ns)
        if self._owner_of(question.program.prefix) is None:
            self._locate(ask, partial(self._send_if_waiting, ask, 0))
        else:
            self._send(ask)

    # ------------------------------------------------------------------ there

    def _locate(self, ask: _Ask, then: Callback) -> None:
        """Call back once the replicas are known: at once, unless requests are routed by Chord."""
        keyspace = self._keyspace_of(ask)
        if keyspace is None:
            then()
        else:
            token = token_of_key(ask.question.program.prefix)
            self._services.ring.locate(token, keyspace.replication, then)

    def _send_if_waiting(self, ask: _Ask, attempt: int) -> None:
        if ask.attempt == attempt and ask.id[0] in self._asks:
            self._send(ask)

    def _send(self, ask: _Ask) -> None:
        context = self._context
        program = ask.question.program
        ask.attempt += 1
        ask.sent_ns = context.env.now_ns()
        level = ask.question.commit_level
        asked = Asked(ask.id, ask.attempt & 0xFF, ask.is_again, program, level)
        member = self._owner_of(program.prefix)
        if member is not None and member.lead is not None:
            ask.node = context.self_id
            member.lead.add(context.self_id, asked)
            return
        silent = ask.silent if ask.sent_ns < ask.silent_until_ns else None
        if member is not None and not ask.is_told:  # It hears of the next leader itself.
            node = None if member.leader in (silent, *ask.refused) else member.leader
        else:
            self._find_replicas(ask)
            node = self._leaders.get(ask.nodes)
            if node is None or node in ask.refused or node == silent:
                asked_not = (silent, context.self_id, *ask.refused)
                others = self._ring.members if ask.is_astray else ask.nodes
                node = next((other for other in others if other not in asked_not), None)
        ask.is_told = False
        if node is not None and context.env.send(node, pack_ask(asked)):
            context.counters.forwarded += 1
            ask.node = node
        else:
            ask.node = None
            self._refused(ask, node)

    def _keyspace_of(self, ask: _Ask) -> Keyspace | None:
        schema = self._services.schema
        table = schema.table_by_id(ask.question.program.prefix[:TABLE_SIZE])
        return None if table is None else schema.keyspace(table.keyspace)

    def _find_replicas(self, ask: _Ask) -> None:
        keyspace = self._keyspace_of(ask)
        if keyspace is not None:
            token = token_of_key(ask.question.program.prefix)
            ask.nodes = self._services.ring.replicas(token, keyspace.replication)
            ask.majority = min(keyspace.replication.total, len(ask.nodes)) // 2 + 1

    def _refused(self, ask: _Ask, node: NodeId | None) -> None:
        """Ask another member a little later, or all of them once more."""
        services = self._services
        self._find_replicas(ask)
        if node is None:
            ask.refused = ()
            ask.is_astray = not ask.is_astray
            able = services.able(ask.nodes)
            if ask.nodes and len(able) < ask.majority and not ask.is_again:
                services.counters.unavailable += 1
                level = ask.question.level
                recovering = services.recovering_of(ask.nodes)
                missing = Unavailable(level, ask.majority, len(able), recovering=recovering)
                self._end(ask, missing)
                return
        else:
            ask.refused += (node,)
            if self._leaders.get(ask.nodes) == node:
                del self._leaders[ask.nodes]
        again = partial(self._send_if_waiting, ask, ask.attempt)
        self._locate(ask, partial(services.retry.add, again))  # The ring may have changed.

    # ------------------------------------------------------------------ and back

    def on_answer(self, peer: NodeId, message: bytes) -> None:
        """Hear from a leader, or from who leads no longer."""
        _, stamp, attempt, reply = ANSWER.unpack_from(message)
        self.take(peer, stamp, attempt, reply, message[ANSWER.size :])

    def take(self, peer: NodeId, stamp: int, attempt: int, reply: int, rest: bytes) -> None:
        """Take what came of a program."""
        ask = self._asks.get(stamp)
        if ask is None:
            return
        if peer == ask.silent:  # It was only far away, or slow.
            ask.silent = None
            ask.refused = tuple(node for node in ask.refused if node != peer)
        writes = ask.question.program.writes
        if reply == Reply.LOGGED or (reply == Reply.DONE and not (writes and ask.is_again)):
            if ask.nodes:
                self._leaders[ask.nodes] = peer
            self._end(ask, rest)
        elif attempt != ask.attempt & 0xFF or ask.node != peer:
            return  # Of an earlier attempt: the present one is under way.
        elif reply == Reply.ELSEWHERE:
            ask.node = None
            leader = NodeId(rest) if len(rest) == 16 else peer
            is_silent = leader == ask.silent and ask.sent_ns < ask.silent_until_ns
            if leader == peer or is_silent:
                self._refused(ask, peer)
                return
            self._find_replicas(ask)
            self._leaders[ask.nodes] = leader
            ask.is_told = True
            if leader in ask.refused:
                ask.refused = tuple(node for node in ask.refused if node != leader)
                self._refused(ask, peer)
            else:
                ask.refused += (peer,)
                self._send(ask)
        elif reply == Reply.TOO_OLD and not ask.is_again:
            del self._asks[stamp]
            ask.id = (self._context.clock.now(), self._life)
            self._asks[ask.id[0]] = ask
            self._send(ask)
        elif reply == Reply.TOO_OLD:
            self._end(ask, self._unknown(ask))
        elif reply == Reply.FAILED and not (writes and ask.is_again):
            self._end(ask, unpack_failure(rest))
        else:  # It may be done yet, or was before it failed now.
            self._lost(ask)

    def _lost(self, ask: _Ask) -> None:
        """Send a program again that may have been run."""
        ask.is_again = True
        node, ask.node = ask.node, None
        self._refused(ask, node)

    def link_down(self, peer: NodeId) -> None:
        """What a peer was asked will not be answered."""
        for ask in [ask for ask in self._asks.values() if ask.node == peer]:
            self._lost(ask)

    def beat(self, now_ns: int) -> None:
        """Look for programs that are late."""
        self.alone.beat(now_ns)
        for ask in list(self._asks.values()):
            if now_ns < ask.deadline_ns:
                if ask.node is None:
                    continue
                if now_ns - ask.sent_ns > _patience_ns(ask):
                    ask.silences += 1
                    ask.silent = ask.node
                    ask.silent_until_ns = now_ns + 2 * _patience_ns(ask)
                    self._lost(ask)
                elif self._is_deposed(ask):
                    self._lost(ask)
            elif not ask.question.program.writes:
                self._find_replicas(ask)
                self._end(ask, ReadTimeout(ask.question.level, ask.majority, 0))
            elif ask.is_again or ask.node is not None:
                self._end(ask, self._unknown(ask))
            else:
                self._end(
                    ask, Overloaded("the key's Raft group has no leader: nothing was done")
                )

    def _is_deposed(self, ask: _Ask) -> bool:
        """Return whether another node leads by now than the one that has a program."""
        member = self._owner_of(ask.question.program.prefix)
        return member is not None and member.leader not in (None, ask.node)

    def _unknown(self, ask: _Ask) -> AnelError:
        self._context.counters.unknown += 1
        self._find_replicas(ask)
        return OutcomeUnknown(ask.question.level, ask.majority, 0)

    def _end(self, ask: _Ask, answer: bytes | AnelError) -> None:
        del self._asks[ask.id[0]]
        self._services.in_flight -= 1
        ask.place.leave()
        ask.question.done(answer)


def _patience_ns(ask: _Ask) -> int:
    steps = min(ask.silences, _SILENCE_STEPS_MAX)
    return (SILENT_MS << steps) * _NS
