"""Reads each replica's own copy of a key, without merging or repairing anything."""

from collections.abc import Callable, Sequence
from functools import partial

from anel.data.mutation import prefix_of, token_of_key
from anel.data.schema.schema import REDIS, REDIS_TABLE
from anel.data.schema.table_shape import after, shape_of
from anel.data.token import murmur3_token
from anel.doors.http.backend import Copies, Copy
from anel.env import NodeId
from anel.errors import UnknownTable
from anel.internode.messages import PageRequest, Status, pack_read_page, unpack_read_page_reply
from anel.limits import RANGE_BYTES_MAX, WHY_ROWS_MAX
from anel.node.node import Node
from anel.runtime.admin.key_lookup import partition_key, redis_database
from anel.storage.store import Record

_LEADS = "leads"  # Sent between nodes: never change it.
_TIMEOUT_MS = 1_000  # Below the two seconds that CLI commands wait for a node.


def read_copies(
    node: Node, name: str, texts: Sequence[str], database: int, done: Callable[[Copies], None]
) -> None:
    """Implement `AdminBackend.copies`."""
    keyspace_name, _, table_name = name.partition(".")
    keyspace = node.schema.keyspace(keyspace_name)
    table = None if keyspace is None else keyspace.table(table_name)
    if keyspace is None or table is None:
        raise UnknownTable(f"there is no table {name[:100]}; name one as KEYSPACE.TABLE")
    key = partition_key(keyspace, table, texts)
    if (keyspace_name, table_name) == (REDIS, REDIS_TABLE):
        prefix, suffix = redis_database(node.ring.view, database).place(table.id, key)
        start, end = prefix + suffix, prefix + suffix + b"\0"
    else:
        start = prefix = prefix_of(table.id, murmur3_token(key), key)
        end = after(prefix)
    token = token_of_key(prefix)
    shape = shape_of(table, keyspace.type)
    page = PageRequest(node.ring.epoch, False, WHY_ROWS_MAX, RANGE_BYTES_MAX, start, end)
    replicas = node.ring.replicas(token, keyspace.replication)

    def on_copies(copies: dict[bytes, Copy | None]) -> None:
        heard = [each for each in replicas if table.is_serial and copies[each] is not None]
        _find_leader(node, heard, prefix, lambda it: done(Copies(shape, token, it, copies)))

    _Reading(node, replicas, on_copies).start(page)


def answer_leader_calls(node: Node) -> None:
    """Tell other nodes whether this one leads the Raft group of a partition."""

    def answer(_: NodeId, prefix: bytes) -> bytes:
        member = node.groups.owner_of(prefix) if node.groups.is_on else None
        return b"yes" if member is not None and member.leader == node.settings.node else b""

    node.door_calls.answerers[_LEADS] = answer


def _find_leader(
    node: Node, replicas: list[NodeId], prefix: bytes, done: Callable[[NodeId | None], None]
) -> None:
    """Ask one replica after the other. A follower's word would name a leader that has just failed."""
    if not replicas:
        done(None)
        return
    replica, *others = replicas

    def on_answer(leads: bytes) -> None:
        if leads:
            done(replica)
        else:
            _find_leader(node, others, prefix, done)

    calls = node.door_calls
    if replica == node.settings.node:
        on_answer(calls.answerers[_LEADS](replica, prefix))
    else:
        calls.ask_one(_LEADS, prefix, replica, calls.timeout_ms, on_answer)


class _Reading:
    """Reads one page of rows from every replica, and collects the copies.

    The copy of a replica that refuses or does not answer is None.
    """

    def __init__(
        self,
        node: Node,
        replicas: Sequence[NodeId],
        done: Callable[[dict[bytes, Copy | None]], None],
    ) -> None:
        self._node = node
        self._done = done
        self._copies: dict[bytes, Copy | None] = dict.fromkeys(replicas)
        self._waiting = list(replicas)
        self._request = node.requests.start(self, _TIMEOUT_MS)

    def start(self, page: PageRequest) -> None:
        node = self._node
        for replica in list(self._waiting):
            if replica == node.settings.node:
                node.replica.read_page(page, partial(self._take, replica))
            elif not (
                node.membership.is_alive(replica)
                and node.env.send(replica, pack_read_page(self._request, page))
            ):
                self.on_link_down(replica)

    def on_reply(self, peer: NodeId, message: bytes) -> None:
        self._take(peer, *unpack_read_page_reply(message))

    def on_link_down(self, peer: NodeId) -> None:
        self._take(peer, None, False, [])

    def on_deadline(self) -> None:
        self._waiting = []
        self._done(self._copies)

    def _take(
        self, peer: NodeId, status: Status | None, more: bool, records: list[Record]
    ) -> None:
        if peer not in self._waiting:
            return
        self._waiting.remove(peer)
        if status is Status.OK:
            self._copies[peer] = Copy(records, more)
        if not self._waiting:
            self._node.requests.finish(self._request)
            self._done(self._copies)
