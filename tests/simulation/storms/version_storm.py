"""The object storm on a bucket with versions, delete markers and lifecycle rules, with a backup.

The bucket has objects before it gets versioning, which half of the storms suspend now and then.
`version_rules` judges what clients see, both in the ring and in one that is restored from the
backup. In both, every version must end with its bytes, and the rules must have done their work.

Source: CORRECTNESS 28 to 30.
"""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any

from anel.doors.kit.objects.records import (
    ENABLED,
    NULL,
    SUSPENDED,
    Condition,
    Entry,
    MarkerError,
    Object,
    ObjectError,
    Rule,
)
from anel.doors.kit.objects.store import ObjectStore
from anel.errors import RequestFailed
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.script import Script, with_changes
from anel.simulation.storms.object_storm import BUCKET, ObjectStorm
from tests.simulation.storms.backup_storm import DURATION_MS, BackedUp
from tests.simulation.storms.version_rules import KeyHistory, Read, Write

KEPT = 1
# The third key has no rule. All are in one folder, and so in one shard, whose scans mix them.
TRIMMED, EXPIRING, PLAIN = KEYS = "folder/trimmed", "folder/expiring", "folder/plain"
RULES = (
    Rule("trim", TRIMMED, noncurrent_after_ms=300, noncurrent_kept=KEPT),
    Rule("expire", EXPIRING, expire_after_ms=700),
)
_PASS_MS = 2_000  # For the lifecycle rules to be applied once.
_FIGURES = ("markers", "versions deleted", "old versions read", "expired", "suspensions")


class VersionStorm(BackedUp, ObjectStorm):
    """A run with clients of one versioned bucket. The arguments are those of `Scripted`."""

    def __init__(self, script: Script, **setup: Any) -> None:
        super().__init__(script, **setup)
        self.object_keys = list(KEYS)
        self._suspends = bool(script.seed % 2)
        self.histories = {
            key: KeyHistory(KEPT if key == TRIMMED else None, key == EXPIRING, self._suspends)
            for key in KEYS
        }
        self._ids = {key: [NULL] for key in KEYS}  # Those that clients have learnt.

    def _begin(self) -> None:
        ObjectStorm._begin(self)
        for key in (TRIMMED, PLAIN):
            self._succeed(partial(self.put, key=key, condition=Condition(is_absent=True)))
        self._succeed(partial(self._set_versioning, state=ENABLED))
        self._succeed(self._apply_rules)
        self._schedule_backup()

    # ------------------------------------------------------------------ the clients

    async def _visit(self) -> None:
        random = self._random
        for _ in range(random.randint(1, 3)):
            key, other = random.sample(KEYS, 2)
            matching = Condition((self._seen.get(key, ""),))
            condition = random.choice(
                (Condition(), Condition(), Condition(is_absent=True), matching)
            )
            named = random.choice(self._ids[key][-4:])
            state = random.choice((ENABLED, SUSPENDED))
            requests: dict[Callable[[ObjectStore], Awaitable[object]], float] = {
                partial(self.put, key=key, condition=condition): 7,
                partial(self.read, key=key): 2,
                partial(self.read_version, key=key, version_id=named): 3,
                partial(self.revive, key=key, version_id=named): 2,
                partial(self.upload, source=other, key=key, condition=condition): 1,
                partial(self.delete, key=key): 2,
                partial(self.delete, key=key, version_id=named): 3,
                self.list_keys: 1,
                self.list_versions: 2,
                self._apply_rules: 0.5,
                partial(self._set_versioning, state=state): 1.5 * self._suspends,
            }
            await self.call(random.choices(list(requests), list(requests.values()))[0])

    async def _set_versioning(self, store: ObjectStore, state: str) -> None:
        await store.configure(BUCKET, "versioning", b"", versioning=state)
        self._counts["suspensions"] += state == SUSPENDED

    async def _apply_rules(self, store: ObjectStore) -> None:
        await store.configure(BUCKET, "lifecycle", b"", rules=RULES)

    async def revive(self, store: ObjectStore, key: str, version_id: str) -> None:
        found, content = await store.share(BUCKET, key, None, version_id)
        await self._name(store, key, content, self.contents[found.etag], Condition())

    async def delete(self, store: ObjectStore, key: str, version_id: str = "") -> None:
        write = Write(self.world.now_ns, named=version_id)
        await self._record(key, write, store.delete(BUCKET, key, version_id))
        self._counts["versions deleted" if version_id else "markers"] += bool(write.result)

    async def _record_write(
        self, key: str, etag: str | None, condition: Condition, request: Awaitable[object]
    ) -> None:
        matching = condition.matching[0] if condition.matching else ""
        await self._record(
            key, Write(self.world.now_ns, etag or "", matching=matching), request
        )

    async def _record(self, key: str, write: Write, request: Awaitable[object]) -> None:
        writes = self.histories[key].writes
        writes.append(write)
        try:
            answer = await request
        except ObjectError:  # Nothing was done.
            writes[:] = [each for each in writes if each is not write]
            return
        write.ended = self.world.now_ns
        if isinstance(answer, Object | Entry):
            write.result = answer.entry() if isinstance(answer, Object) else answer
            self._learn(write.result)
        self._counts["writes"] += 1

    def _learn(self, entry: Entry) -> None:
        self._seen[entry.key] = entry.etag
        if entry.version_id not in ("", *self._ids[entry.key]):
            self._ids[entry.key].append(entry.version_id)

    def _note(self, key: str, began_ns: int, scope: str, entries: list[Entry]) -> None:
        seen = [each for each in entries if each.key == key]
        self.histories[key].reads.append(Read(began_ns, self.world.now_ns, scope, seen))
        self._counts["reads"] += 1
        for entry in reversed(seen):
            self._learn(entry)

    async def _get(self, store: ObjectStore, key: str, version_id: str = "") -> Object | None:
        began_ns, found = self.world.now_ns, None
        try:
            found = await store.get(BUCKET, key, version_id)
        except MarkerError as error:
            found = error.marker
        except ObjectError as error:
            if error.reason not in ("NoSuchKey", "NoSuchVersion"):
                raise
        self._note(key, began_ns, version_id or "current", [found.entry()] if found else [])
        return None if found is None or found.is_marker else found

    async def read_version(self, store: ObjectStore, key: str, version_id: str) -> None:
        if (found := await self._get(store, key, version_id)) is None:
            return
        try:
            data = await store.read(found).read_all()
        except RequestFailed as error:
            again = type(error) is RequestFailed and await self._get(store, key, version_id)
            if again and again.stamp == found.stamp:
                self.ring.complaints.append(
                    f"{key} has lost bytes of {found.etag}: {error.text}"
                )
            raise
        if data != self.contents[found.etag]:
            self.ring.complaints.append(f"{key} gave {data!r} for {found.etag}")
        self._counts["old versions read"] += 1

    async def list_keys(self, store: ObjectStore) -> None:
        began_ns = self.world.now_ns
        page = await store.list_objects(BUCKET)
        for key in KEYS:
            self._note(key, began_ns, "listed", page.entries)

    async def list_versions(self, store: ObjectStore, limit: int = 6) -> list[Entry]:
        began_ns, after, after_id = self.world.now_ns, "", ""
        entries: list[Entry] = []
        while True:
            page = await store.list_versions(
                BUCKET, after=after, after_id=after_id, limit=limit
            )
            entries += page.entries
            if page.next is None:
                break
            after, after_id = page.next, entries[-1].place_id
        for key in KEYS:
            self._note(key, began_ns, "all", entries)
        return entries

    # ------------------------------------------------------------------ afterwards

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        complaints = self._finish_and_read(checker)
        for key, history in self.histories.items():
            complaints += (f"{key}: {each}" for each in history.complaints())
        return complaints + self._judge_backup()

    def judge_restored(self, original: Any) -> list[str]:
        self.contents = original.contents
        complaints = self._finish_and_read(HistoryChecker(self.clients.history))
        began, ended = original.backup_span
        for key, history in self.histories.items():
            reads = [each._replace(began=began, ended=ended) for each in history.reads]
            complaints += (
                f"{key}: {each}" for each in original.histories[key].complaints(reads)
            )
        return complaints

    def _finish_and_read(self, checker: HistoryChecker) -> list[str]:
        """Let the rules and the sweeper finish, and read everything."""
        known = len(self.ring.complaints)
        self.world.run(max(rule.expire_after_ms or 0 for rule in RULES))
        self._succeed(self._apply_rules)
        self.world.run(_PASS_MS)
        found = ObjectStorm.judge_history(self, checker)
        self._succeed(self._read_everything)
        complaints, self.ring.complaints[known:] = self.ring.complaints[known:], []
        return found + complaints

    async def _read_everything(self, store: ObjectStore) -> None:
        entries = await self.list_versions(store, limit=1000)
        for entry in entries:
            await self.read_version(store, entry.key, entry.version_id or NULL)
        by_key = {key: [each for each in entries if each.key == key] for key in KEYS}
        for key, own in by_key.items():
            is_current = [each.noncurrent_ms is None for each in own]
            if own and is_current != [True] + [False] * (len(own) - 1):
                self.ring.complaints.append(f"{key}: the newest is not the one current version")
        has_expired = all(each.is_marker for each in by_key[EXPIRING][:1])
        if self._has_true_clocks and (len(by_key[TRIMMED]) > 1 + KEPT or not has_expired):
            self.ring.complaints.append("the lifecycle rules have not done their work")
        added = sum(
            bool(each.result and not each.named) for each in self.histories[TRIMMED].writes
        )
        self._counts["expired"] = has_expired + (added > len(by_key[TRIMMED]) == 1 + KEPT)

    def counts(self) -> dict[str, int]:
        return super().counts() | {name: self._counts[name] for name in _FIGURES}


def version_storm(seed: int) -> VersionStorm:
    """Draw a storm of three nodes; one ring in seven has four, and changes."""
    changes = Random(f"versions {seed}").random() < 1 / 7
    script: Script = VersionStorm.draw_script(seed, nodes=3 + changes, duration_ms=DURATION_MS)
    script = replace(script, options=replace(script.options, keys=len(KEYS)))
    return VersionStorm(with_changes(script) if changes else script)
