"""Storms in which an operator restores two backups of diverged histories into a ring that serves.

::

    base --+--> left   (a backup; it has an open transaction)
           +--> right  (a backup)
           +--> ring   some of whose objects are deleted; or the ring is empty

Restores are interrupted at any request, overtaken by another one, and discarded. Their requests are
repeated and arrive late, while nodes fail and clients create, write and delete the same objects.
After the liveness phase one more restore runs to its end. Each object must then exist, hold the
tokens of one history followed by those that clients added, have that history's offsets, and take a
further token.

Source: CORRECTNESS 28; docs/design/backups.md#restoring-objects.
"""

from collections.abc import Iterator
from contextlib import suppress
from functools import cache, partial
from random import Random
from typing import Any, NamedTuple

from anel.backup.reading.copies import Copies
from anel.backup.reading.selection import Keyspaces
from anel.backup.restoring.plan import Plan
from anel.doors.kit.backups.objects import Verdict as Fate
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.script import Fault, Script
from anel.simulation.scripted import DDL_MS_MAX
from anel.simulation.storm import Verdict
from anel.simulation.world import MS
from tests.simulation.storms.restore_operator import SETTLE_MS, OperatorStorm
from tests.simulation.storms.restored_objects import (
    RefusedError,
    S3Object,
    Stream,
    Subject,
    Topic,
    subjects_of,
)
from tests.simulation.storms.restores import Report, plan_for, restore
from tests.simulation.storms.table_restore_storm import TableRestoreStorm

DURATION_MS = 3_600
LIVE = "live"
GROUPS = ("readers", "latecomers")  # Only the ring's own history has the second.
_AGE_MS = 20_000  # Of the backups; the open transaction becomes overdue in the storm.


class History(NamedTuple):
    """The tokens of each object by name, and the offsets by topic and group."""

    tokens: dict[str, list[str]]
    offsets: dict[tuple[str, str], int]

    def copy(self) -> History:
        return History(dict(self.tokens), dict(self.offsets))


class Backup(NamedTuple):
    copies: Copies
    plan: Plan
    history: History
    taken_ns: int


class RestoreStorm(OperatorStorm):
    """A run of restores of objects. The arguments are those of `Scripted`."""

    def __init__(self, script: Script, **setup: Any) -> None:
        super().__init__(script, **setup)
        self.subjects = subjects_of(self.users)
        self.own = History({}, {})
        # Most restores and clients go for this object, so that they meet.
        self._focus = self.chance.choice([each for each in self.subjects if each.wanted][:4])
        self._acknowledged: dict[str, list[str]] = {each.name: [] for each in self.subjects}
        # The objects that a client may have created, and those that it may have deleted.
        self._created: set[str] = set()
        self._deleted: set[str] = set()

    # ------------------------------------------------------------------ the histories

    def go_on_from(self, backup: Backup) -> None:
        restore(backup.copies, backup.plan, self.link)
        self.world.run(DDL_MS_MAX, self.ring.has_one_schema)
        self.own = backup.history.copy()

    def write(self, history: str, count: int, subjects: list[Subject], groups: int = 1) -> None:
        """Add tokens to some objects, and let the first groups read the topics to their ends."""

        async def write_all() -> None:
            for each in subjects:
                tokens = [f"{history}{number}" for number in range(count)]
                for token in tokens:
                    await each.append(token)
                tokens = [*self.own.tokens.get(each.name, ()), *tokens]
                self.own.tokens[each.name] = (
                    tokens[-1:] if isinstance(each, S3Object) else tokens
                )
                if isinstance(each, Topic):
                    for group in GROUPS[:groups]:
                        await each.commit(group, len(tokens))
                        self.own.offsets[each.name, group] = len(tokens)

        self.users.sdk.wait(write_all)

    def back_up(self, name: str) -> Backup:
        self.world.run(SETTLE_MS)
        plan, history = plan_for(name, self.ring.now_ms()), self.own.copy()
        return Backup(self.copies(), plan, history, self.world.now_ns)

    def _run(self) -> Verdict:
        self.world.now_ns = backups()[-1].taken_ns + _AGE_MS * MS
        return super()._run()

    def _begin(self) -> None:
        super()._begin()
        if self.chance.random() < 0.25:
            return
        self.go_on_from(backups()[0])
        written = [each for each in self.subjects if self.chance.random() < 0.7]
        self.write("ring", self.chance.choice((1, 6)), written, len(GROUPS))
        for each in self.subjects:
            if each is self._focus or (
                not isinstance(each, Stream) and self.chance.random() < 0.7
            ):
                self.users.sdk.wait(each.delete)
                del self.own.tokens[each.name]

    # ------------------------------------------------------------------ the storm

    def restore_once(self) -> None:
        backup, only = self.chance.choice(backups()[1:]), self._draw_subject(self.chance).wanted
        is_first = not self.own.tokens and not self.figures["requests"] and not self._created
        plan = backup.plan._replace(
            selection=only or Keyspaces(), partial=True, merge=not is_first
        )
        restore(
            backup.copies, plan, self.faulty_link(self.chance.randrange(7, 26 if only else 130))
        )

    def _draw_subject(self, random: Random) -> Subject:
        return self._focus if random.random() < 0.6 else random.choice(self.subjects)

    def _client(self) -> None:
        self.users.sdk.start(partial(self._visit, self._random))

    async def _visit(self, random: Random) -> None:
        subject, share = self._draw_subject(random), random.random()
        # Only queues and topics refuse a token while they are absent.
        needs_creation = subject.wanted is not None and not isinstance(subject, S3Object)
        with suppress(RefusedError):
            if share < 0.03 and not isinstance(subject, Stream):
                self._deleted.add(subject.name)
                await subject.delete()
            elif share < 0.15 and needs_creation:
                self._created.add(subject.name)
                await subject.create()
            if needs_creation or share < 0.4:
                if not needs_creation:
                    self._created.add(subject.name)
                self.figures["tokens"] += 1
                await subject.append(token := f"{LIVE}{self.figures['tokens']}")
                self._acknowledged[subject.name].append(token)
                self.figures["writes"] += 1

    # ------------------------------------------------------------------ afterwards

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        del checker  # Nobody uses the plain table.
        backup = self.chance.choice(backups()[1:])
        report = restore(
            backup.copies, backup.plan._replace(merge=True, partial=True), self.link
        )
        complaints = self.discard_all(self.link)
        self.figures["reports compared"] += 1
        for each in self.subjects:
            found = self.users.sdk.wait(partial(self._check, each, backup, report))
            complaints += (f"{each.name}: {complaint}" for complaint in found)
        return complaints

    async def _check(self, subject: Subject, backup: Backup, report: Report) -> list[str]:
        try:
            tokens = await subject.read()
            offsets = {}
            if isinstance(subject, Topic):
                offsets = {group: await subject.committed(group) for group in GROUPS}
            await subject.append("last")
            await self.users.sdk.sleep(500 if isinstance(subject, Stream) else 0)
            later = await subject.read()
        except RefusedError as error:
            return [str(error)]
        self.figures["reads"] += 1
        complaints = list(self._judge_tokens(subject, tokens, offsets))
        complaints += _judge_report(
            subject, tokens, backup.history.tokens[subject.name], report
        )
        return complaints + [f"it took a token, and holds {later}"] * (later[-1:] != ["last"])

    def _judge_tokens(
        self, subject: Subject, tokens: list[str], offsets: dict[str, int]
    ) -> Iterator[str]:
        name = subject.name
        old = [token for token in tokens if not token.startswith(LIVE)]
        is_safe = name not in self._deleted
        histories = [self.own] if name in self.own.tokens else []
        if not (histories and is_safe):
            histories += (backup.history for backup in backups()[1:])
        is_overwritten = isinstance(subject, S3Object)
        if name in self._created and (len(histories) > 1 or is_overwritten):
            histories.append(History({name: []}, {}))
        whole = next((each for each in histories if each.tokens[name] == old), None)
        if whole is None or tokens[: len(old)] != old or len(set(tokens)) < len(tokens):
            yield f"it holds {tokens}, which is not one history's"
            return
        self.figures["restored"] += bool(old) and whole is not self.own
        lost = [each for each in self._acknowledged[name] if each not in tokens]
        if is_safe and lost and (old or not is_overwritten):
            yield f"it has lost {lost}"
        for group, offset in offsets.items():
            if offset != whole.offsets.get((name, group), 0):
                yield f"it holds {tokens}, and the group {group} is at offset {offset}"


def _judge_report(
    subject: Subject, tokens: list[str], wanted: list[str], report: Report
) -> Iterator[str]:
    """Compare what a restore in the liveness phase says of an object with the tokens that it holds."""
    names = [name for each in report.left_out for name in each["names"]]
    is_named = any(subject.name in name.replace("/0", "").split() for name in names)
    own = (each for each in report.findings if each.noun != "transactional id")
    fates = [each.verdict for each in own if each.name == subject.name]
    if tokens != wanted and not (
        is_named or Fate.OTHER in fates or isinstance(subject, Stream)
    ):
        yield f"it holds {tokens}, and the report does not say that {wanted} did not come back"
    if Fate.ABSENT in fates and tokens != wanted:
        yield f"the report says that it was restored, but it holds {tokens}"


@cache
def backups() -> tuple[Backup, Backup, Backup]:
    """Return the backups of the histories base, left and right, which all storms share."""

    first = RestoreStorm.faultless_ring(1, 0)
    for each in first.subjects:
        first.users.sdk.wait(each.create)
    first.world.run(DDL_MS_MAX, first.ring.has_one_schema)
    # The stream stays empty, so that a ring that goes on from here can lack its shard.
    first.write("base", 2, [each for each in first.subjects if not isinstance(each, Stream)])
    base = first.back_up("base")
    first.write("right", 4, first.subjects)
    right = first.back_up("right")
    second = RestoreStorm.faultless_ring(2, right.taken_ns)
    second.go_on_from(base)
    second.write("left", 2, second.subjects)
    topic = next(each for each in second.subjects if isinstance(each, Topic))
    second.users.sdk.wait(topic.leave_transaction_open)
    return base, right, second.back_up("left")


def restore_storm(seed: int) -> OperatorStorm:
    """Draw a storm of objects or of tables. Three in four have one node, which is much cheaper."""
    kind = TableRestoreStorm if seed // 4 % 2 else RestoreStorm
    nodes, faults = (1, (Fault.CRASHES,)) if seed % 4 else (3, None)
    return kind(kind.draw_script(seed, nodes=nodes, duration_ms=DURATION_MS, faults=faults))
