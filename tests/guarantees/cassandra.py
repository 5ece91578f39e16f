"""The guarantees of Cassandra."""

from tests.guarantees.rows import Difference, Guarantee, Reason, Section, Source


def _manual(label: str, path: str) -> Source:
    return Source(label, f"https://cassandra.apache.org/doc/latest/cassandra/{path}.html")


def _on_five_nodes(name: str) -> str:
    return f"tests/clients/guarantees/test_cassandra.py::test_{name}"


def _simulated(file: str, name: str) -> str:
    return f"tests/simulation/test_{file}.py::test_{name}"


GUARANTEES = _manual("guarantees", "architecture/guarantees")
DYNAMO = _manual("Dynamo", "architecture/dynamo")
DML = _manual("DML", "developing/cql/dml")
DDL = _manual("DDL", "developing/cql/ddl")
TYPES = _manual("types", "developing/cql/types")
PROTOCOL = Source(
    "protocol",
    "https://github.com/apache/cassandra/blob/cassandra-5.0/doc/native_protocol_v5.spec",
)
NO_TIMESTAMP = "cql.md#writes-without-a-timestamp"

_REPLICATION = (
    Guarantee(
        "Every write eventually reaches all replicas.",
        GUARANTEES,
        _simulated("cql_storms", "storms_of_cql_keep_every_promise"),
    ),
    Guarantee(
        "Conditional statements are linearizable.",
        GUARANTEES,
        _simulated("group_storms", "statements_of_cql_are_linearizable"),
    ),
    Guarantee(
        "A read sees a write if their levels overlap, also through an index or a view.",
        DYNAMO,
        _on_five_nodes("a_read_sees_a_write_whose_level_overlaps_its_own"),
    ),
    Guarantee(
        "That also holds for counters.",
        DYNAMO,
        _simulated("counter_levels", "a_read_sees_a_write_whose_level_overlaps_its_own"),
    ),
    Guarantee(
        "A quorum read never returns older data than the one before it.",
        _manual("repair", "managing/operating/read_repair"),
        _simulated(
            "cql_guarantees", "a_quorum_read_never_returns_older_data_than_the_one_before_it"
        ),
    ),
    Guarantee(
        "With `read_repair = 'NONE'`, no read shows a part of a write.",
        DDL,
        difference=Difference(
            "The option is refused.", "cql.md#options-without-effect", Reason.REFUSED
        ),
    ),
    Guarantee(
        "A built index agrees with its table.",
        GUARANTEES,
        _simulated("index_storms", "indexes_keep_every_promise_in_a_storm"),
    ),
    Guarantee(
        "A view follows its table.",
        _manual("views", "developing/cql/mvs"),
        _simulated("view_storms", "views_keep_every_promise_in_a_storm"),
    ),
)

_BATCHES_AND_TIMESTAMPS = (
    Guarantee(
        "A logged batch is eventually applied wholly, or not at all.",
        GUARANTEES,
        "tests/process/faults/test_cql_batch_kills.py"
        "::test_every_batch_is_whole_or_absent_though_its_coordinator_was_killed",
    ),
    Guarantee(
        "A batch's changes to one partition are atomic and isolated.",
        DML,
        "tests/simulation/pairs/test_pairs.py::test_all_pairs_are_serial[cql.plain]",
        Difference(
            "Repairs are an exception, as in Cassandra. A page that reads more than 50,000 rows "
            "or 24 MiB of it is refused while they keep changing.",
            "cql.md#isolation",
            Reason.REFUSED,
        ),
    ),
    Guarantee(
        "They are also isolated in scans and reads by an index.",
        DML,
        "tests/simulation/test_scan_isolation.py::test_a_page_shows_each_batch_wholly_or_not_at_all",
        is_confirmed=False,
    ),
    Guarantee(
        "All statements of a batch have the driver's one timestamp.",
        DML,
        _on_five_nodes("the_statements_of_a_batch_have_the_drivers_one_timestamp"),
    ),
    Guarantee(
        "They also have one timestamp if the node chooses it.",
        DML,
        _simulated("batch_storms", "one_of_concurrent_batches_wins_in_all_partitions"),
        Difference(
            "A partition with a cell from the future gets its own.",
            NO_TIMESTAMP,
            Reason.HARMLESS,
        ),
    ),
    Guarantee(
        "The node's timestamp is the time at which the statement starts.",
        DML,
        "tests/unit/coordinator/test_probe.py"
        "::test_a_write_that_was_read_and_deleted_does_not_come_back",
        Difference(
            "It may be later, but precedes the write's effect.", NO_TIMESTAMP, Reason.HARMLESS
        ),
    ),
    Guarantee(
        "The greater timestamp wins, even one in the future.",
        DYNAMO,
        difference=Difference(
            "A later write without a timestamp overrides it.", NO_TIMESTAMP, Reason.HARMLESS
        ),
    ),
    Guarantee(
        "A deletion hides older writes for `gc_grace_seconds`.",
        DDL,
        _simulated("grace", "a_table_with_default_options_hides_a_replayed_write"),
        Difference(
            "Only the newest 10,000 ranges of a partition, and 256 KiB of a row, last so long.",
            "cql.md#deletions-and-late-writes",
            Reason.NO_CURE,
        ),
    ),
)

_VALUES_AND_SCHEMA = (
    Guarantee(
        "`now()` is unique, and tells the time of the call.",
        _manual("functions", "developing/cql/functions"),
        _on_five_nodes("now_is_unique_and_tells_the_time_of_the_call"),
    ),
    Guarantee(
        "A write's values expire together, also in indexes and views.",
        DML,
        _simulated(
            "cql_guarantees", "the_values_of_a_write_expire_together_in_rows_indexes_and_views"
        ),
    ),
    Guarantee(
        "Appends and prepends keep a list's order.",
        TYPES,
        _on_five_nodes("appends_and_prepends_keep_the_order_of_a_list"),
    ),
    Guarantee(
        "A decimal keeps its scale.",
        TYPES,
        "tests/unit/doors/cql/statements/test_spellings.py::test_a_key_is_read_as_it_was_written",
        is_confirmed=False,
    ),
    Guarantee(
        "An acknowledged increment counts once.",
        TYPES,
        _on_five_nodes("each_acknowledged_increment_counts_once"),
    ),
    Guarantee(
        "`TRUNCATE` removes all earlier rows and no later ones, whatever their timestamps.",
        DDL,
        _on_five_nodes(
            "truncate_removes_earlier_rows_and_no_later_ones_whatever_their_timestamps"
        ),
    ),
    Guarantee(
        "A dropped column or table is gone at once, and its data never returns.",
        DDL,
        _on_five_nodes("a_dropped_column_or_table_is_gone_at_once_and_its_data_never_returns"),
    ),
    Guarantee(
        "Changes of the schema and of rights also bind a node that was away.",
        DDL,
        _simulated(
            "return_storms", "a_node_that_returns_serves_by_the_present_schema_and_rights"
        ),
        Difference(
            "While it stays cut off, no news reaches it. It serves weak levels by the old "
            "schema, and for a minute by the old rights.",
            "../howto/survive-a-node.md#what-an-absent-node-misses",
            Reason.NO_CURE,
        ),
        is_confirmed=False,
    ),
)

_PROTOCOL = (
    Guarantee(
        "Pages give each row once while other rows are written.",
        PROTOCOL,
        "tests/process/doors/test_cql_scan.py"
        "::test_every_row_comes_once_while_writes_go_on_and_memory_is_bounded",
    ),
    Guarantee(
        "That also holds while returned rows are deleted, or columns or indexes added.",
        PROTOCOL,
        _on_five_nodes("pages_give_each_row_once_while_rows_are_deleted_and_the_schema_grows"),
        is_confirmed=False,
    ),
    Guarantee(
        "A prepared statement's id works until its node restarts.",
        PROTOCOL,
        difference=Difference(
            "Beyond 10,000, some are evicted, and drivers prepare them again.",
            "cql.md#bounds",
            Reason.HARMLESS,
        ),
    ),
    Guarantee(
        "A client gets only the events that it has registered for.",
        PROTOCOL,
        "tests/process/doors/test_cql_door.py"
        "::test_a_client_gets_only_the_events_that_it_has_registered_for",
    ),
)

SECTIONS = (
    Section(
        "Cassandra", (*_REPLICATION, *_BATCHES_AND_TIMESTAMPS, *_VALUES_AND_SCHEMA, *_PROTOCOL)
    ),
)
