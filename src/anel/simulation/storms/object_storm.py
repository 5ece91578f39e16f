"""Storms over S3's store: writes, copies, uploads and listings, while a fast sweeper runs.

Every write has an ETag of its own. The history of each key must be linearizable, and a listing
counts as a read of every key. A read must give the bytes of its ETag. A download that outlasts its
object must end whole, unless its lease has expired or its node was taken for dead. After the
liveness phase every object must have all its parts, and the reclaimers or the sweeper must have
deleted all others.

Source: CORRECTNESS 29.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Container, Iterable, Iterator
from dataclasses import replace
from functools import partial
from typing import ClassVar, Unpack

from anel.data.mutation import PREFIX_HEAD_SIZE, prefix_of_key
from anel.doors.kit.objects.records import Condition, Content, Metadata, Object, ObjectError
from anel.doors.kit.objects.rows import versions_in_use
from anel.doors.kit.objects.store import ObjectStore
from anel.doors.kit.parts.reclaimer import Reclaimer, reclaimer_of
from anel.doors.kit.parts.store import PartStore
from anel.doors.kit.parts.sweeper import Sweeper
from anel.doors.kit.ring import spawn
from anel.env import NodeId
from anel.errors import AnelError, InternalError, RequestFailed
from anel.files.rows import LISTS, PARTS, Extent, cells_of, cut
from anel.flow import Signal
from anel.node.node import Node
from anel.simulation.checkers import linearizability
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.checkers.sequential import (
    Action,
    Answer,
    CompareAndSet,
    Get,
    Operation,
    Put,
)
from anel.simulation.doors import backend_of
from anel.simulation.ring import Machine
from anel.simulation.script import Kind, Script
from anel.simulation.scripted import DDL_MS_MAX, Setup
from anel.simulation.storms.purge_storm import Purged
from anel.simulation.storms.service_storm import ServiceStorm
from anel.simulation.workloads.client_flows import TIMEOUT_MS, TRIES_MAX, ClientFlows
from anel.simulation.world import MS

BUCKET = "storm"
LEASE_MS, AGE_MS = 1_500, 1_600
RECLAIMED_MS = 300  # Time for a reclaimer's round, and too little for the renewal of a lease.
_SWEEP_EVERY_MS = 400
# The sweeper goes on for so long after the last client has begun.
_SWEEPS_AFTERWARDS_MS = 3_000
_UNMET = ("PreconditionFailed", "NoSuchKey")


class ObjectStorm(ServiceStorm):
    """A run with clients of one bucket. The arguments are those of `Scripted`.

    Attributes:
        contents: The bytes of each write, by its ETag.
    """

    service = "objects"
    subject = "keys in S3"
    key_counts: ClassVar[tuple[int, ...]] = (2, 4, 8)

    def __init__(self, script: Script, **setup: Unpack[Setup]) -> None:
        super().__init__(script, **setup)
        self.flows = ClientFlows(self.ring)
        self.object_keys = [
            f"folder{number // 2}/{number}" for number in range(script.options.keys)
        ]
        self.history: list[Operation] = []
        self.contents: dict[str, bytes] = {}
        self._seen: dict[str, str] = {}  # An ETag that each key has had lately.
        self._counts: Counter[str] = Counter()
        self._has_true_clocks = all(step.kind is not Kind.CLOCK_STEP for step in script.steps)
        self._reclaimers: dict[Reclaimer, None] = {}
        self._passed_over_ns: dict[NodeId, int] = {}  # When a question last left each node out.
        self.ring.preparations.append(self._watch_questions)

    def _watch_questions(self, node: Node) -> None:
        ask = node.door_calls.ask

        def watched(door: str, question: bytes, done: Callable[..., None]) -> None:
            asked = (node.settings.node, *node.door_calls.live_peers())
            for machine in self.ring.machines:
                if machine.settings.node not in asked:
                    self._passed_over_ns[machine.settings.node] = self.world.now_ns
            ask(door, question, done)

        node.door_calls.ask = watched  # type: ignore[method-assign,assignment]

    def _begin(self) -> None:
        super()._begin()
        self._succeed(lambda store: store.create_bucket(BUCKET))
        self.world.run(DDL_MS_MAX, self.ring.has_one_schema)
        self.flows.start(self._keep_sweeping)

    # ------------------------------------------------------------------ the clients

    def _client(self) -> None:
        self.flows.start(self._visit)

    async def _visit(self) -> None:
        random = self._random
        for _ in range(random.randint(1, 3)):
            key, other = random.sample(self.object_keys, 2)
            condition = random.choice(
                (Condition(), Condition(is_absent=True), Condition((self._seen.get(key, ""),)))
            )
            pause_ms = random.choice((0, RECLAIMED_MS))
            requests: dict[Callable[[ObjectStore], Awaitable[object]], int] = {
                partial(self.put, key=key, condition=condition): 4,
                partial(self._put, key=key, condition=condition, may_inline=True): 1,
                partial(self.read, key=key): 2,
                partial(self.download, key=key, pause_ms=pause_ms): 2,
                partial(self.copy, source=other, key=key, pause_ms=pause_ms): 2,
                partial(self.rename, source=other, key=key): 2,
                partial(self.upload, source=other, key=key, condition=condition): 2,
                partial(self.delete, key=key): 1,
                self.list_keys: 2,
                self._lock_all_shards: 1,
            }
            await self.call(random.choices(list(requests), list(requests.values()))[0])

    async def call[T](
        self, request: Callable[[ObjectStore], Awaitable[T]], machine: Machine | None = None
    ) -> T | AnelError:
        """Run a request on a node, and return its result or error.

        Each request gets a new `ObjectStore`, so that no cache hides lost data.
        """
        machine = machine or self._random.choice(self.ring.living() or self.ring.machines)
        ended: Signal[T | AnelError] = Signal()
        if machine.node is None or not machine.serves:
            return RequestFailed("the node is down")
        store = _store_at(machine)
        self._reclaimers[reclaimer_of(store.parts)] = None
        self.world.schedule(TIMEOUT_MS * MS, partial(ended.fire, RequestFailed("no answer")))
        spawn(partial(request, store), ended.fire, store.backend)
        outcome = await ended
        if isinstance(outcome, InternalError):
            self.ring.complaints.append(f"a request met a bug: {outcome}")
        self._counts["refused" if isinstance(outcome, AnelError) else "done"] += 1
        return outcome

    async def put(self, store: ObjectStore, key: str, condition: Condition) -> None:
        await self._put(store, key, condition, may_inline=False)

    async def _put(
        self, store: ObjectStore, key: str, condition: Condition, *, may_inline: bool
    ) -> None:
        data = self._random.randbytes(8) * 32  # Large enough to be reclaimed at once.
        with store.intake(BUCKET) as intake:
            content = await intake.write(data, may_inline=may_inline)
            etag = self._new_etag(data)
            put = store.put(BUCKET, key, content, etag, condition=condition)
            await self._record_write(key, etag, condition, intake.commit(put))

    async def copy(self, store: ObjectStore, source: str, key: str, pause_ms: int = 0) -> None:
        """Copy an object, with a pause between each read of the source and its renewal."""
        renew = store.parts.renew

        async def renew_later(extents: Iterable[Extent]) -> None:
            await store.ring.sleep(pause_ms)
            await renew(extents)

        if pause_ms:
            store.parts.renew = renew_later  # type: ignore[method-assign]
        found, content = await store.share(BUCKET, source)
        await self._name(store, key, content, self.contents[found.etag], Condition())
        self._counts["copies"] += 1

    async def rename(self, store: ObjectStore, source: str, key: str) -> None:
        await self.copy(store, source, key)
        await self.delete(store, source)

    async def upload(
        self, store: ObjectStore, source: str, key: str, condition: Condition
    ) -> None:
        """Run a multipart upload of one new part and one part copied from `source`.

        Some uploads pause until their lease has expired before they complete.
        """
        upload = await store.create_upload(BUCKET, key, Metadata())
        first = await store.put_part(BUCKET, key, upload.id, 1, await store.write(b"head"), "1")
        found, content = await store.share(BUCKET, source, lambda each: range(2, each.size))
        second = await store.put_part(BUCKET, key, upload.id, 2, content, "2")
        await store.ring.sleep(self._random.choice((0, 0, 2 * (LEASE_MS + AGE_MS))))
        etag = self._new_etag(b"head" + self.contents[found.etag][2:])
        complete = partial(store.complete_upload, BUCKET, key, upload.id, [first, second], etag)
        await self._record_write(key, etag, condition, complete(condition=condition))
        self._counts["uploads"] += 1

    async def delete(self, store: ObjectStore, key: str) -> None:
        await self._record_write(key, None, Condition(), store.delete(BUCKET, key))

    async def read(self, store: ObjectStore, key: str) -> None:
        if (found := await self._get(store, key)) is None:
            return
        try:
            data = await store.read(found).read_all()
        except RequestFailed as error:
            # A slow read may outlast a version that was replaced meanwhile.
            if type(error) is RequestFailed and await self._get(store, key) == found:
                self.ring.complaints.append(
                    f"{key} has lost bytes of {found.etag}: {error.text}"
                )
            raise
        if data != self.contents[found.etag]:
            self.ring.complaints.append(f"{key} gave {data!r} for {found.etag}")

    async def download(self, store: ObjectStore, key: str, pause_ms: int) -> None:
        """Read the first byte of an object, and the rest after a pause."""
        began_ns = self.world.now_ns
        not_after_ms, store.parts.cache_bytes = store.parts.lease_end_ms(), 0
        if (found := await self._get(store, key)) is None:
            return
        extents = cut(found.extents, 0, 1) + cut(found.extents, 1, found.size)
        reader = store.read(Content(tuple(extents), not_after_ms))
        try:
            data = await reader.next_piece() or b""
            await store.ring.sleep(pause_ms)
            data += await reader.read_all()
        except RequestFailed as error:
            seemed_dead = self._passed_over_ns.get(store.backend.node, -1) >= began_ns
            if type(error) is RequestFailed and not (reader.lease.has_expired or seemed_dead):
                self.ring.complaints.append(f"a download of {key} has lost bytes: {error.text}")
            raise
        if data != self.contents[found.etag]:
            self.ring.complaints.append(f"a download of {key} gave {data!r}")
        self._counts["downloads"] += 1

    async def list_keys(self, store: ObjectStore) -> None:
        began_ns, after = self.world.now_ns, ""
        listed: dict[str, str] = {}
        while True:
            page = await store.list_objects(BUCKET, after=after, limit=3)
            listed |= {entry.key: entry.etag for entry in page.entries}
            if page.next is None:
                break
            after = page.next
        if list(listed) != sorted(listed):
            self.ring.complaints.append(f"a listing is out of order: {list(listed)}")
        for key in self.object_keys:
            self._note_read(key, began_ns, listed.get(key))

    async def _lock_all_shards(self, store: ObjectStore) -> None:
        await store.configure(BUCKET, "lifecycle", None, rules=())

    async def _get(self, store: ObjectStore, key: str) -> Object | None:
        began_ns, found = self.world.now_ns, None
        try:
            found = await store.get(BUCKET, key)
        except ObjectError as error:
            if error.reason != "NoSuchKey":
                raise
        self._note_read(key, began_ns, found.etag if found else None)
        return found

    def _note_read(self, key: str, began_ns: int, etag: str | None) -> None:
        self.history.append(Operation(key, Get(), began_ns, self.world.now_ns, _state(etag)))
        self._seen[key] = etag or ""
        self._counts["reads"] += 1

    def _new_etag(self, data: bytes) -> str:
        etag = f"w{len(self.contents)}"
        self.contents[etag] = data
        return etag

    async def _name(
        self, store: ObjectStore, key: str, content: Content, data: bytes, condition: Condition
    ) -> None:
        etag = self._new_etag(data)
        await self._record_write(
            key, etag, condition, store.put(BUCKET, key, content, etag, condition=condition)
        )

    async def _record_write(
        self, key: str, etag: str | None, condition: Condition, request: Awaitable[object]
    ) -> None:
        """Run a write and record it; its outcome is unknown until it ends, as its node may die."""
        action: Action = Put(_state(etag))
        answer: Answer = None
        if condition != Condition():
            expected = condition.matching[0] if condition.matching else None
            action, answer = CompareAndSet(_state(expected), _state(etag)), True
        index, operation = len(self.history), Operation(key, action, self.world.now_ns)
        self.history.append(operation)
        try:
            await request
        except ObjectError as error:
            if error.reason not in _UNMET:  # Nothing was done, and nothing was learned.
                self.history[index] = replace(operation, action=Get())
                raise
            answer = False
        self.history[index] = replace(operation, ended=self.world.now_ns, answer=answer)
        self._counts["unmet conditions" if answer is False else "writes"] += 1
        if answer is not False:
            self._seen[key] = etag or ""

    # ------------------------------------------------------------------ the sweeper

    async def _keep_sweeping(self) -> None:
        end_ns = self.world.now_ns + (self.script.duration_ms + _SWEEPS_AFTERWARDS_MS) * MS
        while self.world.now_ns < end_ns:
            await self.flows.sleep(_SWEEP_EVERY_MS)
            await self.sweep()

    async def sweep(self) -> None:
        """Run the sweeper of unused parts once, on a random node."""

        def run(store: ObjectStore) -> Awaitable[int]:
            return Sweeper(store.parts, partial(self.in_use, store.parts), AGE_MS).sweep()

        await self.call(run)

    async def in_use(self, parts: PartStore) -> Container[bytes]:
        return await versions_in_use(parts)

    # ------------------------------------------------------------------ afterwards

    def _is_at_rest(self) -> bool:
        return self.flows.is_idle

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        del checker  # Nobody uses the plain table.
        known = len(self.ring.complaints)
        for _ in range(3):
            self.flows.wait(self.sweep)
            self.world.run(AGE_MS + LEASE_MS)
        for key in self.object_keys:
            self._succeed(partial(self.read, key=key))
        self._succeed(self.list_keys)
        if self._has_true_clocks:  # Timestamps in the future put the sweep off.
            self._succeed(self._check_leftovers)
        complaints, self.ring.complaints[known:] = self.ring.complaints[known:], []
        return complaints + linearizability.check(self.history).complaints

    async def _check_leftovers(self, store: ObjectStore) -> None:
        in_use = await versions_in_use(store.parts)

        def note(key: bytes, raw: bytes) -> None:
            version = prefix_of_key(key)[PREFIX_HEAD_SIZE:][:16]  # A part's key begins with it.
            if cells_of(raw, 0) and version not in in_use:
                self.ring.complaints.append("a version without a reference was never swept")

        await store.parts.scan(LISTS, note)
        await store.parts.scan(PARTS, note)

    def _succeed(self, request: Callable[[ObjectStore], Awaitable[object]]) -> None:
        """Run a request while there are no faults."""
        outcome: object = None
        for _ in range(TRIES_MAX):
            outcome = self.flows.wait(partial(self.call, request))
            is_repeated = (
                isinstance(outcome, ObjectError) and outcome.reason == "BucketAlreadyOwnedByYou"
            )
            if is_repeated or not isinstance(outcome, AnelError):
                return
        self.ring.complaints.append(f"a request fails although all is calm: {outcome}")

    def counts(self) -> dict[str, int]:
        names = ("writes", "reads", "done", "refused", "unmet conditions", "copies", "uploads")
        counts = {name: self._counts[name] for name in (*names, "downloads")}
        return counts | {"reclaimed": sum(each.deleted for each in self._reclaimers)}

    def events(self) -> Iterator[tuple[int, str]]:
        return ((each.began, f"client on {each.key}, {each}") for each in self.history)


class ObjectPurgeStorm(Purged, ObjectStorm):
    """A run in which deleted objects and swept parts are purged continuously."""


def _store_at(machine: Machine) -> ObjectStore:
    assert machine.node is not None
    backend = backend_of(machine.node)
    # A node serves its own copy of a part even after its deletion, which would hide a wrong sweep.
    backend.get_unverified = backend.get_part = lambda _: None
    store = ObjectStore(backend, machine.node.env.random.randbytes)
    store.parts.lease_ms = LEASE_MS
    return store


def _state(etag: str | None) -> bytes | None:
    return None if etag is None else etag.encode()
