"""Finds out whether the ring of an `initial_ring` with `agreement = "auto"` has groups or rounds.

Such a ring has Raft groups if release 0.6 or a later one founded it, and Paxos rounds otherwise.
The two have different ring ids, so their nodes never link. A node with an empty store cannot tell
whether its ring is new or it has lost its disk. It takes rounds if a running member has that id,
and otherwise guesses groups. The guess is final once a majority shares it. Until then, a member of
the ring with rounds makes the node set its store aside, as any node does that finds it has lost one.
A member that joined that ring later does so for some seconds more, since in a grown ring a majority of
the listed nodes may lose their disks while the others serve.

Source: decision 0102.
"""

from collections.abc import Iterable

import msgspec

from anel.config import NodeConfig
from anel.internode.handshake import Hello
from anel.node.node import Node
from anel.ring.ring import META
from anel.runtime.born import initial_ring
from anel.runtime.net.transport import Transport
from anel.storage.records import RecordStore

_IS_GUESSED = b"agreement-guessed"  # On disk: never change.
_LATE_CORRECTION_NS = 15 * 10**9  # A running member dials a missing one every second.


class Founding:
    """Chooses the agreement of one node's first ring view, and corrects a wrong guess."""

    def __init__(self, config: NodeConfig) -> None:
        self._config = config
        self._with_rounds = msgspec.structs.replace(config, agreement="rounds")
        is_open = config.agreement == "auto" and config.new_agreement == "groups"
        self._id_with_groups = _ring_id(config) if is_open else None
        self._id_with_rounds = _ring_id(self._with_rounds) if is_open else None
        self._has_rounds = self._is_guessed = False
        self._correctable_until_ns: int | None = None

    def hear(self, hellos: Iterable[Hello]) -> None:
        """Learn from the hellos of other nodes which of the two rings is running."""
        ids = [hello.ring_id for hello in hellos]
        self._has_rounds |= self._id_with_rounds in ids and self._id_with_groups not in ids

    def config_for(self, store: RecordStore) -> NodeConfig:
        """Return the settings from which a store without a ring view gets its first one."""
        if self._id_with_groups and not self._has_rounds and store.get_meta(META) is None:
            store.put_meta(_IS_GUESSED, b"")
        self._is_guessed = store.get_meta(_IS_GUESSED) is not None
        return self._with_rounds if self._has_rounds else self._config

    def look(self, node: Node, store: RecordStore, transport: Transport) -> None:
        """Confirm the guess or correct it, if the peers allow either."""
        if not node.is_ready or not (self._is_guessed or self._correctable_until_ns):
            return
        links, now_ns = transport.links_up, node.env.now_ns()
        # Nodes that are being refilled have all guessed, so they confirm nothing to each other.
        is_shared = links and 2 * (links + 1) > len(node.ring.members) and not store.recovering
        if self._is_guessed and is_shared:
            self._is_guessed = False
            self._correctable_until_ns = now_ns + _LATE_CORRECTION_NS
            store.put_meta(_IS_GUESSED, None)
        refused = transport.refused_peers()
        if self._correctable_until_ns is not None:
            if now_ns > self._correctable_until_ns:
                self._correctable_until_ns = None
                return
            # A listed node with rounds may be an empty one that runs release 0.5 by mistake.
            listed = [member.id for member in self._config.initial_ring]
            refused = [hello for hello in refused if hello.node_id not in listed]
        self.hear(refused)
        if self._has_rounds:
            self._is_guessed, self._correctable_until_ns = False, None
            store.distrust(
                "the store was lost: the ring of initial_ring exists, and uses rounds"
            )


def _ring_id(config: NodeConfig) -> bytes | None:
    view = initial_ring(config)
    return None if view is None else view.ring_id
