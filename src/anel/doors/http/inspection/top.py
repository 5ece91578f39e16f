"""/top and /space: the hottest partitions of the ring, and what takes its space."""

from collections import Counter
from collections.abc import Iterator
from functools import partial

import msgspec

from anel.data.mutation import PREFIX_HEAD_SIZE, TABLE_SIZE
from anel.data.schema.keyspace import Keyspace, Table
from anel.data.schema.schema import BUCKETS, FILES, OWNERS, REDIS, REDIS_TABLE
from anel.derived.hot_keys import KEY_BYTES_MAX, ONE_IN, HotKey
from anel.doors.http.backend import InspectedHost
from anel.doors.kit.activity import PARTITIONS
from anel.doors.kit.console.table_survey import survey
from anel.doors.kit.ring import Ring, call
from anel.doors.kit.usage import Place, Size, Usage
from anel.doors.kit.views import Browse, cell
from anel.errors import RequestFailed
from anel.limits import MIB, TOP_LISTED_MAX
from anel.registry import DOORS, load
from anel.security.roles import ANYONE, Principal

_INTERNAL_BYTES_MIN = MIB  # A smaller internal table is not listed.


class Hot(msgspec.Struct):
    """A Redis key or a partition, with estimates of its requests. See `Place` for the names."""

    kind: str
    name: str
    key: str
    reads: int
    writes: int


class TopReport(msgspec.Struct):
    """The response of /top.

    Attributes:
        one_in: One of so many requests is sampled, so the counts are multiples of this.
        silent: How many nodes gave no counts.
        late: How many of those are up, but took too long.
    """

    minutes: int
    one_in: int
    silent: int
    hottest: list[Hot]
    late: int


class SpaceReport(msgspec.Struct):
    """The response of /space: the largest first, and how many smaller ones are left out.

    Attributes:
        silent: How many nodes did not measure their tables.
        late: How many of those are up, but took too long.
        is_counting: Some tables were not counted to their ends; the next request goes on with them.
    """

    largest: list[Size]
    omitted: int
    silent: int
    late: int
    is_counting: bool


class Top:
    """Answers one request of one role."""

    def __init__(self, host: InspectedHost, who: Principal) -> None:
        self._host = host
        self._backend = host.backend
        self._request = Browse(Ring(host.backend), who, ())
        self._usages: dict[str, Usage] = {}

    async def hottest(self, minutes: int) -> TopReport:
        answers = await call(partial(self._host.activity.hot_keys, minutes))
        reads, writes = Counter[tuple[bytes, bytes]](), Counter[tuple[bytes, bytes]]()
        for by_source in answers:
            for id_, (key, read, written) in self._by_table(by_source):
                reads[id_, key] += read
                writes[id_, key] += written
        found: list[Hot] = []
        for (id_, key), requests in (reads + writes).most_common():
            if requests <= ONE_IN:
                break  # Any load has keys that are sampled once, even if none is used twice.
            table = self._backend.table_by_id(id_)
            place = None if table is None else await self._place_of(table, key)
            # An internal table matters only if it is busier than all that users have named.
            if place is not None and not (found and _is_internal(place)):
                found.append(Hot(*place, reads[id_, key], writes[id_, key]))
            if len(found) == TOP_LISTED_MAX:
                break
        calls = self._backend.door_calls
        silent = calls.count_peers() + 1 - len(answers)
        late = max(len(calls.live_peers()) + 1 - len(answers), 0)
        return TopReport(minutes, ONE_IN, silent, found, late)

    def _by_table(self, by_source: dict[str, list[HotKey]]) -> Iterator[tuple[bytes, HotKey]]:
        """Yield one node's hot keys with the ids of their tables, if the role may see them."""
        redis = self._backend.table(REDIS, REDIS_TABLE)
        assert redis is not None  # Every node creates it before it serves.
        who = self._request.principal
        for source, keys in by_source.items():
            for key, reads, writes in keys:
                # Nobody can tell who may read a key that has been cut.
                if len(key) == KEY_BYTES_MAX and not (who is ANYONE or who.is_superuser):
                    continue
                if source != PARTITIONS:
                    yield redis.id, (key, reads, writes)
                elif not key.startswith(redis.id):  # Its door counts keys instead.
                    yield key[:TABLE_SIZE], (key[PREFIX_HEAD_SIZE:], reads, writes)

    async def _place_of(self, table: Table, key: bytes) -> Place | None:
        keyspace = self._backend.schema.keyspace(table.keyspace)
        if keyspace is None:
            return None
        usage = await self._usage(keyspace)
        if table.keyspace == REDIS and type(usage) is Usage:
            return None  # Only the Redis door knows who may read a key, and it is off here.
        if table.keyspace != REDIS and len(key) == KEY_BYTES_MAX - PREFIX_HEAD_SIZE:
            return Place(usage.kind, usage.name_of(table), cell(key, 100))
        return await usage.place_of(table, key)

    async def space(self) -> SpaceReport:
        usages = [await self._usage(each) for each in self._backend.schema.keyspaces()]
        tables = [table for usage in usages for table in usage.tables()]
        stored, silent, late = await survey(self._request.ring, tables)
        sizes: list[Size] = []
        for usage in usages:
            try:
                sizes += await usage.sizes(stored)
            except RequestFailed:  # Its list of queues, topics or buckets could not be read.
                sizes.append(Size("keyspace", usage.keyspace.name, 0, "unknown"))
        sizes = [it for it in sizes if it.bytes >= _INTERNAL_BYTES_MIN or not _is_internal(it)]
        sizes.sort(key=lambda size: (size.precision != "unknown", -size.bytes, size.name))
        is_counting = any(each.is_counting for each in stored.values())
        omitted = len(sizes[TOP_LISTED_MAX:])
        return SpaceReport(sizes[:TOP_LISTED_MAX], omitted, silent, late, is_counting)

    async def _usage(self, keyspace: Keyspace) -> Usage:
        if keyspace.name not in self._usages:
            kind, shared = Usage, None
            for door in DOORS.values():
                if keyspace.name in door.usage and door.name in self._host.addresses:
                    place = door.usage[keyspace.name]
                    module = place.partition(":")[0]
                    shared = await call(partial(self._host.reach_door, door.name, module))
                    kind = load(place)
            self._usages[keyspace.name] = kind(shared, self._request, keyspace)
        return self._usages[keyspace.name]


def _is_internal(found: Place | Size) -> bool:
    """Return whether it is a table in which a door keeps its own books."""
    keyspace = found.name.partition(".")[0]
    return found.kind == Usage.kind and keyspace in OWNERS and keyspace not in (BUCKETS, FILES)
