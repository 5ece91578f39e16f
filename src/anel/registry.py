"""The doors of a node: the protocols that clients speak, each declared once.

A new door is a folder under `anel.doors` and one `register` here. Its setting `listen.NAME`, its
port in `anel up`, and its place in status, tables, page and metrics follow from that. The
registration names the door's code as text, so importing this module imports no door.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import cache
from importlib import import_module
from types import MappingProxyType
from typing import Any, NamedTuple

INTERNODE = "internode"  # Listens likewise, but for the other nodes.
INTERNODE_PORT = 7000
STATIC_DUE_ROWS = ("redis",)  # Keyspaces in which only static rows and timers can be due.


@cache
def load(place: str) -> Any:
    """Import the object named by MODULE:NAME."""
    module, _, name = place.partition(":")
    return getattr(import_module(module), name)


type LongJob = Callable[[], Awaitable[None]]
"""The rest of the work on a due row, which may take minutes and so runs apart from the handlers."""


class Due(NamedTuple):
    """Background work on the rows that have become due (`anel.programs.sweeper`).

    Attributes:
        name: Its name in the table of jobs, as in "could not *clean Kafka's logs*".
        handler: MODULE:FUNCTION of a coroutine, which takes the node's `Backend`, the table, the
            store key and the raw row. It raises if it fails, and is then called again. Its door
            may be closed on that node. It returns None, or a `LongJob`.
        deletes: If the handler deletes data by its age, MODULE:FUNCTION of a predicate that takes
            the store key and the raw row, and tells whether it may do so for that row.
    """

    name: str
    handler: str
    deletes: str = ""


_EVERY_ROW = "anel.programs.sweeper:every_row"


# For tables whose only due rows are those of transactions.
LOCKS_ONLY = Due("recover transactions", "anel.programs.sweeper:ignore")
_RELAY = Due("relay changes to streams", "anel.doors.kit.changes.relay:relay_overdue")


class IndexClass(NamedTuple):
    """A kind of sorted index (`anel.derived.sorted_index`), named by `Index.class_name`.

    Attributes:
        sort_key: MODULE:FUNCTION, which takes a `Table` and an `Index` and returns a `SortKey`.
        on_due: If the sort key is a time: the work on a row once that time has passed.
    """

    sort_key: str
    on_due: Due | None = None


class Sized(NamedTuple):
    """How a kind of thing with a size limit is measured (`anel.node.size_limits`).

    Attributes:
        counter: MODULE:CLASS of its `anel.derived.live_bytes.LiveBytes`.
        evictor: MODULE:CLASS of what evicts from it, if it can have a policy for that.
    """

    counter: str
    evictor: str = ""


SUPERUSERS = "superusers"


class View(NamedTuple):
    """A kind of data that the console can browse; both places are MODULE:NAME.

    Attributes:
        browse: Returns a page (`doors.kit.views`).
        actions: The flows of the pages' actions, by name (`doors.kit.console.actions`).
        reads: What a role must be able to read for the view to be offered to it: a kind of
            resource such as "queue", a KEYSPACE.TABLE, or `SUPERUSERS`. Empty if any role may
            open it. The view still checks each request itself.
    """

    label: str
    summary: str
    browse: str
    actions: str = ""
    reads: str = ""


class QueryLanguage(NamedTuple):
    """A language of the console's query box; `run` is MODULE:FUNCTION (`doors.kit.views`)."""

    label: str
    example: str
    run: str


class Door(NamedTuple):
    """A protocol that a node speaks with its clients, on a port of its own.

    Attributes:
        name: Its name in settings, metrics and gossip.
        port: The port of a machine's node 0; node k adds k.
        label: Its display name.
        factory: MODULE:FUNCTION, which is given an `anel.doors.kit.door.Host` and returns an
            `OpenDoor`. It is imported when the door opens, never by declaring it.
        scheme: The scheme of its URLs; if empty, its name.
        is_slow: Its modules take long to import, so the doors registered before it start
            serving first.
        is_optional: It listens only where the settings say so, and is imported when its first
            client connects. If its ports are taken, `anel up` shifts only this door's ports.
        is_shared: All processes of a machine listen on the same port, since its clients do not
            route. Otherwise process I adds I to the port.
        evaluators: MODULE:FUNCTION of the evaluator for each of its program languages, by the
            name of the `anel.programs.program.Language`. A node with the door turned off
            imports it on the event loop when the first program arrives, so keep its imports
            light.
        index_classes: Its kinds of sorted index, by class name.
        due_rows: By KEYSPACE, KEYSPACE.TABLE or WITH OPTION, the work on rows whose due cell has
            passed.
        not_restored: KEYSPACE.TABLE of its tables whose rows make sense only in the ring that
            wrote them. A restore creates these tables empty.
        objects: MODULE:NAME of each `Kind` of object in its tables (`anel.doors.kit.backups.objects`), in
            the order in which they are restored.
        positions: Likewise, the `Positions` of its readers in logs.
        checks: Likewise, each `Check` of its tables (`anel.doors.kit.backups.mending`). A salvage
            refuses damage in a built-in table that has none.
        merged_by_row: KEYSPACE.TABLE of its tables whose rows do not depend on each other. A
            built-in table that is declared in none of these ways cannot be merged.
        freeing_space: KEYSPACE.TABLE of its plain tables whose writes only prepare deletions.
            Even an exhausted replica takes them (`anel.coordinator.room`).
        holding_parts: KEYSPACE.TABLE of its plain tables of parts and their lists, for which a
            dead node gets few hints (`anel.repair.hint_store`).
        part_users: By the KEYSPACE of those tables, MODULE:FUNCTION that names the things which
            need some parts. It takes a `Backend`, and is otherwise an `anel.node.lost_parts.Namer`.
        part_references: By KEYSPACE.TABLE of parts, MODULE:FUNCTION that takes a `Backend`, that
            table and a coroutine, which it awaits with the store key of each part that is listed.
        part_tables: MODULE:NAME of the `PartTable` of each table of parts, by which a backup's lost
            parts are derived (`anel.doors.kit.backups.references`).
        replacing_rows: Its KEYSPACEs whose plain writes take the place of larger rows, so that
            no coordinator refuses them for lack of space.
        metrics: The help text of each metric that `OpenDoor.measures` reports, by name. Names
            start with `anel_NAME_`, counters end in `_total`, and one `{label}` may follow.
        backlogs: By KEYSPACE.TABLE, MODULE:FUNCTION that measures the work that waits there
            (`anel.doors.kit.backlog`). It is imported only once that table exists.
        usage: By KEYSPACE, MODULE:CLASS that names its hot keys and measures its data for
            `anel top` (`anel.doors.kit.usage`), if they are not simply tables.
        declared: MODULE:FUNCTION that takes a declaration and the node's settings, and yields the
            door's things in order (`anel.doors.kit.door.Wanted`), or raises `ConfigurationError`.
        size_limits: By the value of an `anel.data.size_limits.Limitable`, how it is measured.
        views, query_languages: What it adds to the console, by names that are unique among
            doors.
    """

    name: str
    port: int
    label: str
    factory: str
    scheme: str = ""
    is_slow: bool = False
    is_optional: bool = False
    evaluators: Mapping[str, str] = MappingProxyType({})
    index_classes: Mapping[str, IndexClass] = MappingProxyType({})
    due_rows: Mapping[str, Due] = MappingProxyType({})
    not_restored: tuple[str, ...] = ()
    metrics: Mapping[str, str] = MappingProxyType({})
    views: Mapping[str, View] = MappingProxyType({})
    query_languages: Mapping[str, QueryLanguage] = MappingProxyType({})
    backlogs: Mapping[str, str] = MappingProxyType({})
    is_shared: bool = False
    objects: tuple[str, ...] = ()
    positions: tuple[str, ...] = ()
    merged_by_row: tuple[str, ...] = ()
    freeing_space: tuple[str, ...] = ()
    holding_parts: tuple[str, ...] = ()
    replacing_rows: tuple[str, ...] = ()
    usage: Mapping[str, str] = MappingProxyType({})
    declared: str = ""
    size_limits: Mapping[str, Sized] = MappingProxyType({})
    part_users: Mapping[str, str] = MappingProxyType({})
    checks: tuple[str, ...] = ()
    part_tables: tuple[str, ...] = ()
    part_references: Mapping[str, str] = MappingProxyType({})

    @property
    def modules(self) -> list[str]:
        """The modules to import before it opens: those of its factory and its evaluators."""
        return [place.partition(":")[0] for place in (self.factory, *self.evaluators.values())]

    def open(self, host: object) -> Any:
        """Import the door's factory and call it to create the door (`anel.doors.kit.door`)."""
        return load(self.factory)(host)

    def url(self, address: str) -> str:
        """Write an address of this door, HOST:PORT, as a URL."""
        return f"{self.scheme or self.name}://{address}"


# What only a door can do with a backup's data: imported when a restore asks for it.
NAMED_REDIS_KEY = "anel.doors.resp.restored:named_key"
SOME_REDIS_KEYS = "anel.doors.resp.restored:SomeKeys"
RENAMED_DYNAMODB_OPTIONS = "anel.doors.aws.dynamodb.table:renamed_options"

# The HTTP port's /object, by which the console downloads and uploads.
OBJECT_TRANSFER = "anel.doors.aws.s3.console.actions:transfer"

# Tells whether Redis rules outlast a revoke. The port is `anel.doors.kit.role_changes`.
REDIS_RULES = "anel.doors.resp.grants:RulesAndGrants"

# For learning: imported when a setting, a keyspace or a person asks for it.
CHORD = "anel.lab.modes.on_node:ChordOnNode"  # The port is `anel.node.parts`.
FINGER_TABLES = "anel.lab.chord.rules:tables"  # For `anel ring`, on a ring with few bits.
# As `anel.coordinator.write.WriteOperation`.
FIRST_COPY = "anel.lab.modes.first_copy:FirstCopyWrite"

DOORS: dict[str, Door] = {}  # In the order in which they open, and stand in tables.


def register(door: Door) -> None:
    """Declare a door; call before settings are read.

    Raises:
        ValueError: Another one has its name or port.
    """
    if door.name in base_ports() or door.port in base_ports().values():
        raise ValueError(f"the name or port of {door} is taken")
    DOORS[door.name] = door


def base_ports() -> dict[str, int]:
    """Return the port of each listener of a machine's node 0: the doors and internode."""
    return {**{door.name: door.port for door in DOORS.values()}, INTERNODE: INTERNODE_PORT}


def index_class(name: str) -> IndexClass | None:
    """Return the kind of sorted index with this class name; None for CQL's own indexes."""
    found = (door.index_classes[name] for door in DOORS.values() if name in door.index_classes)
    return next(found, None)


def due_work(keyspace: str, table: str, options: Iterable[str] = ()) -> Due | None:
    """Return the work on a table's due rows, or None if its rows are never due."""
    names = (f"{keyspace}.{table}", keyspace, *(f"WITH {option}" for option in options))
    found = (door.due_rows.get(name) for name in names for door in DOORS.values())
    return next(filter(None, found), None)


def required_ports() -> dict[str, int]:
    """Return `base_ports` without the optional doors."""
    optional = [door.name for door in DOORS.values() if door.is_optional]
    return {name: port for name, port in base_ports().items() if name not in optional}


def data_doors() -> list[Door]:
    """Return the doors that serve data: all but HTTP, which is for inspecting the node."""
    return [door for door in DOORS.values() if door.name != "http"]


register(
    Door(
        "resp",
        6379,
        "Redis",
        "anel.doors.resp.opening:open_door",
        scheme="redis",
        is_shared=True,
        evaluators={
            "RESP": "anel.doors.resp.programs.evaluator:evaluate",
            "RESP_ACROSS_TAGS": "anel.doors.resp.programs.in_group:evaluate",
            "RESP_FUNCTIONS": "anel.doors.resp.functions.libraries:evaluate",
        },
        metrics={
            "anel_resp_non_atomic_total{reason}": "Commands on several hash tags that ran tag by tag."
        },
        due_rows={
            "redis.data": Due(
                "sweep Redis's pop leases and expired fields",
                "anel.doors.resp.state.due_rows:sweep_due",
            )
        },
        checks=("anel.doors.resp.salvaged:KEYS", "anel.doors.resp.salvaged:FUNCTIONS"),
        merged_by_row=("anel_redis.functions",),
        usage={"redis": "anel.doors.resp.console.usage:RedisUsage"},
        declared="anel.doors.resp.declared:wanted",
        size_limits={
            "database": Sized(
                "anel.doors.resp.state.sizes:DatabaseBytes",
                evictor="anel.doors.resp.state.eviction:Evictor",
            )
        },
        views={
            "redis": View(
                "Redis keys",
                "keys by prefix and type, and their values",
                "anel.doors.resp.console.keys:browse",
                "anel.doors.resp.console.actions:ACTIONS",
                reads="redis.data",
            )
        },
        query_languages={
            "redis": QueryLanguage(
                "Redis", "SCAN 0 MATCH * COUNT 50", "anel.doors.resp.console.queries:run_query"
            )
        },
    )
)
register(
    Door(
        "http",
        8500,
        "HTTP",
        "anel.doors.http.opening:open_door",
        evaluators={"FILES": "anel.doors.http.files.naming:evaluate"},
        objects=("anel.doors.http.files.restored:FILE",),
        checks=("anel.doors.http.salvaged:FILE", "anel.doors.http.salvaged:VALUE"),
        merged_by_row=("anel_buckets.versions", "anel_files.peers"),
        freeing_space=("anel_files.lists",),  # The leases and marks by which parts are swept.
        holding_parts=("anel_files.lists", "anel_files.parts"),
        part_users={"anel_files": "anel.doors.kit.objects.part_users:files_with"},
        part_tables=("anel.doors.kit.objects.references:FILE_PARTS",),
        part_references={"anel_files.parts": "anel.doors.kit.objects.part_users:listed_parts"},
        views={
            "buckets": View(
                "Multi-value maps",
                "keys and their conflicting values",
                "anel.doors.http.views:browse_buckets",
                reads="anel_buckets.versions",
            ),
            "files": View(
                "Files",
                "names and sizes",
                "anel.doors.http.views:browse_files",
                reads="anel_files.names",
            ),
            "functions": View(
                "Functions",
                "their state, lag and output",
                "anel.doors.http.views:browse_functions",
                reads=SUPERUSERS,
            ),
            "roles": View(
                "Roles", "who may log in, and do what", "anel.doors.http.views:browse_roles"
            ),
        },
    )
)
register(
    Door(
        "cql",
        9042,
        "CQL",
        "anel.doors.cql.opening:open_door",
        declared="anel.doors.cql.statements.ddl.declared:wanted",
        is_slow=True,
        evaluators={"CQL": "anel.doors.cql.conditional.evaluator:evaluate"},
        due_rows={"WITH change_topic": _RELAY},
        metrics={
            "anel_cql_statements_total": "CQL statements and batches executed.",
            "anel_cql_prepared": "Prepared statements in the cache.",
            "anel_cql_prepared_evicted_total": "Prepared statements evicted because the cache was full.",
            "anel_cql_protocol_errors_total": "CQL connections closed after a protocol error.",
        },
        views={
            "cql": View("CQL tables", "tables and their rows", "anel.doors.cql.console:browse")
        },
        query_languages={
            "cql": QueryLanguage(
                "CQL",
                "SELECT keyspace_name, table_name FROM system_schema.tables",
                "anel.doors.cql.console:run_query",
            )
        },
    )
)
register(
    Door(
        "aws",
        4566,  # Where `awslocal` and `tflocal` look.
        "AWS",
        "anel.doors.aws.opening:open_door",
        declared="anel.doors.aws.declared:wanted",
        scheme="http",
        is_shared=True,
        is_slow=True,
        is_optional=True,
        evaluators={
            "DYNAMODB": "anel.doors.aws.dynamodb.evaluator:evaluate",
            "DYNAMODB_TOKEN": "anel.doors.aws.dynamodb.tokens:evaluate",
            "STREAM": "anel.doors.kit.changes.shards:evaluate",
            "QUEUE": "anel.doors.aws.sqs.evaluator:evaluate",
            "AWS_DOCUMENT": "anel.doors.aws.documents:evaluate",
            "OBJECTS": "anel.doors.kit.objects.evaluator:evaluate",
        },
        due_rows={
            "dynamodb": _RELAY,
            "anel_aws.queues": Due(
                "maintain SQS's queues",
                "anel.doors.aws.sqs.follow_ups:resume_overdue",
                deletes="anel.doors.aws.sqs.follow_ups:may_expire",
            ),
            "anel_aws.transactions": LOCKS_ONLY,
            "anel_s3.objects": Due(
                "maintain S3's buckets",
                "anel.doors.aws.s3_upkeep:handle_due",
                deletes="anel.doors.aws.s3_upkeep:may_expire",
            ),
            "anel_s3.transactions": LOCKS_ONLY,
        },
        not_restored=("anel_aws.transactions", "anel_s3.transactions"),
        freeing_space=("anel_s3.lists",),
        holding_parts=("anel_s3.lists", "anel_s3.parts"),
        part_users={"anel_s3": "anel.doors.kit.objects.part_users:objects_with"},
        part_tables=("anel.doors.kit.objects.references:OBJECT_PARTS",),
        part_references={"anel_s3.parts": "anel.doors.kit.objects.part_users:listed_parts"},
        objects=(
            "anel.doors.aws.sqs.restored:QUEUE",  # An event of S3 is dropped without its queue.
            "anel.doors.aws.restored:SNS_TOPIC",
            "anel.doors.kit.changes.restored:SHARD",
            "anel.doors.kit.objects.restored:BUCKETS",
            "anel.doors.kit.objects.restored:KEYS",
            "anel.doors.kit.objects.restored:VERSIONS",
        ),
        positions=("anel.doors.aws.restored:CHECKPOINT",),
        checks=(
            "anel.doors.aws.sqs.salvaged:QUEUE",
            "anel.doors.aws.salvaged:SNS_TOPIC",
            "anel.doors.aws.salvaged:CHECKPOINT",
            "anel.doors.kit.changes.salvaged:SHARD",
            "anel.doors.kit.objects.salvaged:OBJECTS",
        ),
        index_classes={
            "dynamodb": IndexClass("anel.doors.aws.dynamodb.indexes:sort_key_of"),
            "dynamodb_ttl": IndexClass(
                "anel.doors.aws.dynamodb.time_to_live:sort_key_of",
                on_due=Due(
                    "expire DynamoDB's items",
                    "anel.doors.aws.dynamodb.time_to_live:delete_expired",
                    deletes=_EVERY_ROW,
                ),
            ),
        },
        size_limits={"bucket": Sized("anel.doors.kit.objects.sizes:BucketBytes")},
        backlogs={"anel_aws.queues": "anel.doors.aws.sqs.backlog:measure"},
        usage={
            "dynamodb": "anel.doors.aws.usage:TableUsage",
            "anel_aws": "anel.doors.aws.usage:QueueUsage",
            "anel_s3": "anel.doors.aws.usage:BucketUsage",
        },
        views={
            "dynamodb": View(
                "DynamoDB tables",
                "tables and their items",
                "anel.doors.aws.console.tables:browse_tables",
                "anel.doors.aws.console.item_actions:ACTIONS",
            ),
            "s3": View(
                "S3 buckets",
                "buckets, their objects and each object's torrent",
                "anel.doors.aws.s3.console.pages:browse",
                "anel.doors.aws.s3.console.actions:ACTIONS",
                reads="s3-bucket",
            ),
            "sqs": View(
                "SQS queues",
                "queues and their messages, without receiving them",
                "anel.doors.aws.console.queues:browse_queues",
                "anel.doors.aws.console.queue_actions:QUEUE_ACTIONS",
                reads="queue",
            ),
            "sns": View(
                "SNS topics",
                "topics and their subscriptions",
                "anel.doors.aws.console.queues:browse_topics",
                "anel.doors.aws.console.queue_actions:TOPIC_ACTIONS",
                reads="sns-topic",
            ),
        },
        query_languages={
            "partiql": QueryLanguage(
                "PartiQL", 'SELECT * FROM "orders"', "anel.doors.aws.console.tables:run_query"
            )
        },
    )
)
register(
    Door(
        "kafka",
        9092,
        "Kafka",
        "anel.doors.kafka.opening:open_door",
        declared="anel.doors.kafka.declared:wanted",
        is_slow=True,
        is_optional=True,
        evaluators={
            "KAFKA_LOG": "anel.doors.kafka.logs.evaluator:evaluate",
            "KAFKA_TOPICS": "anel.doors.kafka.topics.evaluator:evaluate",
            "KAFKA_GROUP": "anel.doors.kafka.groups.evaluator:evaluate",
            "KAFKA_TRANSACTION": "anel.doors.kafka.transactions.record:evaluate",
        },
        due_rows={
            "anel_kafka.logs": Due(
                "clean Kafka's logs",
                "anel.doors.kafka.upkeep:clean_overdue",
                deletes=_EVERY_ROW,
            ),
            "anel_kafka.topics": Due(
                "change Kafka's topics", "anel.doors.kafka.topics.catalog:finish_overdue"
            ),
            "anel_kafka.groups": Due(
                "clean Kafka's groups",
                "anel.doors.kafka.transactions.upkeep:clean_group",
                deletes=_EVERY_ROW,
            ),
            "anel_kafka.transactions": Due(
                "recover Kafka's transactions",
                "anel.doors.kafka.transactions.upkeep:recover_transaction",
            ),
        },
        objects=(
            "anel.doors.kafka.restored:GROUP",
            "anel.doors.kafka.restored:TOPIC",
            "anel.doors.kafka.restored:TRANSACTIONAL_ID",
        ),
        positions=("anel.doors.kafka.restored:OFFSET",),
        checks=(
            "anel.doors.kafka.salvaged:TOPIC",
            "anel.doors.kafka.salvaged:GROUP",
            "anel.doors.kafka.salvaged:TRANSACTIONAL_ID",
        ),
        holding_parts=("anel_kafka.log_parts",),
        part_users={"anel_kafka": "anel.doors.kafka.topics.part_users:offsets_in"},
        part_tables=("anel.doors.kafka.references:LOG_PART_TABLE",),
        part_references={
            "anel_kafka.log_parts": "anel.doors.kafka.topics.part_users:logged_parts"
        },
        replacing_rows=("anel_kafka",),  # The parts of logs.
        metrics={
            "anel_kafka_produced_records_total": "Records acknowledged to Kafka producers.",
            "anel_kafka_produced_bytes_total": "Bytes of the batches of those records.",
            "anel_kafka_append_parts_total": "Parts that were written for large Kafka appends, which then skip the rows.",
            "anel_kafka_append_part_failures_total": "Large Kafka appends that were stored as rows because their part could not be written.",
            "anel_kafka_fetched_bytes_total": "Bytes of the batches sent to Kafka consumers.",
            "anel_kafka_protocol_errors_total": "Kafka connections closed after a protocol error.",
        },
        backlogs={"anel_kafka.groups": "anel.doors.kafka.groups.lag:measure"},
        usage={"anel_kafka": "anel.doors.kafka.usage:TopicUsage"},
        views={
            "topics": View(
                "Kafka topics",
                "topics, partitions and records",
                "anel.doors.kafka.console.pages:browse_topics",
                "anel.doors.kafka.console.actions:TOPIC_ACTIONS",
                reads="kafka-topic",
            ),
            "groups": View(
                "Kafka consumer groups",
                "groups and their lag",
                "anel.doors.kafka.console.pages:browse_groups",
                "anel.doors.kafka.console.actions:GROUP_ACTIONS",
                reads="group",
            ),
        },
    )
)
