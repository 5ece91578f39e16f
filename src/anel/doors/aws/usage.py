"""DynamoDB's tables, queues and buckets in `anel top` (`anel.doors.kit.usage`)."""

from collections.abc import Mapping
from functools import cached_property, partial

from anel.data.mutation import prefix_of
from anel.data.schema.keyspace import Table
from anel.data.token import murmur3_token
from anel.doors.aws.door import AwsDoor
from anel.doors.aws.dynamodb.catalog import Catalog
from anel.doors.aws.sqs import rows as queue_rows
from anel.doors.aws.sqs.backlog import depth_of, queue_names
from anel.doors.aws.sqs.commands import Message
from anel.doors.aws.sqs.follow_ups import QUEUES
from anel.doors.kit.console.table_survey import Stored
from anel.doors.kit.many_reads import for_each
from anel.doors.kit.object_rows import object_in
from anel.doors.kit.objects.rows import CATALOG, OBJECTS
from anel.doors.kit.usage import Place, Size, Usage, sizes_or_unknown
from anel.doors.kit.views import cell
from anel.limits import NS_PER_MS, VIEW_READS_MAX
from anel.security.permissions import Kind

_PAGE_MESSAGES = 500  # Decoding them takes a few milliseconds.
_QUEUES_MS = 3_000  # For all queues together.
_LISTINGS_MAX = 50  # Of a thousand objects each, which is a few seconds' work.


class TableUsage(Usage):
    kind = "DynamoDB table"

    def name_of(self, table: Table) -> str:
        return self._names.get(table.id, table.name)

    @cached_property
    def _names(self) -> dict[bytes, str]:
        return {each.stored.id: each.name for each in Catalog(self.request.ring).tables()}


class QueueUsage(Usage):
    """A queue is one partition. The keyspace's other tables, such as streams, count as tables."""

    async def place_of(self, table: Table, key: bytes) -> Place | None:
        if table.name != QUEUES:
            return await super().place_of(table, key)
        name = key.decode(errors="replace")
        return Place("queue", cell(name)) if self._may_read(name) else None

    def tables(self) -> list[Table]:
        return [each for each in super().tables() if each.name != QUEUES]

    async def sizes(self, stored: Mapping[bytes, Stored]) -> list[Size]:
        ring = self.request.ring
        names = list(filter(self._may_read, await queue_names(ring)))
        size_of = partial(self._size, ring.backend.now_ns() + _QUEUES_MS * NS_PER_MS)
        queues = sizes_or_unknown("queue", names, await for_each(ring, names, size_of))
        return queues + await super().sizes(stored)

    def _may_read(self, name: str) -> bool:
        return self.request.may_read(Kind.QUEUE.path(name))

    async def _size(self, end_ns: int, name: str) -> Size:
        """Add up a queue's messages; once the time is up, read only one more page."""
        ring, table = self.request.ring, self.keyspace.table(QUEUES)
        depth = await depth_of(ring, name, VIEW_READS_MAX)
        counts = None if depth is None else depth.description
        count = counts.waiting + counts.delayed + counts.in_flight if counts else 0
        if table is None or depth is None or not count:
            return Size("queue", name, 0, "exact")
        prefix = prefix_of(table.id, murmur3_token(name.encode()), name.encode())
        raw = await ring.read_row(table, prefix + queue_rows.HEAD)
        head = object_in(raw, queue_rows.Head, ring.backend.now_ms())
        start = prefix + queue_rows.body_row(depth.first_number)
        end = prefix + queue_rows.body_row(head.next_number if head else depth.first_number)
        size_bytes = 0
        while True:
            page = await ring.read_page(table, start, end, rows_max=_PAGE_MESSAGES)
            messages = (object_in(raw, Message, ring.backend.now_ms()) for _, raw in page.rows)
            size_bytes += sum(each.size_bytes for each in messages if each)
            if page.resume is None:
                return Size("queue", name, size_bytes, "about")
            if ring.backend.now_ns() > end_ns:
                return Size("queue", name, size_bytes, "at least")
            start = page.resume
            await ring.let_others_run()


class BucketUsage(Usage):
    door: AwsDoor

    async def place_of(self, table: Table, key: bytes) -> Place | None:
        if table.name != OBJECTS or key == CATALOG:
            return await super().place_of(table, key)
        name, _, shard = key.decode(errors="replace").rpartition("/")
        return Place("bucket", cell(name), f"shard {shard}") if self._may_read(name) else None

    def tables(self) -> list[Table]:
        return []

    async def sizes(self, stored: Mapping[bytes, Stored]) -> list[Size]:
        del stored
        store = self.door.objects
        buckets = await store.list_buckets() if store.is_in_use else []
        names = [each.name for each in buckets if self._may_read(each.name)]
        found = await for_each(self.request.ring, names, self._size)
        return sizes_or_unknown("bucket", names, found)

    def _may_read(self, name: str) -> bool:
        return self.request.may_read(Kind.S3_BUCKET.path(name))

    async def _size(self, name: str) -> Size:
        size_bytes, after, after_id = 0, "", ""
        for _ in range(_LISTINGS_MAX):
            listing = await self.door.objects.list_versions(
                name, after=after, after_id=after_id
            )
            size_bytes += sum(entry.size for entry in listing.entries)
            if listing.next is None:
                return Size("bucket", name, size_bytes, "exact")
            after, after_id = listing.next, listing.entries[-1].place_id
        return Size("bucket", name, size_bytes, "at least")
