"""Storms in which an operator restores two backups of diverged histories into a ring that serves.

::

    base --+--> left   (a backup; it has an open transaction)
           +--> right  (a backup)
           +--> ring   some of whose objects are deleted; or the ring is empty

Restores are interrupted at any request, overtaken by another one, and discarded. Their requests are
repeated and arrive late, while nodes fail and clients create, write and delete the same objects.
After the calm one more restore runs to its end. Each object must then exist, hold the tokens of one
history followed by those that clients added, have that history's offsets, and take a further token.

Source: CORRECTNESS 28; decision 0068.
"""

from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from random import Random
from typing import Any, ClassVar, NamedTuple

from anel.backup.reading.copies import Copies, NodeCopy
from anel.backup.restoring.restore import Plan, discard
from anel.backup.restoring.runs import Journal, Run, runs_in
from anel.errors import AnelError, CommandFailed, NoSpace, RequestFailed
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.script import Fault, Script, Step
from anel.simulation.scripted import DDL_MS_MAX
from anel.simulation.storm import Verdict
from anel.simulation.storms.service_storm import ServiceStorm
from anel.simulation.world import MS
from tests.simulation.storms.backup_storm import MemoryCopy
from tests.simulation.storms.restored_objects import (
    Clients,
    RefusedError,
    S3Object,
    Stream,
    Subject,
    Topic,
    subjects_of,
)
from tests.simulation.storms.restores import SimulatedLink, plan_for, restore

DURATION_MS = 3_600
BATCH_BYTES = 400  # So small that every large object takes several requests.
LIVE = "live"
GROUPS = ("readers", "latecomers")  # Only the ring's own history has the second.
_SETTLE_MS = 3_000  # For batches to move into parts, and changes to reach their streams.
_AGE_MS = 20_000  # Of the backups; the open transaction becomes overdue in the storm.
_RESTORES_MAX = 8


class History(NamedTuple):
    """The tokens of each object by name, and the offsets by topic and group."""

    tokens: dict[str, list[str]]
    offsets: dict[tuple[str, str], int]

    def copy(self) -> "History":
        return History(dict(self.tokens), dict(self.offsets))


class Backup(NamedTuple):
    copies: Copies
    plan: Plan
    history: History
    taken_ns: int


class KilledError(Exception):
    """The restore's process has been killed."""


class RestoreStorm(ServiceStorm):
    """A run of restores. The arguments are those of `Scripted`."""

    service = "restores"
    subject = "ring"
    key_counts: ClassVar[tuple[int, ...]] = (1,)
    quiet_ms = 0

    def __init__(self, script: Script, **setup: Any) -> None:
        super().__init__(script, **setup)
        self.users = Clients(self.ring)
        self.subjects = subjects_of(self.users)
        self.own = History({}, {})
        self.chance = Random(f"restores {script.seed}")
        self.figures: Counter[str] = Counter()
        self._link = SimulatedLink(self.ring, self.chance)
        self._is_operating = False
        # Most restores and clients go for this object, so that they meet.
        self._focus = self.chance.choice([each for each in self.subjects if each.wanted][:4])
        self._acknowledged: dict[str, list[str]] = {each.name: [] for each in self.subjects}
        # The objects that a client may have created, and those that it may have deleted.
        self._created: set[str] = set()
        self._deleted: set[str] = set()

    # ------------------------------------------------------------------ the histories

    def go_on_from(self, backup: Backup) -> None:
        restore(backup.copies, backup.plan, self._link)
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
        self.world.run(_SETTLE_MS)
        copies = [
            NodeCopy.of(each.settings.node, MemoryCopy(each.store))
            for each in self.ring.machines
        ]
        plan, history = plan_for(name, self.ring.now_ms()), self.own.copy()
        return Backup(Copies(copies), plan, history, self.world.now_ns)

    def _run(self) -> Verdict:
        self.world.now_ns = backups()[-1].taken_ns + _AGE_MS * MS
        self._link.batch_bytes = BATCH_BYTES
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

    def _play(self, step: Step) -> None:
        """Schedule all steps at the first one, because a restore blocks until it has ended."""
        if self._is_operating:
            return
        self._is_operating = True
        for each in self.script.steps:
            delay_ns = int((each.at_ms - step.at_ms) * MS)
            self.world.schedule(delay_ns, partial(self._play_in_storm, each))
        for _ in range(_RESTORES_MAX):
            if self.world.now_ns < self.began_ns + self.script.duration_ms * MS:
                self.operate()

    def _play_in_storm(self, step: Step) -> None:
        if self._is_storm:
            super()._play(step)

    def operate(self) -> None:
        """Discard a restore, or run one until it fails or ends."""
        chance, backup = self.chance, self.chance.choice(backups()[1:])
        only = self._draw_subject(chance).wanted
        link = _FaultyLink(self, requests=chance.randrange(6, 24 if only else 120))
        try:
            if (runs := self._unfinished()) and chance.random() < 0.2:
                discard(link, chance.choice(runs))
                self.figures["discarded"] += 1
                return
            plan = backup.plan._replace(what=str(only), only=only, partial=True)
            is_first = (
                not self.own.tokens and not self.figures["requests"] and not self._created
            )
            restore(backup.copies, plan._replace(merge=not is_first), link)
            self.figures["finished"] += 1
        except (KilledError, NoSpace, RequestFailed):
            self.figures["interrupted"] += 1
            self.world.run(chance.choice((0, 100, 400)))
        except AnelError as error:
            reasons = ("another restore has taken over", "is not empty", "the ring has a")
            if not any(each in str(error) for each in reasons):
                raise
            self.figures["overtaken" if isinstance(error, CommandFailed) else "refused"] += 1

    def _draw_subject(self, random: Random) -> Subject:
        return self._focus if random.random() < 0.6 else random.choice(self.subjects)

    def _unfinished(self) -> list[Run]:
        nodes = [each.node for each in self.ring.living() if not each.store.is_rotten]
        found = (
            run for node in nodes if node for run in runs_in(node.store, node.schema.schema)
        )
        return list({run.id: run for run in found}.values())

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

    def _is_at_rest(self) -> bool:
        return self.users.is_idle

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        del checker  # Nobody uses the plain table.
        backup = self.chance.choice(backups()[1:])
        plan = backup.plan._replace(what=str(None), merge=True, partial=True)
        restore(backup.copies, plan, self._link)
        for run in self._unfinished():
            if current := Journal(self._link).load(run.id):
                discard(self._link, current)
        self.world.run(_SETTLE_MS)
        complaints = [f"the restore {run.id} has not ended" for run in self._unfinished()]
        for each in self.subjects:
            found = self.users.sdk.wait(partial(self._check, each))
            complaints += (f"{each.name}: {complaint}" for complaint in found)
        return complaints

    async def _check(self, subject: Subject) -> list[str]:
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

    def counts(self) -> dict[str, int]:
        names = (
            "writes reads refused requests interrupted overtaken discarded finished restored"
        )
        return {name: self.figures[name] for name in names.split()}

    def events(self) -> Iterator[tuple[int, str]]:
        return iter(())


class _FaultyLink(SimulatedLink):
    """Repeats requests late, pauses for another restore, and dies after some requests."""

    def __init__(self, storm: RestoreStorm, requests: int) -> None:
        super().__init__(storm.ring, storm.chance)
        self._storm, self._requests_left = storm, requests
        self.batch_bytes = BATCH_BYTES

    def send(self, body: bytes) -> dict[str, Any]:
        random, figures = self.random, self._storm.figures
        figures["requests"] += 1
        self._requests_left -= 1
        if random.random() < (0.05 if self._requests_left else 0.5):
            self.dispatch(body, lambda _: None, random.choice((0, 30, 1_000)) * random.random())
        if not self._requests_left:
            raise KilledError
        if random.random() < 0.02 and figures["pauses"] < 3:
            figures["pauses"] += 1
            self._storm.operate()
        return super().send(body)


@cache
def backups() -> tuple[Backup, Backup, Backup]:
    """Return the backups of the histories base, left and right, which all storms share."""

    def start(seed: int, now_ns: int) -> RestoreStorm:
        script = RestoreStorm.draw_script(seed, nodes=3, faults=())
        storm = RestoreStorm(replace(script, options=replace(script.options, replication=3)))
        storm.world.now_ns = now_ns
        storm.ring.start_all()
        storm.world.run(DDL_MS_MAX, storm._knows_all_releases)
        return storm

    first = start(1, 0)
    for each in first.subjects:
        first.users.sdk.wait(each.create)
    first.world.run(DDL_MS_MAX, first.ring.has_one_schema)
    # The stream stays empty, so that a ring that goes on from here can lack its shard.
    first.write("base", 2, [each for each in first.subjects if not isinstance(each, Stream)])
    base = first.back_up("base")
    first.write("right", 4, first.subjects)
    right = first.back_up("right")
    second = start(2, right.taken_ns)
    second.go_on_from(base)
    second.write("left", 2, second.subjects)
    topic = next(each for each in second.subjects if isinstance(each, Topic))
    second.users.sdk.wait(topic.leave_transaction_open)
    return base, right, second.back_up("left")


def restore_storm(seed: int) -> RestoreStorm:
    """Draw a storm. Three in four have a single node, which makes them much cheaper."""
    nodes, faults = (1, (Fault.CRASHES,)) if seed % 4 else (3, None)
    script = RestoreStorm.draw_script(seed, nodes=nodes, duration_ms=DURATION_MS, faults=faults)
    return RestoreStorm(script)
