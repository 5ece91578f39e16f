"""One log with its parts in memory, and the sweeper's work on it, with a clock to move."""

from collections import deque
from contextlib import suppress
from functools import partial
from types import SimpleNamespace

from anel.data import mutation, row
from anel.doors.kafka import upkeep
from anel.doors.kafka.logs import commands, keeper, moving, rows
from anel.doors.kafka.logs.commands import Append, Read
from anel.doors.kafka.logs.evaluator import evaluate
from anel.doors.kafka.logs.parts import LogParts
from anel.doors.kafka.topics.topic import Topic
from anel.errors import AnelError, DoorError
from anel.flow import Flow
from tests.kit.kafka import batch, records_in
from tests.kit.partition import Partition

HOUR_MS = 3_600_000
EAGER = {
    "cleanup_policy": "compact",
    "max_compaction_lag_ms": 1,
    "delete_retention_ms": HOUR_MS,
}


class PlainRing:
    """What `LogParts` and `Keeper` need of a ring and its backend: one plain table."""

    ready = waits_for_fsync = True

    def __init__(self):
        self.backend = self
        self.rows = {}
        self.before_write = lambda change: None
        self._posted = deque()

    def finish(self, work):
        """Run a coroutine function to its end; it may do the same."""
        outer, self._posted, results = self._posted, deque(), []

        async def run():
            results.append(await work())

        try:
            Flow(self, run)
            while self._posted:
                self._posted.popleft()()
        finally:
            self._posted = outer
        return results[0]

    def post(self, callback):
        self._posted.append(callback)

    async def let_others_run(self):
        pass

    async def sleep(self, delay_ms):
        pass

    def now(self):
        return 1

    def own_table(self, *_):
        return SimpleNamespace(id=bytes(16))

    def get_unverified(self, key):
        return None

    get_part = get_unverified

    async def read_row(self, table, key, level=None):
        return self.rows.get(key, b"")

    async def write(self, table, change, server_stamped):
        self.before_write(change)
        self.apply(change)

    def apply(self, change):
        _, prefix, ((suffix, raw),) = mutation.decode(change)
        self.rows[prefix + suffix] = row.merge(self.rows.get(prefix + suffix, b""), raw)

    def live(self):
        return [key for key, raw in self.rows.items() if row.live(row.decode(raw), 0).exists]


class Log(Partition):
    """A log with a topic's settings; `pass_time` does the sweeper's work."""

    def __init__(self, monkeypatch, **settings):
        super().__init__(evaluate)
        named = {name.replace("_", "."): str(value) for name, value in settings.items()}
        self.policy = Topic("t", b"", 1, named).policy
        self.ring = PlainRing()
        self.before_command = self.after_command = lambda command: None

        async def run_command(ring, key, command):
            log = ring.log
            log.before_command(command)
            reply = log.run_command(command)
            log.after_command(command)
            return reply

        self.ring.log = self
        monkeypatch.setattr(keeper, "run_command", run_command)
        monkeypatch.setattr(moving, "_WRITE_US", 0)  # Timestamps here only count programs.

    def run_command(self, command):
        answer = self.run(commands.encode([command]))
        return commands.decode_replies(answer)[0]

    def ask(self, command):
        async def run(command):
            return self.run_command(command)

        return self.ring.finish(partial(LogParts(self.ring, 0).answer, b"", command, run))

    def append(self, *items, **options):
        return self.run_command(Append(batch(*items, **options), self.policy))

    def replies(self, bytes_max=1 << 20, *, is_committed=False):
        """Read from the start to the end; yield each reply with the offset that was asked for."""
        bounds = self.ask(commands.Describe())
        offset = bounds.start
        while offset < bounds.visible_end(is_committed=is_committed):
            reply = self.ask(Read(offset, bytes_max, is_committed)).checked()
            yield reply, offset
            offset = reply.offset

    def read(self):
        return [
            each
            for reply, offset in self.replies()
            for each in records_in(reply.records)
            if each.offset >= offset
        ]

    def pairs(self):
        return [(each.key, each.value) for each in self.read()]

    def clean(self):
        with suppress(AnelError, DoorError):
            self.ring.finish(partial(upkeep.clean, self.ring, b""))

    def pass_time(self, duration_ms):
        until_ms = self.now_ms + duration_ms
        for _ in range(100):
            due_ms = self.due().get(rows.DUE)
            if due_ms is None or due_ms > until_ms:
                self.now_ms = max(self.now_ms, until_ms)
                return
            self.now_ms = max(self.now_ms, due_ms)
            self.clean()
        raise AssertionError("the log stays due")

    def stored_bytes(self):
        return sum(map(len, self.rows.values()))
