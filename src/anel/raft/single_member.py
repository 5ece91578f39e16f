"""Programs on partitions whose only copy is here, asked by this node's own clients.

::

    programs of a tick --end of tick--> rows, in one write --the fsync after it--> answers

A group of one member has nobody to send entries to, and a client's own node asks once: if it
dies, nobody knows what came of the program. So neither an entry nor a kept answer is needed.
Rows written so are found by whoever copies them (`copying`). Whatever is unusual (a table being
truncated, a script to run, a disk that cannot keep up) goes through the log like all others.

Source: CORRECTNESS 5 and 16.
"""

from collections.abc import Callable
from functools import partial

from anel.coordinator.services import Services
from anel.data.mutation import TABLE_SIZE
from anel.errors import OutcomeUnknown, ReadTimeout
from anel.programs.port import ProgramRequest as Question
from anel.programs.program import Language
from anel.raft.evaluation import Evaluation
from anel.raft.member import GroupContext, Member


class Alone:
    """What needs no log on one node.

    Args:
        context: The groups'.
        services: The coordinator's.
        send: Takes a program to its group's leader, through the log.
    """

    def __init__(
        self, context: GroupContext, services: Services, send: Callable[[Question], None]
    ) -> None:
        self._context = context
        self._services = services
        self._owner_of = context.owner_of
        self._send = send
        self._gathered: list[Question] = []
        self._unsynced: dict[int, list[tuple[Question, bytes]]] = {}  # Answers, by number.
        self._number = 0

    def run(self, question: Question) -> bool:
        """Run a program; False: it has to go through the log, and nothing was done."""
        program = question.program
        member = self._owner_of(program.prefix)
        if (
            member is None
            or not self._is_free(member, program.prefix)
            or program.language is Language.NOTHING
            or self._context.plain.concerns(program)
        ):
            return False
        if program.writes:
            self._services.in_flight += 1
            self._gathered.append(question)
            self._context.journal.wake()
            return True
        return self._read(member, question)

    def _is_free(self, member: Member, prefix: bytes) -> bool:
        """Return whether a partition's rows are all that was agreed on, and may be written."""
        context, lead = self._context, member.lead
        return (
            lead is not None
            and lead.is_alone
            and not context.journal.is_held_up
            and prefix not in lead.preparing.waiting
            and prefix[:TABLE_SIZE] not in context.fences.standing
        )

    def _read(self, member: Member, question: Question) -> bool:
        """Answer from the rows, once what was read is on disk."""
        assert member.lead is not None
        context = self._context
        try:
            outcome, rows = Evaluation(context, member.lead.own_since).read(question.program)
        except Exception:  # noqa: BLE001 - The log's way meets it again, and says so.
            return False
        context.counters.reads += 1
        if rows.are_durable:
            question.done(outcome.answer)
        else:
            self._services.in_flight += 1
            self._answer_later([(question, outcome.answer)])
        return True

    def go(self) -> None:
        """At the end of a tick: run what has gathered, each program on what those before left."""
        if not self._gathered:
            return
        context, clock = self._context, self._context.clock
        gathered, self._gathered = self._gathered, []
        first = clock.several(len(gathered))
        answers: list[tuple[Question, bytes]] = []
        left: list[Question] = []
        for stamp, question in enumerate(gathered, first):
            program = question.program
            member = self._owner_of(program.prefix)
            if (
                member is None
                or member.lead is None
                or not self._is_free(member, program.prefix)
                or clock.last_us > clock.ceiling_us
                or stamp <= context.truncated_at(program.prefix[:TABLE_SIZE])
                or stamp <= member.log.last_stamp
            ):
                left.append(question)
                continue
            try:
                outcome, rows = Evaluation(context, member.lead.own_since).run(program, stamp)
            except Exception:  # noqa: BLE001 - As above.
                left.append(question)
            else:
                context.journal.merge(program.prefix, outcome.records, rows.as_stored)
                answers.append((question, outcome.answer))
        if answers:
            context.counters.logged += len(answers)
            self._answer_later(answers)
        for question in left:
            self._services.in_flight -= 1
            self._send(question)

    def _answer_later(self, answers: list[tuple[Question, bytes]]) -> None:
        self._number += 1
        self._unsynced[self._number] = answers
        self._context.journal.when_synced(partial(self._answer, self._number))

    def _answer(self, number: int) -> None:
        for question, answer in self._unsynced.pop(number):
            self._services.in_flight -= 1
            question.done(answer)

    def beat(self, now_ns: int) -> None:
        """Give up on answers that wait for a disk that stands still."""
        for number, answers in list(self._unsynced.items()):
            late = [question for question, _ in answers if question.deadline_ns <= now_ns]
            if late:
                self._unsynced[number] = [
                    each for each in answers if each[0].deadline_ns > now_ns
                ]
            for question in late:
                self._services.in_flight -= 1
                kind = OutcomeUnknown if question.program.writes else ReadTimeout
                question.done(kind(question.level, 1, 0))
