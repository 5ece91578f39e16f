"""Leading a group: programs are run on the applied rows, and what they change is one entry.

::

    gathered programs --end of tick--> one entry --> own log, and every member's
    a majority has it on disk          into the rows; the programs are answered
    what gathered meanwhile            is the next entry

One entry is under way at a time, so that programs are always run on rows that hold all that was
chosen. A leader runs nothing before the first entry of its own term is chosen: then it knows
that it has every entry of the terms before.

A step by which ranges pass to or from another group (`anel.raft.ranges.ownership`) is an entry of
its own. What was asked for ranges that have left is given back, however long it has waited.

A program that changes nothing is answered as a read is. But one that was sent before, and not
answered, is logged even then: its earlier copy may come late, and must find its answer.

Source: Ongaro and Ousterhout (2014), sections 5.3, 5.4 and 8.
"""

from collections import deque
from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from anel.coordinator.fault import fault
from anel.data.mutation import TABLE_SIZE
from anel.env import NodeId
from anel.errors import AnelError, InvalidRequest
from anel.internode.messages import MessageType
from anel.limits import (
    CLOCK_DRIFT_MS_MAX,
    GROUP_ENTRY_BYTES_MAX,
    GROUP_ENTRY_PROGRAMS_MAX,
    GROUP_LOG_MS,
    GROUP_QUEUE_MAX,
)
from anel.programs.errors import pack_failure
from anel.programs.preparing import Preparing
from anel.programs.program import Language, Program, UnreadyError, UnsureError
from anel.raft.election import BEAT_MS, SILENT_MS, SILENT_MS_MAX
from anel.raft.evaluation import FEW_ROWS, AppliedRows, Evaluation
from anel.raft.member import Member
from anel.raft.messages import (
    APPEND,
    APPENDED,
    BEAT,
    BEAT_PART,
    ENTRY,
    LACKS_ROWS,
    YIELD,
    Asked,
    Item,
    ProgramId,
    Reply,
    pack_item,
    pack_step,
    step_in,
)
from anel.raft.plain_tables import Owed
from anel.raft.ranges.handover import HandOver
from anel.raft.ranges.ownership import Drop, Forget, Holding, Open, Step, without
from anel.raft.read_index import Read, Reads, first_sequence
from anel.raft.snapshot import Copy, held_end, log_end

_NS = 1_000_000
_BEATS_KEPT = 40  # Two seconds: an answer from the other side of the world comes sooner.
_YIELD_AGAIN_MS = 1_000  # To who is to lead; doubled each time that it is in vain,
_YIELDS_MAX = 6  # up to a minute.
_CATCH_UP_BYTES = 1 << 20  # Sent at once to a follower that lacks entries.


class _Flying(NamedTuple):
    """A program that is answered once the entry under way is chosen."""

    peer: NodeId
    asked: Asked
    told: bytes
    reply: Reply
    owed: Owed | None


class Leader:
    """What one member does in a term that it leads."""

    def __init__(self, member: Member) -> None:
        self.member = member
        self._term = member.log.term
        context = member.context
        self._context = context
        self._queue: deque[tuple[NodeId, Asked]] = deque()
        self.preparing = Preparing(context.env)
        self._flying: list[_Flying] = []
        self.reads = Reads(self._question)
        self._awaiting_applied: list[tuple[int, Read]] = []
        self._number = first_sequence(self._term)
        now_ns = context.env.now_ns()
        last = member.log.last
        self._heard = dict.fromkeys(member.others, 0)
        self._heard_ns = dict.fromkeys(member.others, now_ns)
        self.matched = dict.fromkeys(member.group.members, 0)
        self._applied = dict.fromkeys(member.others, 0)
        self._kept = dict.fromkeys(member.group.members, 0)  # Applied, and synced.
        self._next = dict.fromkeys(member.others, last + 1)
        self._is_probing = dict.fromkeys(member.others, False)
        self.copies: dict[NodeId, Copy] = {}  # For members that lack entries or rows.
        self._steps: list[Step] = []
        self.handover = HandOver(member, self.log, self._living)
        self._spans = member.log.holding.spans
        self._sent: dict[int, dict[NodeId, int]] = {}  # The last entry sent before each beat.
        self._sent_again = dict.fromkeys(member.others, 0)  # After which question.
        self._yielding_until_ns = 0
        self._room_ns = dict.fromkeys(member.group.members, now_ns)  # When each disk kept up.
        self._turn = 0
        member.leader = context.self_id
        self._first = last + 1
        self.own_since = self._stamp()
        self._append(ENTRY.pack(self._term, self.own_since))

    @property
    def _is_ready(self) -> bool:
        """The first entry of its term is in the rows."""
        return self.member.log.applied >= self._first

    @property
    def is_alone(self) -> bool:
        """Whether the rows hold all that was agreed on, and nobody else is in the group."""
        log = self.member.log
        return (
            len(self.member.group.members) == 1
            and log.applied == log.last >= self._first
            and not self._steps
        )

    @property
    def _is_flying(self) -> bool:
        return self.member.log.applied < self.member.log.last

    def _stamp(self) -> int:
        return max(self._context.clock.now(), self.member.log.last_stamp + 1)

    # ------------------------------------------------------------------ programs

    def add(self, peer: NodeId, asked: Asked) -> None:
        """Take a program; what comes of it is told at some time, or it is asked again."""
        if max(len(self._queue), len(self.reads.gathered)) >= GROUP_QUEUE_MAX:
            self._context.answer(peer, asked, Reply.ELSEWHERE, b"")
        elif asked.program.held is None and self._context.plain.concerns(asked.program):
            self._context.plain.read(asked.program, partial(self._look_up, peer, asked))
        elif asked.program.writes:
            self._queue.append((peer, asked))
            if not self._is_flying:
                self.member.wake()
        else:
            self.reads.gathered.append(Read(peer, asked))
            self.member.wake()

    def _look_up(self, peer: NodeId, asked: Asked, program: Program | AnelError) -> None:
        """Take a program on a plain table once its rows have been read of a quorum."""
        if isinstance(program, AnelError):
            self._fail(peer, asked, program)
        elif self.member.lead is self:
            self.add(peer, asked._replace(program=program))
        else:
            self._context.ask(peer, asked)

    def _tell(
        self, peer: NodeId, asked: Asked, reply: Reply, told: bytes, owed: Owed | None
    ) -> None:
        """Answer a program, once the replicas of a plain table have what it is about."""
        if owed is None or not owed.records:
            self._context.answer(peer, asked, reply, told)
            return

        def written(failure: AnelError | None) -> None:
            if failure is None:
                self._context.answer(peer, asked, reply, told)
            else:
                self._fail(peer, asked, failure)

        self._context.plain.write(asked.program, owed, asked.commit_level, written)

    def go(self) -> None:
        """At the end of a tick: answer what was chosen, and begin the next entry."""
        if not self._is_ready:
            return
        if not self._is_flying:
            flying, self._flying = self._flying, []
            for peer, asked, told, reply, owed in flying:
                self._tell(peer, asked, reply, told, owed)
            if self._context.env.now_ns() >= self._yielding_until_ns:
                if self._steps:
                    self._begin_step()
                if self._queue and not self._is_flying:
                    if self._context.journal.is_full:
                        self.member.wake_later()
                    else:
                        self._begin_entry()
        self._ask_for_reads()

    def _ask_for_reads(self) -> None:
        if self.member.others:
            self.reads.go()
        else:
            self._answer_reads(self.reads.end())

    # ------------------------------------------------------------------ ranges come and go

    def log(self, step: Step) -> None:
        """Queue a step for the log; it is dropped if it no longer applies by then."""
        if self._is_ready and step not in self._steps:
            self._steps.append(step)
            self.member.wake()

    def look(self) -> None:
        """Log what the group is to log of itself."""
        step = self._context.next_step(self.member)
        if step is not None:
            self.log(step)

    def _begin_step(self) -> None:
        log = self.member.log
        while self._steps:
            step = self._steps.pop(0)
            if _makes_sense(step, log.holding) and (
                not isinstance(step, Open) or self._context.has_rows(step)
            ):
                stamp = self._stamp()
                if isinstance(step, Open):
                    stamp = max(stamp, step.sealed + 1)
                self._append(ENTRY.pack(self._term, stamp) + pack_step(step))
                return

    def moved(self) -> None:
        """Return requests for ranges that have left to their askers."""
        member = self.member
        holding = member.log.holding
        # Programs of other leaders, with other clocks, may have written what has come.
        self.own_since = max([self.own_since, *(since for _, _, since in holding.own)])
        self.preparing.end()
        left, self._queue = self._queue, deque()
        reads = self.reads.end()  # Their rows may be gone before a majority is heard.
        for peer, asked in left:
            self._context.ask(peer, asked)
        for read in reads:
            self._context.ask(read.peer, read.asked)
        before, self._spans = self._spans, holding.spans
        if without(before, self._spans):  # Rows that were dropped may go at any time.
            self.copies.clear()
            member.log.hold(None)
        elif (
            holding.leaving is not None
        ):  # Members that are in the other group are to know at once.
            self._tell_all()
        self.handover.moved()

    def _tell_all(self) -> None:
        message = BEAT.pack(MessageType.GROUP_BEAT, 0) + self.part_of_beat()
        for node in self.member.others:
            self._context.env.send(node, message)

    def _living(self) -> int:
        """Count the members that answer, this one too."""
        since_ns = self._context.env.now_ns() - 2 * SILENT_MS * _NS
        return 1 + sum(heard_ns > since_ns for heard_ns in self._heard_ns.values())

    def on_took(self, sealed: int) -> None:
        """Hear that the group that is to have ranges can take them, or has opened them."""
        self.handover.on_took(sealed)

    def _begin_entry(self) -> None:
        """Run what has gathered, each program on what those before it left."""
        context, member = self._context, self.member
        answers, fenced_tables = member.log.answers, context.fences.standing
        queue, flying, preparing = self._queue, self._flying, self.preparing.waiting
        evaluation = Evaluation(context, self.own_since)
        items: list[Item] = []
        known: dict[ProgramId, _Flying] = {}
        fenced: list[tuple[NodeId, Asked]] = []
        parts = [b""]
        size = 0
        stamp = self._stamp()
        for _ in range(min(len(queue), GROUP_ENTRY_PROGRAMS_MAX)):
            if size > GROUP_ENTRY_BYTES_MAX:
                break
            peer, asked = queue.popleft()
            id_, _, is_again, program, _ = asked
            prefix, held = program.prefix, program.held
            if context.owner_of(prefix) is not member:  # It left while the program waited.
                context.ask(peer, asked)
                continue
            told = answers.get(id_)
            if told is not None:
                context.counters.repeated += 1
                try:
                    owed = self._owed_again(asked)
                except InvalidRequest:  # Too much was deleted since.
                    context.answer(peer, asked, Reply.UNSURE, b"")
                else:
                    self._tell(peer, asked, Reply.LOGGED, told, owed)
                continue
            if id_ in known:
                context.counters.repeated += 1
                flying.append(known[id_]._replace(peer=peer, asked=asked))
                continue
            if id_[0] <= answers.forgotten:
                context.answer(peer, asked, Reply.TOO_OLD, b"")
                continue
            if prefix[:TABLE_SIZE] in fenced_tables:
                fenced.append((peer, asked))
                continue
            if prefix in preparing:
                self.preparing.wait(prefix, partial(self._queue_again, peer, asked))
                continue
            if held is not None and context.plain.is_old(program):
                context.ask(peer, asked)
                continue
            stamp = max(stamp, id_[0]) + 1
            try:
                (answer, records), rows = evaluation.run(program, stamp)
            except UnsureError as unsure:
                self._run_later(peer, asked, unsure)
                continue
            except UnreadyError as unready:
                self.preparing.begin(prefix, unready, partial(self._prepared, peer, asked))
                continue
            except Exception as error:
                if context.store.found_corrupt:
                    queue.appendleft((peer, asked))
                    raise
                self._fail(peer, asked, fault(error))
                continue
            owed = None if held is None else Owed.of(held, stamp, records, rows.lacking)
            if records or is_again:
                evaluation.keep(prefix, records)
                if len(records) > FEW_ROWS:
                    context.keep_leading()
                item = (id_, answer, prefix, records)
                part = pack_item(item)
                items.append(item)
                parts.append(part)
                size += len(part)
                known[id_] = _Flying(peer, asked, answer, Reply.LOGGED, owed)
                flying.append(known[id_])
                continue
            if items:  # It may have seen what this entry changes.
                flying.append(_Flying(peer, asked, answer, Reply.DONE, owed))
            else:
                self.reads.gathered.append(Read(peer, asked, answer, owed))
        if items:
            context.clock.merge(stamp)  # What it gives out from now on is later.
            context.counters.logged += len(items)
            parts[0] = ENTRY.pack(self._term, stamp)
            self._append(b"".join(parts), items)
        if fenced:
            queue.extend(fenced)
            member.wake_later()
        elif queue and not items:
            member.wake()

    def _owed_again(self, asked: Asked) -> Owed | None:
        """Return what replicas are to have before a program is answered that was run before."""
        held = asked.program.held
        if held is None:
            return None
        stamp, records = self.member.log.changes_of(asked.id)
        rows = AppliedRows(self._context, asked.program, {})
        return Owed.of(held, stamp, records, rows.lacking)

    def _run_later(self, peer: NodeId, asked: Asked, unsure: UnsureError) -> None:
        env = self._context.env
        wait_ms = min(max(unsure.until_ms - env.wall_us() // 1000, 1), CLOCK_DRIFT_MS_MAX)

        def again() -> None:
            self._context.ask(peer, asked)

        env.set_timer(wait_ms, again)

    def _prepared(self, peer: NodeId, asked: Asked, payload: bytes | AnelError | None) -> None:
        if isinstance(payload, AnelError):
            self._fail(peer, asked, payload)
        elif payload is None:
            self._queue_again(peer, asked)
        else:
            # It took so long that it may have been sent again: its answer is to be found.
            program = asked.program._replace(payload=payload)
            self._queue.appendleft((peer, asked._replace(program=program, is_again=True)))
            self.member.wake()

    def _queue_again(self, peer: NodeId, asked: Asked) -> None:
        self._queue.append((peer, asked))
        self.member.wake()

    def _fail(self, peer: NodeId, asked: Asked, error: AnelError) -> None:
        self._context.answer(peer, asked, Reply.FAILED, pack_failure(error))

    # ------------------------------------------------------------------ entries

    def _append(self, entry: bytes, items: Sequence[Item] = ()) -> None:
        member = self.member
        log = member.log
        before, before_term = log.last, log.last_term
        log.append(entry, items)
        index = log.last
        self._context.counters.entries += 1
        kind = MessageType.GROUP_APPEND
        head = APPEND.pack(
            kind, member.group.id, self._term, before, before_term, member.committed
        )
        message = head + entry
        send = self._context.env.send
        for node in member.others:
            if self._next[node] == index:
                self._next[node] = index + 1
                send(node, message)
        self._context.keep_leading()
        self._context.journal.when_synced(partial(self._has, self._context.self_id, index))

    def on_appended(self, peer: NodeId, message: bytes) -> None:
        """Hear what a member has on disk."""
        _, _, term, index, is_taken, applied = APPENDED.unpack_from(message)
        if term != self._term:
            self.member.hear_term(term)
            return
        self._heard_ns[peer] = self._context.env.now_ns()
        if is_taken == LACKS_ROWS:
            self._next[peer] = index + 1
            self._is_probing[peer] = True
            self._give_rows(peer, index + 1)
        elif is_taken:
            if peer in self.copies and self.copies[peer].has_ended:
                self._end_copy(peer)
            self._has(peer, index)
            self._keeps(peer, applied)
            if index + 1 >= self._next[peer]:
                self._is_probing[peer] = False
                self._next[peer] = index + 1
                if index < self.member.log.last:
                    self._catch_up(peer)
        elif index + 1 < self._next[peer]:  # Else it speaks of what was sent before.
            self._is_probing[peer] = True
            self._next[peer] = index + 1
            self._catch_up(peer)

    def _has(self, node: NodeId, index: int) -> None:
        """Note that a member has all entries up to one on disk."""
        matched = self.matched
        if index <= matched[node] or self.member.lead is not self:
            return
        matched[node] = index
        if index < self._first:
            return  # Entries of other terms are chosen with the first of this one.
        chosen = sorted(matched.values(), reverse=True)[self.member.majority - 1]
        if chosen >= self._first:
            self.member.commit(chosen)

    def _catch_up(self, node: NodeId) -> None:
        """Send a member entries that it lacks, or the rows where the log has them no more.

        Where the logs part is found one entry at a time: each refusal is answered by one.
        """
        member = self.member
        log = member.log
        before = self._next[node] - 1
        if node in self.copies:
            return
        if before < log.cut:
            self._give_all(node)
            return
        if self._is_probing[node]:
            self._send(node, before, log.entry(before + 1) if before < log.last else b"")
            return
        size = 0
        while before < log.last and size < _CATCH_UP_BYTES:
            entry = log.entry(before + 1)
            self._send(node, before, entry)
            size += len(entry)
            before += 1
        self._next[node] = before + 1

    def _give_all(self, node: NodeId) -> None:
        """Send a member all rows that the group has, in place of entries."""
        member = self.member
        member.log.hold(member.log.applied)
        end = log_end(member)
        self._context.counters.copies += 1
        self.copies[node] = Copy(member, node, member.log.holding.spans, lambda: end)

    def _give_rows(self, node: NodeId, index: int) -> None:
        """Send a member the rows of ranges that an entry opens."""
        log = self.member.log
        step = step_in(log.entry(index)) if log.cut < index <= log.last else None
        if not isinstance(step, Open) or node in self.copies:
            return
        has_left = bool(without(step.spans, log.holding.spans))
        if index <= log.applied and has_left:  # Their rows may be gone here.
            self._give_all(node)
        else:
            end = held_end(step)
            self.copies[node] = Copy(self.member, node, step.spans, lambda: end)

    def _end_copy(self, node: NodeId) -> None:
        if self.copies.pop(node, None) is not None and not self.copies:
            self.member.log.hold(None)

    def _send(self, node: NodeId, before: int, entry: bytes) -> None:
        """Send what comes after an entry; nothing: ask whether that one is on disk."""
        member = self.member
        head = APPEND.pack(
            MessageType.GROUP_APPEND,
            member.group.id,
            self._term,
            before,
            member.log.term_at(before),
            member.committed,
        )
        self._context.env.send(node, head + entry)

    # ------------------------------------------------------------------ beats and reads

    def part_of_beat(self) -> bytes:
        """Return what a beat tells of this group."""
        member = self.member
        return BEAT_PART.pack(member.group.id, self._term, member.committed, self._number)

    def _question(self) -> int:
        """Ask as many members as are needed whether they still follow."""
        self._number += 1
        member = self.member
        others = member.others
        message = BEAT.pack(MessageType.GROUP_BEAT, 0) + self.part_of_beat()
        self._turn += 1
        turn = self._turn % len(others)
        since_ns = self._context.env.now_ns() - 2 * BEAT_MS * _NS
        nodes = sorted(
            others[turn:] + others[:turn], key=lambda node: self._heard_ns[node] < since_ns
        )
        for node in nodes[: member.majority - 1]:
            self._context.env.send(node, message)
        return self._number

    def beat(self, now_ns: int) -> None:
        """Begin a beat: the next question, for all members; end the lead if none hears it."""
        self._number += 1
        self._sent[self._number] = {
            node: following - 1 for node, following in self._next.items()
        }
        if len(self._sent) > _BEATS_KEPT:
            del self._sent[next(iter(self._sent))]
        member = self.member
        if member.others:
            heard = sorted(self._heard_ns.values(), reverse=True)[member.majority - 2]
            if now_ns - heard > SILENT_MS_MAX * _NS:
                member.end_lead()
                return
        if self._may_rest():
            member.end_lead()
            return
        for node, copy in list(self.copies.items()):
            if copy.is_lost or now_ns - copy.heard_ns > GROUP_LOG_MS * _NS:
                self._end_copy(node)  # It takes no pages, and the log need not wait for it.
            else:
                copy.beat(now_ns)
        if self._awaiting_applied:
            self._ask_what_is_kept()
        if self._is_ready:
            self.look()
            self.handover.beat(now_ns)
        heir = self._heir(now_ns)
        if (
            heir != self._context.self_id
            and not self._is_flying
            and self.matched[heir] == member.log.last
            and now_ns - self._heard_ns[heir] < SILENT_MS * _NS
            and now_ns >= member.may_yield_ns
        ):
            member.may_yield_ns = now_ns + (_YIELD_AGAIN_MS << member.yields) * _NS
            member.yields = min(member.yields + 1, _YIELDS_MAX)
            self._yielding_until_ns = now_ns + 20 * _NS
            message = YIELD.pack(MessageType.GROUP_YIELD, member.group.id, self._term)
            self._context.env.send(heir, message)
            self._context.env.set_timer(21, member.wake)

    def _heir(self, now_ns: int) -> NodeId:
        """Return who is to lead: the first member, or another where this disk takes no entries."""
        member, own, room_ns = self.member, self._context.self_id, self._room_ns
        if not self._context.journal.is_full:
            room_ns[own] = now_ns
        elif now_ns - room_ns[own] > SILENT_MS_MAX * _NS:
            able = [node for node in member.others if now_ns - room_ns[node] < SILENT_MS * _NS]
            if len(able) >= member.majority:  # Its own vote would not reach the disk.
                return max(able, key=self.matched.__getitem__)
        return member.group.members[0]

    def _may_rest(self) -> bool:
        """Return whether the group has nothing to do, and all know it that can come back."""
        group, last = self.member.group, self.member.log.last
        return not self.member.is_needed and all(
            self._applied.get(node, last) == last or self._context.is_gone(node, life)
            for node, life in zip(group.members, group.lives, strict=True)
        )

    def on_heard(self, peer: NodeId, number: int, matched: int, applied: int) -> None:
        """Hear that a member follows, and how far it is."""
        now_ns = self._context.env.now_ns()
        self._heard_ns[peer] = now_ns
        heard = self._heard
        if number > heard[peer]:
            heard[peer] = number
        if applied:
            self._room_ns[peer] = now_ns
        if applied > self._applied[peer]:
            self._applied[peer] = applied
        # A disk that cannot keep up; after a power loss it may really have applied nothing.
        is_held_up = matched and not applied and self._applied[peer]
        if number > self._sent_again[peer] and not is_held_up:
            self._send_again(peer, number, matched)
        if self.reads.asking:
            most = sorted(heard.values(), reverse=True)[self.member.majority - 2]
            self._answer_reads(self.reads.heard(most))
        if self._is_ready:
            self.reads.go()

    def _send_again(self, peer: NodeId, number: int, matched: int) -> None:
        """Send what a member seems to lack, by what it said of a question, once a round trip."""
        log = self.member.log
        sent = self._sent[number][peer] if number in self._sent else 0
        has_told = self.matched[peer] >= sent
        is_sure = has_told and matched >= sent
        if matched < sent and not has_told:
            self._next[peer] = matched + 1  # What was sent got lost.
        elif not is_sure and sent >= log.cut:  # Its answer was lost, or it has started anew.
            self._sent_again[peer] = self._number
            self._send(peer, sent, b"")
            return
        elif self._next[peer] != sent + 1 or sent >= log.last:
            return  # It has all, or more is on its way.
        self._sent_again[peer] = self._number
        self._catch_up(peer)

    def _answer_reads(self, reads: Sequence[Read]) -> None:
        """Answer reads from the rows as they are now."""
        if not reads:
            return
        context = self._context
        context.counters.reads += len(reads)
        evaluation = Evaluation(context, self.own_since)
        already = len(self._awaiting_applied)
        for read in reads:
            peer, asked, told, owed = read
            program = asked.program
            if told is None and context.owner_of(program.prefix) is not self.member:
                context.ask(peer, asked)  # It left while a quorum was read for the program.
                continue
            if program.language is Language.NOTHING:
                self._awaiting_applied.append((self.member.log.applied, read))
                continue
            if told is None:
                held = program.held
                if held is not None and context.plain.is_old(program):
                    context.ask(peer, asked)
                    continue
                try:
                    outcome, rows = evaluation.read(program)
                except UnsureError as unsure:
                    self._run_later(peer, asked, unsure)
                    continue
                except Exception as error:  # noqa: BLE001 - It fails its program, nothing else.
                    if context.store.found_corrupt:  # It is about to begin anew.
                        context.answer(peer, asked, Reply.ELSEWHERE, b"")
                    else:
                        self._fail(peer, asked, fault(error))
                    continue
                told = outcome.answer
                owed = None if held is None else Owed(held.read_at, rows.lacking)
            if self.member.others or (
                context.store.is_synced and not context.journal.is_held_up
            ):
                self._tell(peer, asked, Reply.DONE, told, owed)
            else:  # Without a log (`alone`) rows are read before they are on disk.
                tell = partial(self._tell, peer, asked, Reply.DONE, told, owed)
                context.journal.when_synced(tell)
        if len(self._awaiting_applied) > already:
            self._answer_applied()
            if self._awaiting_applied:
                self._ask_what_is_kept()

    def _ask_what_is_kept(self) -> None:
        """Ask all members which entries are in their rows, once these are synced."""
        log = self.member.log
        for node in self.member.others:
            self._send(node, log.applied, b"")
        own = partial(self._keeps, self._context.self_id, log.applied)
        self._context.journal.when_synced(own)

    def _keeps(self, node: NodeId, applied: int) -> None:
        """Note that a member has all entries up to one in its rows on disk."""
        if applied > self._kept[node]:
            self._kept[node] = applied
            self._answer_applied()

    def _answer_applied(self) -> None:
        """Answer who waits until a majority has everything in its rows, whoever crashes then."""
        if not self._awaiting_applied:
            return
        applied = sorted(self._kept.values(), reverse=True)[self.member.majority - 1]
        # Where fewer decide than the rows' quorums are made of, these may miss what was chosen.
        members = b"".join(sorted((self._context.self_id, *self.member.others)))
        waiting, self._awaiting_applied = self._awaiting_applied, []
        for index, read in waiting:
            if index <= applied:
                self._context.answer(read.peer, read.asked, Reply.DONE, members)
            else:
                self._awaiting_applied.append((index, read))

    # ------------------------------------------------------------------ the end

    def on_paged(self, peer: NodeId, message: bytes) -> None:
        """Hear that a node took a page of rows."""
        copy = self.copies.get(peer)
        if copy is not None:
            copy.on_paged(message)
            if copy.is_done or copy.is_lost:
                self._end_copy(peer)
                self._catch_up(peer)
        self.handover.on_paged(peer, message)

    def end(self) -> None:
        """Lead no longer: what is under way may still be chosen, the rest was not begun."""
        answer = self._context.answer
        self.preparing.end()
        for each in self._flying:
            answer(each.peer, each.asked, Reply.UNSURE, b"")
        left = [*self._queue, *((r.peer, r.asked) for r in self.reads.end())]
        left += [(read.peer, read.asked) for _, read in self._awaiting_applied]
        for peer, asked in left:
            answer(peer, asked, Reply.ELSEWHERE, b"")
        self._flying, self._awaiting_applied = [], []
        self._queue.clear()
        self.member.log.hold(None)


def _makes_sense(step: Step, holding: Holding) -> bool:
    """Return whether a step may still follow what its group has by now."""
    if isinstance(step, Open) and step.chosen is not None:
        return without(step.spans, holding.from_rounds) == step.spans
    if isinstance(step, Open):
        return holding.taken.get(step.source, 0) < step.sealed
    if isinstance(step, Drop):
        return holding.leaving is not None and holding.leaving.sealed == step.sealed
    own = [(first, last) for first, last, _ in holding.own]
    is_own = not without(step.spans, own)
    return is_own and (isinstance(step, Forget) or holding.leaving is None)
