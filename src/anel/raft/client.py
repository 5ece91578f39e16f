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
from anel.errors import AnelError, Locked, OutcomeUnknown, Overloaded, ReadTimeout, Unavailable
from anel.limits import GROUP_RUNNING_MAX
from anel.programs.errors import unpack_failure
from anel.programs.port import ProgramRequest as ProgramRequest
from anel.raft.election import ELECTION_TIMEOUT_MS
from anel.raft.member import GroupHost
from anel.raft.messages import RESPONSE, ClientRequest, ProgramId, Reply, pack_request
from anel.raft.single_member import SingleMemberPath
from anel.ring.ring import Ring

_NS = 1_000_000
_DOUBLINGS_MAX = 3  # Each further silence may last twice as long: leaders can be busy.


class _Pending:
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
    is_retry = False
    nodes: tuple[NodeId, ...] = ()
    majority = 0
    tries_any_node = False
    has_leader_hint = False
    refused: tuple[NodeId, ...] = ()
    suspect: NodeId | None = None
    suspect_until_ns = 0
    timeouts = 0

    def __init__(
        self, request: ProgramRequest, id_: ProgramId, place: Place, deadline_ns: int
    ) -> None:
        self.request = request
        self.id = id_
        self.place = place
        self.sent_ns = 0
        self.deadline_ns = deadline_ns


class RaftClient:
    """The programs that clients asked of this node.

    Args:
        context: The groups'.
        services: The coordinator's.
        ring: The node's.

    Attributes:
        alone: Programs that need no log.
    """

    def __init__(self, host: GroupHost, services: Services, ring: Ring) -> None:
        self._host = host
        self._services = services
        self._ring = ring
        self._owner_of = host.owner_of
        self._client_id = 0  # Drawn with the first program.
        self._pending: dict[int, _Pending] = {}
        self._leaders: dict[tuple[NodeId, ...], NodeId] = {}  # By the replicas.
        self._admission = Admission(host.env, GROUP_RUNNING_MAX)
        self.single_member = SingleMemberPath(host, services, self._admit)

    def ring_changed(self) -> None:
        """Forget who led."""
        self._leaders.clear()

    def run(self, request: ProgramRequest) -> None:
        """Have a program run by its group's leader."""
        self._host.counters.programs += 1
        if not self.single_member.run(request):
            self._admit(request)

    def _admit(self, request: ProgramRequest) -> None:
        self._client_id = self._client_id or self._host.env.random.getrandbits(64)
        self._services.in_flight += 1
        self._admission.enter(partial(self._begin, request))

    def _begin(self, request: ProgramRequest, place: Place | None) -> None:
        services, host = self._services, self._host
        if place is None:
            services.in_flight -= 1
            services.counters.overloaded += 1
            request.done(Overloaded("too many conditional requests are queued on this node"))
            return
        stamp = host.clock.now()
        writes = request.program.writes
        timeout_ms = services.write_timeout_ms if writes else services.read_timeout_ms
        deadline_ns = place.since_ns + timeout_ms * _NS
        self._pending[stamp] = pending = _Pending(
            request, (stamp, self._client_id), place, deadline_ns
        )
        if self._owner_of(request.program.prefix) is None:
            self._locate(pending, partial(self._send_if_waiting, pending, 0))
        else:
            self._send(pending)

    # ------------------------------------------------------------------ there

    def _locate(self, pending: _Pending, then: Callback) -> None:
        """Call back once the replicas are known: at once, unless requests are routed by Chord."""
        keyspace = self._keyspace_of(pending)
        if keyspace is None:
            then()
        else:
            token = token_of_key(pending.request.program.prefix)
            self._services.ring.locate(token, keyspace.replication, then)

    def _send_if_waiting(self, pending: _Pending, attempt: int) -> None:
        if pending.attempt == attempt and pending.id[0] in self._pending:
            self._send(pending)

    def _send(self, pending: _Pending) -> None:
        host = self._host
        program = pending.request.program
        pending.attempt += 1
        pending.sent_ns = host.env.now_ns()
        level = pending.request.commit_level
        attempt = ClientRequest(
            pending.id, pending.attempt & 0xFF, pending.is_retry, program, level
        )
        member = self._owner_of(program.prefix)
        if member is not None and member.lead is not None:
            pending.node = host.self_id
            member.lead.submit(host.self_id, attempt)
            return
        suspect = pending.suspect if pending.sent_ns < pending.suspect_until_ns else None
        if (
            member is not None and not pending.has_leader_hint
        ):  # It hears of the next leader itself.
            node = None if member.leader in (suspect, *pending.refused) else member.leader
        else:
            self._find_replicas(pending)
            node = self._leaders.get(pending.nodes)
            if node is None or node in pending.refused or node == suspect:
                excluded = (suspect, host.self_id, *pending.refused)
                others = self._ring.members if pending.tries_any_node else pending.nodes
                node = next((other for other in others if other not in excluded), None)
        pending.has_leader_hint = False
        if node is not None and host.env.send(node, pack_request(attempt)):
            host.counters.forwarded += 1
            pending.node = node
        else:
            pending.node = None
            self._retry_later(pending, node)

    def _keyspace_of(self, pending: _Pending) -> Keyspace | None:
        schema = self._services.schema
        table = schema.table_by_id(pending.request.program.prefix[:TABLE_SIZE])
        return None if table is None else schema.keyspace(table.keyspace)

    def _find_replicas(self, pending: _Pending) -> None:
        keyspace = self._keyspace_of(pending)
        if keyspace is not None:
            token = token_of_key(pending.request.program.prefix)
            pending.nodes = self._services.ring.replicas(token, keyspace.replication)
            pending.majority = min(keyspace.replication.total, len(pending.nodes)) // 2 + 1

    def _retry_later(self, pending: _Pending, node: NodeId | None) -> None:
        """Ask another member a little later, or all of them once more."""
        services = self._services
        self._find_replicas(pending)
        if node is None:
            pending.refused = ()
            pending.tries_any_node = not pending.tries_any_node
            able = services.able(pending.nodes)
            if pending.nodes and len(able) < pending.majority and not pending.is_retry:
                services.counters.unavailable += 1
                level = pending.request.level
                recovering = services.recovering_of(pending.nodes)
                missing = Unavailable(level, pending.majority, len(able), recovering=recovering)
                self._finish(pending, missing)
                return
        else:
            pending.refused += (node,)
            if self._leaders.get(pending.nodes) == node:
                del self._leaders[pending.nodes]
        retry = partial(self._send_if_waiting, pending, pending.attempt)
        self._locate(pending, partial(services.retry.add, retry))  # The ring may have changed.

    # ------------------------------------------------------------------ and back

    def on_response(self, peer: NodeId, message: bytes) -> None:
        """Hear from a leader, or from who leads no longer."""
        _, stamp, attempt, reply = RESPONSE.unpack_from(message)
        self.on_reply(peer, stamp, attempt, reply, message[RESPONSE.size :])

    def on_reply(self, peer: NodeId, stamp: int, attempt: int, reply: int, body: bytes) -> None:
        """Take what came of a program."""
        pending = self._pending.get(stamp)
        if pending is None:
            return
        if peer == pending.suspect:  # It was only far away, or slow.
            pending.suspect = None
            pending.refused = tuple(node for node in pending.refused if node != peer)
        writes = pending.request.program.writes
        if reply == Reply.LOGGED or (reply == Reply.DONE and not (writes and pending.is_retry)):
            if pending.nodes:
                self._leaders[pending.nodes] = peer
            self._finish(pending, body)
        elif attempt != pending.attempt & 0xFF or pending.node != peer:
            return  # Of an earlier attempt: the present one is under way.
        elif reply == Reply.NOT_LEADER:
            pending.node = None
            leader = NodeId(body) if len(body) == 16 else peer
            is_suspect = (
                leader == pending.suspect and pending.sent_ns < pending.suspect_until_ns
            )
            if leader == peer or is_suspect:
                self._retry_later(pending, peer)
                return
            self._find_replicas(pending)
            self._leaders[pending.nodes] = leader
            pending.has_leader_hint = True
            if leader in pending.refused:
                pending.refused = tuple(node for node in pending.refused if node != leader)
                self._retry_later(pending, peer)
            else:
                pending.refused += (peer,)
                self._send(pending)
        elif reply == Reply.TOO_OLD and not pending.is_retry:
            del self._pending[stamp]
            pending.id = (self._host.clock.now(), self._client_id)
            self._pending[pending.id[0]] = pending
            self._send(pending)
        elif reply == Reply.TOO_OLD:
            self._finish(pending, self._unknown(pending))
        elif reply == Reply.FAILED and not (writes and pending.is_retry):
            failure, request = unpack_failure(body), pending.request
            if isinstance(failure, Locked) and self._host.env.now_ns() < request.deadline_ns:
                # It queues for admission again, so that the lock's holder gets its turn.
                pending.request = request._replace(done=lambda _: self._admit(request))
            self._finish(pending, failure)
        else:  # It may be done yet, or was before it failed now.
            self._resend(pending)

    def _resend(self, pending: _Pending) -> None:
        """Send a program again that may have been run."""
        pending.is_retry = True
        node, pending.node = pending.node, None
        self._retry_later(pending, node)

    def link_down(self, peer: NodeId) -> None:
        """What a peer was asked will not be answered."""
        for pending in [pending for pending in self._pending.values() if pending.node == peer]:
            self._resend(pending)

    def tick(self, now_ns: int) -> None:
        """Look for programs that are late."""
        self.single_member.tick(now_ns)
        for pending in list(self._pending.values()):
            if now_ns < pending.deadline_ns:
                if pending.node is None:
                    continue
                if now_ns - pending.sent_ns > _attempt_timeout_ns(pending):
                    pending.timeouts += 1
                    pending.suspect = pending.node
                    pending.suspect_until_ns = now_ns + 2 * _attempt_timeout_ns(pending)
                    self._resend(pending)
                elif self._is_deposed(pending):
                    self._resend(pending)
            elif not pending.request.program.writes:
                self._find_replicas(pending)
                self._finish(pending, ReadTimeout(pending.request.level, pending.majority, 0))
            elif pending.is_retry or pending.node is not None:
                self._finish(pending, self._unknown(pending))
            else:
                self._finish(
                    pending, Overloaded("the key's Raft group has no leader: nothing was done")
                )

    def _is_deposed(self, pending: _Pending) -> bool:
        """Return whether another node leads by now than the one that has a program."""
        member = self._owner_of(pending.request.program.prefix)
        return member is not None and member.leader not in (None, pending.node)

    def _unknown(self, pending: _Pending) -> AnelError:
        self._host.counters.unknown += 1
        self._find_replicas(pending)
        return OutcomeUnknown(pending.request.level, pending.majority, 0)

    def _finish(self, pending: _Pending, answer: bytes | AnelError) -> None:
        del self._pending[pending.id[0]]
        self._services.in_flight -= 1
        pending.place.leave()
        pending.request.done(answer)


def _attempt_timeout_ns(pending: _Pending) -> int:
    doublings = min(pending.timeouts, _DOUBLINGS_MAX)
    return (ELECTION_TIMEOUT_MS << doublings) * _NS
