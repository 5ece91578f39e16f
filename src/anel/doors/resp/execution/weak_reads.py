"""Reads at a level such as ONE (`resp.consistency`), which ask no leader.

A READONLY connection also reads at ONE, but only while its node lacks a majority of the key's
replicas. Clients send READONLY to what they take for replicas, and expect to see their writes.

The rows are fetched at that level, and the command's program runs on them here.
"""

from collections.abc import Collection, Mapping

from anel.coordinator.fanout import Done, Fanout
from anel.coordinator.fault import fault
from anel.data.consistency import ConsistencyLevel
from anel.data.token import murmur3_token
from anel.doors.resp.client import Client
from anel.doors.resp.layout import prefix_of_tag
from anel.doors.resp.plan import Part
from anel.doors.resp.programs.evaluator import evaluate
from anel.doors.resp.programs.payload import Flag, with_flag
from anel.doors.resp.protocol.failure import too_large
from anel.env import NodeId
from anel.errors import AnelError, RequestFailed
from anel.programs.program import Moment

WEAK_LEVELS = (
    ConsistencyLevel.ANY,
    ConsistencyLevel.ONE,
    ConsistencyLevel.TWO,
    ConsistencyLevel.THREE,
    ConsistencyLevel.LOCAL_ONE,
)


def may_read_weakly(client: Client) -> bool:
    """Return whether any key may be read at a weak level now; this is quick."""
    return client.door.read_level in WEAK_LEVELS or (
        client.is_readonly and bool(client.backend.dead_nodes)
    )


def read_level(client: Client, tag: bytes | None = None) -> ConsistencyLevel:
    """Return the level at which a client reads the keys of a hash tag, or of all tags."""
    if client.is_readonly and _lacks_majority(client, tag, client.backend.dead_nodes):
        return ConsistencyLevel.ONE
    return client.door.read_level


def may_retry_at_one(client: Client, tag: bytes, answer: object) -> bool:
    """Return whether a READONLY read has failed because replicas have only just gone silent."""
    if not (client.is_readonly and isinstance(answer, RequestFailed)):
        return False
    suspects = [node for node, is_up in client.backend.liveness().items() if not is_up]
    return _lacks_majority(client, tag, suspects)


def _lacks_majority(client: Client, tag: bytes | None, absent: Collection[NodeId]) -> bool:
    if not absent:
        return False
    keyspace = client.backend.schema.keyspace(client.table.keyspace)
    assert keyspace is not None
    if tag is None:
        return 2 * len(absent) >= keyspace.replication_factor
    replicas = client.backend.replicas(keyspace, murmur3_token(tag))
    return 2 * sum(node in absent for node in replicas) >= len(replicas)


def read_weakly(
    client: Client, part: Part, payload: bytes, level: ConsistencyLevel, done: Done
) -> None:
    backend, table = client.backend, client.table
    prefix = prefix_of_tag(table.id, part.tag)
    suffix_of = client.database.suffix_of
    if client.database.tag is not None:
        payload = with_flag(payload, Flag.ORDERED)
    rows: dict[bytes, bytes] = {}

    def start(key: bytes, took: Done) -> None:
        backend.read_row(table, prefix + suffix_of(key), level, took)

    def take(index: int, raw: bytes) -> AnelError | None:
        rows[suffix_of(part.keys[index])] = raw
        return too_large(sum(map(len, rows.values()))) if len(rows) > 1 else None

    def end(reason: AnelError | None) -> None:
        done(_answer(payload, rows, backend.now_ms()) if reason is None else reason)

    Fanout(backend, part.keys, start, take, done=end).start()


def _answer(payload: bytes, rows: Mapping[bytes, bytes], now_ms: int) -> bytes | AnelError:
    try:
        return evaluate(payload, rows, Moment(0, now_ms, 0)).answer
    except Exception as error:  # noqa: BLE001 - It fails this command, nothing else.
        return fault(error)
