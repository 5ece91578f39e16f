"""The node's schema: durable, changed here or by peers, spread to every node without a master.

    a change    checked here, decided by the ring's log (`anel.metadata.log`), which orders it
                among all others and has it checked anew when another came first; then applied
                here and pushed to all living nodes, answered when all have synced it or time
                is up
    push, pull  carry the whole schema and merge it; a push tells of the log too, and is
                answered with what its sender did not know
    agreed      tells all living nodes who has synced the change: drivers ask one node about all
                others before they go on, and gossip would tell them a second later. It tells
                of what was synced only, and gossip of anything this node has not known itself
                is the later news
    gossip      carries the digest: `heard` pulls from a node that knows something else, which
                is how a node that was away catches up

A node knows its schema from disk before anyone answers. What merging means is
`anel.data.schema.schema`'s matter; which changes there are `anel.metadata.schema_changes`'s; where the
copies of a keyspace are once they have moved, the ring's (`anel.metadata.ring_changes`).
"""

import logging
from collections.abc import Callable, Mapping
from functools import partial
from typing import Protocol

import msgspec

from anel.data.log_entry import EntryKind
from anel.data.schema.schema import (
    RANK_CHOSEN,
    Schema,
    Stamp,
    decode,
    difference,
    digest_of,
    encode,
    redis_schema,
    with_own_tables,
)
from anel.data.schema.schema_state import TableDefinition
from anel.env import Callback, Env, NodeId, short
from anel.errors import (
    InvalidRequest,
    NotReady,
    RequestFailed,
    RequestRefused,
    Unconfirmed,
)
from anel.internode.messages import REPLY, MessageType, body_of, pack_control, request_of
from anel.internode.poll import Poll, Replies
from anel.internode.requests import Requests
from anel.limits import SCHEMA_BYTES_MAX
from anel.metadata.log import Decided, Make
from anel.metadata.log_gossip import LogReport
from anel.metadata.schema_changes import Change, Done, Place, SchemaChanges
from anel.ring.placement import REDIS_COPIES, spread
from anel.ring.ring import Ring
from anel.ring.ring_view import RingView
from anel.storage.store import Store

_log = logging.getLogger("anel.schema")

META = b"schema"
PUSH_TIMEOUT_MS = 5_000
PULL_TIMEOUT_MS = 5_000
RETRY_MS = 1_000
PAST_MAX = 1_000  # Digests of this node's earlier schemas: gossip of them comes late.


class Push(msgspec.Struct, frozen=True, array_like=True):
    """SCHEMA_PUSH: merge this encoded schema, which has all that is told of the log."""

    schema: bytes
    log: LogReport | None = None  # Of a release before the log.


class PullSchema(msgspec.Struct, frozen=True, array_like=True):
    """SCHEMA_PULL: give me your schema; mine has this digest."""

    digest: str


class Known(msgspec.Struct, frozen=True, array_like=True):
    """The answer to both: the encoded schema, empty where the asker knows as much."""

    schema: bytes


class Agreed(msgspec.Struct, frozen=True, array_like=True):
    """SCHEMA_AGREED: these nodes have synced the schema of this digest."""

    digest: str
    nodes: list[bytes]


class SchemaLog(Protocol):
    """What decides changes (`anel.metadata.log.RingLog`)."""

    def propose(self, kind: EntryKind, make: Make, done: Decided) -> None:
        """Have an entry decided, and applied here."""


class LogNews(Protocol):
    """Where what pushes tell of the log comes from, and goes (`anel.metadata.log_gossip`)."""

    def report(self) -> LogReport:
        """Return where this node stands."""

    def hear(self, told: LogReport) -> None:
        """Take in where another node stands; its schema has been merged."""


class SchemaBook(SchemaChanges):
    """One node's schema, and the applier of the log's SCHEMA entries.

    Args:
        env: The node's world.
        store: Where the schema is kept.
        requests: The node's requests under way.
        ring: Who the other nodes are.
        is_alive: Tells who is worth asking.
        now: The node's hybrid logical clock.
        lacking_indexes: Lists the nodes whose release knows no indexes.

    Attributes:
        schema: What this node knows now.
        digest: Of that, in hexadecimal; equal on nodes that know the same.
        listeners: Called after each change, with nothing: read what is wanted.
    """

    def __init__(
        self,
        env: Env,
        store: Store,
        requests: Requests,
        ring: Ring,
        *,
        is_alive: Callable[[NodeId], bool],
        now: Callable[[], int],
        lacking_indexes: Callable[[], list[NodeId]],
    ) -> None:
        super().__init__(ring, lacking_indexes)
        self._env = env
        self._store = store
        self._requests = requests
        self._is_alive = is_alive
        self._now = now
        self._pulling: dict[NodeId, bool] = {}
        self._heard: dict[NodeId, str] = {}
        self._agreed: dict[NodeId, str] = {}  # What they were last known to have synced.
        self.past: dict[str, bool] = {}  # Digests this node has had, the oldest first.
        self._chosen_redis: int | None = None
        self._encoded = encode(self.schema)
        self.digest = digest_of(self._encoded).hex()
        self._log: SchemaLog
        self._news: LogNews
        self.listeners: list[Callable[[], None]] = []

    def connect(self, log: SchemaLog, news: LogNews, place: Place) -> None:
        """Take the parts that need this one to be made, before the node starts.

        Args:
            log: Decides changes.
            news: Tells others of the log, and hears of it.
            place: Moves a keyspace's copies.
        """
        self._log = log
        self._news = news
        self._move_copies = place

    # ------------------------------------------------------------------ reading

    def digest_of(self, peer: NodeId, gossiped: str) -> str:
        """Return the digest of a peer's schema: ours once it has synced that, else gossip's."""
        if self._agreed.get(peer) == self.digest and (not gossiped or gossiped in self.past):
            return self.digest
        return gossiped

    # ------------------------------------------------------------------ starting

    def load(self) -> None:
        """Read the schema kept on disk, if any.

        Raises:
            UnknownFormat: A newer release wrote it.
            CorruptData: It cannot be read.
        """
        kept = self._store.get_meta(META)
        if kept is not None:
            self._index(decode(kept))

    def found_redis(self, replication: int | None) -> None:
        """Make keyspace `redis` as every node of the ring makes it.

        Args:
            replication: Its factor until an ALTER; None: as many as there are nodes, three at
                most, growing with each join (the ring is empty then).
        """
        self._chosen_redis = replication
        self._follow_ring(self._ring.view)
        self._ring.listeners.append(self._follow_ring)

    def found_tables(self, keyspace: str, tables: Mapping[str, TableDefinition]) -> None:
        """Make tables that belong to the node, and tell the others.

        It takes no log, so that half of a ring can do it too: both halves make the same. What
        is sent to the others after this finds the tables there.
        """
        view, chosen = self._ring.view, self._chosen_redis
        copies = chosen or min(REDIS_COPIES, len(view.places))
        rank = view.epoch if chosen is None else RANK_CHOSEN
        copies_at = spread(copies, view.places)
        self._take(with_own_tables(self.schema, keyspace, tables, copies_at, rank))
        self._spread(lambda _: None)

    def _follow_ring(self, view: RingView) -> None:
        chosen = self._chosen_redis
        if chosen is None:
            given = redis_schema(min(REDIS_COPIES, len(view.members)), view.epoch)
        else:
            given = redis_schema(chosen, RANK_CHOSEN)
        before = self.keyspaces()
        self._place()
        if self.keyspaces() != before:
            self._tell()
        self._take(self.schema.merge(given))
        for told in (self._heard, self._agreed):
            for peer in [peer for peer in told if not view.concerns(peer)]:
                del told[peer]

    # ------------------------------------------------------------------ changing

    def truncated(self, table: bytes, at: int) -> None:
        """Record, durably with the next sync, that a table was emptied (CORRECTNESS 12)."""
        known = self._tables.get(table)
        if known is not None:
            self._take(self.schema.truncated(known, at))

    def _later(self, delay_ms: int, callback: Callable[[], None]) -> None:
        self._env.set_timer(delay_ms, callback)

    def change(self, what: str, change: Change, done: Done) -> None:
        if not self._ring.is_formed:
            done(NotReady("the node has no ring yet"))
            return

        def make(stamp: Stamp) -> tuple[str, bytes] | None:
            changed = change(self.schema, stamp)
            if changed == self.schema:
                return None
            size = len(encode(changed))
            if SCHEMA_BYTES_MAX < size > len(self._encoded):
                raise InvalidRequest(
                    f"the schema would have {size} bytes, including dropped names, and at "
                    f"most {SCHEMA_BYTES_MAX} are allowed: drop unused tables"
                )
            return what, encode(difference(self.schema, changed))

        def decided(outcome: RequestRefused | RequestFailed | None) -> None:
            if outcome is None:
                self._spread(done)
            else:
                done(outcome)

        self._log.propose(EntryKind.SCHEMA, make, decided)

    def _spread(self, done: Done) -> None:
        """Sync what was decided, here and at all living nodes at once; then answer."""
        others = [node for node in self._ring.members if node != self._ring.self_id]
        living = [node for node in others if self._is_alive(node)]
        pushed = self.digest
        push = Push(self._encoded, self._news.report())

        waiting = [True, True]  # For this node's disk, and for the others.
        confirmed: Replies[Schema | None] = {}

        def answered(found: Replies[Schema | None]) -> None:
            confirmed.update(found)
            for peer, theirs in found.items():
                self._agreed[peer] = self._learn(theirs) or pushed
            come(1)

        def come(which: int) -> None:
            waiting[which] = False
            if not any(waiting):
                synced()

        def synced() -> None:
            self._tell_agreed(pushed, living)
            behind = [short(node) for node in living if node not in confirmed]
            if behind:
                done(
                    Unconfirmed(
                        "the change was committed, but these nodes have not confirmed it "
                        f"yet: {', '.join(behind)} (anel status)"
                    )
                )
            else:
                done(None)

        Poll(
            self._env,
            self._requests,
            living,
            (MessageType.SCHEMA_PUSH, push),
            read=_known_schema,
            timeout_ms=PUSH_TIMEOUT_MS,
            done=answered,
        )
        self._store.when_durable(partial(come, 0), forced=True)

    def _tell_agreed(self, digest: str, living: list[NodeId]) -> None:
        holders = [peer for peer in living if self._agreed.get(peer) == digest]
        told = Agreed(digest, [self._ring.self_id, *holders])
        for peer in holders:
            self._env.send(peer, pack_control(MessageType.SCHEMA_AGREED, 0, told))

    # ------------------------------------------------------------------ between nodes

    def on_schema_push(self, peer: NodeId, message: bytes) -> None:
        """Serve SCHEMA_PUSH: merge, sync, then say what the sender did not know.

        What this node learns while it syncs is not synced: the answer is silent about it.
        """
        push = body_of(message, Push)
        if push.log is not None:
            self._news.hear(msgspec.structs.replace(push.log, is_whole=False))
        if push.schema != self._encoded:  # Else the log's entries have brought it all.
            self._take(self.schema.merge(decode(push.schema)))
        if push.log is not None:
            self._news.hear(push.log)
        taken = self._encoded
        request = request_of(message)

        def reply() -> None:
            known = b"" if taken == push.schema else taken
            kind = MessageType.SCHEMA_PUSH | REPLY
            self._env.send(peer, pack_control(kind, request, Known(known)))

        self._store.when_durable(reply, forced=True)

    def on_schema_agreed(self, _: NodeId, message: bytes) -> None:
        """Serve SCHEMA_AGREED."""
        agreed = body_of(message, Agreed)
        for node in self._ring.members:
            if node in agreed.nodes:
                self._agreed[node] = agreed.digest

    def on_schema_pull(self, peer: NodeId, message: bytes) -> None:
        """Serve SCHEMA_PULL."""
        knows_all = body_of(message, PullSchema).digest == self.digest
        body = Known(b"" if knows_all else self._encoded)
        kind = MessageType.SCHEMA_PULL | REPLY
        self._env.send(peer, pack_control(kind, request_of(message), body))

    def heard(self, peer: NodeId, digest: str) -> None:
        """Note a peer's digest, as gossip tells it; pull from one that knows something else.

        Gossip tells a digest once: a pull without an answer is repeated for as long as the peer
        is in the ring. What others said of the peer counts no more: this may be the later news.
        """
        self._heard[peer] = digest
        if digest == self.digest:
            return
        self._agreed.pop(peer, None)
        if self._pulling.get(peer):
            return
        self._pulling[peer] = True

        def done(has_answered: bool) -> None:
            del self._pulling[peer]
            if not has_answered and peer in self._ring.members:
                self._env.set_timer(RETRY_MS, lambda: self._again(peer))

        self._pull(peer, done)

    def _again(self, peer: NodeId) -> None:
        if peer in self._heard:
            self.heard(peer, self._heard[peer])

    def learn_from(self, peer: NodeId, done: Callback) -> None:
        """Ask a peer for its schema; `done` comes in any case.

        A newcomer does so before it joins: replicas of tables that they do not know refuse.
        """
        self._pull(peer, lambda _: done())

    def _pull(self, peer: NodeId, done: Callable[[bool], None]) -> None:
        """Learn what a peer knows; `done` hears whether it answered."""

        def answered(replies: Replies[Schema | None]) -> None:
            if peer in replies:
                self._learn(replies[peer])
            done(peer in replies)

        question = (MessageType.SCHEMA_PULL, PullSchema(self.digest))
        Poll(
            self._env,
            self._requests,
            [peer],
            question,
            read=_known_schema,
            timeout_ms=PULL_TIMEOUT_MS,
            done=answered,
        )

    def came_back(self, peer: NodeId) -> None:
        """Forget what was said of a peer's earlier life: what it has now, gossip tells."""
        self._agreed.pop(peer, None)

    def _learn(self, theirs: Schema | None) -> str:
        """Merge what a peer answered; give its digest, or nothing if it knew no more."""
        if theirs is None:
            return ""
        self._take(self.schema.merge(theirs))
        return theirs.digest().hex()

    # ------------------------------------------------------------------ the log's applier

    def apply(self, body: bytes) -> None:
        """Take in a decided change; what came by another way already changes nothing."""
        self._take(self.schema.merge(decode(body)))

    def state(self) -> bytes:
        """Return the schema: it has all changes of the log so far, and may have more."""
        return self._encoded

    def install(self, state: bytes) -> None:
        """Take in a schema that has changes which this node has missed."""
        self._take(self.schema.merge(decode(state)))

    # ------------------------------------------------------------------ keeping

    def _take(self, schema: Schema) -> None:
        if schema == self.schema:
            return
        before = dict(self._tables)
        self._index(schema)
        self._store.put_meta(META, self._encoded)
        for key, table in before.items():
            if key not in self._tables:
                _log.info("table %s.%s was dropped", table.keyspace, table.name)
                self._store.truncate(key)
        self._tell()

    def _tell(self) -> None:
        for listener in list(self.listeners):
            listener()

    def _index(self, schema: Schema) -> None:
        self._encoded = encode(schema)
        self.digest = digest_of(self._encoded).hex()
        self.past.pop(self.digest, None)
        self.past[self.digest] = True
        while len(self.past) > PAST_MAX:
            del self.past[next(iter(self.past))]
        self._show(schema)


def _known_schema(reply: bytes) -> Schema | None:
    """Read what a peer knows; None where it knows no more than it was told."""
    known = body_of(reply, Known).schema
    return decode(known) if known else None
