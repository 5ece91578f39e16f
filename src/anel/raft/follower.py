"""The follower: appends the leader's entries, and acknowledges them once they are on disk.

There is one addition to Raft's AppendEntries. A follower accepts an entry that opens ranges only
if it has all their rows. Once that entry is committed, a majority has the rows, and so does every
later leader.

Source: Ongaro and Ousterhout (2014), section 5.3.
"""

from functools import partial

from anel.env import NodeId
from anel.internode.messages import MessageType
from anel.limits import GROUP_ENTRY_BYTES_MAX, JOURNAL_VALUE_BYTES_MAX
from anel.raft.election import ELECTION_TIMEOUT_MS_MAX
from anel.raft.member import Member
from anel.raft.messages import (
    ACCEPTED,
    APPEND,
    APPEND_REPLY,
    ENTRY,
    LACKS_ROWS,
    NEEDS_SNAPSHOT,
    items_in,
    step_in,
)
from anel.raft.ranges.ownership import Open


class Follower:
    """Handles a leader's entries and heartbeats for one member."""

    def __init__(self, member: Member) -> None:
        self.member = member

    def follow(self, leader: NodeId, term: int, *, is_quiet: bool = False) -> bool:
        """Accept `leader` for `term` and reset the election timer; False if the term is stale."""
        member = self.member
        if term < member.log.term:
            return False
        member.observe_term(term)
        if member.is_quiet and not is_quiet:
            member.mark_active()
        now_ns = member.host.env.now_ns()
        if member.leader != leader:
            member.leader = member.followed = leader
            member.host.note_handover(member)
            member.matched = member.log.applied  # Every leader has the applied entries.
            if member.group.members[0] in (leader, member.host.self_id):
                member.failed_transfers = 0
        elif leader in member.host.unlinked:
            return True  # The leader may have sent this just before it was killed.
        elif not is_quiet:
            pause_ns = (now_ns - member.heard_ns) // member.host.stretch
            # A longer gap would have caused an election, so it was this node that stalled.
            if member.pause_ns < pause_ns < ELECTION_TIMEOUT_MS_MAX * 1_000_000:
                member.pause_ns = pause_ns
        member.heard_ns, member.is_quiet = now_ns, is_quiet
        return True

    def on_append(self, peer: NodeId, message: bytes, *, acknowledges: bool = True) -> None:
        """Check the previous entry, append the new one if any, and reply after the fsync."""
        _, _, term, prev_index, prev_term, committed = APPEND.unpack_from(message)
        member = self.member
        log = member.log
        if not self.follow(peer, term):
            # The sender may lead the present term too, and then takes the index as a hint.
            self._reply(peer, log.term, log.last, status=False)
            return
        if prev_index > log.last or log.needs_snapshot:
            self._reply(peer, term, log.last, status=NEEDS_SNAPSHOT * log.needs_snapshot)
            return
        index, entry = prev_index, message[APPEND.size :]
        if prev_index >= log.applied:
            if log.term_at(prev_index) != prev_term:
                self._reply(peer, term, max(prev_index - 1, log.applied), status=False)
                return
            if entry:
                if member.host.batch.is_backlogged or self._stands_aside():
                    return  # The leader resends it once the disk keeps up, or has room.
                index += 1
                if index > log.last and self._append_journaled(
                    peer, index, entry, acknowledges
                ):
                    member.matched = index
                    member.commit_later(min(committed, index), len(entry))
                    return
                if not self._append(index, entry):
                    self._reply(peer, term, prev_index, status=LACKS_ROWS)
                    return
        else:  # Applied entries are committed, so they match.
            index = log.applied
        member.matched = max(member.matched, index)
        if entry:
            member.commit_later(min(committed, member.matched), len(entry))
            if acknowledges:
                self._accept(peer, term, index)
        else:
            member.commit(min(committed, member.matched))
            # A barrier may wait for the entries that this tick's end applies. The replies to later
            # entries come from the journal, and will not report them.
            member.host.env.post(partial(self._accept, peer, term, index))

    def _accept(self, peer: NodeId, term: int, index: int) -> None:
        """Acknowledge the log up to `index`, and the entries applied so far, after the fsync."""
        applied = self.member.log.applied
        self.member.host.batch.when_synced(
            partial(self._reply, peer, term, index, status=ACCEPTED, applied=applied)
        )

    def _stands_aside(self) -> bool:
        host = self.member.host
        return host.room.stands_aside(host.self_id, self.member.group.members)

    def _append_journaled(
        self, leader: NodeId, index: int, entry: bytes, acknowledges: bool
    ) -> bool:
        """Append a small entry through the journal, whose thread then sends the acknowledgement."""
        member = self.member
        host, log = member.host, member.log
        if len(entry) > JOURNAL_VALUE_BYTES_MAX or host.store.journal is None:
            return False
        if not acknowledges:
            return log.append_journaled(entry, items_in(entry))
        # The journal syncs no rows, so this reply reports none as applied.
        kind = MessageType.GROUP_APPEND_REPLY
        reply = APPEND_REPLY.pack(kind, member.group.id, log.term, index, ACCEPTED, 0)
        return log.append_journaled(
            entry, items_in(entry), host.env.prepare_reply(leader, reply)
        )

    def _append(self, index: int, entry: bytes) -> bool:
        log = self.member.log
        if index <= log.last and log.term_at(index) == ENTRY.unpack_from(entry)[0]:
            return True
        if len(entry) > 2 * GROUP_ENTRY_BYTES_MAX:
            self.member.host.expect_long_work()
        items = items_in(entry, self.member.host.keep_alive)  # Raises if it is malformed.
        if index <= log.last:
            log.truncate_from(index)
        step = step_in(entry)
        if isinstance(step, Open) and not self.member.host.has_rows(step):
            return False
        log.append(entry, items)
        return True

    def _reply(
        self, peer: NodeId, term: int, index: int, *, status: int, applied: int = 0
    ) -> None:
        member = self.member
        kind = MessageType.GROUP_APPEND_REPLY
        message = APPEND_REPLY.pack(kind, member.group.id, term, index, status, applied)
        member.host.env.send(peer, message)

    def on_heartbeat(
        self, peer: NodeId, term: int, committed: int, sequence: int, *, is_quiet: bool = False
    ) -> tuple[int, int, int, int, int]:
        """Handle a heartbeat, and return the fields of the reply.

        The reply does not wait for an fsync, because the leader's reads are waiting for the reply.
        """
        member = self.member
        log = member.log
        if self.follow(peer, term, is_quiet=is_quiet):
            member.leader_committed = committed
            member.commit(min(committed, member.matched))
        else:  # The reply carries the present term, in which the sender may lead again.
            sequence = 0
        applied = 0 if member.host.batch.is_held_up else log.applied
        return member.group.id, log.term, sequence, member.matched, applied
