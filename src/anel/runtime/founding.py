"""Finds out whether the ring of an `initial_ring` exists already, and which first view it had.

A node with an empty folder cannot tell whether its ring is new or it has lost its disk, so it asks
the running members. If one knows an earlier disk of it (`anel.ring.first_disks`), it is refilled.

The same settings can describe two rings in one datacenter: one whose first view had Raft groups, and
one that began with Paxos rounds and has switched. The two have different ring ids, so their nodes never
link. The node takes the id with rounds if a running member has it, and otherwise guesses groups. A
member of the other ring corrects the guess for as long as the node would give way to any other survivor.

The key `agreement` in a settings file names the kind of the first view outright. It is accepted for
that reason alone, and the reference leaves it out.

Source: docs/design/ring-changes.md#the-first-view and docs/design/ring-changes.md#first-disks.
"""

from collections.abc import Iterable, Sequence

import msgspec

from anel.config import NodeConfig
from anel.env import NodeId
from anel.internode.handshake import Hello
from anel.node.node import Node
from anel.ring.first_disks import Marks, has_disk, is_established, position_of
from anel.runtime.born import initial_ring
from anel.storage.integrity.notes import Cause, DamageNote


class Founding:
    """Chooses how one node with an empty store begins, and corrects a wrong guess.

    Attributes:
        has_served: The settings or a running member say that the node has had a store.
    """

    def __init__(self, config: NodeConfig) -> None:
        self._config = config
        self._with_rounds = msgspec.structs.replace(config, agreement="rounds")
        self._first = initial_ring(config)
        is_open = (
            config.agreement == "auto"
            and not config.begins_without_groups
            and self._with_rounds.begins_without_groups
        )
        with_rounds = initial_ring(self._with_rounds) if is_open else None
        self._id_with_rounds = None if with_rounds is None else with_rounds.ring_id
        self._has_rounds = False
        self.has_served = config.has_served

    @property
    def config(self) -> NodeConfig:
        """The settings from which a store without a ring view gets its first one."""
        return self._with_rounds if self._has_rounds else self._config

    def hear(self, hellos: Sequence[Hello]) -> None:
        """Learn from the running nodes which ring exists, and whether this node has been in it."""
        position = position_of(self._config.id or b"", self._first)
        if self._first is None or position is None:
            return
        known = _marks_in(self._first.ring_id, hellos)
        with_rounds = _marks_in(self._id_with_rounds, hellos)
        # Another empty founder may have guessed groups just now, which proves nothing.
        if with_rounds and not any(map(is_established, known)):
            self._has_rounds, known = True, with_rounds
        self.has_served |= any(has_disk(marks, position) for marks in known)

    def correct(self, node: Node, refused: Iterable[Hello]) -> None:
        """Set the store aside if a peer that the node has refused shows its guess to be wrong."""
        if not node.ring.is_formed or node.ring.view.ring_id == self._id_with_rounds:
            return
        gives_way_to = node.first_disks.gives_way_to
        with_rounds = (hello for hello in refused if hello.ring_id == self._id_with_rounds)
        if any(gives_way_to(NodeId(hello.node_id), hello.first_disks) for hello in with_rounds):
            self._has_rounds = True
            node.store.distrust(
                DamageNote(
                    Cause.LOST, "the ring of initial_ring exists, and began without Raft groups"
                )
            )


def _marks_in(ring_id: bytes | None, hellos: Sequence[Hello]) -> list[Marks]:
    return [hello.first_disks for hello in hellos if hello.ring_id == ring_id]
