"""One node: its life over an Env and a Store, and the dispatch of messages.

    start     clock ceiling -> ring -> schema -> membership, hints, repair -> ready
    receive   a reply goes to the request that waits for it, anything else to its handler

A node is ready once it has read its store, its clock's ceiling is durable and it belongs to a
ring; the doors open then. It neither knows nor cares which world it lives in. What it is made
of, and who takes which message, is `anel.node.parts`'s.
"""

import logging
import struct
from collections.abc import Callable
from traceback import extract_tb

import msgspec

from anel.env import Address, Callback, Env, NodeId, Timer, short
from anel.errors import ConfigurationError, CorruptData, ProtocolError, UnknownFormat
from anel.internode.messages import REPLY, request_of
from anel.metadata.change_requests import Done
from anel.node.own_states import rows_in, states_of
from anel.node.parts import NodeParts
from anel.node.settings import NodeSettings
from anel.ring.ring_view import RingView
from anel.storage.store import Store

BEAT_MS = 1_000  # How often a node looks at itself and tells the ring what changed.
FIGURES_BEATS = 5  # What grows all the time is told this seldom: telling costs n * n messages.
MALFORMED = (  # What handlers raise on bytes that make no sense.
    UnknownFormat,
    CorruptData,
    ProtocolError,
    struct.error,
    msgspec.DecodeError,
    ValueError,
    IndexError,
    KeyError,  # A type of message that this release does not know, too.
)

log = logging.getLogger("anel.node")


class Node(NodeParts):
    """One node.

    Attributes:
        is_ready: It serves clients.
        refused: Why its ring would not have it; None while all is well.
        when_refused: Called with that.
        malformed: Messages of peers that made no sense and were dropped.

    Args:
        env: Its world.
        store: Its store.
        settings: Who it is and how it finds its ring.
    """

    def __init__(self, env: Env, store: Store, settings: NodeSettings) -> None:
        super().__init__(env, store, settings)
        self.is_ready = False
        self.refused: ConfigurationError | None = None
        self.when_refused: list[Callable[[ConfigurationError], object]] = []
        self.malformed = 0
        self._beats = 0
        self._is_stopped = False
        self._when_ready: list[Callback] = []
        self._beat: Timer | None = None
        self.schema.listeners.append(self._tell_schema)
        self.ring.listeners.append(self._ring_changed)
        self.membership.when_up.append(lambda node: log.info("node %s is up", short(node)))
        self.membership.when_down.append(
            lambda node: log.warning("node %s is dead", short(node))
        )
        self.membership.when_changed.append(self._heard)

    # ------------------------------------------------------------------ life

    def start(self) -> None:
        """Begin: everything that follows happens in callbacks.

        Raises:
            CorruptData, UnknownFormat: What the store keeps of the ring or the schema cannot be
                read; the node must not start.
        """
        self.clock.now()  # Asks for the first ceiling.
        formed = self.ring.load()
        self.schema.load()
        self.indexes.load()
        self.log.load()
        self.roles.load()
        self.group_keyspaces.load()
        self.hints.load()
        self.batches.load()
        self.purging.load()
        if formed:
            self._ring_changed(self.ring.view)
            self.membership_check.start()
        else:
            self._form()
        self.store.when_durable(self._serve_when_formed, forced=True)

    def _form(self) -> None:
        settings = self.settings
        incarnations = () if settings.agreement == "groups" else None
        is_single = settings.redis_database_0 == "single"
        if settings.initial_ring is not None:
            view = msgspec.structs.replace(
                settings.initial_ring, incarnations=incarnations, is_database_0_single=is_single
            )
            self.ring.adopt(view)
        elif self.store.recovering or any(s != settings.address for s in settings.seeds):
            # A damaged store has lost the view as well: founding anew would split the ring.
            self.admission.join(settings.seeds, self._joined)
        else:
            self.admission.found(incarnations, is_database_0_single=is_single)

    def _joined(self, refusal: ConfigurationError | None) -> None:
        if refusal is not None:
            log.error("cannot join the ring: %s", refusal)
            self.refused = refusal
            for callback in self.when_refused:
                callback(refusal)

    def _serve_when_formed(self) -> None:
        if self._is_stopped or self.is_ready or not self.ring.is_formed:
            return
        self.is_ready = True
        self.schema.found_redis(self.settings.replication)
        self._start_groups()
        self._tell_figures()
        self._tell_self()
        self.membership.start()
        self.hint_replay.start()
        self.batch_replay.start()
        self.anti_entropy.start()
        self.refill.start()
        self.leftovers.start()
        if self.loaded_rounds is None:
            self.acceptor.count_log_states()
        else:
            self.loaded_rounds.pruning.start()
        self.purging.start()
        self.acceptor.pending.load()
        self._beat = self.env.set_timer(BEAT_MS, self._on_beat)
        waiting, self._when_ready = self._when_ready, []
        for callback in waiting:
            callback()

    def _choose_engine(self, view: RingView) -> None:
        """Decide whether Raft or Paxos runs this node's programs. A ring never switches back."""
        if not self.groups.is_on:
            self.programs.engine = self.rounds.engine
            return
        self.programs.engine = self._raft_engine
        self.proposers.groups = self.groups
        if view.is_switching or self.acceptor.has_table_states():
            _ = (
                self.rounds
            )  # Loaded to migrate the ranges, and then to delete the Paxos states.

    def _start_groups(self) -> None:
        if self.groups.is_on:
            self.groups.start()
            if self.loaded_rounds is not None:
                self.loaded_rounds.migration.ring_changed(self.ring.view)

    def switch_to_groups(self, done: Done) -> None:
        """Switch the ring from Paxos rounds to Raft groups, unless it uses them already."""
        if self.groups.is_on:
            done(None)
        else:
            self.rounds.switch.begin(done)

    def when_ready(self, callback: Callback) -> None:
        """Call back once the node serves (at once if it does)."""
        if self.is_ready:
            callback()
        else:
            self._when_ready.append(callback)

    def leave(self) -> None:
        """Tell the others that this node stops, and take no more programs of theirs."""
        self.proposers.leave()
        self.membership.leave()

    def stop(self) -> None:
        """Stop all timers and flows; the store stays with the caller."""
        self._is_stopped = True
        self.is_ready = False
        if self._beat is not None:
            self._beat.cancel()
        for part in (
            self.admission,
            self.membership_check,
            self.indexes,
            self.hint_replay,
            self.batch_replay,
            self.anti_entropy,
            self.refill,
            self.transfer,
            self.leftovers,
            self.ring_changes,
            self.log_recovery,
            self.groups,
            self.lost_ranges,
            self.purging,
            self.sweeper,
            self.membership,
        ):
            part.stop()
        if self.loaded_rounds is not None:
            self.loaded_rounds.stop()

    # ------------------------------------------------------------------ the world's calls

    def receive(self, peer: NodeId, message: bytes) -> None:
        """Take one message from a peer; one that makes no sense is dropped."""
        try:
            kind = message[0]
            if kind & REPLY:
                self.requests.reply(peer, request_of(message), message)
            else:
                self.handlers[kind](peer, message)
        except MALFORMED as error:
            self._drop(peer, error)

    def _drop(self, peer: NodeId, error: Exception) -> None:
        """Count a message, and log each time that their number has doubled.

        The place tells a peer's bytes from a fault of this node's own, which can look the same.
        """
        self.malformed += 1
        if self.malformed & (self.malformed - 1) == 0:
            place = extract_tb(error.__traceback__)[-1]
            log.warning(
                "dropped a malformed message from node %s (%d so far): %s: %s, at %s:%d",
                short(peer),
                self.malformed,
                type(error).__name__,
                error,
                place.name,
                place.lineno,
            )

    def link_up(self, peer: NodeId, address: Address) -> None:
        """Messages can be sent to a peer from now on."""
        self.groups.link_up(peer)
        self.admission.link_up(peer, address)
        self.membership.link_up(peer, address)
        self.membership_check.link_up()

    def link_down(self, peer: NodeId) -> None:
        """The link to a peer broke."""
        self.requests.link_down(peer)
        self.groups.link_down(peer)
        self.admission.link_down(peer)
        self.membership.link_down(peer)

    def merge_clock(self, peer_us: int) -> bool:
        """Take in the clock of a frame; False refuses the frame."""
        return self.clock.merge(peer_us)

    def clock_us(self) -> int:
        """Return the clock that a frame carries."""
        return self.clock.last_us

    # ------------------------------------------------------------------ its own affairs

    def _ring_changed(self, view: RingView) -> None:
        self.membership.ring_changed(view)
        self.membership.update(ring_epoch=view.epoch)
        self.log_gossip.begin_if_first()
        self.log_gossip.ring_changed()
        self.groups.ring_changed(view, self.settings.replication)
        self._choose_engine(view)
        if self.is_ready:
            self._start_groups()
        self.transfer.ring_changed(view)
        self.ring_changes.ring_changed(view)
        self.store.when_durable(self._serve_when_formed, forced=True)

    def _tell_schema(self) -> None:
        self.membership.update(schema=self.schema.digest)

    def _heard(self, node: NodeId, names: list[str]) -> None:
        endpoint = self.membership.endpoint(node)
        if node == self.settings.node or endpoint is None:
            return
        if "ring_epoch" in names:
            self.ring.heard(node, int(endpoint.states.get("ring_epoch", 0)))
        if "log" in names:
            self.log_gossip.heard(node, int(endpoint.states.get("log", 0)))
        if "schema" in names:
            self.schema.heard(node, str(endpoint.states.get("schema", "")))

    def _on_beat(self) -> None:
        self._beat = self.env.set_timer(BEAT_MS, self._on_beat)
        self._beats += 1
        self.debt.beat()
        if self._beats % FIGURES_BEATS == 0:
            self._tell_figures()
            self.membership_check.beat()
        self._tell_self()
        self.log_gossip.log_changed()
        self.log_gossip.beat()
        self.lost_ranges.on_timer()
        if self.loaded_rounds is not None:
            self.loaded_rounds.switch.beat()
        self.ring_changes.retire_if(self._holds_nothing, self.hints.close)

    def _holds_nothing(self) -> bool:
        """Return whether nothing is here that others need."""
        is_empty = not self.hints.count and not len(self.batches)
        return is_empty and self.leftovers.is_clean and self.groups.holds_nothing()

    def _tell_figures(self) -> None:
        self.membership.update(rows=self.rows(), disk_bytes=self.store.disk_bytes())

    def rows(self) -> int:
        """Count the records of all tables on this node's disk, but for those of its own log."""
        return rows_in(self.store)

    def _tell_self(self) -> None:
        self.membership.update(
            schema=self.schema.digest,
            ring_epoch=self.ring.epoch,
            hints=self.hints.count,
            **states_of(self.settings, self.store),
        )
