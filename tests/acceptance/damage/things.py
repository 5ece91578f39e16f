"""Lists all that users can see in a lone node's store, without the code of a salvage's checks.

A thing that is half there has other content than before, or makes this module raise.
"""

import re
from contextlib import closing
from itertools import groupby
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

import msgspec
from msgspec.structs import replace

from anel.backup.reading.copies import Copies, NodeCopy
from anel.data.clustering import decode_bytes
from anel.data.mutation import RANGE_DELETION, ROW, STATIC
from anel.data.schema.schema import OWNERS
from anel.data.schema.table_shape import shape_of
from anel.doors.aws.documents import document_in, document_suffix
from anel.doors.aws.sqs import rows as sqs
from anel.doors.aws.sqs.commands import Message
from anel.doors.kafka.logs import batches
from anel.doors.kafka.logs import rows as logs
from anel.doors.kafka.logs.commands import Part
from anel.doors.kafka.logs.parts import place_of
from anel.doors.kafka.topics.catalog import CATALOG_KEY
from anel.doors.kafka.topics.evaluator import topic_in
from anel.doors.kit.backups.rows import (
    head_key,
    key_of,
    living,
    name_of,
    partition_of,
    partition_prefix,
)
from anel.doors.kit.changes import outliving
from anel.doors.kit.changes.shards import kept_value
from anel.doors.kit.changes.tables import own_name, streams_of
from anel.doors.kit.object_rows import object_in
from anel.doors.kit.objects import rows as s3
from anel.doors.kit.objects.records import Entry, Upload
from anel.doors.resp.restored import named_key
from anel.files.rows import cells_of, read_file
from anel.storage.store_copy import StoreCopy


class Thing(NamedTuple):
    """What a user has, and how a report may cover its loss.

    Attributes:
        rows: The beginnings of the store keys on which it depends.
        names: A line that has any of these words names it.
        counted: The words of the line that counts it, if its name is lost too.
        number: Its offset or sequence number, which a line with numbers must include.
        unlisted: The beginnings of those keys that nothing else counts or names, so that no filter
            can be asked for them.
    """

    content: object
    rows: tuple[bytes, ...]
    names: tuple[str, ...]
    counted: str = ""
    number: int | None = None
    unlisted: tuple[bytes, ...] = ()

    def is_named_in(self, line: str) -> bool:
        if not any(
            f"{name} " in line.replace(",", " ,").replace(";", " ") + " " or line.endswith(name)
            for name in self.names
        ):
            return False
        if span := re.match(r"offsets (\d+) to (\d+)|the records up to number (\d+)", line):
            first, last = int(span[1] or 0), int(span[2] or span[3])
            return self.number is not None and first <= self.number <= last
        return True


def things_in(database: Path) -> dict[tuple, Thing]:
    with closing(StoreCopy(database)) as store:
        return things_of(Copies([NodeCopy.of(bytes(16), store)]))


def things_of(backup: Copies) -> dict[tuple, Thing]:
    return dict(_Contents(backup).things())


class _Contents:
    def __init__(self, backup):
        self._backup = backup
        self._tables = {name_of(table): table for table in backup.tables()}
        self._rows = {}
        for name, table in self._tables.items():
            for key, raw in living(table, backup.records(table), 0):
                prefix = partition_of(key)
                partitions = self._rows.setdefault(name, {})
                partitions.setdefault(key_of(prefix), {})[key[len(prefix) :]] = raw

    def _prefix(self, table, key):
        return self._tables[table].id + partition_prefix(key)

    def _partition(self, table, key):
        return self._rows.get(table, {}).get(key, {})

    def things(self):
        backup, anything = self._backup, (b"",)
        yield ("roles",), Thing(backup.roles(), anything, ("roles",))
        yield ("schema",), Thing(backup.schema.digest(), anything, ("schema",))
        for script in backup.scripts():
            yield ("script", script), Thing(True, anything, ("Lua scripts",))
        for name, partitions in self._rows.items():
            table = self._tables[name]
            read = (
                getattr(self, "_" + name.replace(".", "_"))
                if table.keyspace in OWNERS
                else self._row
            )
            for key, rows in partitions.items() if read else ():
                prefix = self._prefix(name, key)
                tombstones = prefix + b"\1", prefix + b"\2"
                for id_, thing in read(table, prefix, key, rows):
                    yield (name, key, id_), thing._replace(rows=(*thing.rows, *tombstones))

    # These are read through the things that refer to them.
    _anel_s3_lists = _anel_s3_parts = _anel_files_lists = _anel_files_parts = None
    _anel_kafka_logs = _anel_kafka_log_parts = _anel_aws_queue_names = _anel_files_peers = None

    def _row(self, table, prefix, key, rows):
        shape = shape_of(table, self._backup.schema.keyspace(table.keyspace).type)
        place, columns = f"of table {own_name(table)}", (*shape.partition, *shape.clustering)

        def text(values):
            literals = (
                it.type.literal(value) for it, value in zip(columns, values, strict=False)
            )
            return f"({', '.join(literals)}) {place}"

        values = shape.partition_values(key)
        ranges = (prefix + RANGE_DELETION,) if shape.clustering else ()
        for suffix, raw in rows.items():
            if cells_of(raw, 0).keys() - {b"\0record", b"\0due"} or suffix != STATIC:
                names = (
                    f"partition {text(values)}",
                    text(values + shape.clustering_values(suffix, 1)),
                )
                yield suffix, Thing(raw, (prefix + suffix,), names, place, unlisted=ranges)

    def _redis_data(self, table, prefix, key, rows):
        for head, own in groupby(rows.items(), lambda row: head_key(prefix[16:] + row[0])):
            database, name = named_key(head)
            elements = [(decode_bytes(it, decode_bytes(it, 1)[1])[0], raw) for it, raw in own]
            # Ranks and timers are derived.
            content = [each for each in elements if each[0][8:9] not in (b"r", b"t")]
            names = (
                f"Redis key '{name.decode(errors='backslashreplace')}' of database {database}",
            )
            yield name, Thing(content, (table.id + head[:-2],), names, "Redis keys")

    def _anel_redis_functions(self, _, prefix, key, rows):
        yield (
            key,
            Thing(rows, (prefix,), ("all Redis function libraries",), "function libraries"),
        )

    def _anel_buckets_versions(self, table, prefix, key, rows):
        name = "key '{1}' in HTTP bucket {0}".format(
            *map(bytes.decode, shape_of(table).partition_values(key))
        )
        yield key, Thing(rows, (prefix,), (name,), "HTTP buckets")

    def _bytes(self, keyspace, versions):
        """Return the checksums of the parts of some versions, and the rows of those parts."""
        lists, parts, sums, places = f"{keyspace}.lists", f"{keyspace}.parts", [], []
        for version in versions:
            places.append(self._prefix(lists, version))
            for raw in self._partition(lists, version).values():
                if part := cells_of(raw, 0).get(b"part"):
                    places.append(self._prefix(parts, part))
                    sums.append(crc32(self._partition(parts, part).get(ROW, b"")))
        return sums, places

    def _anel_files_names(self, _, prefix, key, rows):
        if file := read_file(rows[ROW], 0):
            sums, places = self._bytes("anel_files", [file.version])
            yield (
                key,
                Thing((file, sums), (prefix, *places), (f"file '{key.decode()}'",), "files,"),
            )

    def _anel_s3_objects(self, table, prefix, key, rows):
        name = key.rpartition(b"/")[0].decode()
        if not name:
            return
        bucket, shards = f"bucket {name}", s3.shards_of(name)
        gone = f"{bucket}, with all its objects"
        is_listed = s3.row_of(s3.BUCKET, name) in self._partition(name_of(table), s3.CATALOG)
        settings = rows.get(s3.HEAD), rows.get(s3.DOCUMENTS), s3.LIFECYCLE in rows, is_listed
        places = prefix + s3.HEAD, self._prefix(name_of(table), shards[0]) + s3.DOCUMENTS
        yield "settings", Thing(settings, places, (f"settings of {bucket}", gone), "S3 objects")
        for suffix, raw in rows.items():
            kind = s3.kind_of(suffix)
            if kind in (s3.ENTRY, s3.MARKER, s3.HISTORY):
                entry = object_in(raw, Entry, 0)
                own, object_key = [s3.version_row(entry.key, entry.version_id)], entry.key
                content = replace(entry, noncurrent_ms=None), kind == s3.HISTORY
            elif kind == s3.UPLOAD:
                content = object_in(raw, Upload, 0)
                start, object_key = s3.row_of(s3.PART, content.id)[:-2], content.key
                own = [suffix, *(each for each in rows if each.startswith(start))]
            else:
                continue
            versions = [it for each in own for it in s3.versions_in(each, rows[each])]
            sums, parts = self._bytes("anel_s3", versions)
            places = (*(prefix + each for each in (suffix, s3.HEAD, *own)), *parts)
            names = f"object '{object_key}' of {bucket}", gone
            yield (
                own[0],
                Thing((content, sums, [rows[it] for it in own]), places, names, "S3 objects"),
            )

    def _anel_aws_queues(self, _, prefix, key, rows):
        if sqs.SETTINGS not in rows:
            return
        name, head = f"queue {key.decode()}", object_in(rows[sqs.HEAD], sqs.Head, 0)
        roots, gone = (
            (prefix + sqs.SETTINGS, prefix + sqs.HEAD),
            f"{name}, with all its messages",
        )
        is_listed = document_suffix(key.decode()) in self._partition(
            "anel_aws.queue_names", b"queue_names"
        )
        yield "settings", Thing((rows[sqs.SETTINGS], is_listed), roots, (gone,), "of queues")
        states = [object_in(raw, sqs.State, 0) for it, raw in rows.items() if it[1:2] == b"s"]
        states = [state for state in states if state.generation == head.generation]
        assert len(states) == sum(head.counts), name
        for state in states:
            own = sqs.body_row(state.number), sqs.state_row(state.number)
            message = object_in(rows[own[0]], Message, 0)
            if state.position >= head.first:
                assert object_in(rows[sqs.ready_row(state.position)], int, 0) == state.number
            assert all(sqs.state_row(it) in rows for it in (state.previous, state.next) if it)
            names = gone, f"message {message.id}", f"messages of {name}"
            places = (*roots, *(prefix + each for each in own))
            yield (
                state.number,
                Thing((message, state.phase, state.receives), places, names, "of queues"),
            )

    def _anel_aws_topics(self, _, prefix, key, rows):
        for suffix, raw in rows.items():
            name = f"SNS topic {document_in(raw, 0).name}"
            yield suffix, Thing(raw, (prefix + suffix,), (name,), "SNS topics")

    def _anel_aws_checkpoints(self, _, prefix, key, rows):
        for suffix, raw in rows.items():
            yield (
                suffix,
                Thing(raw, (prefix + suffix,), (f"function {key.decode()}",), "checkpoints"),
            )

    def _anel_aws_streams(self, _, prefix, key, rows):
        deleted = "the streams of deleted tables"
        if key == outliving.PARTITION:
            for suffix, raw in rows.items():
                yield suffix, Thing(raw, (prefix + suffix,), (deleted,))
        owners = {}
        for suffix, raw in self._partition("anel_aws.streams", outliving.PARTITION).items():
            kept = msgspec.json.decode(kept_value(raw, 0), type=outliving.TableStream)
            place = self._prefix("anel_aws.streams", outliving.PARTITION) + suffix
            owners[kept.stream.id] = (
                (prefix, place),
                (f"the stream of table {kept.table}", deleted),
            )
        for table in self._tables.values():
            own = (prefix,), (f"the stream of table {own_name(table)}",)
            owners |= {stream.id: own for stream in streams_of(table)}
        if owner := owners.get(key.partition(b"/")[0].decode()):
            for suffix in (each for each in rows if each[1:2] == b"r"):
                number = int.from_bytes(decode_bytes(suffix, 2)[0])
                yield number, Thing(rows[suffix], *owner, number=number)

    def _anel_kafka_topics(self, _, prefix, key, rows):
        assert key == CATALOG_KEY
        for suffix, raw in rows.items():
            if topic := topic_in(suffix, raw, 0):
                names = f"Kafka topic {topic.name}", f"with id {topic.id.hex()}"
                yield topic.name, Thing(topic, (prefix + suffix,), names, "Kafka topics")
                for index in range(topic.partitions):
                    for offset, content, places in self._batches(topic.log_key(index)):
                        thing = Thing(content, (prefix + suffix, *places), names, "", offset)
                        yield (topic.name, index, offset), thing

    def _batches(self, key):
        rows, prefix = (
            self._partition("anel_kafka.logs", key),
            self._prefix("anel_kafka.logs", key),
        )
        head = object_in(rows.get(logs.HEAD, b""), logs.Head, 0)
        in_rows = [
            (int(suffix[2:18], 16), *object_in(raw, logs.Abort, 0))
            for suffix, raw in rows.items()
            if suffix[1:2] == b"a"
        ]
        for suffix, raw in rows.items() if head else ():
            places, data, aborts = [prefix + suffix, prefix + logs.HEAD], b"", in_rows
            if suffix[1:2] == b"b":
                data = bytes(logs.StoredBatch(raw).data)
            elif suffix[1:2] == b"p":
                part = object_in(raw, Part, 0)
                partition, own = place_of(key, part.name)
                data = cells_of(self._partition("anel_kafka.log_parts", partition)[own], 0)[
                    b"batches"
                ]
                places.append(self._prefix("anel_kafka.log_parts", partition) + own)
                aborts = part.aborts
            for header, batch in batches.split(data):
                at, producer = header.last_offset, header.producer_id
                is_aborted = any(
                    it == producer and first <= at < end for it, first, end in aborts
                )
                if at >= head.start and header.record_count:
                    # The batch of a transaction also needs its marker.
                    others = [prefix + ROW + b"b"] * bool(
                        header.attributes & batches.TRANSACTIONAL
                    )
                    yield at, (crc32(batch), is_aborted), places + others

    def _anel_kafka_groups(self, _, prefix, key, rows):
        group = f"of consumer group '{key.decode()}'"
        members = {suffix: raw for suffix, raw in rows.items() if suffix[1:2] not in b"op"}
        yield (
            "members",
            Thing(
                members, (prefix,), (f"members {group}",), "consumer groups", unlisted=(prefix,)
            ),
        )
        for suffix in rows.keys() - members.keys():
            yield (
                suffix,
                Thing(
                    rows[suffix], (prefix + suffix,), (f"offsets {group}",), "consumer groups"
                ),
            )

    def _anel_kafka_transactions(self, _, prefix, key, rows):
        yield (
            key,
            Thing(
                rows, (prefix,), (f"transactional id '{key.decode()}'",), "transactional ids"
            ),
        )
