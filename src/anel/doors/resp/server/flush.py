"""FLUSHALL and FLUSHDB, which truncate the table where they can, and else delete key by key."""

from functools import partial

from anel.doors.kit.ring import Ring, call
from anel.doors.resp.client import Client
from anel.doors.resp.databases import Database
from anel.doors.resp.declarations.command import DELETE, Command
from anel.doors.resp.execution.flows import in_flow, reply_of
from anel.doors.resp.execution.running import run_planned
from anel.doors.resp.plan import Plan, Spread, plan_of
from anel.doors.resp.protocol.failure import SYNTAX
from anel.doors.resp.protocol.reply import OK
from anel.doors.resp.server.scan import pages_of
from anel.flow import gather


def _plan_deletion(words: list[bytes], database: Database) -> Plan:
    return plan_of(words, words[1:], writes=True, spread=Spread.PIECEMEAL, database=database)


@in_flow
async def flushall(client: Client, words: list[bytes]) -> bytes:
    """FLUSHALL [ASYNC | SYNC]."""
    return await _truncate(client) if _is_right(words) else SYNTAX


@in_flow
async def flushdb(client: Client, words: list[bytes]) -> bytes:
    """FLUSHDB [ASYNC | SYNC]."""
    if not _is_right(words):
        return SYNTAX
    others = [each for each in client.door.databases if each is not client.database]
    # A spread database has no key range of its own to check for emptiness.
    if all(each.tag is not None for each in others):
        looks = [partial(_is_empty, client, each) for each in others]
        if all(await gather(client.backend, looks)):
            return await _truncate(client)
    return await _delete_all(client)


async def _is_empty(client: Client, database: Database) -> bool:
    start, end = database.bounds(client.table.id)
    end += b"\xff"  # Leases count, too.
    ring = Ring(client.backend)
    page = await ring.read_page(client.table, start, end, client.door.read_level, rows_max=1)
    return not page.rows


async def _truncate(client: Client) -> bytes:
    await call(partial(client.backend.truncate, client.table))
    door = client.door
    door.events.emptied()
    door.watches.notify(door.watches.subscribers)  # Consumer groups are gone.
    return OK


async def _delete_all(client: Client) -> bytes:
    database, leases = client.database, client.door.leases
    if leases is not None and database.tag is not None:
        # End the leases first, or an element could be pushed back behind the scan.
        reply = await leases.flush(database)
        if reply.startswith(b"-"):
            return reply
    async for page in pages_of(client):
        found = (database.key_of(store_key) for store_key, _ in page.rows)
        if keys := [key for key in found if key is not None]:
            reply = await reply_of(run_planned(_plan_deletion, client, [b"del", *keys]))
            if reply.startswith(b"-"):
                return reply
    return OK


def _is_right(words: list[bytes]) -> bool:
    return len(words) == 1 or (len(words) == 2 and words[1].upper() in (b"ASYNC", b"SYNC"))


COMMANDS = tuple(
    Command(
        name,
        "[ASYNC | SYNC]",
        -1,
        run,
        DELETE,
        "server",
        "1.0.0",
        summary,
        is_barrier=True,
        note=note,
        extra_categories=("@keyspace", "@dangerous"),
    )
    for name, run, summary, note in (
        (
            "flushdb",
            flushdb,
            "Delete every key of the database.",
            "If the other databases are empty, it deletes all keys at once and needs every node. "
            "Otherwise it deletes key by key.",
        ),
        (
            "flushall",
            flushall,
            "Delete every key.",
            "Requires every node of the ring to be up.",
        ),
    )
)
