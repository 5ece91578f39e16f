"""Handles the due rows of `redis.data`: a hash tag's pop leases, and a hash's expired fields.

The sweep of a hash also causes the event `hexpired`, and invalidates the key in clients' caches.

Source: docs/design/redis.md#expiring-hash-fields.
"""

from functools import partial

from anel.data.mutation import PREFIX_HEAD_SIZE, STATIC, prefix_of_key, suffix_in
from anel.doors.kit.backend import Backend, Table
from anel.doors.kit.peer_calls import tell_own_door
from anel.doors.kit.ring import Ring
from anel.doors.resp.databases import database_of, program_on
from anel.doors.resp.element_rows import key_and_version
from anel.doors.resp.layout import KEY_HASH_SIZE
from anel.doors.resp.plan import items_of
from anel.doors.resp.programs.payload import one_command
from anel.doors.resp.state import leases
from anel.errors import WriteTimeout


async def sweep_due(backend: Backend, table: Table, key: bytes, value: bytes) -> None:
    """Implement `Door.due_rows`."""
    del value
    tag, suffix = prefix_of_key(key)[PREFIX_HEAD_SIZE:], suffix_in(key)
    if suffix == STATIC:
        await leases.sweep_tag(backend, tag)
    else:
        await _sweep_fields(backend, table, tag, suffix)


async def _sweep_fields(backend: Backend, table: Table, tag: bytes, timer: bytes) -> None:
    database, (stored, key_version) = database_of(tag), key_and_version(timer)
    key = stored if database.tag is None else stored[KEY_HASH_SIZE:]
    payload = one_command(
        [b"anel.sweepfields", key, b"%d" % key_version], protocol=2, is_read=False
    )
    program = program_on(table.id, database, tag, [key], payload, writes=True)
    tell = partial(tell_own_door, "resp", backend.door_calls, "swept", database.number, key)
    try:
        answer = await Ring(backend).run(table, program)
    except WriteTimeout:
        tell(0, [b""])  # It may have happened, so caches must drop the key.
        raise
    count, has_ended = (int(item[1:]) for item in items_of(answer))
    if count:
        tell(count, [b"hexpired", b"del"] if has_ended else [b"hexpired"])
