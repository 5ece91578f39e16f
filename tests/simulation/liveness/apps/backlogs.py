"""Backlogs of due work. They may take their time, but must not hold up other applications."""

from functools import partial

from anel.doors.kafka.logs.compaction import Compactor
from anel.flow import pause
from anel.programs import due_slots
from anel.programs.sweeper import Sweeper
from tests.simulation.liveness.apps import aws, kafka
from tests.simulation.liveness.clients import Aws

_SLOTS = 16
_ROW_MS = 150
_COMPACTION_MS = 8_000


def slow_down(patch):
    """Give work on anything named "backlog" a duration, since computing takes no simulated time.

    With few slots, 300 rows then take about four seconds.
    """
    start, compact = Sweeper.start, Compactor.run

    def start_slowly(sweeper, handler_of, jobs):
        async def handle(name, table, key, value):
            if b"backlog" in key:
                await pause(sweeper._env, _ROW_MS)
            return await handler_of(name)(table, key, value)

        start(sweeper, lambda name: partial(handle, name), jobs)

    async def compact_slowly(compactor):
        if b"backlog" in bytes((await compactor._read(0)).records):
            await compactor._keeper._ring.sleep(_COMPACTION_MS)
        await compact(compactor)

    patch.setattr(due_slots, "DUE_ROWS_RUNNING_MAX", _SLOTS)
    patch.setattr(Sweeper, "start", start_slowly)
    patch.setattr(Compactor, "run", compact_slowly)


async def item_backlog(run):
    """The items of a table expire at one instant."""
    link = Aws(run)
    await aws.create_table(run, "backlog")
    await run.past()
    ends = run.now() + 2_000
    for batch in range(12):
        puts = [{"PutRequest": aws.item(f"backlog{batch}.{n}", ends)} for n in range(25)]
        await aws.dynamodb(link, "BatchWriteItem", RequestItems={"backlog": puts})


async def message_backlog(run):
    """The delays of a queue's messages end in quick succession."""
    link = Aws(run)
    queue = await aws.create_queue(run, "backlog", DelaySeconds="2")
    await run.past()
    entries = [{"Id": f"m{n}", "MessageBody": "m"} for n in range(10)]
    for _ in range(30):
        await queue(link, "SendMessageBatch", Entries=entries)


async def compaction_backlog(run):
    """As many partitions are compacted as a node has slots."""
    settings = {"cleanup_policy": "compact", "max_compaction_lag_ms": "1"}
    await kafka.create_topic(run, "changes", _SLOTS, **settings)
    await run.past()
    for index in range(_SLOTS):
        await kafka.produce(run, "changes", (b"key", b"backlog"), index)


APPS = item_backlog, message_backlog, compaction_backlog
