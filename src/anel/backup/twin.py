"""Decides which nodes the twin of a backup has, and on which copy each of them starts.

A backup is what a power failure would leave, so its copies can simply be started again. The twin's
nodes keep their ids, which Raft groups, hints and the ring's log name. Only the stored view changes
(`RingView.branched`), and each node's own logs do the rest, as after a crash.

Source: CORRECTNESS 28; docs/design/backups.md#twins.
"""

from typing import NamedTuple

from anel.backup.node.schedule import META as LAST_BACKUP
from anel.backup.reading.copies import Copies, NodeCopy
from anel.errors import CommandFailed
from anel.repair.hint_store import PREFIX as HINTS
from anel.repair.hint_store import generation_of
from anel.ring.ring import META as RING_META
from anel.ring.ring_view import Member, encode


class TwinNode(NamedTuple):
    """One node of a twin.

    Attributes:
        member: The node as its parent's ring knew it.
        copy: What it starts on. Without a copy, the other nodes refill it.
        metas: The named states in which its store differs from that copy.
        generation: Its starts count on from here, so that it finds the hints of earlier ones.
    """

    member: Member
    copy: NodeCopy | None
    metas: dict[bytes, bytes]
    generation: int

    @property
    def is_refilled(self) -> bool:
        return self.copy is None or self.copy.store.is_recovering


def twin_nodes(backup: Copies, ring_id: bytes) -> list[TwinNode]:
    """Return the nodes of the twin with this id.

    A node without a copy is left out if it was joining or being removed. That change then goes on
    as it would with a dead node.

    Raises:
        CommandFailed: The copies cannot be started as a ring.
    """
    if not backup.is_instant:
        raise CommandFailed(
            "the backup is not one instant, so no ring can start on it: start an empty ring with "
            "`anel up`, and use `anel restore`"
        )
    for table in backup.tables():
        if missing := backup.gap(table):
            raise CommandFailed(
                f"the backup may lack rows of {table.keyspace}.{table.name}, because it has no "
                f"whole copy of nodes {missing}: choose another backup, or use `anel restore "
                "BACKUP --partial`"
            )
    view, old_images = backup.view, backup.old_images()
    copies = {copy.node: copy for copy in backup.copies if copy not in old_images}
    staying = [each.node for each in view.next_members if view.member(each.node)]
    return [
        _on_copy(member, copies[member.node], ring_id)
        if member.node in copies
        else TwinNode(member, None, {}, 0)
        for member in view.everyone
        if member.node in copies or member.node in staying
    ]


def _on_copy(member: Member, copy: NodeCopy, ring_id: bytes) -> TwinNode:
    generation = max((generation_of(name) for name, _ in copy.store.metas(HINTS)), default=0)
    # The parent's last backup is no backup of the twin.
    metas = {RING_META: encode(copy.view.branched(ring_id)), LAST_BACKUP: b""}
    return TwinNode(member, copy, metas, generation)
