"""Runs the scripts that wait for one partition in turn, so that they can commit together.

::

    program 1   runs its script on the leader's rows
    program 2   runs its script on those rows and on a draft of the changes of program 1
    ...         until none is waiting, or PROGRAM_SHARING_MS have passed
    all         return to the front of the leader's queue, and so go into one entry

A draft is only a forecast. The leader evaluates each program again when it builds the entry, and
that evaluation checks what the script read (`UnreadyError`). So if program 1 does not commit after
all, program 2 runs again. Other writes to the partition wait for the batch, and those to other
partitions do not.

Programs may arrive in any order, so this alone keeps no pipeline's order. Programs that name their
predecessor would cost a message for each script, and the log would have to remember failures too.

Scripts on several partitions name theirs as they run, so their batch begins on the whole table. If
one turns out to be slow, the programs before it commit without it. The batch is then narrowed to the
partitions that this script has used, and those it goes on to use.

Source: CORRECTNESS 16 and 23; docs/design/redis-scripts.md#how-a-script-runs,
docs/design/transactions.md#long-programs and docs/design/write-and-read.md#clock-steps.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from typing import Protocol

from anel.coordinator.fault import guarded
from anel.data.mutation import TABLE_SIZE
from anel.env import Env
from anel.errors import AnelError
from anel.limits import NS_PER_MS, PROGRAM_SHARING_MS
from anel.programs.program import UnreadyError


class Draft[T](Protocol):
    """The rows as they will be if the batch's programs commit."""

    def may_join(self, request: T, /) -> bool:
        """Return whether a waiting program has the batch's language and scope, and is no retry."""

    def checked(self, request: T, payload: bytes, /) -> bytes:
        """Return a prepared payload, or the original one if its script may have seen a wrong time."""

    def add(self, request: T, payload: bytes, /) -> bool:
        """Add the changes of a prepared program; return False if its evaluation fails."""

    def slow_work_of(self, request: T, /) -> UnreadyError | None:
        """Evaluate a waiting program; return its slow work if it has any and may join."""

    def uses(self, prefix: bytes, /) -> bool:
        """Return whether one of the batch's programs has opened a partition."""

    def narrow(self, running: T, /) -> bool:
        """Return whether writes to other partitions may pass this slow program.

        If so, `uses` covers only its own partitions from now on, with those of its earlier runs.
        """

    def end(self) -> None:
        """Remember what a narrowed batch has used, for the next attempt of its slow program."""


type Release[T] = Callable[[list[tuple[T, bytes | AnelError]], list[T]], None]
"""Takes a batch's requests with their prepared payloads or errors, and those that still wait."""
type Commit[T] = Callable[[list[tuple[T, bytes | AnelError]]], None]
"""Takes the prepared requests of a batch that goes on."""


@dataclass(slots=True, eq=False)
class _Batch[T]:
    scope: bytes
    draft: Draft[T]
    closes_ns: int
    running: T
    prepared: list[tuple[T, bytes | AnelError]] = field(default_factory=list)
    waiting: list[T] = field(default_factory=list)
    passed: int = 0  # So many of `waiting` cannot join.
    is_slow: bool = False

    def __iter__(self) -> Iterator[T]:
        yield from (request for request, _ in self.prepared)
        yield self.running
        yield from self.waiting


class ScriptBatches[T]:
    """A leader's batches, at most one for each `Program.scope`.

    Attributes:
        by_scope: The batches that hold their whole scope. Other classes only look at its keys.
        narrowed: The slow batches that have given up their table.
    """

    def __init__(self, env: Env, release: Release[T], commit: Commit[T]) -> None:
        self._env = env
        self._commit = commit
        self._release = release
        self.by_scope: dict[bytes, _Batch[T]] = {}
        self.narrowed: list[_Batch[T]] = []

    def __iter__(self) -> Iterator[_Batch[T]]:
        yield from self.by_scope.values()
        yield from self.narrowed

    @property
    def has_slow(self) -> bool:
        """Whether `on_timer` has found one of the batches to be slow."""
        return any(batch.is_slow for batch in self)

    @property
    def requests(self) -> list[T]:
        """All requests that are part of a batch or wait for one."""
        return [request for batch in self for request in batch]

    def hold(self, scope: bytes, request: T) -> bool:
        """Make a request wait if a batch holds `scope`, and return whether one does."""
        batch = self.holder(scope)
        if batch is not None:
            batch.waiting.append(request)
        return batch is not None

    def holder(self, scope: bytes, besides: object = None) -> _Batch[T] | None:
        """Return a batch that holds a partition or table, unless its draft is `besides`."""
        for batch in self.narrowed:
            if batch.draft is not besides and batch.draft.uses(scope):
                return batch
        return self.by_scope.get(scope)

    def on_timer(self, now_ns: int) -> list[T]:
        """Narrow the batches that have become slow, and return the requests that waited for them."""
        released: list[T] = []
        for batch in list(self.by_scope.values()):
            if now_ns < batch.closes_ns or batch.is_slow:
                continue
            is_on_table = len(batch.scope) == TABLE_SIZE
            if is_on_table and batch.prepared:
                # They pass a batch on the table, but not a narrowed one, so they go a turn earlier.
                prepared, batch.prepared = batch.prepared, []
                self._commit(prepared)
                continue
            batch.is_slow = True
            if is_on_table and batch.draft.narrow(batch.running):
                self.narrowed.append(self.by_scope.pop(batch.scope))
                released += batch.waiting
                batch.waiting, batch.passed = [], 0
        return released

    def begin(self, scope: bytes, request: T, unready: UnreadyError, draft: Draft[T]) -> None:
        """Start a batch with a request's slow work, in a later callback."""
        closes_ns = self._env.now_ns() + PROGRAM_SHARING_MS * NS_PER_MS
        self.by_scope[scope] = batch = _Batch(scope, draft, closes_ns, request)
        self._prepare(batch, unready)

    def _prepare(self, batch: _Batch[T], unready: UnreadyError) -> None:
        prepared = partial(self._on_prepared, batch)
        self._env.post(guarded(partial(unready.begin, prepared), prepared))

    def _on_prepared(self, batch: _Batch[T], payload: bytes | AnelError) -> None:
        is_narrowed = batch in self.narrowed
        if not is_narrowed and self.by_scope.get(batch.scope) is not batch:
            return
        if isinstance(payload, bytes):
            payload = batch.draft.checked(batch.running, payload)
        batch.prepared.append((batch.running, payload))
        if (
            any(map(batch.draft.may_join, islice(batch.waiting, batch.passed, None)))
            and self._env.now_ns() < batch.closes_ns
            and isinstance(payload, bytes)
            and batch.draft.add(batch.running, payload)
        ):
            while batch.passed < len(batch.waiting):
                unready = batch.draft.slow_work_of(batch.waiting[batch.passed])
                if unready is not None:
                    batch.running = batch.waiting.pop(batch.passed)
                    self._prepare(batch, unready)
                    return
                batch.passed += 1
        if is_narrowed:
            self.narrowed.remove(batch)
            batch.draft.end()
        else:
            del self.by_scope[batch.scope]
        self._release(batch.prepared, batch.waiting)

    def drain(self) -> list[T]:
        """Abandon all batches, and return their requests as they were submitted."""
        requests = self.requests
        self.by_scope.clear()
        self.narrowed.clear()
        return requests
